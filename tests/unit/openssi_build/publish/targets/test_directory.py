"""A directory target to which others may write while we publish."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.publish.targets.base import AHEAD
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.publish.tree import TreeItem

NAME = "pool/probe/probe.deb"
CALLS: dict[str, Callable[[DirectoryTarget, TreeItem, Path], object]] = {
    "put": lambda target, item, _: target.put([item], lambda _: None),
    "replace": lambda target, item, _: target.replace(item, b"theirs"),
    "write": lambda target, item, _: target.write(item.path, b"x"),
    "read": lambda target, item, _: target.read(item.path),
    "digests": lambda target, item, _: target.digests([item]),
    "fetch": lambda target, item, base: target.fetch({item.path: 4}, base / "fetched", lambda _: None),
    "delete": lambda target, item, _: target.delete([item.path]),
}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("link", ["pool", "pool/probe"])
def test_no_directory_that_became_a_link_leads_out_of_the_target(call: str, link: str, tmp_path: Path) -> None:
    source, victim = tmp_path / "source.deb", tmp_path / "victim"
    source.write_text("ours")
    other = victim / Path(NAME).relative_to(link)
    other.parent.mkdir(parents=True, exist_ok=True)
    other.write_text("theirs")
    target = DirectoryTarget("www", tmp_path / "www", wait=1)
    (target.top / link).parent.mkdir(parents=True)
    (target.top / link).symlink_to(victim)  # as somebody does after the tree was listed and found in order
    with pytest.raises(Error, match=f"www/{NAME}: Not a directory"):
        CALLS[call](target, TreeItem(NAME, source, 4), tmp_path)
    assert [path.read_text() for path in victim.rglob("*") if path.is_file()] == ["theirs"]


def test_an_empty_directory_behind_a_link_is_not_removed(tmp_path: Path) -> None:
    (tmp_path / "victim/empty").mkdir(parents=True)
    target = DirectoryTarget("www", tmp_path / "www", wait=1)
    target.top.mkdir()
    (target.top / "pool").symlink_to(tmp_path / "victim")
    target.remove_directories(["pool/empty"])
    assert (tmp_path / "victim/empty").is_dir()
    with pytest.raises(Error, match="expected a path below"):
        target.delete(["../victim/empty"])


def test_files_are_written_read_and_removed_below_new_directories(tmp_path: Path) -> None:
    source, link = tmp_path / "source.deb", tmp_path / "link"
    source.write_text("ours")
    link.symlink_to("elsewhere")
    target = DirectoryTarget("www", tmp_path / "www", wait=1)
    target.top.mkdir()
    items = [TreeItem(NAME, source, 4), TreeItem("pool/link", link, 9), TreeItem("top", source, 4)]
    assert target.read(NAME) is None and target.digests(items) == {}
    target.put(items, lambda _: None)
    assert target.read(NAME) == b"ours"
    assert (target.top / "pool/link").readlink() == Path("elsewhere")
    assert target.digests(items) == {item.path: item.sha256 for item in items}
    before = (target.top / NAME).stat().st_mtime
    target.write(NAME, b"newer")
    assert int((target.top / NAME).stat().st_mtime) > int(before)
    target.delete([NAME, "pool/none"])
    target.remove_directories(["pool/probe", "pool"])
    assert sorted(target.listing()) == ["pool/link", "top"]


@pytest.mark.parametrize("behind_s", [0, 2 * AHEAD])
def test_each_version_gets_a_later_second_also_where_the_file_server_has_another_clock(
    behind_s: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = time.time
    monkeypatch.setattr(time, "time", lambda: clock() - behind_s)
    target = DirectoryTarget("www", tmp_path, wait=1)
    seconds = []
    for version in range(20):
        target.write("InRelease", b"%d" % version)
        seconds.append(files.modified_second(tmp_path / "InRelease"))
    assert seconds == sorted(set(seconds))
