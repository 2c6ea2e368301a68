"""ssi-failover on --boot with played nodes: the roles, what is refused before any change, and the order of the changes."""

from __future__ import annotations

import signal
from dataclasses import replace
from itertools import combinations
from unittest.mock import Mock

import pytest
from support.cluster import machine_tree
from support.ha.played_disks import Disk, Nodes, play_nodes
from support.ha.played_engine import SETTINGS, Engine, call

from openssi.cluster.boot import localboot
from openssi.cluster.config import configuration
from openssi.cluster.failover import drbd, failover_update
from openssi.cluster.ha import failover_settings
from openssi.core import files, prompt
from openssi.core.errors import Error
from openssi_build.lab.small_members import list_nodes

ON = "ssi-failover on --boot 1:/dev/sda --boot 2:/dev/sda --boot 3:/dev/sda"


@pytest.fixture
def nodes(engine: Engine, monkeypatch) -> Nodes:
    return play_nodes(engine.root, monkeypatch)


def test_the_others_come_back_from_their_devices_before_the_first_node_is_touched(nodes, monkeypatch, capsys):
    nodes.uefi = {3}
    assert call(f"{ON} --yes --watchdog-s 10", monkeypatch) == 0
    assert nodes.changes == [
        *("2: partition /dev/sda", "2: mkfs.ext4", "2: plain image"),
        *("3: partition /dev/sda", "3: mkfs.vfat", "3: plain image"),
        *("2: watchdog", "3: watchdog"),
        *("1: partition /dev/sda", "1: mkfs.ext4"),
        *("3: HA runtime", "1: HA runtime", "2: HA runtime, root disk unbootable"),
    ]
    cluster = configuration.load_cluster(nodes.root)
    assert list(cluster.root_capable) == [1, 2] and cluster.settings.root_failover
    assert failover_settings.read_failover_settings(nodes.root) == replace(SETTINGS, watchdog_s=10)
    assert capsys.readouterr().out.endswith("first in the boot order of its firmware\nnow type: ssi-shutdown -r\n")


def test_until_the_restart_the_status_on_the_first_node_names_it_alone(nodes, monkeypatch, capsys):
    assert call(f"{ON} --yes", monkeypatch) == 0
    capsys.readouterr()
    assert call("ssi-failover", monkeypatch) == 1
    assert capsys.readouterr().err.endswith("begins with the next restart of the cluster (ssi-shutdown -r)\n")


def test_two_nodes_need_no_watchdog(nodes, monkeypatch, capsys):
    nodes.uefi = {1}  # and its firmware takes no entry
    assert call("ssi-failover on --boot 1:/dev/sda --boot node2:/dev/sda --yes", monkeypatch) == 0
    printed = capsys.readouterr().out
    assert "Node 1-2: needs manual fencing" in printed and "put /dev/sda first in the boot order" in printed
    assert "A third HA node avoids that: add --boot 3:DEVICE." in printed
    assert "2: reboot" in nodes.changes and "2: watchdog" not in nodes.changes


@pytest.mark.parametrize(
    ("place", "mib", "copy"),
    [
        (
            "/dev/vda",
            8002,
            "2:/dev/disk/by-partuuid/2-vda1:/dev/disk/by-partuuid/2-sda3",
        ),  # as large as the first node's
        ("/dev/vda", 9000, "2:/dev/disk/by-partuuid/2-vda1:/dev/disk/by-partuuid/2-vda2"),
        ("/dev/sda", 9000, "2:/dev/disk/by-partuuid/2-sda3:/dev/disk/by-partuuid/2-sda4"),
    ],
)
def test_drbd_is_one_option_more_and_the_root_need_not_shrink(place, mib, copy, nodes, monkeypatch):
    nodes.seeing = {1}
    nodes.disks[2, place].mib = mib
    monkeypatch.setattr(drbd, "find_copies", find_copies := Mock(side_effect=Error("enough")))
    assert call(f"{ON} --copy 2:{place} --yes", monkeypatch) == 1
    assert find_copies.call_args.args[2] == [copy, "1:/dev/disk/by-partuuid/1-vda1:/dev/disk/by-partuuid/1-sda3"]
    assert list(configuration.load_cluster(nodes.root).root_capable) == [1, 2]
    for (number, path), disk in nodes.disks.items():
        parts = [part.mib for (node, _), part in nodes.disks.items() if (node, part.parent) == (number, path)]
        assert not parts or sum(parts) + 2 <= disk.mib
    assert [disk.mib >= 8000 for disk in nodes.disks.values() if disk.label == "openssi-node2-replica"] == [True]


def share_a_disk(nodes: Nodes) -> None:
    for number in (1, 2):
        nodes.disks[number, "/dev/sda"].wwn = "0x5000"


@pytest.mark.parametrize(
    ("line", "prepare", "says"),
    [
        (f"{ON} --boot 4", None, "--boot 4: expected NODE:DEVICE"),
        (f"{ON} --boot 3:/dev/sdb", None, "node 3 is named twice"),
        (f"{ON} --boot 4:/dev/DISK", None, "node 4: /dev/DISK: not a block device (name one of its disks"),
        ("ssi-failover on --boot 2:/dev/sda", None, "node 1: has no boot device (add --boot 1:DEVICE)"),
        (f"{ON} --watchdog-s 120", None, "--watchdog-s: 120: expected 3 to 60"),
        (ON, lambda nodes: nodes.down.add(3), "node 3: not up"),
        (ON, lambda nodes: nodes.seeing.remove(2), "no other HA node than node 1 sees the root"),
        (
            ON,
            lambda nodes: nodes.disks.update({(3, "/dev/sda"): Disk(4000, "gpt")}),
            "node 3: /dev/sda: has data (gpt)",
        ),
        (ON, lambda nodes: nodes.disks.update({(3, "/dev/sda"): Disk(100)}), "has 100 MiB: expected 131"),
        (ON, share_a_disk, "node 2: /dev/sda: is the same as node 1: /dev/sda"),
        (ON.replace("1:/dev/sda", "1:/dev/vda"), None, "node 1: /dev/vda: has the root filesystem"),
        (ON.replace("2:/dev/sda", "2:/dev/sdc"), None, "node 2: /dev/sdc: has the root filesystem (name another"),
        (f"{ON} --copy 2:/dev/sdc1", None, "node 2: /dev/sdc1: has the root filesystem"),
        (f"{ON} --copy 2:/dev/vda --copy /srv=2:/dev/a:/dev/b", None, "expected a line for /srv"),
        (ON, lambda nodes: files.write_file(nodes.root / "run/ssi/nodenum", "2\n"), "(type it on node 1)"),
        (
            ON.replace("1:/dev/sda", "1:/dev/vda2"),
            lambda nodes: nodes.disks.update({(1, "/dev/vda2"): Disk(500, "", "/dev/vda")}),
            "the boot record of /dev/vda starts the cluster",
        ),
        (f"{ON} --copy 3:/dev/sda", None, "node 3: /dev/sda: has 4000 MiB"),
        (f"{ON} --copy 4:/dev/sda", None, "node 4 has no boot device"),
        (f"{ON} --copy 2:/dev/vda --copy 3:/dev/sda", None, "DRBD mirrors between two nodes"),
        (f"{ON} --copy 2:/dev/vda --copy 1:/dev/sda", None, "expected the root filesystem, /dev/vda1"),
        (
            f"{ON.replace('1:/dev/sda', '1:/dev/sda1')} --copy 2:/dev/vda",
            lambda nodes: nodes.disks.update({(1, "/dev/sda1"): Disk(500, "", "/dev/sda")}),
            "has no space for DRBD's metadata",
        ),
    ],
)
def test_what_cannot_work_is_refused_before_anything_changes(line, prepare, says, nodes, monkeypatch, capsys):
    if prepare:
        (nodes.root / "run/ssi").mkdir(parents=True, exist_ok=True)
        prepare(nodes)
    before = machine_tree.picture(nodes.root)
    assert call(f"{line} --yes", monkeypatch) == 1
    assert says in capsys.readouterr().err
    assert (nodes.changes, machine_tree.picture(nodes.root)) == ([], before)


@pytest.mark.parametrize(("more", "answer", "status"), [(" --dry-run", None, 0), ("", None, 1), ("", False, 1)])
def test_the_plan_alone_changes_nothing(more, answer, status, nodes, monkeypatch, capsys):
    monkeypatch.setattr(prompt, "at_console", lambda: answer is not None)
    monkeypatch.setattr(prompt.Console, "yes", lambda *_, **__: answer)
    before = machine_tree.picture(nodes.root)
    assert call(ON + more, monkeypatch) == status
    assert "node 3: only votes; BIOS; watchdog iTCO_wdt\n    /dev/sda (4.2 GB, empty, is" in capsys.readouterr().out
    assert (nodes.changes, machine_tree.picture(nodes.root)) == ([], before)


def test_a_disk_that_gets_data_during_the_question_keeps_them(nodes, monkeypatch):
    def answer(*_, **__):
        nodes.disks[3, "/dev/sda"].content = "xfs"
        return True

    monkeypatch.setattr(prompt, "at_console", lambda: True)
    monkeypatch.setattr(prompt.Console, "yes", answer)
    assert (call(ON, monkeypatch), nodes.changes) == (1, [])


def test_the_command_is_repeated_after_a_node_has_come_back_from_the_network(nodes, monkeypatch, capsys):
    nodes.netbooting = {3}
    assert call(f"{ON} --yes", monkeypatch) == 1
    assert "node 3: is back, but not from /dev/sda" in capsys.readouterr().err
    assert not [change for change in nodes.changes if change.startswith("1") or "HA" in change]
    nodes.netbooting, nodes.boot_disk = set(), "/dev/sdb"
    assert call(f"{ON} --yes", monkeypatch) == 1
    assert "node 2: /dev/sda: the boot device of this node is on /dev/sdb" in capsys.readouterr().err
    nodes.boot_disk, nodes.seeing = "/dev/sda", {1}
    assert call(f"{ON} --yes", monkeypatch) == 1
    assert "node 2: is to serve the root filesystem, but does not see" in capsys.readouterr().err
    nodes.seeing = {1, 2}
    assert call(f"{ON} --yes", monkeypatch) == 0
    assert nodes.changes.count("3: partition /dev/sda") == nodes.changes.count("3: mkfs.ext4") == 1
    assert call(f"{ON} --yes", monkeypatch) == 1
    assert "already enabled" in capsys.readouterr().err


def test_an_interruption_at_the_last_device_gives_all_their_former_boot(nodes, monkeypatch):
    def write_device(cluster, node, **options):
        nodes.write_device(cluster, node, **options)
        if nodes.changes[-1].startswith("2: HA runtime"):
            signal.raise_signal(signal.SIGHUP)
        return []

    monkeypatch.setattr(localboot, "install_boot_device", write_device)
    assert call(f"{ON} --yes", monkeypatch) == 130
    assert nodes.changes[-3:] == ["2: plain image", "3: plain image", "1: released"]
    assert failover_settings.read_failover_settings(nodes.root) is None


@pytest.mark.parametrize(
    ("roles", "outside"),
    [("ss", ""), ("ssw", ""), ("sss", ""), ("ssww", ""), ("sswws", ""), ("ss", "10.9.0.9"), ("ssws", "10.9.0.9")],
)
def test_a_power_cut_between_two_devices_leaves_one_way_to_the_root(roles, outside):
    members = list_nodes(roles)
    settings = replace(SETTINGS, witness_host=outside)
    update = failover_update.FailoverUpdate(Mock(init_node=members[0]), settings, members, [], [], None, "")
    early, late = failover_update.order_boot_devices(update)

    def has_quorum(voters):
        return bool(voters) and 2 * (len(voters) + bool(outside)) > len(members) + bool(outside)

    assert early[-1] == members[0] and sorted([*early, *late], key=lambda node: node.number) == members
    assert has_quorum(early) and not any(map(has_quorum, combinations(early, len(early) - 1)))


def test_a_yes_to_root_failover_ends_with_the_line_to_type(nodes, monkeypatch, capsys):
    path = nodes.root / configuration.SETTINGS
    path.write_text(path.read_text().replace("root-failover = false", "root-failover = true"))
    assert call("ssi-addnode --yes --node-number 7 --mac 52:54:00:00:00:07 --failover", monkeypatch) == 0
    assert capsys.readouterr().out.endswith(
        "ssi-failover on --boot 1:/dev/DISK --boot 2:/dev/DISK --boot 7:/dev/DISK\n"
    )
