"""`inv snapshots`, `inv rollback` and `inv withdraw` on a repository that grows."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from rich.console import Console
from support.repository.publishing import SignedRepository
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build import history
from openssi_build.project import Project
from openssi_build.repository.freshness import Allowed
from openssi_build.repository.snapshots import read_snapshots
from openssi_build.repository.web_page import PAGE
from openssi_build.settings import RepositorySettings, Settings
from openssi_build.signing import signers

pytestmark = pytest.mark.integration


@pytest.fixture
def site(tmp_path: Path, root: Path) -> SignedRepository:
    """A repository with one 1.0, then 2.0 beside it, then two 1.0."""
    needs("gpg", "gpgv")
    for name in ("debian", "kernels", "packaging"):
        (tmp_path / name).symlink_to(root / name)
    with signers.open_signer(Settings().signing, tmp_path) as signer:
        site = SignedRepository(tmp_path / "out", signer)
    for name, version in (("one", "1.0"), ("one", "2.0"), ("two", "1.0")):
        history.add_packages(project(site), [str(site.deb(name, version))])
    return site


def project(site: SignedRepository, say: Callable[[str], None] = lambda _: None) -> Project:
    """Return the project whose out/repo the site is."""
    settings = Settings(repository=RepositorySettings(packages=("one", "two")))
    return Project(site.base.parent, site.base / "cache", settings, say)


def shown(repo: Path) -> str:
    stream = io.StringIO()
    history.print_snapshots(repo, Console(file=stream, width=120))
    return stream.getvalue()


def names(repo: Path) -> set[str]:
    """Return what the public index offers, as Debian's apt-ftparchive would list it, beside the keyring package."""
    text = run.output(["xz", "--decompress", "--stdout", repo / "dists/trixie/main/binary-amd64/Packages.xz"]).decode()
    offered = {line.rpartition("/")[2] for line in text.splitlines() if line.startswith("Filename: ")}
    (keyring,) = (name for name in offered if name.startswith("openssi-archive-keyring_"))
    return offered - {keyring}


def test_the_table_says_what_came_with_each_snapshot(
    site: SignedRepository, capsys: pytest.CaptureFixture[str]
) -> None:
    heading, *rows = shown(site.repo).splitlines()
    assert heading.split() == ["snapshot", "date", "packages", "changes"]
    assert [row.split()[0] for row in rows] == ["1", "2", "3"]
    assert "first publish; +one 1.0, +openssi-archive-keyring " in rows[0]
    assert rows[1].rstrip().endswith("3 + 0 sources  +one 2.0")
    assert rows[2].rstrip().endswith("4 + 0 sources  +two 1.0")
    history.print_snapshots(site.repo, as_json=True)
    newest = json.loads(capsys.readouterr().out)[-1]
    assert (newest["number"], newest["packages"], newest["added"]) == (3, 4, [{"package": "two", "version": "1.0"}])


def test_rollback_publishes_the_older_packages_signed_and_newer(site: SignedRepository, tmp_path: Path) -> None:
    lines: list[str] = []
    snapshot = history.roll_back(project(site, lines.append), 1)
    assert (snapshot.number, snapshot.note, lines) == (
        4,
        "back to 1",
        ["snapshot 4 has the packages and boot images of 1"],
    )
    assert names(site.repo) == {"one_1.0_amd64.deb"}
    text = (site.repo / PAGE).read_text()
    assert ("one_1.0_amd64.deb" in text, "one_2.0_amd64.deb" in text) == (True, False)
    run.run(["gpgv", "--keyring", site.keyring, site.repo / "dists/trixie/InRelease"])
    dates = [snapshot.date for snapshot in read_snapshots(site.repo)]
    assert dates == sorted(dates)
    (last,) = shown(site.repo).splitlines()[-1:]
    assert "back to 1; -one 2.0, -two 1.0" in last


def test_a_package_is_withdrawn_by_a_key_that_clients_know_and_by_no_other(
    site: SignedRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    ours = project(site, lines.append)
    with monkeypatch.context() as builder:
        # As on a machine without the secret key: its own development key would sign.
        builder.setattr(signers, "DEVELOPMENT_KEY", Path("out/keys/another.asc"))
        with pytest.raises(Error, match=r"clients do not know the key [0-9A-F]{40} \(set \$OPENSSI_SIGNING_KEY to "):
            history.withdraw_from_repository(ours, "one=2.0", "has a secret")
    assert len(read_snapshots(site.repo)) == 3
    assert history.withdraw_from_repository(ours, "one=2.0", "has a secret").number == 4
    assert "then commit packaging/published.toml" in lines[-1]
    assert names(site.repo) == {"one_1.0_amd64.deb", "two_1.0_amd64.deb"}
    assert "one_2.0_amd64.deb" not in (site.repo / PAGE).read_text()


def test_without_a_number_it_goes_to_the_one_before_and_there_and_back_again(
    site: SignedRepository, tmp_path: Path
) -> None:
    def back() -> set[str]:
        history.roll_back(project(site))
        return names(site.repo)

    assert back() == {"one_1.0_amd64.deb", "one_2.0_amd64.deb"}
    assert back() == {"one_1.0_amd64.deb", "one_2.0_amd64.deb", "two_1.0_amd64.deb"}


def test_it_goes_back_over_a_package_that_was_renamed(site: SignedRepository) -> None:
    ours = project(site)
    history.roll_back(ours, 1)
    renamed = replace(ours, settings=Settings(repository=RepositorySettings(packages=("one",))))
    assert history.roll_back(renamed, 3).packages == 4


def test_it_goes_back_further_than_to_what_was_withdrawn(site: SignedRepository) -> None:
    ours = project(site)
    history.withdraw_from_repository(ours, "two=1.0", "has a secret")
    history.roll_back(ours)
    assert names(site.repo) == {"one_1.0_amd64.deb"}


def test_it_goes_back_over_a_publish_of_boot_images_alone(site: SignedRepository, tmp_path: Path) -> None:
    with signers.open_signer(Settings().signing, tmp_path) as site.signer:
        for version in ("6.12-1", "6.12-2"):
            site.add_images(version)
    assert [row.rstrip().rpartition("  ")[2] for row in shown(site.repo).splitlines()[-2:]] == [
        "+netboot-amd64 6.12-1",
        "+netboot-amd64 6.12-2",
    ]
    history.roll_back(project(site))
    link = site.repo / "dists/trixie/main/netboot-amd64/current"
    assert str(link.readlink()) == "6.12-1"
    history.roll_back(project(site))
    assert str(link.readlink()) == "6.12-2"


def test_going_back_to_what_is_public_writes_nothing(site: SignedRepository, tmp_path: Path) -> None:
    lines: list[str] = []
    before = (site.repo / "dists/trixie/InRelease").stat()
    snapshot = history.roll_back(project(site, lines.append), 3)
    assert (snapshot.number, snapshot.new) == (3, False)
    assert lines == ["snapshot 3 has the packages and boot images of 3 already; nothing was written"]
    after = (site.repo / "dists/trixie/InRelease").stat()
    assert (after.st_ino, after.st_mtime_ns) == (before.st_ino, before.st_mtime_ns)


def test_an_unknown_snapshot_is_refused_with_those_that_are_there(site: SignedRepository, tmp_path: Path) -> None:
    with pytest.raises(Error, match=r"snapshots/9: no such snapshot \(there are: 1, 2, 3\)"):
        history.roll_back(project(site), 9)


def test_where_nothing_is_published_the_remedy_is_named(tmp_path: Path) -> None:
    for ask in (shown, history.find_previous_snapshot):
        with pytest.raises(Error, match=r"nothing is published here \(inv pull, inv build-repo or inv add\)"):
            ask(tmp_path)


def test_a_repository_of_one_publish_has_nothing_before_it(tmp_path: Path) -> None:
    needs("gpg")
    site = SignedRepository(tmp_path)
    site.add("one", "1.0")
    with pytest.raises(Error, match=r"no older snapshot has other packages or boot images than the public one"):
        history.find_previous_snapshot(site.repo)


def test_nothing_changes_by_a_clock_that_is_behind_the_public_release(site: SignedRepository) -> None:
    ours = project(site)
    with signers.open_signer(Settings().signing, ours.root) as site.signer:
        site.date += 3600
        site.publish(site.deb("leaked"))
    for change in (
        partial(history.withdraw_from_repository, ours, "leaked", "has a secret"),
        partial(history.add_packages, ours, [str(site.deb("one", "1.0"))]),
        partial(history.promote_packages, ours, ["one"], "trixie-testing", "trixie"),
        partial(history.roll_back, ours, 1),
    ):
        with pytest.raises(Error, match=r"repo: its Release is of .*, in the future: .*wrong: --future\)$"):
            change()
    assert history.withdraw_from_repository(ours, "leaked", "has a secret", allowed=Allowed(future=True)).number == 5


def test_a_dry_run_says_what_would_change_and_changes_nothing(site: SignedRepository) -> None:
    lines: list[str] = []
    own = project(site, lines.append)
    new = str(site.deb("two", "2.0"))
    before = _times(site.repo)
    history.roll_back(own, 1, dry_run=True)
    history.withdraw_from_repository(own, "one=2.0", "has a secret", dry_run=True)
    history.add_packages(own, [new], dry_run=True)
    changes = ("drop one 2.0", "drop two 1.0", "drop one 2.0", "add two 2.0")
    assert lines == [f"would {change} amd64" for change in changes]
    assert _times(site.repo) == before


def _times(repo: Path) -> dict[Path, int]:
    return {path: path.lstat().st_mtime_ns for path in repo.rglob("*") if path.name != ".lock"}
