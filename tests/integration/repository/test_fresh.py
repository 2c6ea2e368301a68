"""`inv build-repo --fresh`: while one develops, what is published may be forgotten; what clients know may not."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.repositories import SmallRepository
from support.toolchain.checkout import copy_package_sources
from support.tools import needs

from openssi.core.errors import Error
from openssi_build import build
from openssi_build.build import Build, BuildStep
from openssi_build.project import Project
from openssi_build.repository.snapshots import read_snapshots
from openssi_build.repository.writer import remove_published
from openssi_build.settings import RepositorySettings, Settings, SigningSettings
from openssi_build.signing import gpg, signers
from openssi_build.signing.signed_text import open_signed_text

pytestmark = pytest.mark.integration


def test_a_repository_begins_again_with_what_it_refused(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one", body=b"a"), site.deb("two"))
    other = site.deb("one", body=b"b")
    with pytest.raises(Error, match=r"dch -i in debian/changelog .* inv build-repo --fresh"):
        site.publish(other)
    remove_published(site.repo)
    assert [path.name for path in site.repo.iterdir()] == [".lock"]
    snapshot = site.publish(other)
    assert (snapshot.number, snapshot.packages) == (1, 1)
    [deb] = site.repo.glob("pool/**/*.deb")
    assert deb.read_bytes() == other.read_bytes()


def test_what_was_interrupted_begins_again_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one", body=b"a"))
    rename = Path.rename

    def interrupted(self: Path, target: Path) -> Path:
        if self.name == "pool":
            raise KeyboardInterrupt
        return rename(self, target)

    monkeypatch.setattr(Path, "rename", interrupted)
    with pytest.raises(KeyboardInterrupt):
        remove_published(site.repo)
    monkeypatch.undo()
    assert site.publish(site.deb("two")).number == 1
    remove_published(site.repo)
    assert site.publish(site.deb("one", body=b"b")).packages == 1


@pytest.fixture
def tree(root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A tree that builds one package, with other bytes each time."""
    needs("gpg", "gpgv")
    monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
    copy_package_sources(root, tmp_path)
    made = SmallRepository(tmp_path / "made")

    def make(build: Build) -> str:
        made.date += 1
        build.packages.append(made.deb("one", body=str(made.date).encode()))
        return "made"

    steps = [BuildStep("packages", "1 s", make), *(step for step in build.STEPS if step.name == "publish")]
    monkeypatch.setattr(build, "STEPS", steps)
    return tmp_path


def build_once(
    tree: Path, settings: Settings | None = None, *, fresh: bool = False, development_key: bool = False
) -> None:
    settings = replace(settings or Settings(), repository=RepositorySettings(packages=("one",)))
    build.build_repository(Project(tree, tree / "cache", settings), fresh=fresh, development_key=development_key)


def test_the_development_keys_repository_is_forgotten_when_asked(tree: Path) -> None:
    build_once(tree, fresh=True)  # where there is none yet, too
    with pytest.raises(Error, match="inv build-repo --fresh"):
        build_once(tree)
    build_once(tree, fresh=True)
    assert [snapshot.number for snapshot in read_snapshots(tree / "out/repo")] == [1]
    (tree / "out/repo/kernels").mkdir()
    held = tree / "out/repo/kernels/trixie-amd64.toml"
    held.write_text("held")  # as an earlier step of the same run writes it
    build_once(tree, fresh=True)
    assert held.read_text() == "held"


def test_what_clients_may_know_is_never_forgotten(tree: Path) -> None:
    build_once(tree)
    before = (tree / "out/repo/InRelease").read_bytes()
    (tree / "gpg").mkdir(mode=0o700)
    with gpg.GpgHome(tree / "gpg", agent=False) as home:
        other = home.generate("Other <other@example.org>", expires="1y")
    theirs = Settings(signing=SigningSettings(keys=(other,), home=tree / "gpg"))
    with pytest.raises(Error, match=r"^--fresh: the keys of \[signing\] sign .*/out/repo \(clients may know"):
        build_once(tree, theirs, fresh=True)
    assert (tree / "out/repo/InRelease").read_bytes() == before
    # Once published by a key of [signing], it is not for the development key to forget.
    remove_published(tree / "out/repo")
    build_once(tree, theirs)
    with pytest.raises(Error, match=r"^--fresh: .*/InRelease: not signed by the development key"):
        build_once(tree, fresh=True)
    assert (tree / "out/repo/InRelease").exists()
    with pytest.raises(Error, match=r"^--development-key: .*/InRelease: not signed by the development key"):
        build_once(tree, theirs, development_key=True)


def test_a_checkout_without_the_projects_key_builds_with_the_development_key(tree: Path) -> None:
    theirs = Settings(signing=SigningSettings(keys=("A" * 40,), home=tree / "gpg", carry=("standby.gpg",)))
    (tree / "standby.gpg").touch()
    with pytest.raises(Error, match=r"no keyring at .* inv build-repo --development-key"):
        build_once(tree, theirs)
    build_once(tree, theirs, development_key=True)
    with signers.open_signer(signers.DEVELOPMENT_SIGNING, tree) as signer:
        assert b"Suite: " in open_signed_text((tree / "out/repo/InRelease").read_bytes(), signer.public_keys(), "").text
