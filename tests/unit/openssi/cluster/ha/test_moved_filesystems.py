"""Filesystems that move with the root: which lines of fstab the HA layer can carry out, and that they are exported from every server."""

from __future__ import annotations

import pytest

from openssi.cluster.config import fstab
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.failover import enable
from openssi.cluster.ha import moved_filesystems
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core.errors import Error

SETTINGS = FailoverSettings("UUID=0e57fc0c", (3,))
LINE = "UUID=d /srv ext4 defaults,chard,node=1:2,nosuid 0 2"


@pytest.fixture
def cluster(failover_cluster: Cluster) -> Cluster:
    """Nodes 1 and 2 can serve the root."""
    cluster = failover_cluster
    (cluster.root / "srv").mkdir(exist_ok=True)
    (cluster.root / "etc/fstab").write_text(f"{LINE}\n")
    return cluster


def test_a_filesystem_moves_with_the_root_and_is_exported_by_each_server(cluster: Cluster) -> None:
    moved = moved_filesystems.list_moved(cluster, cluster.nodes, SETTINGS)
    text = moved_filesystems.format_list(moved)
    assert text.splitlines()[1:] == ["UUID=d /srv ext4 rw,noatime,errors=remount-ro,nosuid 0 0"]
    (warning,) = enable.list_lost_mounts(cluster)
    assert "/srv: nosuid: no effect" in warning
    for server in (1, 2):
        assert fstab.exported_mount_points(LINE, server) == ["/srv"]
    assert fstab.exported_mount_points(LINE.replace("chard,", ""), 2) == []


@pytest.mark.parametrize(
    ("was", "now", "says"),
    [
        ("UUID=d", "/dev/sdb1", "/srv: /dev/sdb1: expected UUID="),
        ("ext4", "xfs", "/srv: xfs: expected ext4"),
        ("1:2", "1", "/srv: x-ssi.node=1: expected 1:2"),
        ("1:2", "2:3", "/srv: x-ssi.node=2:3: expected 1:2"),
        (",node=1:2", "", "/srv: x-ssi.node=: expected 1:2"),
        ("defaults", "X-mount.subdir=a", "/srv: X-mount.subdir=a: "),
        ("defaults", "noauto", "/srv: noauto: "),
        ("0 2", "0 2\nUUID=d /data ext4 x-ssi.node=2", "/srv: UUID=d has another line, for /data"),
        ("0 2", "0 2\nUUID=e /srv/more ext4 chard,node=1:2", "/srv/more: lies in /srv"),
        ("/srv", "/none", "/none: no such directory"),
        ("/srv", "/srv/", "/srv/: expected /srv, the plain name"),
        ("/srv", "/data", "/data: expected /srv, the plain name"),
    ],
)
def test_a_line_that_cannot_move_is_named(cluster: Cluster, was: str, now: str, says: str) -> None:
    (cluster.root / "data").symlink_to("srv")
    (cluster.root / "srv/more").mkdir()
    (cluster.root / "etc/fstab").write_text(LINE.replace(was, now))
    with pytest.raises(Error, match=f"^/etc/fstab: {says}"):
        moved_filesystems.list_moved(cluster, cluster.nodes, SETTINGS)


def test_a_filesystem_that_is_served_stays_exported_and_is_not_swapped_for_another(cluster: Cluster) -> None:
    (cluster.root / fstab.MOVED_LIST).write_text("UUID=old /srv ext4 rw 0 0\n")
    with pytest.raises(Error, match="/srv: UUID=old would stay there until the next takeover"):
        moved_filesystems.list_moved(cluster, cluster.nodes, SETTINGS, running=True)
    (cluster.root / "etc/fstab").write_text("")
    derived_files.refresh_derived_files(cluster)
    assert "\n/srv " in (cluster.root / derived_files.EXPORTS).read_text()


def test_the_nodes_forget_their_own_units_before_a_new_filesystem_is_mounted(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    orders = []
    monkeypatch.setattr(remote_commands, "ask_node", lambda number, argv: orders.append(f"{number} {argv[1]}"))
    moved_filesystems.mount_moved(cluster)
    assert orders.pop() == "1 /lib/failover/export" and not orders
    (cluster.root / fstab.MOVED_LIST).write_text("UUID=d /srv ext4 rw 0 0\n")
    for _ in ("interrupted", "repeated"):
        moved_filesystems.mount_moved(cluster)
    assert orders == ["1 daemon-reload", "2 daemon-reload", "1 /lib/failover/export"] * 2


def test_a_disk_that_is_not_reserved_does_not_move_with_one_that_is(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = FailoverSettings(SETTINGS.device, (3,), reserve_disk=True)
    disks = b"sda\nsda\n"
    monkeypatch.setattr(remote_commands, "run_on_node", lambda number, *_, **__: NodeResult(number, 0, disks))
    assert len(moved_filesystems.list_moved(cluster, cluster.nodes, settings)) == 1
    disks = b"sda\nsdb\n"
    with pytest.raises(Error, match="/srv: on another disk than the root"):
        moved_filesystems.list_moved(cluster, cluster.nodes, settings)


def test_a_filesystem_that_a_node_has_mounted_is_not_mounted_by_the_server_too(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    points = {1: b"", 2: b"/srv\n"}
    monkeypatch.setattr(remote_commands, "run_on_node", lambda number, *_, **__: NodeResult(number, 0, points[number]))
    with pytest.raises(Error, match=r"^/etc/fstab: /srv: node 2 has it for itself: onnode 2 umount /srv$"):
        moved_filesystems.list_moved(cluster, cluster.nodes, SETTINGS, running=True)


@pytest.mark.parametrize(
    ("option", "served", "problems"),
    [
        ("nodev", [" rw 0", "/srv rw 0"], []),
        ("ro", [" rw 0", "/srv ro 0"], []),
        ("nodev", [" rw 0", "/srv ro 0"], ["/srv is read-only"]),
        ("nodev", [" rw 0"], ["/srv is not mounted"]),
        ("nodev", [" rw 0", "/srv rw 0", "/old rw 0"], ["/old is still mounted"]),
        ("nodev", [" rw 1", "/srv rw 12"], ["/ has errors", "/srv has errors"]),
    ],
)
def test_a_filesystem_that_is_not_served_as_listed_is_named(
    option: str, served: list[str], problems: list[str], cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    (cluster.root / fstab.MOVED_LIST).write_text(f"UUID=d /srv ext4 rw,errors=remount-ro,{option} 0 0\n")
    answers = {2: [f"/srv/root{line}" for line in served]}
    monkeypatch.setattr(remote_commands, "ask_node", lambda number, _, timeout: answers[number])
    assert [line.split(": ")[1] for line in moved_filesystems.list_filesystem_problems(cluster, 2)] == problems


def test_the_layer_gets_no_option_that_is_for_the_mount_program_of_util_linux() -> None:
    options = "auto,nouser,user=a,iversion,silent,symfollow,users,noowner,group,comment=a,X-mount.mkdir,auto_da_alloc,user_xattr,chard"
    text = moved_filesystems.format_list(fstab.parse_fstab(f"UUID=d /srv ext4 {options} 0 2"))
    assert " rw,noatime,errors=remount-ro,auto_da_alloc,user_xattr " in text


@pytest.mark.parametrize(
    ("line", "warns"),
    [
        ("/ ext4 usrquota", True),
        ("/srv ext4 chard,node=1:2,grpjquota=aquota.group", True),
        ("/ ext4 noquota", False),
        ("/srv ext4 x-ssi.node=2,usrquota", False),
    ],
)
def test_quotas_that_nobody_would_switch_on_are_named(cluster: Cluster, line: str, warns: bool) -> None:
    (cluster.root / "etc/fstab").write_text(f"UUID=d {line} 0 2\n")
    assert any("quota" in warning for warning in enable.list_lost_mounts(cluster)) == warns
