"""Swap and local boot devices of nodes: what is decided from what the node says."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import clusters

from openssi.cluster.boot import localboot
from openssi.cluster.checks import health
from openssi.cluster.config import fstab
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster, ClusterSettings
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import UNREACHED, NodeResult
from openssi.commands import ssi_swap, ssi_timesync
from openssi.core.errors import Error
from openssi.netboot.kernel_images import KernelImage


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return clusters.make_members(tmp_path)


def test_an_empty_disk_gets_one_partition_and_an_empty_partition_none() -> None:
    label, *rest = ssi_swap.plan_swap({"path": "/dev/nvme0n1", "type": "disk", "fstype": None, "pttype": None})
    assert "type=swap" in label and "sfdisk --quiet /dev/nvme0n1 " in label
    assert rest == ["mkswap /dev/nvme0n1p1", "swapon /dev/nvme0n1p1"]
    part = {"path": "/dev/sda3", "type": "part", "fstype": None, "mountpoints": [None]}
    assert ssi_swap.plan_swap(part) == ["mkswap /dev/sda3", "swapon /dev/sda3"]


def test_what_is_swap_already_is_only_switched_on_also_as_the_one_partition_of_a_disk() -> None:
    part = {"path": "/dev/sda1", "type": "part", "fstype": "swap", "mountpoints": []}
    assert ssi_swap.plan_swap(part) == ["swapon /dev/sda1"]
    assert ssi_swap.plan_swap({"path": "/dev/sda", "type": "disk", "pttype": "gpt", "children": [part]}) == [
        "swapon /dev/sda1"
    ]


@pytest.mark.parametrize(
    ("device", "says"),
    [
        ({"path": "/dev/sda1", "type": "part", "fstype": "ext4"}, "/dev/sda1: holds ext4"),
        ({"path": "/dev/sda1", "type": "part", "fstype": "xfs", "mountpoints": ["/srv"]}, "mounted on /srv"),
        ({"path": "/dev/sda", "type": "disk", "pttype": "gpt"}, "has an empty partition table"),
        (
            {"path": "/dev/sda", "type": "disk", "children": [{"path": "/dev/sda1"}, {"path": "/dev/sda2"}]},
            "sda1, /dev/sda2",
        ),
    ],
)
def test_a_device_with_anything_on_it_is_refused(device: dict[str, object], says: str) -> None:
    with pytest.raises(Error, match=says):
        ssi_swap.plan_swap(device)


def test_the_swap_line_goes_and_that_of_another_node_stays() -> None:
    text = fstab.add_swap_line(fstab.add_swap_line("", "UUID=a", 2), "UUID=a", 3)
    assert fstab.parse_fstab(fstab.drop_swap_lines(text, {"UUID=a", "/dev/sda1"}, 2))[0].nodes == "3"
    assert len(fstab.parse_fstab(fstab.drop_swap_lines(text, {"UUID=a"}, 2))) == 1


def test_a_clock_is_judged_by_what_chronyc_says() -> None:
    line = b"0A0A00FE,node1,11,1764000000.1,-0.000012345,0.1,0.1,0,0,0,0,0,0,Normal\n"
    assert ssi_timesync.clock_verdict(NodeResult(2, 0, line)) == (True, "-0.000012 s from the init node's clock")
    assert not ssi_timesync.clock_verdict(NodeResult(2, 0, line.replace(b"-0.000012345", b"1.5")))[0]
    assert ssi_timesync.clock_verdict(NodeResult(2, UNREACHED, b"no route\n")) == (False, "not set: no route")
    assert not ssi_timesync.clock_verdict(NodeResult(2, 0, b"what?\n"))[0]


def test_grub_starts_the_newest_kernel_with_the_parameters_of_the_node(tmp_path: Path) -> None:
    first = Node(1, "10.0.0.1", "52:54:00:00:00:01", "P", initnode=True)
    node = Node(2, "10.0.0.2", "52:54:00:00:00:02", "P", bootdev="/dev/sda1")
    settings = ClusterSettings(
        interconnect="10.0.0.0/24", service_address="10.0.0.254", pool=("10.0.0.128", "10.0.0.200"),
        interface="eth1", kernel_arguments="console=ttyS0",
    )  # fmt: skip
    cluster = Cluster(tmp_path, "lab", (first, node), settings)
    images = [KernelImage("6.12.2", Path("/boot/vmlinuz-6.12.2"), Path("/boot/openssi-initrd.img-6.12.2"))]
    text = localboot.grub_configuration(cluster, node, images)
    assert (
        "    linux /vmlinuz-6.12.2 ssi.node=2 ssi.ip=10.0.0.2/24 ssi.server=10.0.0.254 ssi.mac=52:54:00:00:00:02"
        in text
    )
    assert " console=ttyS0\n" in text
    assert "    initrd /openssi-initrd.img-6.12.2\n" in text
    with pytest.raises(Error, match="node 1: has no local boot device"):
        localboot.install_boot_device(cluster, first)


@pytest.mark.parametrize(
    ("status", "output", "expected"),
    [
        (1, b"make-bootable: /dev/sda1: no filesystem there\n", "^node 2: /dev/sda1: no filesystem there$"),
        (127, b"", "^node 2: /usr/lib/openssi/make-bootable: exit status 127$"),
        (0, b"what?\n", r"/dev/sda1: expected the UUID of its filesystem, not 'what\?'"),
        (UNREACHED, b"no route\n", "node 2: no route"),
    ],
)
def test_a_boot_device_that_the_node_refuses_is_refused(
    status: int, output: bytes, expected: str, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remote_commands, "run_on_node", lambda *_, **__: NodeResult(2, status, output))
    with pytest.raises(Error, match=expected):
        localboot.stable_device_name(cluster, cluster.node(2), "/dev/sda1")


def test_a_failed_update_of_a_boot_device_is_a_problem_until_one_succeeds(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = replace(cluster, nodes=tuple(replace(node, bootdev="UUID=1") for node in cluster.nodes))
    statuses = [0, 1]
    monkeypatch.setattr(remote_commands, "run_on_node", lambda *_, **__: NodeResult(2, statuses.pop(), b""))
    monkeypatch.setattr(health, "_CHECKS", {"boot devices": health._CHECKS["boot devices"]})
    for texts in (["node 2: the last update of UUID=1 did not finish"], []):
        localboot.refresh_boot_device(cluster, cluster.node(2), print)
        assert [problem.text for problem in health.check_cluster(cluster)] == texts


@pytest.mark.parametrize("uuid", ["1b2c-0a", "ABCD-1234"])
def test_a_boot_device_is_kept_by_what_does_not_change(
    uuid: str, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remote_commands, "run_on_node", lambda *_, **__: NodeResult(2, 0, f"{uuid}\n".encode()))
    assert localboot.stable_device_name(cluster, cluster.node(2), "/dev/sda1") == f"UUID={uuid}"
    assert localboot.stable_device_name(cluster, cluster.node(2), "LABEL=boot") == "LABEL=boot"


def test_the_filesystems_of_other_nodes_are_known_by_fstab_and_by_root_failover(cluster: Cluster) -> None:
    (cluster.root / "etc/fstab").write_text(
        "LABEL=root / ext4 x-ssi.node=1\nUUID=a /home ext4 chard,x-ssi.node=1:2\nUUID=b /srv ext4 defaults\n"
        "UUID=c /own ext4 x-ssi.node=2\nLABEL=scratch /scratch ext4 x-ssi.node=3\nUUID=d /all ext4 x-ssi.node=*\n"
    )
    (cluster.root / "cluster/etc/failover.toml").write_text('device = "UUID=e"\nwitnesses = [3]\n')
    assert localboot.list_shared_filesystems(cluster, cluster.node(2)) == ["LABEL=root", "UUID=a", "UUID=b", "UUID=e"]


@pytest.mark.parametrize(
    ("settings", "number", "names"),
    [
        (None, 2, "UUID=r"),
        (FailoverSettings("UUID=e"), 2, "UUID=e"),
        (FailoverSettings("UUID=e", copies=(Copy(1, "PARTUUID=a"), Copy(2, "PARTUUID=b"))), 1, "PARTUUID=a"),
        (FailoverSettings("UUID=e", copies=(Copy(1, "PARTUUID=a"), Copy(2, "PARTUUID=b"))), 2, ""),
    ],
)
def test_a_node_is_told_what_it_must_not_mount_and_whose_boot_record_stays(
    settings: FailoverSettings | None,
    number: int,
    names: str,
    failover_cluster: Cluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def answer(_: int, argv: list[str], **__: object) -> list[str]:
        assert f"ROOT_NAMES={names}" in argv
        assert any(word.startswith("SHARED=") and "UUID=r" in word for word in argv)
        return ["ABCD-1234"]

    (failover_cluster.root / "etc/fstab").write_text("UUID=r / ext4 x-ssi.node=1\n")
    if settings:
        (failover_cluster.root / "cluster/etc/failover.toml").write_text(settings.text)
    monkeypatch.setattr(remote_commands, "ask_node", answer)
    localboot.stable_device_name(failover_cluster, failover_cluster.node(number), "/dev/sda1")
