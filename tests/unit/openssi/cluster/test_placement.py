"""Load levelling: where the next program runs, and which programs are asked for."""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path

import pytest

from openssi.cluster import placement
from openssi.cluster.load_figures import Load
from openssi.cluster.placement import LoadlevelSettings, choose_node
from openssi.core.errors import Error


def load(number: int, pressure: float | None = 0.0, cpus: int = 2) -> Load:
    return Load(number, 0.0, cpus, cpus, 1000, 500, 60, "6.12", 50, 1000.0, 0, pressure)


def loads(*nodes: Load) -> dict[int, Load]:
    return {node.number: node for node in nodes}


def test_a_program_stays_while_a_processor_is_free_here() -> None:
    nodes = loads(load(1), load(2), load(3))
    assert choose_node(2, nodes, {}) == 2
    assert choose_node(2, nodes, {2: 1}) == 2
    assert choose_node(2, nodes, {2: 2}) == 1


def test_a_burst_is_spread_before_any_pressure_is_measured() -> None:
    nodes = loads(load(1), load(2), load(3))
    jobs: Counter[int] = Counter()
    for _ in range(48):
        jobs[choose_node(1, nodes, jobs)] += 1
    assert jobs == {1: 16, 2: 16, 3: 16}


def test_a_node_gets_programs_by_its_processors() -> None:
    nodes = loads(load(1, cpus=2), load(2, cpus=8))
    jobs: Counter[int] = Counter()
    for _ in range(40):
        jobs[choose_node(1, nodes, jobs)] += 1
    assert jobs == {1: 8, 2: 32}


@pytest.mark.parametrize(("jobs", "count"), [({}, 2), ({1: 1}, 1), ({1: 2}, 0), ({1: 2, 2: 4}, 3), ({2: 50}, 8)])
def test_it_is_known_in_advance_how_many_programs_stay(jobs: dict[int, int], count: int) -> None:
    assert placement.count_staying(1, loads(load(1), load(2)), jobs, (), 8) == count


def test_a_node_with_pressure_is_avoided() -> None:
    assert choose_node(1, loads(load(1, 0.9), load(2, 0.4), load(3, 0.1)), {}) == 3
    # a breath of pressure is no reason to leave
    assert choose_node(1, loads(load(1, 0.04), load(2)), {}) == 1


@pytest.mark.parametrize(
    ("nodes", "refuse"),
    [
        ({}, ()),
        (loads(load(2)), ()),  # this node has no figure of its own
        (loads(load(1, None), load(2)), ()),
        (loads(load(1, 1.0), load(2, None)), ()),
        (loads(load(1, 1.0), load(2)), (2,)),
    ],
)
def test_in_doubt_a_program_stays(nodes: dict[int, Load], refuse: tuple[int, ...]) -> None:
    assert choose_node(1, nodes, {1: 9}, refuse) == 1


def test_a_node_that_refuses_guests_keeps_its_own_programs() -> None:
    assert choose_node(1, loads(load(1), load(2, 0.5)), {}, (1,)) == 1


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    for path in (placement.LIST, placement.STAY):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / placement.LIST).write_text("# shells\nbash-ll\n/usr/local/bin/render # a path\n")
    (tmp_path / placement.STAY).write_text("ls cat\n")
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/fstab").write_text(
        "/dev/sda1 / ext4 x-ssi.node=1\n/dev/sda2 /home ext4 x-ssi.node=1\n/dev/sdb1 /data ext4 x-ssi.node=2\n"
        "tmpfs /scratch tmpfs x-ssi.node=*\nfiler:/srv /srv nfs4 x-ssi.node=*\n/dev/sdb2 none swap sw,x-ssi.node=2\n"
    )
    return tmp_path


def test_the_table_has_the_programs_of_the_list_by_name(tree: Path) -> None:
    text = placement.read_program_table(tree, LoadlevelSettings(stay=("tool",)), 1)
    network = Path("/proc/self/ns/net").readlink()
    own = "@/tmp\n@/var/tmp\n@/run\n@/dev\n@/proc\n@/sys\n@/data\n@/scratch\n"
    assert text == f"\n+bash-ll\n+render\n{own}-tool\n-ls\n-cat\n={network}\n"


def test_what_is_mounted_on_this_node_alone_is_its_own(tree: Path) -> None:
    mounts = {
        "/": "ext4", "/home": "ext4", "/srv": "nfs4", "/proc/sys/fs/binfmt_misc": "autofs",
        "/mnt": "tmpfs", "/mnt/inner": "tmpfs", r"/media/my\040stick": "vfat", r"/media/two\012+lines": "fuse",
        "/home/alice/far": "fuse.sshfs", "/filer": "nfs4",
        "/people": "autofs", "/people/bob": "nfs4", "/people/usb": "vfat",
        "/var/lib/docker/overlay2/1/merged": "overlay", "/var/lib/docker/overlay2/2/merged": "overlay",
    }  # fmt: skip
    (tree / "proc/1").mkdir(parents=True)
    (tree / "proc/1/mountinfo").write_text(
        "".join(f"26 1 0:24 / {point} rw shared:1 - {kind} none rw\n" for point, kind in mounts.items())
    )
    lines = placement.read_program_table(tree, LoadlevelSettings(), 1).splitlines()
    assert [line for line in lines if line.startswith("@")][8:] == [
        "@/filer", "@/home/alice/far", "@/media/my stick", "@/mnt", "@/people/usb", "@/var/lib/docker",
    ]  # fmt: skip
    assert "+lines" not in lines


def test_a_line_that_the_library_could_not_read_is_an_error(tree: Path) -> None:
    with pytest.raises(Error, match="expected under 255 bytes"):
        placement.read_program_table(tree, LoadlevelSettings(stay=("x" * 255,)), 1)
    assert "x" * 254 in placement.read_program_table(tree, LoadlevelSettings(stay=("x" * 254,)), 1)
    (tree / "etc").mkdir(exist_ok=True)
    (tree / "etc/fstab").write_text(f"/dev/sdb1 /{'x' * 1023} ext4 x-ssi.node=2 0 2\n")
    with pytest.raises(Error, match="expected under 1024 bytes"):
        placement.read_program_table(tree, LoadlevelSettings(), 1)


def test_an_empty_list_levels_nothing(tree: Path) -> None:
    (tree / placement.LIST).write_text("# none\n")
    assert placement.read_program_table(tree, LoadlevelSettings(), 1) == ""


def test_a_list_that_can_t_be_used_is_an_error(tree: Path) -> None:
    (tree / placement.LIST).write_text("x" * 16384)
    with pytest.raises(Error, match=r"loadlevellist: 16[0-9]{3} bytes .*: expected at most 16383"):
        placement.read_program_table(tree, LoadlevelSettings(), 1)
    (tree / placement.LIST).write_bytes(b"\xff")
    with pytest.raises(Error, match="loadlevellist: not UTF-8"):
        placement.read_program_table(tree, LoadlevelSettings(), 1)
    (tree / placement.LIST).unlink()
    with pytest.raises(Error, match="loadlevellist: No such file"):
        placement.read_program_table(tree, LoadlevelSettings(), 1)


def test_the_shipped_table_leaves_room_for_more(root: Path, tree: Path) -> None:
    (tree / placement.STAY).write_text((root / "loadlevel/stay").read_text())
    (tree / placement.LIST).write_text((root / "loadlevel/loadlevellist").read_text())
    text = placement.read_program_table(tree, LoadlevelSettings(), 1)
    assert len(text) < 4000
    assert "\n+bash-ll\n" in text
    assert {"-make", "-onnode", "-ssh", "-mktemp", "-dpkg-deb", "-pidof"} <= set(text.splitlines())


def test_settings_are_read_as_they_were_written(tree: Path) -> None:
    assert placement.read_loadlevel_settings(tree) == LoadlevelSettings()
    settings = LoadlevelSettings(on=True, off=(2, 3), refuse=(4,), stay=('a "b"', "c"))
    (tree / placement.SETTINGS).write_text(settings.text)
    assert placement.read_loadlevel_settings(tree) == settings


def _own_mounts(tree: Path, points: list[str]) -> list[str]:
    (tree / "proc/1").mkdir(parents=True)
    mountinfo = "".join(f"26 1 0:24 / {point} rw - fuse none rw\n" for point in points)
    (tree / "proc/1/mountinfo").write_bytes(os.fsencode(mountinfo))
    lines = placement.read_program_table(tree, LoadlevelSettings(), 1).split("\n")
    return [line[1:] for line in lines if line.startswith("@")][8:]


@pytest.mark.parametrize("character", ["\f", "\r", "\x1c", "\xa0", "\u2028", "\udcff"])
def test_a_mount_point_may_have_any_character(tree: Path, character: str) -> None:
    points = [f"/home/alice/a{character}b"]
    assert _own_mounts(tree, points) == points


@pytest.mark.parametrize(("count", "rest"), [(5, f"/{'x' * 250}" * 16), (1000, "-of-many")], ids=["long", "many"])
def test_the_mounts_of_one_user_do_not_fill_the_table(tree: Path, count: int, rest: str) -> None:
    points = [f"{top}/{number}{rest}" for top in ("/home/alice", "/public") for number in range(count)]
    own = _own_mounts(tree, [*points, "/home/bob/far"])
    assert own[:2] == ["/home/alice", "/home/bob/far"]
    assert own[2] in ("/public", "/public/0")
