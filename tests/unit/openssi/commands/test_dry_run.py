"""--dry-run shows the difference and writes nothing."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.commands import invoke

from openssi.cluster.config import services
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import (
    loadlevel,
    mkglobalfile,
    mklocalfile,
    ssi_addnode,
    ssi_chnode,
    ssi_create,
    ssi_ksync,
    ssi_rmnode,
    ssi_rotate_keys,
    ssi_service,
    ssi_swap,
    ssi_timesync,
)

DISK = {"blockdevices": [{"path": "/dev/sdb", "type": "disk", "fstype": None}]}
CARD = "eth1,52:54:00:00:00:01,10.0.0.1/24"


@pytest.fixture
def tree(cluster_tree: Path) -> Path:
    (cluster_tree / "etc/issue").symlink_to("/cluster/self/etc/issue")
    for number in (1, 2):
        (cluster_tree / f"cluster/node{number}/etc/issue").write_text("Debian\n")
    (cluster_tree / services.SHIPPED).parent.mkdir(parents=True, exist_ok=True)
    (cluster_tree / services.SHIPPED).write_text("cron.service once\n")
    return cluster_tree


def answer(number: int, argv: list[str], **_: object) -> NodeResult:
    """Stand in for the programs on another node: none of them writes anything."""
    line = argv[-1]
    if line.startswith("lsblk"):
        return NodeResult(number, 0, json.dumps(DISK).encode())
    assert line == ssi_timesync.MEASURE
    return NodeResult(number, 0, b"0A000001,10.0.0.1,3,1700000000.0,0.250000000,0\n")


@pytest.mark.parametrize(
    ("module", "words", "lines"),
    [
        (ssi_addnode, ["--mac", "52:54:00:00:00:03"], ["+3\t10.0.0.3\t52:54:00:00:00:03\tP\t0\t-", "+ /cluster/node3/"]),
        (ssi_rmnode, ["earth"], ["-2\t10.0.0.22\t52:54:00:00:00:02\tP\t0\t-", "- /cluster/node2/"]),
        (ssi_chnode, ["2", "--boot-protocol", "E"], ["+2\t10.0.0.22\t52:54:00:00:00:02\tE\t0\t-"]),
        (ssi_chnode, ["2", "--boot-protocol", "P"], ["nothing changes"]),
        (ssi_service, ["set", "cron", "2"], ["--- /dev/null", "+cron.service 2"]),
        (ssi_service, ["set", "cron", "every", "--now"], ["! onnode 2 systemctl start cron.service"]),
        (ssi_service, ["reset", "cron", "--now"], ["nothing changes", "! onnode 2 systemctl stop cron.service"]),
        (mklocalfile, ["/etc/motd"], ["+ /cluster/node2/etc/motd (copy of /etc/motd)", "~ /etc/motd -> /cluster/self/etc/motd"]),
        (mkglobalfile, ["--node", "earth", "/etc/issue"], ["~ /etc/issue (the copy of node 2)", "- /cluster/node1/etc/issue"]),
        (ssi_swap, ["2", "/dev/sdb"], ["! onnode 2 mkswap /dev/sdb1", "+UUID=of-the-new-swap-space\tnone\tswap\tsw,nofail,x-ssi.node=2\t0\t0"]),
        (loadlevel, ["-w", "earth", "refuse"], ["--- /dev/null", "+refuse = [2] # nodes that take nothing from others"]),
        (ssi_timesync, [], ["node 2: +0.250000 s from the init node's clock; it would be set"]),
        (ssi_ksync, [], ["nothing changes"]),
        (ssi_rotate_keys, [], ["~ /cluster/etc/serf-key (a new key)"]),
        (ssi_create, ["--node-number", "1", "--interconnect", CARD, "--boot-protocol", "P", "--clustername", "nebula"], ["-galaxy", "+nebula"]),
        (ssi_create, ["--interconnect", CARD, "--root-failover", "yes"], ["-root-failover = false", "+root-failover = true"]),
        (ssi_create, ["--undo"], ["- /etc/clustertab", "~ /etc/hosts (the original file)"]),
    ],
)  # fmt: skip
def test_the_difference_is_printed_and_nothing_written(
    tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    module: object,
    words: list[str],
    lines: list[str],
) -> None:
    monkeypatch.setattr(remote_commands, "run_on_node", answer)
    monkeypatch.setattr(
        parallel_commands, "run_on_nodes", lambda numbers, argv, **_: [answer(n, argv) for n in sorted(numbers)]
    )
    before = machine_tree.picture(tree)
    assert invoke(monkeypatch, module, *words, "--dry-run") == 0
    printed = capsys.readouterr().out.splitlines()
    assert [line for line in lines if line not in printed] == []
    assert machine_tree.picture(tree) == before


def test_a_stale_boot_entry_is_in_the_difference_of_ksync(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tree / "tftpboot/pxelinux.cfg/01-52-54-00-00-00-02").write_text("old\n")
    (tree / "tftpboot/pxelinux.cfg/01-52-54-00-00-00-09").write_text("stray\n")
    assert invoke(monkeypatch, ssi_ksync, "--dry-run") == 0
    assert capsys.readouterr().out.splitlines() == [
        "~ /tftpboot/pxelinux.cfg/01-52-54-00-00-00-02",
        "- /tftpboot/pxelinux.cfg/01-52-54-00-00-00-09",
    ]
    assert invoke(monkeypatch, ssi_ksync, "--check", "--json") == 1
    report = json.loads(capsys.readouterr().out)
    assert report["changed"] == ["pxelinux.cfg/01-52-54-00-00-00-02"]
    assert report["stale"] is True
