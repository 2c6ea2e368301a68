"""A suite removed from openssi.toml is retired: reported, recorded, and clients keep working."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.publishing import SignedRepository
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core.errors import Error
from openssi.core.run import output, run_status
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository.snapshots import read_changes, snapshot_rows
from openssi_build.upstream.private_apt import lay_private_apt
from openssi_build.verify.directory_contents import find_content_faults

pytestmark = pytest.mark.integration
DAY = 86400


def publish_aloud(site: SmallRepository, *new: Path) -> list[str]:
    """Publish and return the printed lines."""
    printed: list[str] = []
    site.date += 1
    replace(site.writer, say=printed.append).publish(new)
    return printed


@pytest.mark.parametrize(
    ("change", "name", "binaries"),
    [
        ({"architectures": ("amd64",)}, "architecture arm64", 2),
        ({"component": "extra"}, "component main", 2),
        ({"suite": "forky"}, "suite trixie", 2),
    ],
)
def test_what_is_taken_out_of_the_configuration_is_told_counted_recorded_and_removed(
    tmp_path: Path, change: dict[str, object], name: str, binaries: int
) -> None:
    site = SmallRepository(tmp_path, snapshots=2)
    common = [site.deb("one"), site.deb("three", architecture="all")]
    site.publish(*common, site.deb("two", architecture="arm64"))
    site.settings = replace(site.settings, **change)  # type: ignore[arg-type]
    (line,) = publish_aloud(site, *common)
    assert line.startswith(f"{name}: no longer in openssi.toml, so it is retired: ")
    row = snapshot_rows(site.repo)[-1]
    assert row["packages"] == f"{binaries} + 0 sources"
    assert row["changes"].startswith(f"{name} retired")
    assert "two" in {package.package for package in read_changes(site.repo, 2).dropped}
    assert list(site.repo.glob("pool/**/two_*")), "a client may still have the Release before"
    for number in range(6):
        site.date += 40 * DAY
        assert publish_aloud(site, site.deb("one", f"2.{number}")) == []
    assert not list(site.repo.glob("pool/**/two_*"))
    settings = site.settings
    kept = {f"dists/{settings.suite}/{settings.component}/{path}" for path in ("binary-amd64", "binary-all", "source")}
    left = {
        path.parent.parent.relative_to(site.repo).as_posix() for path in site.repo.glob("dists/*/*/*/by-hash/SHA256")
    }
    assert kept <= left
    assert [path for path in left if ("arm64" in path and "arm64" not in settings.architectures)] == []
    assert {path.rsplit("/", 1)[0] for path in left} == {f"dists/{settings.suite}/{settings.component}"}


def test_clients_of_a_retired_suite_update_without_errors_and_the_next_suite_is_pulled_and_verified(
    tmp_path: Path,
) -> None:
    needs("apt-get", "gpg", "gpgv")
    site = SignedRepository(tmp_path)
    site.settings = replace(site.settings, valid_for_days=0)
    site.add("probe", "1.0")
    site.add_images("6.12-1")
    with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
        publish_tree(site.repo, target, site.settings)
    site.settings = replace(site.settings, suite="forky")
    pulled = tmp_path / "builder/repo"
    with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
        # The builder that changes the suite begins with what is published.
        assert pull_repository(pulled, target, site.settings, site.keyring) == "snapshot 2 with 1 packages"
    site.add("probe", "2.0")
    with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
        publish_tree(site.repo, target, site.settings)
        again = tmp_path / "again/repo"
        assert pull_repository(again, target, site.settings, site.keyring) == "snapshot 3 with 1 packages"
    keys = site.keyring.read_bytes()
    assert find_content_faults(again, site.settings, keys, keys) == ([], [], [])
    for suite, version in (("trixie", "(none)"), ("forky", "2.0")):
        root = tmp_path / suite
        source = f"Types: deb deb-src\nURIs: file:{tmp_path}/www\nSuites: {suite}\nComponents: main\n"
        lay_private_apt(root, f"{source}Signed-By: {site.keyring}\n", "amd64")
        env = {"APT_CONFIG": str(root / "apt.conf")}
        code, out, err = run_status(["apt-get", "update"], env=env, timeout=300)
        assert (code, err) == (0, b""), out + err
        policy = output(["apt-cache", "policy", "probe"], env=env, timeout=60).decode()
        assert f"Candidate: {version}" in policy or (suite == "trixie" and policy == "")


def test_a_publisher_that_was_interrupted_while_it_retired_a_suite_stops_no_builder(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    site = SignedRepository(tmp_path)
    www, before = tmp_path / "www", tmp_path / "before"
    for suite, version in (("trixie", "1.0"), ("forky", "2.0")):
        site.settings = replace(site.settings, suite=suite, valid_for_days=0)
        site.add("probe", version)
        if www.exists():
            shutil.copytree(www, before)
        with DirectoryTarget("www", www, wait=60) as target:
            publish_tree(site.repo, target, site.settings)
    # The files by which clients find a snapshot come last.
    shutil.copytree(before, www, dirs_exist_ok=True)
    for path in (www / "dists/forky").glob("*Release*"):
        path.unlink()
    with DirectoryTarget("www", www, wait=60) as target:
        pulled = pull_repository(tmp_path / "builder/repo", target, site.settings, site.keyring)
        assert pulled == "snapshot 2 with 1 packages"


def test_a_rollback_over_a_change_of_the_suite_names_the_setting(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one"))
    site.settings = replace(site.settings, suite="forky")
    site.publish(site.deb("one"))
    with pytest.raises(Error, match=r'snapshot 1: of suite trixie, .*set suite = "trixie" in \[repository\]'):
        site.rollback(1)
    site.settings = replace(site.settings, suite="trixie")
    site.rollback(1)
    assert (site.repo / "dists/trixie/main/binary-amd64/Packages.xz").exists()
