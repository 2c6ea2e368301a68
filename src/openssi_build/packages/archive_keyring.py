"""The content of openssi-archive-keyring for a site: the scripts of packaging/keyring, with its keys and settings."""

from __future__ import annotations

import gzip
import re
from pathlib import Path

from debian.changelog import Changelog

from openssi.core.errors import Error
from openssi_build import client_files
from openssi_build.packages.source_package import read_source_version
from openssi_build.project import Project
from openssi_build.repository.formats.release import parse_date
from openssi_build.repository.keyring_package import (
    KEYRING_PACKAGE,
    KeyringPackage,
    list_provided_versions,
    read_package_files,
)
from openssi_build.signing import keyrings, signers
from openssi_build.sources import SOURCES

_SHARE = f"usr/share/{KEYRING_PACKAGE}"
_SITE_FILE = re.compile(
    rf"usr/share/keyrings/openssi-archive-[a-z-]+\.gpg|{_SHARE}/(openssi\.(pref|sources)|keys/\w+(\.gpg)?)"
)
_OWN_FILES = (
    "DEBIAN/control",
    "DEBIAN/postinst",
    "DEBIAN/postrm",
    f"etc/apt/apt.conf.d/50{KEYRING_PACKAGE}",
    f"{_SHARE}/forget-lost-keys",
    f"usr/share/doc/{KEYRING_PACKAGE}/copyright",
)


def read_keyring_scripts() -> dict[str, bytes]:
    """Return the files of the package that are the same for every site, by path in it."""
    return {path: (SOURCES / "packaging/keyring" / Path(path).name).read_bytes() for path in _OWN_FILES}


def describe_keyring_package(project: Project, signer: signers.GpgSigner, *, is_build: bool = False) -> KeyringPackage:
    """Return the package for the keys of ``signer``; ``is_build``: see KeyringPackage."""
    rendered = client_files.render_client_files(
        project.settings.repository,
        signer.public_keys(),
        keyrings.read_revoked_keys(project.settings.signing, project.root),
        signing=signer.fingerprints,
        standby=b"".join(map(signer.public_key, signer.carried)),
    )
    site_files = {}
    for path, content in rendered.items():
        name = path.removeprefix("debian/archive/")
        site_files[f"usr/share/keyrings/{name}" if name.startswith("openssi-archive-") else f"{_SHARE}/{name}"] = (
            content
        )
    version = read_source_version(project.sources)
    return KeyringPackage(read_keyring_scripts(), site_files, version.upstream, version.epoch, is_build)


def remake_keyring_package(published: Path, directory: Path) -> Path:
    """Make in ``directory`` the package with the version, keys, source and pin of the .deb ``published``; Error if it is none of ours."""
    packed = read_package_files(published)
    try:
        entry = Changelog(gzip.decompress(packed[f"usr/share/doc/{KEYRING_PACKAGE}/changelog.gz"]), max_blocks=1)
        version, epoch = str(entry.version), parse_date(entry.date)
    except (KeyError, IndexError, OSError, EOFError, ValueError):
        raise Error(f"{published}: no changelog: not made by this toolchain") from None
    site_files = {path: content for path, content in packed.items() if _SITE_FILE.fullmatch(path)}
    package = KeyringPackage(read_keyring_scripts(), site_files, version, epoch)
    return package.write(directory, version, epoch, list_provided_versions(packed))
