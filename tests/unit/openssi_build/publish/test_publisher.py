"""The order of an upload, the headers of its files, and the dates of what it replaces."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build.publish import tree
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.targets.directory import DirectoryTarget

PATHS = {
    "pool/main/o/one/InRelease.deb": "packages",
    "dists/trixie/main/netboot-amd64/6.12-1/images/linux": "packages",
    "snapshots/3/InRelease": "snapshots",
    "dists/trixie/main/by-hash/SHA256/0123": "by-hash",
    "by-hash/SHA256/0123": "by-hash",
    "Packages.xz": "indexes",
    "dists/trixie/main/netboot-amd64/current/images/linux": "indexes",
    "openssi.sources": "indexes",
    "dists/trixie/Release.gpg": "Release.gpg",
    "Release": "Release",
    "InRelease": "InRelease",
    "dists/trixie/InRelease": "InRelease",
}


def test_packages_come_first_and_inrelease_last(tmp_path: Path) -> None:
    for path in (*PATHS, ".lock", "dists/.hidden"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text("x")
    items = tree.read_tree(tmp_path)
    assert {path: item.phase for path, item in items.items()} == PATHS
    ordered = tree.group_by_phase(items)
    assert [name for name, _ in ordered] == list(dict.fromkeys(PATHS.values()))
    headers = {name: {item.cache_control for item in group} for name, group in ordered}
    for name, (header,) in headers.items():
        assert ("immutable" in header) == (name in ("packages", "snapshots", "by-hash"))
        assert ("max-age=60" in header) == (name not in ("packages", "snapshots", "by-hash"))


def test_a_target_without_links_gets_the_current_boot_images_in_full(tmp_path: Path) -> None:
    images = tmp_path / "dists/trixie/main/netboot-amd64/6.12-1/images"
    images.mkdir(parents=True)
    (images / "linux").write_text("x")
    (images.parent.parent / "current").symlink_to("6.12-1")
    (tmp_path / "snapshots/1").mkdir(parents=True)
    (tmp_path / "snapshots/1/pool").symlink_to("../../pool")
    top = "dists/trixie/main/netboot-amd64"
    assert list(tree.read_tree(tmp_path)) == [f"{top}/6.12-1/images/linux", f"{top}/current", "snapshots/1/pool"]
    assert list(tree.read_tree(tmp_path, links=False)) == [f"{top}/6.12-1/images/linux", f"{top}/current/images/linux"]


def test_a_release_older_than_that_of_the_target_is_refused(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.date = int(time.time()) + 3600
    site.publish(site.deb("one"))
    with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
        publish_tree(site.repo, target, site.settings)
        site.date -= 7200
        site.publish(site.deb("two"))
        with pytest.raises(
            Error, match=r"^www: has a Release of .* UTC, and clients would ignore the older one of .*--future"
        ):
            publish_tree(site.repo, target, site.settings)
        assert publish_tree(site.repo, target, site.settings, older_date=True).snapshot == 2
        site.date += 1
        site.publish(site.deb("three"))
        assert publish_tree(site.repo, target, site.settings).snapshot == 3
