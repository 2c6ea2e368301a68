"""The rule that no publish strands a client: in each suite, whoever has its newest keyring package can verify and prefers the next one."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.client_files import KEYRING
from openssi_build.repository import plan, retired
from openssi_build.repository.formats import own_stanzas, release
from openssi_build.repository.formats.own_release import read_own_release
from openssi_build.repository.index import tables
from openssi_build.repository.keyring_package import KEYRING_PACKAGE, read_package_files
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import SuiteSettings
from openssi_build.signing import keyrings, signers

_BY_HAND = "if each client gets the new keyring by hand: --reinstall-keyring"


@dataclass(frozen=True)
class InstalledClients:
    """The clients of a suite that are up to date with a snapshot."""

    where: str  # that snapshot, for messages
    suite: SuiteSettings
    keys: frozenset[str]  # that they trust; empty: unknown, or a development key, which nobody should trust
    pins_name: bool  # their pin names Suite, not Codename, as before version 3.1.0

    def require_key(self, signing: Collection[str], hint: str = "") -> None:
        """Raise Error unless they trust one of the keys ``signing``."""
        if self.keys and self.keys.isdisjoint(signing):
            hint = hint or (
                "let one of these sign, too ([signing] keys), and publish: the others follow by inv keys rotate --finish"
            )
            raise Error(
                f"{self.where}: clients of {self.suite.codename} trust {' and '.join(sorted(self.keys))} alone, not "
                f"{' or '.join(signing)}: apt update would fail on each",
                hint=f"{hint}; {_BY_HAND}",
            )

    def require_pin(self, suite: SuiteSettings) -> None:
        """Raise Error unless their pin still matches when their suite becomes ``suite``."""
        if self.pins_name and not suite.not_automatic and suite.suite != self.suite.suite:
            raise Error(
                f'{self.where}: clients of {suite.codename} pin a={self.suite.suite}: with suite = "{suite.suite}" they would '
                "prefer Debian's packages",
                hint="publish without that change first, which gives them a pin by codename, and make it when they have "
                f"upgraded; {_BY_HAND}",
            )


def read_installed_clients(repo: Path, snapshot: Snapshot, where: str) -> list[InstalledClients]:
    """Return the clients of each suite of ``snapshot``; where a suite has no keyring package, they have the keys of its Release."""
    top = repo / snapshot.directory
    suites = retired.read_suites(repo, snapshot).values()
    packages = {suite: _read_keyring_package(repo, top, suite) for suite in suites}
    pins = b"".join(packed.get(f"usr/share/{KEYRING_PACKAGE}/openssi.pref", b"") for packed in packages.values())
    keys_by_keyring = {
        keyring: () if signers.has_development_key(keyring) else keyrings.read_fingerprints(keyring, KEYRING_PACKAGE)
        for keyring in {packed.get(KEYRING.lstrip("/"), b"") for packed in packages.values()} - {b""}
    }
    clients = []
    for suite, packed in packages.items():
        keys = keys_by_keyring.get(packed.get(KEYRING.lstrip("/"), b""))
        if keys is None and (text := read_own_release(top, suite.prefix)):
            keys = release.parse_release_fields(text).get("Signed-By", "").replace(",", " ").split()
        clients.append(InstalledClients(where, suite, frozenset(keys or ()), b",a=" in pins))
    return clients


def _read_keyring_package(repo: Path, top: Path, suite: SuiteSettings) -> dict[str, bytes]:
    items = tables.read_suite_items(top, suite, lambda table: table.endswith("/packages-all")).values()
    stanzas = [item for item in chain.from_iterable(items) if item.startswith(f"Package: {KEYRING_PACKAGE}\n".encode())]
    for stanza in plan.sort_by_version(stanzas)[-1:]:
        path = repo / own_stanzas.stanza_files(stanza)[0][0]
        if path.exists():  # else it was withdrawn
            return read_package_files(path)
    return {}


def check_installed_clients(
    repo: Path, snapshot: Snapshot, where: str, signing: Collection[str], suites: Mapping[str, SuiteSettings]
) -> None:
    """Raise Error unless the clients of ``snapshot`` can follow to ``suites``, by codename, signed by the keys ``signing``."""
    for clients in read_installed_clients(repo, snapshot, where):
        if suite := suites.get(clients.suite.codename):  # else it is retired
            clients.require_key(signing)
            clients.require_pin(suite)
