"""The table of load levelling: which programs and directories it has, and how its files change."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from openssi.cluster.config import fstab
from openssi.cluster.loadlevel import placement
from openssi.cluster.loadlevel.placement import LoadlevelSettings
from openssi.cluster.loadlevel.program_table import plan_program_table, write_program_table
from openssi.core.errors import Error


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
    names = plan_program_table(tree, LoadlevelSettings(stay=("tool", "../x", "/usr/bin/gcc", "x/", "a\0b")), 1)
    network = Path("/proc/self/ns/net").readlink()
    own = "@/tmp @/var/tmp @/run @/dev @/proc @/sys @/data @/scratch"
    assert " ".join(names) == f"+bash-ll +render {own} -tool -x -gcc -ls -cat ={network}"


def test_with_root_failover_only_what_moves_with_the_root_is_shared(tree: Path) -> None:
    (tree / "etc/fstab").write_text("UUID=1 /data ext4 x-ssi.node=1\nUUID=2 /home ext4 chard,x-ssi.node=1:2\n")
    assert not {"@/data", "@/home"} & set(plan_program_table(tree, LoadlevelSettings(), 1))
    (tree / fstab.MOVED_LIST).write_text("UUID=2 /home ext4 rw 0 0\n")
    assert {"@/data", "@/home"} & set(plan_program_table(tree, LoadlevelSettings(), 1)) == {"@/data"}


def test_no_directory_of_the_table_is_below_another_one_or_outside_of_it(tree: Path) -> None:
    points = ("/var", "/data/inner", "//data/", "/../etc/x", "/.")
    (tree / "etc/fstab").write_text("".join(f"tmpfs {point} tmpfs x-ssi.node=*\n" for point in points))
    own = [name for name in plan_program_table(tree, LoadlevelSettings(), 1) if name[0] == "@"]
    assert own == ["@/tmp", "@/run", "@/dev", "@/proc", "@/sys", "@/etc/x", "@/data", "@/var"]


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
    lines = plan_program_table(tree, LoadlevelSettings(), 1)
    assert [line for line in lines if line.startswith("@")][8:] == [
        "@/filer", "@/home/alice/far", "@/media/my stick", "@/media/two\n+lines", "@/mnt", "@/people/usb",
        "@/var/lib/docker",
    ]  # fmt: skip


def test_a_name_that_the_library_could_not_find_is_an_error(tree: Path) -> None:
    with pytest.raises(Error, match="expected under 255 bytes"):
        plan_program_table(tree, LoadlevelSettings(stay=("x" * 255,)), 1)
    assert "-" + "x" * 254 in plan_program_table(tree, LoadlevelSettings(stay=("x" * 254,)), 1)
    (tree / "etc").mkdir(exist_ok=True)
    (tree / "etc/fstab").write_text(f"/dev/sdb1 /{'x' * 1023} ext4 x-ssi.node=2 0 2\n")
    with pytest.raises(Error, match="expected under 1024 bytes"):
        plan_program_table(tree, LoadlevelSettings(), 1)


def test_an_empty_list_levels_nothing(tree: Path) -> None:
    (tree / placement.LIST).write_text("# none\n")
    assert plan_program_table(tree, LoadlevelSettings(), 1) == []


def test_a_list_that_can_t_be_used_is_an_error(tree: Path) -> None:
    (tree / placement.LIST).write_bytes(b"\xff")
    with pytest.raises(Error, match="loadlevellist: line 1: not UTF-8"):
        plan_program_table(tree, LoadlevelSettings(), 1)
    (tree / placement.LIST).unlink()
    with pytest.raises(Error, match="loadlevellist: No such file"):
        plan_program_table(tree, LoadlevelSettings(), 1)


def test_the_shipped_lists_level_the_shell_and_keep_the_tools_of_a_node(root: Path, tree: Path) -> None:
    (tree / placement.STAY).write_text((root / "node/loadlevel/usr/lib/openssi/loadlevel/stay").read_text())
    (tree / placement.LIST).write_text((root / "node/loadlevel/usr/lib/openssi/loadlevel/loadlevellist").read_text())
    names = plan_program_table(tree, LoadlevelSettings(), 1)
    assert {"+bash-ll", "-make", "-onnode", "-ssh", "-mktemp", "-dpkg-deb", "-pidof"} <= set(names)


def _own_mounts(tree: Path, points: list[str]) -> list[str]:
    (tree / "proc/1").mkdir(parents=True)
    mountinfo = "".join(f"26 1 0:24 / {point} rw - fuse none rw\n" for point in points)
    (tree / "proc/1/mountinfo").write_bytes(os.fsencode(mountinfo))
    lines = plan_program_table(tree, LoadlevelSettings(), 1)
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


def test_a_deep_mount_or_one_with_too_long_a_name_counts_for_a_directory_above_it(tree: Path) -> None:
    assert _own_mounts(tree, [f"/home/alice{'/a' * 400}", f"/home/bob/m/{'x' * 256}"]) == [
        "/home/alice/a/a/a/a/a/a",
        "/home/bob/m",
    ]


def test_a_mount_point_is_also_known_by_what_stands_before_a_comma_or_colon(tree: Path) -> None:
    assert _own_mounts(tree, ["/:x", "/mnt/a:b", "/opt/x/,y"]) == ["/:x", "/mnt/a:b", "/mnt/a", "/opt/x"]


def _list_files(directory: Path) -> set[str]:
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file() and path.name[0] != "~"}


def test_the_files_follow_the_table(tmp_path: Path) -> None:
    (tmp_path / "!1.0").touch()
    for names in (
        {"+old", "-ls", "@/home/alice/far", "@/mnt", "=net:[1]"},
        {"+new", "-ls", "@/home/alice", "@/mnt/inner", "=net:[1]"},
        set(),
    ):
        write_program_table(tmp_path, names)
        assert _list_files(tmp_path) == {"!1.0", *names}
    assert list(tmp_path.iterdir()) == [tmp_path / "!1.0"]


def test_a_table_that_is_half_written_lets_no_program_ask(tmp_path: Path) -> None:
    write_program_table(tmp_path, ["+old", "=net:[1]"])
    with pytest.raises(OSError, match="too long"):
        write_program_table(tmp_path, ["=net:[1]", "+old", f"@/mnt/{'x' * 256}"])
    assert _list_files(tmp_path) == {"+old"}
    write_program_table(tmp_path, ["=net:[1]", "@/mnt"])
    assert _list_files(tmp_path) == {"=net:[1]", "@/mnt"}


def test_entries_are_used_again_since_a_user_could_keep_removed_ones_open(tmp_path: Path) -> None:
    inodes = set()
    for number in range(5):
        write_program_table(tmp_path, ["@/tmp"])
        write_program_table(tmp_path, ["@/tmp", name := f"@/home/alice/{number}/far"])
        inodes |= {path.stat().st_ino for path in tmp_path.rglob("*")}
        with (tmp_path / name).open() as held:
            write_program_table(tmp_path, ["@/tmp"])
            assert os.fstat(held.fileno()).st_nlink
        assert _list_files(tmp_path) == {"@/tmp"}
    assert len(inodes) == 6
