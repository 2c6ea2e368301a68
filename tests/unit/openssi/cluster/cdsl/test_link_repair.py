"""Context-dependent links that programs replace by files: each file goes to the node that wrote it."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NoReturn

import pytest

from openssi.cluster.cdsl import cdsl, directory_events, link_repair
from openssi.cluster.cdsl.link_repair import LinkRepair

LINKS = ("hostname", "network/interfaces")


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    (tmp_path / "cluster/etc").mkdir(parents=True)
    for name in LINKS:
        own = tmp_path / "cluster/self/etc" / name
        own.parent.mkdir(parents=True, exist_ok=True)
        own.write_text("as it was\n")
        (tmp_path / "etc" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "etc" / name).symlink_to(f"/cluster/self/etc/{name}")
    return tmp_path


def replace(place: Path, text: str) -> None:
    """Replace ``place`` as hostnamectl and sed -i do."""
    new = place.with_name(".#new")
    new.write_text(text)
    new.replace(place)


def own(tree: Path, name: str) -> str:
    return (tree / "cluster/self/etc" / name).read_text()


def repaired(tree: Path, name: str) -> bool:
    place = tree / "etc" / name
    return place.is_symlink() and str(place.readlink()) == f"/cluster/self/etc/{name}"


def start(tree: Path, say: Callable[[str], None] = lambda _: None, *, serves: bool) -> LinkRepair:
    try:
        return LinkRepair(tree, say, serves=serves)
    except OSError as problem:  # a filesystem without file handles
        pytest.skip(str(problem))


@pytest.fixture(params=[False, True], ids=["node", "init node"])
def repair(tree: Path, request: pytest.FixtureRequest) -> LinkRepair:
    return start(tree, serves=request.param)


@pytest.mark.parametrize("name", LINKS)
def test_what_this_node_writes_in_the_place_of_a_link_is_its_own(tree: Path, repair: LinkRepair, name: str) -> None:
    replace(tree / "etc" / name, "new\n")
    repair.follow(0)
    assert (own(tree, name), repaired(tree, name)) == ("new\n", True)
    (tree / "etc" / name).unlink()
    (tree / "etc" / name).write_text("newer\n")
    (tree / "etc/beside").write_text("for all\n")
    repair.follow(0)
    assert (own(tree, name), repaired(tree, name)) == ("newer\n", True)
    assert (tree / "etc/beside").read_text() == "for all\n"


@pytest.mark.parametrize("name", LINKS)
@pytest.mark.parametrize("new", ["etc/saved", "saved", None], ids=["renamed", "moved away", "removed"])
def test_a_link_that_is_removed_on_one_node_comes_back(
    tree: Path, repair: LinkRepair, name: str, new: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link_repair, "_PAUSE_S", 0.0)
    place = tree / "etc" / name
    if new:
        place.rename(tree / new)
    else:
        place.unlink()
    repair.follow(3600)  # does not wait for the end
    repair.watch_directories()
    assert (own(tree, name), repaired(tree, name)) == ("as it was\n", True)


def test_a_directory_s_link_comes_back_too(tree: Path) -> None:
    (tree / "cluster/self/etc/foo.d").mkdir()
    (tree / "etc/foo.d").symlink_to("/cluster/self/etc/foo.d")
    repair = start(tree, serves=False)
    (tree / "etc/foo.d").unlink()
    repair.watch_directories()
    assert repaired(tree, "foo.d")


def test_a_path_that_another_node_has_made_global_is_left_alone_though_the_cache_has_its_copy(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repair = start(tree, serves=False)
    # for the answer of an NFS server that has removed the copy
    monkeypatch.setattr("openssi.core.run.run_status", lambda argv, **_: (int("--cached=never" in argv), b"", b""))
    replace(tree / "etc/hostname", "for all\n")
    (tree / "etc/network/interfaces").unlink()
    repair.follow(0)
    repair.watch_directories()
    assert (tree / "etc/hostname").read_text() == "for all\n"
    assert not os.path.lexists(tree / "etc/network/interfaces")


def test_files_left_from_a_directory_that_is_shared_again_get_no_links(tree: Path) -> None:
    (tree / "cluster/self/etc/network/left").write_text("old\n")
    start(tree, serves=False).watch_directories()
    assert not os.path.lexists(tree / "etc/network/left")


def test_a_link_whose_directory_has_become_a_file_ends_nothing(tree: Path) -> None:
    repair = start(tree, serves=False)
    shutil.rmtree(tree / "etc/network")
    (tree / "etc/network").write_text("a file\n")
    repair.watch_directories()
    assert (tree / "etc/network").read_text() == "a file\n"


def test_a_full_disk_is_reported_once_and_the_link_comes_back_when_there_is_space(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> NoReturn:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    lines: list[str] = []
    repair = start(tree, lines.append, serves=False)
    (tree / "etc/network/interfaces").unlink()
    replace(tree / "etc/hostname", "new\n")
    with monkeypatch.context() as full:
        full.setattr(Path, "symlink_to", fail)
        full.setattr("openssi.core.files.replace_file", fail)
        repair.follow(0)
        repair.watch_directories()
        repair.watch_directories()
    assert lines == [f"/etc/{name}: cannot put the link back: No space left on device" for name in LINKS]
    repair.watch_directories()
    assert repaired(tree, "network/interfaces")


@pytest.mark.parametrize("make", [Path.symlink_to, Path.hardlink_to])
def test_a_link_made_in_the_place_of_the_link_is_this_node_s_own(
    tree: Path, repair: LinkRepair, make: Callable[[Path, Path], None]
) -> None:
    (tree / "etc/other").write_text("other\n")
    (tree / "etc/hostname").unlink()
    make(tree / "etc/hostname", tree / "etc/other")
    repair.follow(0)
    assert (own(tree, "hostname"), repaired(tree, "hostname")) == ("other\n", True)


def test_a_node_s_records_of_its_boot_get_no_links(tree: Path) -> None:
    (tree / "cluster/self/kernel").write_text("6.12\n")
    start(tree, serves=False)
    assert not (tree / "kernel").is_symlink()


@pytest.fixture
def other(tree: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], None]]:
    """Replace the hostname as a thread of the kernel's NFS server does it for another node."""
    children = []

    def write() -> None:
        child = subprocess.Popen(["sh", "-c", "echo earth >new && exec mv -f new hostname"], cwd=tree / "etc")
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)  # its parent can still be seen
        children.append(child)

    monkeypatch.setattr(directory_events, "_KTHREADD", str(os.getpid()))
    yield write
    for child in children:
        child.wait()


@pytest.fixture
def init_node(tree: Path) -> LinkRepair:
    if os.geteuid() != 0:
        pytest.skip("fanotify tells root alone whose process it was")
    return start(tree, serves=True)


def test_the_init_node_leaves_what_another_node_writes_to_that_node(
    tree: Path, init_node: LinkRepair, other: Callable[[], None]
) -> None:
    other()
    init_node.follow(0)
    assert own(tree, "hostname") == "as it was\n"
    assert (tree / "etc/hostname").read_text() == "earth\n"


def test_two_nodes_that_write_at_once_keep_each_their_own(
    tree: Path, init_node: LinkRepair, other: Callable[[], None]
) -> None:
    new = tree / "etc/.#new"
    new.write_text("mine\n")
    init_node.follow(0)
    new.replace(tree / "etc/hostname")
    other()
    init_node.follow(0)
    assert (own(tree, "hostname"), repaired(tree, "hostname")) == ("mine\n", True)


def test_a_link_in_the_place_of_the_link_stays_what_it_leads_to(tree: Path) -> None:
    place = tree / "etc/hostname"
    place.unlink()
    place.symlink_to("../usr/share/zoneinfo/UTC")
    link_repair.repair_link(tree, place, lambda _: None)
    assert repaired(tree, "hostname")
    assert str((tree / "cluster/self/etc/hostname").readlink()) == "/usr/share/zoneinfo/UTC"


def test_files_in_a_directory_of_the_node_s_own_are_left_alone(tree: Path) -> None:
    (tree / "cluster/self/etc/foo.d").mkdir()
    (tree / "cluster/self/etc/foo.d/a.conf").write_text("mine\n")
    (tree / "etc/foo.d").symlink_to("../cluster/self/etc/foo.d")
    places = set(link_repair.list_places(tree))
    assert places == {tree / "etc" / name for name in (*LINKS, "foo.d")}
    for place in (*places, tree / "etc/foo.d/a.conf"):
        link_repair.repair_link(tree, place, pytest.fail)


@pytest.mark.parametrize(("name", "busy"), [("hostname", "/etc/hostname"), ("network/interfaces", "/etc/network")])
def test_what_mkglobalfile_has_in_hand_is_not_repaired(tree: Path, name: str, busy: str) -> None:
    repair = start(tree, serves=False)
    replace(tree / "etc" / name, "for all\n")
    (tree / cdsl.CHANGE).write_text(f"{busy}\n")
    link_repair.repair_link(tree, tree / "etc" / name, pytest.fail)
    assert (tree / "etc" / name).read_text() == "for all\n"
    (tree / "etc" / name).unlink()
    repair.watch_directories()
    assert not os.path.lexists(tree / "etc" / name)
    (tree / "etc" / name).write_text("for all\n")
    (tree / cdsl.CHANGE).unlink()
    link_repair.repair_link(tree, tree / "etc" / name, lambda _: None)
    assert repaired(tree, name)
