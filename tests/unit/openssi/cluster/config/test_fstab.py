import pytest
from hypothesis import given
from hypothesis import strategies as st

from openssi.cluster.config import fstab
from openssi.core.errors import Error

FSTAB = """\
# /etc/fstab: static file system information.
UUID=1-2 /               ext4    errors=remount-ro 0       1
UUID=3-4 /home           ext4    defaults        0       2
UUID=5-6\tnone\tswap\tsw\t0\t0
tmpfs /scratch tmpfs size=10m 0 0
/dev/sr0        /media/cdrom0   udf,iso9660 user,noauto     0       0
bigbox:/x /x nfs4 ro 0 0
/short/srv /srv none rw,bind 0 0
/dev/sdb1 /short xfs
"""


def test_lines_are_given_to_their_nodes_and_nothing_else_changes() -> None:
    assert fstab.mark_fstab(FSTAB, 3).split("\n") == [
        "# /etc/fstab: static file system information.",
        "UUID=1-2 /               ext4    errors=remount-ro,x-ssi.node=3 0       1",
        "UUID=3-4 /home           ext4    defaults,x-ssi.node=3        0       2",
        "UUID=5-6\tnone\tswap\tsw,x-ssi.node=3\t0\t0",
        "tmpfs /scratch tmpfs size=10m,x-ssi.node=* 0 0",
        "/dev/sr0        /media/cdrom0   udf,iso9660 user,noauto,x-ssi.node=*     0       0",
        "bigbox:/x /x nfs4 ro,x-ssi.node=3 0 0",
        "/short/srv /srv none rw,bind,x-ssi.node=* 0 0",
        "/dev/sdb1 /short xfs\tdefaults,x-ssi.node=3",
        "",
    ]


def test_marking_twice_changes_nothing_more() -> None:
    once = fstab.mark_fstab(FSTAB, 1)
    assert fstab.mark_fstab(once, 2) == once


def test_the_original_comes_back_exactly() -> None:
    assert fstab.restore_fstab(fstab.mark_fstab(FSTAB, 1), FSTAB, 1) == FSTAB


def test_what_was_added_meanwhile_stays() -> None:
    current = fstab.add_swap_line(fstab.mark_fstab(FSTAB, 1), "/dev/vda", 2)
    assert fstab.restore_fstab(current, FSTAB, 1).endswith("/dev/vda\tnone\tswap\tsw,nofail\t0\t0\n")
    assert fstab.OPTION not in fstab.restore_fstab(current, FSTAB, 1)


def test_other_disks_are_exported_but_not_the_root_nor_what_is_remote() -> None:
    assert (
        fstab.exported_mount_points(FSTAB, 3)
        == fstab.exported_mount_points(fstab.mark_fstab(FSTAB, 3), 3)
        == ["/home", "/short"]
    )


def test_what_another_node_or_each_node_mounts_is_not_exported() -> None:
    text = "/dev/sdb1 /two ext4 x-ssi.node=2 0 0\n/dev/sdc1 /each ext4 x-ssi.node=* 0 0\n/dev/sdd1 /first xfs x-ssi.node=1:2\n"
    assert fstab.exported_mount_points(text, 1) == ["/first"]
    assert fstab.exported_mount_points(text, 2) == ["/two"]


def test_a_node_has_its_own_files_where_nobody_shares_them() -> None:
    marked = fstab.mark_fstab(FSTAB, 3)
    assert fstab.own_mount_points(marked, fstab.exported_mount_points(marked, 3)) == ["/media/cdrom0", "/scratch", "/x"]
    # The others see what is on the root below the mount point, unless they mount the same.
    assert fstab.own_mount_points("nas:/home /home nfs defaults 0 0\n", []) == ["/home"]
    assert fstab.own_mount_points("nas:/home /home nfs x-ssi.node=* 0 0\n", []) == []


@pytest.mark.parametrize(
    ("point", "expected"),
    [
        ("/var", ["/var"]),
        ("/var/lib/", ["/var/lib/"]),
        ("/var/lib/nfs", ["/var/lib/nfs"]),
        ("/var/lib/nfs/rpc_pipefs", []),
        ("/var/log", []),
        ("/va", []),
        ("none", []),
    ],
)
def test_a_filesystem_that_covers_a_path_is_found(point: str, expected: list[str]) -> None:
    text = f"UUID=1 / ext4 defaults 0 1\nUUID=2 {point} ext4 defaults 0 2\n"
    assert fstab.separate_mount_points(text, 1, ["/var/lib/nfs", "/usr"]) == expected
    assert fstab.separate_mount_points(text.replace("defaults", "noauto"), 1, ["/var/lib/nfs", "/usr"]) == []


def test_swap_is_added_once_and_goes_with_its_node() -> None:
    text = fstab.add_swap_line(FSTAB, "/dev/vda", 2)
    assert text == FSTAB + "/dev/vda\tnone\tswap\tsw,nofail,x-ssi.node=2\t0\t0\n"
    assert fstab.add_swap_line(text, "/dev/vda", 2) == text
    assert fstab.add_swap_line(text, "/dev/vda", 3).count("/dev/vda") == 2
    assert fstab.drop_node_from_table(text, 2) == FSTAB


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("swap,x-ssi.node=2", None),
        ("swap,node=2", None),
        ("swap", "swap"),
        ("x-ssi.node=*,size=2g", "x-ssi.node=*,size=2g"),
        ("x-ssi.node=12:22,luks", "x-ssi.node=12:22,luks"),
        ("x-ssi.node=3:2:12,luks", "x-ssi.node=3:12,luks"),
    ],
)
def test_a_removed_node_goes_out_of_each_table_and_of_the_lists_of_several(options: str, expected: str | None) -> None:
    for table, place in fstab.TABLES.items():
        start = "  a\tb  c " + "d " * (place - 3)
        text = f"# x y z {options} {options}\n{start}{options} 0 0\n"
        kept = "" if expected is None else f"{start}{expected} 0 0\n"
        assert fstab.drop_node_from_table(text, 2, place) == f"# x y z {options} {options}\n{kept}", table


def test_a_disk_of_a_removed_node_is_not_taken_for_that_of_the_next_one() -> None:
    disk, swap, home = (
        f"{line}x-ssi.node=2:3 0 0\n" for line in ("/dev/sdb1 /a ext4 ", "/dev/sdc none swap ", "nas:/b /b nfs ")
    )
    kept = (swap + home).replace("2:3", "3")
    assert fstab.drop_node_from_table(disk + swap + home, 2) == kept
    assert fstab.drop_node_from_table("a /dev/sdb2 /dev/urandom swap,x-ssi.node=2:3\n", 2, 3) == ""


def test_a_device_that_is_something_else_is_refused() -> None:
    with pytest.raises(Error, match="/dev/sdb1 is used already: xfs on /short"):
        fstab.add_swap_line(FSTAB, "/dev/sdb1", 1)


@given(st.text(), st.integers(1, 125))
def test_any_text_is_marked_and_restored(text: str, number: int) -> None:
    assert fstab.restore_fstab(fstab.mark_fstab(text, number), text, number) == text


_WORD = st.sampled_from(["/dev/sda1", "UUID=1", "/", "none", "swap", "ext4", "defaults", "sw,x-ssi.node=2", "#", "0"])
_LINE = st.lists(_WORD, max_size=7).flatmap(
    lambda words: st.sampled_from([" ", "\t", "   "]).map(lambda s: s.join(words))
)


@given(st.lists(_LINE).map("\n".join), st.integers(1, 125))
def test_every_line_that_mounts_has_its_nodes_after_marking(text: str, number: int) -> None:
    marked = fstab.mark_fstab(text, number)
    assert all(entry.nodes for entry in fstab.parse_fstab(marked))
    assert len(fstab.parse_fstab(marked)) == len(fstab.parse_fstab(text))
    assert fstab.restore_fstab(marked, text, number) == text
