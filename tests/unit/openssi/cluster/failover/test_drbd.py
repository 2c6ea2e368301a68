"""The copies of the root: which partitions are taken, what is written about them, and how the other one is reported."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest
from support.cluster import clusters
from support.tools import HA_DATA, ROOT

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import drbd, drbd_metadata, enable, failover_update
from openssi.cluster.ha import engine_members, failover_settings, moved_filesystems
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.provision import nodes
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core import run
from openssi.core.errors import Error

SHARED = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
BOTH = ("1:/dev/sda1:/dev/sda2", "earth:/dev/sdb1:/dev/sdb2")
FURTHER = ("/srv=1:/dev/sdd1:/dev/sdd2", "/srv=2:/dev/sde1:/dev/sde2")


@pytest.fixture
def cluster(failover_cluster: Cluster) -> Cluster:
    """Nodes 1 and 2 may serve the root, node 3 votes; /srv moves with the root."""
    (failover_cluster.root / "srv").mkdir(exist_ok=True)
    (failover_cluster.root / "etc/fstab").write_text("UUID=d /srv ext4 chard,x-ssi.node=1:2 0 2\n")
    return failover_cluster


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What the nodes are asked; a partition has its own name for a PARTUUID, and the root has 4096 bytes."""
    lines: list[str] = []

    def answer(number: int, argv: Sequence[str], *, timeout: float | None = None) -> NodeResult:
        assert timeout
        lines.append(" ".join([str(number), *argv]))
        match argv:
            case [drbd_metadata.ROOM, "bytes", _]:
                text = "4000"
            case ["sh", *_, "/dev/disk/by-partuuid/7a-01"]:
                text = "/dev/sdz1"
            case [_, "/lib/failover/mirror", "reconnect", _] | ["sh", *_]:
                text = ""
            case ["blkid", *_, disk]:
                text = disk[7]
            case ["blockdev", *_]:
                text = "4096"
            case [_, kind, disk, metadata, size, *_] if kind in ("/", "/srv", "empty"):
                assert size == ("4000" if metadata == "internal" else "4096")
                text = "\n".join(f"PARTUUID={ord(name[7]):x}-0{name[-1]}" for name in (disk, metadata) if "/" in name)
            case _:
                return NodeResult(number, 1, b"mirror-disks: not known")
        return NodeResult(number, 0, text.encode())

    monkeypatch.setattr(remote_commands, "run_on_node", answer)
    return lines


def test_the_init_node_has_the_full_copy_and_the_other_one_is_empty(cluster: Cluster, asked: list[str]) -> None:
    settings = drbd.find_copies(cluster, SHARED, BOTH)
    assert settings.copies == (Copy(1, "PARTUUID=61-01", "PARTUUID=61-02"), Copy(2, "PARTUUID=62-01", "PARTUUID=62-02"))
    assert [line for line in asked if "mirror-disks" in line] == [
        "1 /usr/lib/openssi/mirror-disks / /dev/sda1 /dev/sda2 4096",
        "2 /usr/lib/openssi/mirror-disks empty /dev/sdb1 /dev/sdb2 4096",
    ]
    (cluster.root / failover_settings.SETTINGS).write_text(settings.text)
    assert failover_settings.read_failover_settings(cluster.root) == settings
    asked.clear()
    drbd.prepare_copies(cluster, settings, BOTH)
    assert [line.split()[0] for line in asked if line.endswith(" make")] == ["1", "2"]


def test_internal_metadata_need_no_partition_and_are_not_copied(cluster: Cluster, asked: list[str]) -> None:
    (cluster.root / drbd_metadata.CONVERTED).parent.mkdir(parents=True)
    (cluster.root / drbd_metadata.CONVERTED).touch()
    settings = drbd.find_copies(cluster, SHARED, ["2:/dev/sdb1", "1:/dev/sda1"])
    assert [settings.partitions_of(number) for number in (1, 2)] == [["PARTUUID=61-01"], ["PARTUUID=62-01"]]
    assert "2 /usr/lib/openssi/mirror-disks empty /dev/sdb1 internal 4000" in asked
    (cluster.root / failover_settings.SETTINGS).write_text(settings.text)
    assert failover_settings.read_failover_settings(cluster.root) == settings


def test_the_engine_is_not_switched_on_for_a_copy_that_has_lost_its_metadata(
    cluster: Cluster, asked: list[str]
) -> None:
    update = failover_update.FailoverUpdate(cluster, drbd.find_copies(cluster, SHARED, BOTH), [], [], [], None, "")
    with pytest.raises(Error, match="each --copy again"):
        failover_update.apply_failover_update(update, print, print)
    assert asked[-1] == "1 drbdmeta --force 0 v08 /dev/disk/by-partuuid/61-02 flex-external get-gi"


def test_a_running_cluster_gives_the_other_copy_another_disk_and_leaves_the_served_one_alone(
    cluster: Cluster, asked: list[str]
) -> None:
    settings = drbd.find_copies(cluster, SHARED, BOTH)
    (cluster.root / "run/ssi").mkdir(parents=True, exist_ok=True)
    (cluster.root / "run/ssi/failover").touch()
    changed = drbd.find_copies(cluster, settings, ["2:/dev/sdc1:/dev/sdc2"])
    assert changed.copies == (settings.copies[0], Copy(2, "PARTUUID=63-01", "PARTUUID=63-02"))
    asked.clear()
    drbd.prepare_copies(cluster, changed, ["2:/dev/sdc1:/dev/sdc2"])
    assert {line.split()[0] for line in asked if "mirror-disks" in line} == {"2"}
    # After a split brain the served copy waits for no other one.
    assert asked[-1] == "1 /usr/lib/openssi/in-layer /lib/failover/mirror reconnect 1"
    with pytest.raises(Error, match="node 1 already has a replica"):
        drbd.find_copies(cluster, settings, ["1:/dev/sdc1:/dev/sdc2"])
    with pytest.raises(Error, match="on shared storage"):
        drbd.find_copies(cluster, SHARED, BOTH)


@pytest.mark.usefixtures("asked")
def test_a_copy_does_not_leave_a_partition_that_is_still_there(cluster: Cluster) -> None:
    settings = drbd.find_copies(cluster, SHARED, [BOTH[0], "2:/dev/sdz1:/dev/sdb2"])
    (cluster.root / "run/ssi").mkdir(parents=True, exist_ok=True)
    (cluster.root / "run/ssi/failover").touch()
    assert drbd.find_copies(cluster, settings, ["2:/dev/sdz1:/dev/sdb2"]) == settings
    with pytest.raises(Error, match="node 2 still has /dev/sdz1"):
        drbd.find_copies(cluster, settings, [BOTH[1]])


@pytest.mark.parametrize(("holder", "says"), [("dm-0", b"/dev/b2: in use by dm-0"), ("drbd0", b""), ("", b"")])
def test_a_partition_without_a_signature_is_not_empty_while_it_is_in_use(
    holder: str, says: bytes, tmp_path: Path
) -> None:
    (tmp_path / "sys/class/block/b2/holders" / holder).mkdir(parents=True)
    tools = "blkid() { echo 1; }; wipefs() { :; }; blockdev() { echo 9999999; }\n"
    script = tools + (ROOT / "node/failover/usr/lib/openssi/mirror-disks").read_text()
    argv = ["sh", "-c", script, "sh", "empty", "/dev/b1", "/dev/b2", "4096"]
    status, _, errors = run.run_status(argv, env={"OPENSSI_ROOT": str(tmp_path)})
    assert status == bool(says) and says in errors


def test_a_further_filesystem_is_a_further_volume_and_is_mounted_by_that(cluster: Cluster, asked: list[str]) -> None:
    settings = drbd.find_copies(cluster, SHARED, [*FURTHER, *BOTH])
    assert "1 /usr/lib/openssi/mirror-disks /srv /dev/sdd1 /dev/sdd2 4096" in asked
    (cluster.root / failover_settings.SETTINGS).write_text(settings.text)
    assert failover_settings.read_failover_settings(cluster.root) == settings
    assert [entry.device for entry in moved_filesystems.list_moved(cluster, cluster.nodes, settings)] == ["/dev/drbd1"]
    (cluster.root / "etc/fstab").write_text("")
    with pytest.raises(Error, match="expected a line with chard for UUID=d"):
        moved_filesystems.list_moved(cluster, cluster.nodes, settings)


@pytest.mark.usefixtures("asked")
def test_another_filesystem_than_that_of_fstab_gets_no_copy(cluster: Cluster) -> None:
    with pytest.raises(Error, match="/dev/sdf1 of node 1: expected UUID=d, which /etc/fstab has for /srv"):
        drbd.find_copies(cluster, SHARED, [*BOTH, "/srv=1:/dev/sdf1:/dev/sdf2", FURTHER[1]])


@pytest.mark.usefixtures("asked")
def test_no_copy_is_kept_from_before_or_left_to_the_second_node(cluster: Cluster) -> None:
    settings = drbd.find_copies(cluster, SHARED, [*BOTH, *FURTHER])
    with pytest.raises(Error, match="expected them for UUID=d, too"):
        drbd.find_copies(cluster, settings, BOTH)
    (cluster.root / "etc/fstab").write_text("UUID=d /srv ext4 chard,x-ssi.node=2:1 0 2\n")
    with pytest.raises(Error, match="/srv: expected node 1 first"):
        drbd.find_copies(cluster, SHARED, [*BOTH, *FURTHER])


@pytest.mark.usefixtures("asked")
def test_the_volumes_of_a_running_engine_are_not_numbered_again(cluster: Cluster) -> None:
    def view(texts: Sequence[str]) -> engine_members.EngineView:
        settings = drbd.find_copies(cluster, SHARED, texts)
        layer = failover_settings.engine_files(cluster, settings, HA_DATA / "templates")
        return engine_members.parse_engine_view(layer[failover_settings.LAYER_SETTINGS])

    running = view([*BOTH, *FURTHER])
    assert engine_members.find_restart_reason(running, running) == ""
    with pytest.raises(Error, match="expected the filesystems that DRBD runs with: the root UUID=d"):
        engine_members.find_restart_reason(running, view(BOTH))


def test_a_running_cluster_fills_only_the_copy_that_is_named_and_keeps_the_order_of_the_volumes(
    cluster: Cluster, asked: list[str]
) -> None:
    without = drbd.find_copies(cluster, SHARED, BOTH)
    settings = drbd.find_copies(cluster, without, [*BOTH, *FURTHER])
    (cluster.root / "run/ssi").mkdir(parents=True, exist_ok=True)
    (cluster.root / "run/ssi/failover").touch()
    for point, disk, device in (("/srv", "/dev/sdf", "/dev/drbd1"), ("/", "/dev/sdg", "/dev/drbd0")):
        texts = [f"{point}=2:{disk}1:{disk}2"]
        settings = drbd.find_copies(cluster, settings, texts)
        asked.clear()
        drbd.prepare_copies(cluster, settings, texts)
        assert asked[:-1] == [
            f"1 blockdev --getsize64 {device}",
            f"2 /usr/lib/openssi/mirror-disks empty {disk}1 {disk}2 4096 make",
        ]
    lines = failover_settings.engine_files(cluster, settings, HA_DATA / "templates")["etc/failover.mirror"]
    assert lines.replace("PARTUUID=", "") == "1 10.0.0.1 61-01 61-02 64-01 64-02\n2 10.0.0.2 67-01 67-02 66-01 66-02\n"
    with pytest.raises(Error, match="/srv cannot get its first replicas while"):
        drbd.find_copies(cluster, without, FURTHER[1:])


@pytest.mark.parametrize(
    ("texts", "says"),
    [
        (["2"], r"expected NODE:DISK\[:METADATA\]"),
        (["2:/dev/sda1:"], r"expected NODE:DISK\[:METADATA\]"),
        (["1:/dev/sda1", BOTH[1]], "ssi-failover convert"),
        (["3:/dev/sda1", BOTH[1]], "one for node 1"),
        ([BOTH[0]], "expected 2 of them"),
        ([BOTH[0], BOTH[0]], "node 1 already has a replica"),
        (["venus:/dev/sda1:/dev/sda2", BOTH[0]], "venus"),
        (FURTHER, "^--copy: expected two nodes, each with the root"),
        ([*BOTH, FURTHER[0]], "expected 2 of them for /srv"),
        ([*BOTH, FURTHER[0], "/srv=3:/dev/sde1:/dev/sde2"], "expected two nodes"),
        ([*BOTH, FURTHER[0], "/srv=2:/dev/sde1"], "only the root filesystem can have internal metadata"),
        ([*BOTH, FURTHER[0], "/srv=2:/dev/sde1:/dev/sdb2"], "node 2: PARTUUID=62-02 is named twice"),
        (["/home=1:/dev/sde1:/dev/sde2"], "expected a line for /home"),
    ],
)
@pytest.mark.usefixtures("asked")
def test_a_wrong_copy_is_named(cluster: Cluster, texts: list[str], says: str) -> None:
    with pytest.raises(Error, match=says):
        drbd.find_copies(cluster, SHARED, texts)


def test_what_a_node_refuses_is_said_with_its_number(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    refusal = NodeResult(1, 1, b"mirror-disks: /dev/sda1: expected a partition\n")
    size = NodeResult(1, 0, b"4096\n")
    monkeypatch.setattr(
        remote_commands, "run_on_node", lambda _, argv, **__: refusal if "mirror-disks" in argv[0] else size
    )
    with pytest.raises(Error, match=r"^node 1: /dev/sda1: expected a partition"):
        drbd.find_copies(cluster, SHARED, BOTH)


def test_only_the_nodes_with_a_copy_can_serve_the_root(cluster: Cluster, asked: list[str]) -> None:
    settings = drbd.find_copies(cluster, SHARED, BOTH)
    assert asked
    texts = failover_settings.engine_files(cluster, settings, HA_DATA / "templates")
    assert texts["etc/failover.mirror"].splitlines() == [
        "1 10.0.0.1 PARTUUID=61-01 PARTUUID=61-02",
        "2 10.0.0.2 PARTUUID=62-01 PARTUUID=62-02",
    ]
    assert 'name="device" value="/dev/drbd0"' in texts["etc/failover.cib"]
    nodes.add_node(cluster.root, NodeRequest(4, "52:54:00:00:00:04", "10.0.0.4", "P", "venus", failover=True))
    clusters.give_boot_devices(cluster.root)
    with pytest.raises(Error, match="expected the two that have a DRBD replica"):
        failover_settings.list_members(configuration.load_cluster(cluster.root), settings)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (" 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----", ""),
        (
            " 0: cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----\n"
            "\t[=>..................] sync'ed: 12.5% (57344/65536)K",
            "12.5 % are copied",
        ),
        (
            " 0: cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated C r-----",
            "old, and not connected (WFConnection)",
        ),
        (" 0: cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----", "incomplete (Diskless)"),
        (
            " 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----\n"
            " 1: cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----",
            "incomplete (Diskless)",
        ),
        ("", "unknown"),
    ],
)
def test_the_other_copy_is_described_unless_both_are_equal(line: str, words: str) -> None:
    # /proc/drbd of DRBD 8.4
    assert drbd.parse_other_copy(f"version: 8.4.11 (api:1/proto:86-101)\n{line}\n") == words


@pytest.mark.parametrize(
    ("served", "other", "split"),
    [
        ("StandAlone", "WFConnection", True),
        ("WFConnection", "StandAlone", True),  # only the node that finds it first gives up
        ("WFConnection", "WFConnection", False),
        ("WFConnection", "", False),
    ],
)
def test_a_split_brain_is_named_with_the_loss_and_the_remedy(
    served: str, other: str, split: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def answer(number: int, *_: object, **__: object) -> NodeResult:
        state = served if number == 1 else other
        return NodeResult(number, 0 if state else 255, f" 0: cs:{state} ro:x ds:UpToDate/DUnknown".encode())

    monkeypatch.setattr(remote_commands, "run_on_node", answer)
    words = drbd.query_other_copy(1, [2])
    assert [part in words for part in ("split brain", "are lost", "ssi-failover discard")] == [split] * 3


def test_a_partition_that_the_settings_no_longer_name_is_not_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    copies = (Copy(1, "PARTUUID=61-01"), Copy(2, "PARTUUID=62-01", "PARTUUID=62-03"))
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_, **__: ["2 10.0.0.2 PARTUUID=62-01 PARTUUID=62-02"])
    with pytest.raises(Error, match="node 2: has not restarted"):
        drbd.describe_discard(FailoverSettings(SHARED.device, copies=copies), 2)


def test_an_old_copy_does_not_pass_for_the_shared_disk(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """After ssi-failover off, the other node's partition still has a filesystem of the same UUID."""
    partitions = {1: b'PARTUUID="61-01" WWN="0x5001"\n'}
    monkeypatch.setattr(
        remote_commands, "run_on_node", lambda number, *_, **__: NodeResult(number, 0, partitions[number])
    )
    for same in (partitions[1], b'PARTUUID="61-01" WWN=""\n'):  # multipath hides the WWN
        partitions[2] = same
        enable.require_shared_disk(cluster.nodes, SHARED.device)
    for copy in (b'PARTUUID="62-01" WWN=""\n', b'PARTUUID="61-01" WWN="0x5002"\n', b'PARTUUID="" WWN=""\n'):
        partitions[2] = copy
        with pytest.raises(Error, match=r"node 1, 2: .* one is a stale copy.*README.drbd"):
            enable.require_shared_disk(cluster.nodes, SHARED.device)
