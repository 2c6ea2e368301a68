"""The files that configure a client's apt for the repository: keyring, source and preferences."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path

from openssi.core.text.templates import open_templates
from openssi_build.settings import RepositorySettings, SuiteSettings
from openssi_build.sources import SOURCES

TEMPLATES = SOURCES / "packaging/templates"
KEYRING = "/usr/share/keyrings/openssi-archive-keyring.gpg"
# Apart from the others, as debian-archive-keyring has it: the exit status of gpgv takes no notice of a revocation.
REMOVED_KEYS = "/usr/share/keyrings/openssi-archive-removed-keys.gpg"
# Used if openssi.toml has no uri; the source is then disabled.
_UNKNOWN_URI = "http://repository.example.org/openssi"


def render_sources(repository: RepositorySettings, suite: SuiteSettings | None = None) -> str:
    """Return the deb822 .sources of a suite, by default the first one; without ``repository.uri`` it is disabled."""
    installed = suite is None
    suite = suite or repository.suites[0]
    return _render(
        "openssi.sources.j2",
        uri=repository.uri or _UNKNOWN_URI,
        enabled=repository.uri is not None,
        installed=installed,
        suite=suite.codename,
        component=" ".join(suite.components),
        architectures=suite.architectures,
        keyring=KEYRING,
    )


def render_preferences(repository: RepositorySettings, suite: SuiteSettings | None = None) -> str:
    """Return the preferences by which apt prefers the packages of a suite, by default the first one, even older ones."""
    suite = suite or repository.suites[0]
    return _render("openssi.pref.j2", origin=repository.origin, label=repository.label, suite=suite.codename)


def render_client_files(
    repository: RepositorySettings,
    keys: bytes,
    revoked: bytes = b"",
    *,
    signing: Sequence[str] = (),
    standby: bytes = b"",
) -> dict[str, bytes]:
    """Return the files of openssi-archive-keyring that depend on settings and keys, by path below ``debian/archive``.

    ``keys`` is the keyring of clients, ``revoked`` that of revoked keys. ``signing`` are the fingerprints of the keys that sign,
    ``standby`` are the other keys of clients.
    """
    signing = signing if standby else ()
    removed = {f"debian/archive/{Path(REMOVED_KEYS).name}": revoked} if revoked else {}
    return removed | {
        f"debian/archive/{Path(KEYRING).name}": keys,
        "debian/archive/openssi.pref": render_preferences(repository).encode(),
        "debian/archive/openssi.sources": render_sources(repository).encode(),
        # Read by packaging/keyring/forget-lost-keys.
        "debian/archive/keys/signing": "".join(f"{fingerprint}\n" for fingerprint in signing).encode(),
        "debian/archive/keys/standby.gpg": standby,
    }


def format_fingerprint(file: bytes) -> str:
    """Return the fingerprint by which clients check a ``file``, the keyring above all, as apt-helper takes it."""
    return f"SHA256:{sha256(file).hexdigest()}"


def _render(template: str, **values: object) -> str:
    return open_templates(TEMPLATES).get_template(template).render(**values)
