"""`inv pull` and `inv verify-repo` after a revocation, wherever the snapshots of the revoked key stand in the history."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.publishing import SignedRepository, web_server
from support.tools import exhaustive_except, needs

from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.targets.base import Advance
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.publish.terminal import pull_from_target
from openssi_build.publish.tree import TreeItem
from openssi_build.repository.snapshots import snapshot_numbers
from openssi_build.settings import Settings, SigningSettings
from openssi_build.verify import verifier

pytestmark = pytest.mark.integration
# The key of each snapshot, and the snapshots that are pulled.
HISTORIES = {
    "retired revoked signs": [3],
    "retired revoked revoked retired signs": [4, 5],
    "revoked retired revoked signs signs": [4, 5],
    "revoked retired signs": [2, 3],
}


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> dict[str, EphemeralSigner]:
    """A key for each state; the one that is called revoked can still sign."""
    needs("gpg", "gpgv")
    return {state: EphemeralSigner(tmp_path_factory.mktemp("gpg")) for state in ("retired", "revoked", "signs")}


class KeyHistory:
    """A site whose snapshots several keys have signed, and its target."""

    def __init__(self, root: Path, keys: dict[str, EphemeralSigner]) -> None:
        self.keys, self.www = keys, root / "www"
        shutil.copytree(keys["revoked"].home, root / "gpg", ignore=shutil.ignore_patterns("S.*"))
        (revoked := EphemeralSigner(root / "gpg")).revoke()
        for state, key in (keys | {"revoked": revoked}).items():
            (root / f"{state}.gpg").write_bytes(key.public_keys())
        (root / "out").mkdir()
        self.site = SignedRepository(root / "out", keys["signs"])
        self.site.settings = replace(self.site.settings, keep=1)
        self.site.date -= 60
        signing = SigningSettings(keyring=Path("signs.gpg"), retired=("retired.gpg",), revoked=("revoked.gpg",))
        self.project = Project(root, root / "cache", Settings(self.site.settings, signing))

    def release(self, state: str, target: type[DirectoryTarget] = DirectoryTarget) -> None:
        """Publish a new version of a package and of the boot images, signed by the key of ``state``."""
        site = self.site
        site.signer = self.keys[state]
        site.publish(site.deb("probe", str(site.date)), images=[site.images(str(site.date))])
        site.writer.write_pages()
        publish_tree(site.repo, target("www", self.www, wait=60), site.settings)

    def pull_afresh(self) -> list[int]:
        shutil.rmtree(self.site.repo)
        pull_from_target(self.project, str(self.www))
        return snapshot_numbers(self.site.repo)

    def verify(self) -> None:
        with web_server(self.www) as uri:
            for where in ("", str(self.www), uri):
                verifier.verify_repository(self.project, where, with_clients=False)


@pytest.fixture
def history(tmp_path: Path, keys: dict[str, EphemeralSigner], monkeypatch: pytest.MonkeyPatch) -> KeyHistory:
    monkeypatch.setattr(verifier, "_check_dependencies", lambda *_: None)  # Debian's lists are not in this cache
    return KeyHistory(tmp_path, keys)


@pytest.mark.parametrize("states", exhaustive_except(HISTORIES, "retired revoked signs"))
def test_the_history_begins_after_the_last_snapshot_of_a_revoked_key(history: KeyHistory, states: str) -> None:
    for state in states.split():
        history.release(state)
    history.verify()
    assert history.pull_afresh() == HISTORIES[states]
    history.release("signs")
    history.verify()
    assert history.pull_afresh() == [*HISTORIES[states], HISTORIES[states][-1] + 1]


def test_a_newest_snapshot_of_a_revoked_key_is_refused_with_the_remedy(history: KeyHistory) -> None:
    history.release("revoked")
    with pytest.raises(Error, match=r"snapshots/1/InRelease: gpgv: the key is revoked \(build and publish where inv"):
        history.pull_afresh()


def test_the_first_publish_after_a_revocation_may_be_interrupted(history: KeyHistory) -> None:
    class Cut(DirectoryTarget):
        """A target whose connection breaks when clients have just got the new snapshot."""

        def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
            super().put(items, advance)
            if items[0].path == "dists/trixie/InRelease":
                raise Error("cut")

    history.release("revoked")
    with pytest.raises(Error, match="cut"):
        history.release("signs", Cut)
    assert history.pull_afresh() == [2]
