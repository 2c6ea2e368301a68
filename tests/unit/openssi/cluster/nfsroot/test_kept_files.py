"""Files that other nodes have in use keep a hard link when dpkg replaces them."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import create_cluster
from support.cluster.commands import invoke

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.membership.serf import DOWN, UP, Member, Transition
from openssi.cluster.nfsroot import kept_files
from openssi.commands import keep_files

NOW = 1_800_000_000.0
LIBRARY = "usr/lib/x86_64-linux-gnu/libc.so.6"
CATALOGUE = "usr/share/locale/de/LC_MESSAGES/libc.mo"  # every program in German maps it


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    for path in (LIBRARY, CATALOGUE, "usr/lib/modules/6.12/a.ko", "usr/share/doc/true/copyright"):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text("old")
    (tmp_path / "usr/lib/libc.so").symlink_to("x86_64-linux-gnu/libc.so.6")
    (tmp_path / "cluster").mkdir()
    return tmp_path


def replace(path: Path) -> int:
    """Replace ``path`` as dpkg does; return the inode of the old file."""
    old = path.stat().st_ino
    new = path.with_name(f"{path.name}.dpkg-new")
    new.write_text("new")
    new.replace(path)
    return old


def test_a_replaced_library_keeps_its_inode_until_the_nodes_that_have_it_are_gone(tree: Path) -> None:
    assert kept_files.keep_files(tree) == 2
    assert kept_files.keep_files(tree) == 0
    old = replace(tree / LIBRARY)
    assert (tree / kept_files.KEPT / str(old)).read_text() == "old"
    kept_files.release_files(tree, time.time() - 3600)
    assert (tree / kept_files.REPLACED).read_text() == f"{old}\n"
    kept_files.release_files(tree, time.time() + 3600)
    assert (tree / kept_files.REPLACED).read_text() == ""
    assert [int(name) for name in os.listdir(tree / kept_files.KEPT)] == [(tree / CATALOGUE).stat().st_ino]  # noqa: PTH208
    assert (tree / kept_files.KEPT).stat().st_mode & 0o777 == 0o700


def test_processes_that_have_mapped_a_replaced_library_are_counted(tree: Path) -> None:
    kept_files.keep_files(tree)
    old, new = replace(tree / LIBRARY), (tree / LIBRARY).stat().st_ino
    for number, inode in ((1, old), (2, new), (3, old)):
        (tree / f"proc/{number}").mkdir(parents=True)
        line = f"7f0000000000-7f0000001000 r-xp 00000000 00:13 {inode}    /{LIBRARY}\n"
        (tree / f"proc/{number}/maps").write_text(f"7ffd0000-7ffe0000 rw-p 00000000 00:00 0    [stack]\n{line}")
    (tree / "proc/4").mkdir()  # it ends at this moment
    assert kept_files.count_processes(tree) == 0
    kept_files.release_files(tree, 0)
    assert kept_files.count_processes(tree) == 2


def up(number: int) -> Member:
    return Member(number, UP, "", "node", "")


def load(number: int, uptime: int) -> Load:
    return Load(number, 0.0, 1, 1, 1, 1, uptime, "6.12", 1)


def last(number: int, ago: float, state: str = DOWN) -> dict[int, Transition]:
    when = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(NOW - ago))
    return {number: Transition(1, when, number, UP, state, "")}


@pytest.mark.parametrize(
    ("members", "history", "loads", "oldest"),
    [
        ({2: up(2), 3: up(3)}, {}, {2: load(2, 600), 3: load(3, 7200)}, NOW - 7260),
        ({2: up(2), 3: up(3)}, {}, {2: load(2, 600)}, 0.0),  # nobody knows since when node 3 is up
        ({2: up(2)}, last(3, 3600), {2: load(2, 600)}, 0.0),  # it may have been cut off, and come back
        ({2: up(2)}, last(3, 100_000), {2: load(2, 600)}, NOW - 660),
        (
            {2: up(2)},
            last(3, 2_000_000, UP),
            {2: load(2, 600)},
            0.0,
        ),  # the init node has just booted, and does not see it yet
        ({2: up(2)}, last(2, 500, UP), {2: load(2, 600)}, NOW - 660),
        ({2: up(2)}, last(2, 7700, UP), {2: load(2, 600)}, NOW - 7700),  # the clock is two hours ahead
        ({}, {}, {}, NOW),
    ],
)
def test_files_are_kept_for_the_node_that_booted_first(
    members: dict[int, Member], history: dict[int, Transition], loads: dict[int, Load], oldest: float
) -> None:
    assert kept_files.oldest_boot([2, 3], members, history, loads, NOW) == oldest


def test_the_last_node_that_is_left_keeps_nothing_for_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    create_cluster(machine_tree.bootable(machine_tree.make(tmp_path)))
    (tmp_path / serf.MEMBERS).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / serf.MEMBERS).write_text('{"members": []}')
    replaced = tmp_path / kept_files.KEPT / "4711"
    replaced.parent.mkdir()
    replaced.touch()
    later = replaced.stat().st_ctime + 1
    monkeypatch.setattr("time.time", lambda: later)
    assert invoke(monkeypatch, keep_files, "after") == 0
    assert not replaced.exists()


@pytest.mark.parametrize("failover", [False, True])
def test_with_root_failover_files_are_kept_for_the_init_node_too(
    tree: Path, monkeypatch: pytest.MonkeyPatch, failover: bool
) -> None:
    cluster = configuration.load_cluster(create_cluster(machine_tree.bootable(machine_tree.make(tree))))
    (tree / "run/ssi").mkdir(parents=True, exist_ok=True)
    if failover:
        (tree / "run/ssi/failover").touch()
    kept_files.keep_files(tree)
    kept = tree / kept_files.KEPT / str(replace(tree / LIBRARY))
    later = kept.stat().st_ctime + 600
    monkeypatch.setattr("time.time", lambda: later)
    monkeypatch.setattr(serf, "read_members", lambda _: {1: up(1)})
    monkeypatch.setattr(load_figures, "read_loads", lambda _: {1: load(1, 7200)})
    kept_files.release_unused_files(cluster)
    assert kept.exists() is failover


def test_a_file_that_the_nfs_client_has_renamed_counts_as_replaced(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = configuration.load_cluster(create_cluster(machine_tree.bootable(machine_tree.make(tree))))
    (tree / "run/ssi").mkdir(parents=True, exist_ok=True)
    (tree / "run/ssi/failover").touch()
    monkeypatch.setattr(serf, "read_members", lambda _: {})
    kept_files.keep_files(tree)
    renamed = "usr/lib/x86_64-linux-gnu/.nfs000000000000471100000001"
    (tree / renamed).hardlink_to(tree / LIBRARY)
    old = replace(tree / LIBRARY)
    maps = tree / "proc/1/maps"
    maps.parent.mkdir(parents=True, exist_ok=True)
    maps.write_text(f"7f0000000000-7f0000001000 r-xp 00000000 00:13 {old}    /{renamed}\n")
    kept_files.release_unused_files(cluster)
    assert kept_files.count_processes(tree) == 1
    maps.unlink()  # as it is in the sandbox of the membership agent
    kept_files.release_unused_files(cluster)
    assert (tree / kept_files.REPLACED).read_text() == f"{old}\n"
    assert (tree / kept_files.KEPT / str(old)).exists()


def serve_root(tree: Path, *, served: bool) -> Path:
    """Make ``tree`` an HA node; return where it has the root disk if that is ``served`` here."""
    disk = tree / "proc/77/root/srv/root"
    for directory in (disk / kept_files.KEPT, (disk / LIBRARY).parent, tree / "run/ssi/root"):
        directory.mkdir(parents=True)
    (tree / "run/ssi/layer.pid").write_text("77\n")
    (tree / "run/ssi/failover").touch()
    if served:
        (tree / "run/ssi/root/served-here").touch()
    return disk


@pytest.mark.parametrize("served", [True, False])
def test_links_are_made_on_the_disk_while_it_is_served_here_and_else_by_nfs(tree: Path, served: bool) -> None:
    disk = serve_root(tree, served=served)
    (disk / LIBRARY).hardlink_to(tree / LIBRARY)  # for the other file it comes too late
    assert kept_files.keep_files(tree) == 2
    assert [len(list((top / kept_files.KEPT).iterdir())) for top in (disk, tree)] == ([1, 1] if served else [0, 2])


@pytest.mark.parametrize("served", [True, False])
def test_kept_files_are_examined_on_the_disk_while_it_is_served_here_and_else_by_nfs(tree: Path, served: bool) -> None:
    kept_files.keep_files(tree)
    library, catalogue = (tree / LIBRARY).stat().st_ino, replace(tree / CATALOGUE)
    disk = serve_root(tree, served=served)
    # The disk alone shows this one as replaced; for the other file it comes too late.
    (disk / kept_files.KEPT / str(library)).touch()
    kept_files.release_files(tree, 0)
    assert set(map(int, (tree / kept_files.REPLACED).read_text().split())) == (
        {library, catalogue} if served else {catalogue}
    )
