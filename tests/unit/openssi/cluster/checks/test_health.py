"""The problems of an init node, and of a machine that is to be one, found in the output of Debian's programs."""

from __future__ import annotations

import json
import os
from ipaddress import IPv4Interface
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import EARTH, create_cluster
from support.cluster.commands import invoke
from support.tools import ROOT

from openssi.cluster.checks import health, preflight
from openssi.cluster.checks.health import Problem
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.config.interfaces import Interface
from openssi.cluster.provision import nodes
from openssi.cluster.remote import remote_commands
from openssi.commands import ssi_status
from openssi.core.errors import Error
from openssi.core.network import link_probes

SSHD = "hostbasedauthentication yes\nignorerhosts no\npermitrootlogin without-password\nauthenticationmethods any\n"


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    nodes.add_node(create_cluster(machine_tree.bootable(machine_tree.make(tmp_path))), EARTH)
    return configuration.load_cluster(tmp_path)


def test_the_service_address_and_the_card_are_looked_at(cluster: Cluster) -> None:
    own, service = IPv4Interface("10.0.0.1/24"), IPv4Interface("10.0.0.254/32")
    assert list(health.address_problems(cluster, [("eth1", own), ("eth1", service)])) == []
    lost, renamed = health.address_problems(cluster, [("enp3s0", own), ("eth2", service)])
    assert str(lost) == (
        "critical: addresses: the service address 10.0.0.254 is not on the interconnect interface"
        " (systemctl restart openssi-service-address)"
    )
    assert (renamed.critical, renamed.text) == (False, "the interconnect interface is enp3s0, not eth1")


def test_a_unit_that_does_not_run_is_named() -> None:
    text = "Id=a.service\nLoadState=loaded\nActiveState={}\n\nId=b.service\nLoadState=masked\nActiveState=inactive\n"
    assert [problem.text for problem in health.unit_problems(text.format("active"))] == ["b.service is masked"]
    assert next(iter(health.unit_problems(text.format("failed")))).text == "a.service is failed"


def test_a_node_without_its_root_is_named(cluster: Cluster) -> None:
    etab = "/\t10.0.0.1(rw,sync)\n/home\t10.0.0.22(rw)\n"
    (problem,) = health.export_problems(cluster, etab)
    assert (problem.critical, problem.text) == (True, "the root is not exported to node 2")
    assert list(health.export_problems(cluster, etab + "/srv/root\t10.0.0.22(rw)\n")) == []


def test_a_path_that_leads_no_node_to_its_own_is_named(cluster: Cluster) -> None:
    (cluster.root / "cluster/self").rename(cluster.root / "cluster/below")
    (cluster.root / "cluster/self").symlink_to("node1")  # for the mount
    assert list(health.link_problems(cluster)) == []
    (cluster.root / "etc/hostname").unlink()
    (cluster.root / "etc/nodename").unlink()
    (cluster.root / "etc/nodename").mkdir()
    assert {problem.text: problem.remedy for problem in health.link_problems(cluster)} == {
        "/etc/hostname does not resolve to each node's own copy": "ln -s /cluster/self/etc/hostname /etc/hostname",
        "/etc/nodename does not resolve to each node's own copy": "mklocalfile /etc/nodename",
    }


@pytest.mark.parametrize(
    ("target", "source"),
    [
        ("../run/systemd/resolve/stub-resolv.conf", "/run/systemd/resolve/resolv.conf"),
        ("/run/systemd/resolve/resolv.conf", "/run/systemd/resolve/resolv.conf"),
        ("/run/resolvconf/resolv.conf", "/run/resolvconf/resolv.conf"),
        ("/cluster/self/etc/resolv.conf", None),
        (None, None),
    ],
)
def test_name_servers_that_one_node_alone_has_are_missed(
    tmp_path: Path, target: str | None, source: str | None
) -> None:
    (tmp_path / "etc").mkdir()
    place = tmp_path / "etc/resolv.conf"
    if target:
        place.symlink_to(target)
    else:
        place.write_text("nameserver 10.0.0.9\n")
    remedies = [problem.remedy for problem in health.resolver_problems(tmp_path)]
    assert remedies == ([f"cp --remove-destination {source} /etc/resolv.conf"] if source else [])


def test_rules_of_the_firewall_that_were_flushed_are_missed(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("openssi.core.run.run_status", lambda *_, **__: (1, b"", b"Error: No such file\nlist table"))
    (problem,) = health.rule_problems(cluster)
    assert (problem.critical, problem.text) == (True, "users reach the membership agent: Error: No such file")
    monkeypatch.setattr("openssi.core.run.run_status", lambda *_, **__: (0, b"table", b""))
    assert list(health.rule_problems(cluster)) == []


def test_space_is_a_warning_first() -> None:
    def status(free: int, inodes: int) -> os.statvfs_result:
        return os.statvfs_result((4096, 4096, 100, free, free, 100, inodes, inodes, 0, 255))

    assert list(health.space_problems("/", status(50, 50))) == []
    assert [problem.critical for problem in health.space_problems("/", status(5, 1))] == [False, True]


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ("allowusers alice\nallowusers root@10.0.0.0/24", None),
        ("allowusers r*@10.0.0.*\ndenyusers root@192.168.1.*\nallowgroups root", None),
        ("allowusers alice", "AllowUsers keeps root out"),
        ("allowusers root@192.168.1.*", "AllowUsers keeps root out"),
        ("denyusers root", "denyusers has root"),
        ("allowgroups ssh-users", "AllowGroups keeps root out"),
    ],
)
def test_an_sshd_that_keeps_onnode_out_is_seen(settings: str, text: str | None) -> None:
    settings = f"{SSHD}listenaddress 0.0.0.0:22\n{settings}"
    assert [problem.text for problem in health.ssh_problems(settings, "10.0.0.2")] == ([text] if text else [])


@pytest.mark.parametrize(("nodes", "good"), [([], False), ([1], True), ([1, 2], True), ([1, 2, 3], False)])
def test_an_sshd_that_listens_on_some_addresses_needs_those_of_all_nodes(nodes: list[int], good: bool) -> None:
    settings = f"{SSHD}listenaddress 10.0.0.1:22\nlistenaddress 10.0.0.2:22\n"
    problems = health.ssh_problems(settings, "10.0.0.1", [f"10.0.0.{number}" for number in nodes])
    assert [problem.text.partition(" 10")[0] for problem in problems] == ([] if good else ["sshd listens on"])


def test_a_filesystem_of_another_machine_that_one_node_alone_would_mount_is_named() -> None:
    table = "nas:/home /home nfs\nnas:/a /a nfs4 x-ssi.node=* 0 0\nnas:/b /b nfs noauto 0 0\nUUID=1 /srv ext4\n"
    (problem,) = preflight.remote_mount_warnings(table)
    assert (problem.critical, problem.text.partition(" will")[0]) == (False, "/home (nas:/home)")
    assert "x-ssi.node=*" in problem.remedy


def test_an_sshd_that_lets_in_the_first_node_alone_is_an_obstacle(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = f"{SSHD}listenaddress 0.0.0.0:22\nallowusers root@10.0.0.1\n"
    monkeypatch.setattr(preflight, "planned_sshd_config", lambda *_: "")
    monkeypatch.setattr(health, "sshd_settings", lambda *_: settings)
    card = Interface("eth1", "52:54:00:00:00:01", IPv4Interface("10.0.0.1/24"))
    assert [problem.text for problem in preflight.sshd_obstacles(card)] == ["AllowUsers keeps root out"]


@pytest.mark.parametrize(
    ("line", "planned"),
    [
        ("Include sshd_config.d/*.conf", ["{}00-hard.conf", "ours", "{}z.conf"]),
        ("include = /etc/ssh/sshd_config.d/*.conf  # Debian's", ["{}00-hard.conf", "ours", "{}z.conf"]),
        ("Include '/etc/my ssh/*.conf' \"/etc/ssh/sshd_config.d/o*.conf\"", ["Include '/etc/my ssh/*.conf'", "ours"]),
        ("Include /etc/ssh/sshd_config.d/z.conf", ["{}z.conf"]),
        ("Include 'sshd_config.d/*.conf", ["Include 'sshd_config.d/*.conf"]),
    ],
    ids=["relative", "comment", "two patterns", "another file", "left to sshd to refuse"],
)
def test_our_settings_are_read_where_sshd_config_includes_them(tmp_path: Path, line: str, planned: list[str]) -> None:
    directory = tmp_path / "etc/ssh/sshd_config.d"
    directory.mkdir(parents=True)
    (directory / "00-hard.conf").touch()
    (directory / "z.conf").touch()
    (directory / "openssi.conf").write_text("of an earlier run")
    (tmp_path / "etc/ssh/sshd_config").write_text(f"{line}\nPort 22\n")
    expected = [text.format("Include /etc/ssh/sshd_config.d/") for text in planned]
    assert preflight.planned_sshd_config(tmp_path, "ours").splitlines() == [*expected, "Port 22"]


def test_what_an_administrator_exports_is_named(cluster: Cluster) -> None:
    assert list(preflight.export_warnings(cluster.root)) == []
    (cluster.root / "etc/exports").write_text("# /old *(ro)\n/srv \\\n  192.0.2.0/24(rw)\n")
    (cluster.root / "etc/exports.d/own.exports").write_text("/home *(ro)\n")
    assert [problem.text.partition(":")[0] for problem in preflight.export_warnings(cluster.root)] == [
        "/srv in /etc/exports",
        "/home in /etc/exports.d/own.exports",
    ]


def test_servers_that_have_our_ports_are_named_and_others_are_not() -> None:
    listing = """\
udp UNCONN 0 0 0.0.0.0:67 0.0.0.0:* users:(("kea-dhcp4",pid=9,fd=4))
udp UNCONN 0 0 0.0.0.0%eth9:67 0.0.0.0:* users:(("dnsmasq",pid=9,fd=4))
udp UNCONN 0 0 0.0.0.0%eth1:69 0.0.0.0:* users:(("tftpd",pid=9,fd=4))
tcp LISTEN 0 511 *:80 *:* users:(("nginx",pid=8,fd=4))
tcp LISTEN 0 511 *:338 *:* users:(("apache2",pid=7,fd=4))
tcp LISTEN 0 511 192.168.1.5:338 0.0.0.0:* users:(("nginx",pid=8,fd=4))
tcp LISTEN 0 64 0.0.0.0:2049 0.0.0.0:*
tcp LISTEN 0 64 *:2049 *:* users:(("ganesha.nfsd",pid=6,fd=4))
tcp LISTEN 0 128 127.0.0.1:7946 0.0.0.0:* users:(("other",pid=8,fd=4))
tcp LISTEN 0 128 0.0.0.0:7946 0.0.0.0:* users:(("serf",pid=8,fd=4))
"""
    found = [problem.text.partition(",")[0] for problem in preflight.port_problems(listing, machine_tree.NIC)]
    assert found == ["kea-dhcp4 has udp 67", "tftpd has udp 69", "apache2 has tcp 338", "ganesha.nfsd has tcp 2049"]


def test_what_is_mounted_counts_and_not_only_fstab() -> None:
    mountinfo = """\
20 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw
21 20 8:1 /cluster/node1/var/lib/nfs /var/lib/nfs rw - ext4 /dev/sda1 rw
22 20 0:30 / /var rw - zfs pool/var rw
23 20 8:2 / /home rw - ext4 /dev/sda2 rw
24 20 0:31 / /srv rw - zfs pool/srv rw
25 20 8:3 / /boot rw - ext4 /dev/sda3 rw
26 20 0:5 / /proc rw - proc proc rw
"""
    var, srv = health.mount_problems(mountinfo, "UUID=1 / ext4\nUUID=2 /home ext4\n")
    assert (var.critical, var.text[:4]) == (True, "/var")
    assert (srv.critical, srv.text) == (False, "/srv (zfs) is not in /etc/fstab: other nodes do not see it")
    with pytest.raises(Error, match="mounts: /var is a separate filesystem"):
        preflight.require_no_obstacle([srv, var])
    assert preflight.require_no_obstacle([srv]) == [str(srv)]


@pytest.mark.parametrize(
    ("found", "status", "word"),
    [
        ([], 0, "well"),
        ([Problem("space", "little", "tidy up")], 1, "warning"),
        ([Problem("space", "little"), Problem("exports", "none", "exportfs -ra", critical=True)], 2, "critical"),
    ],
)
def test_monitoring_gets_its_exit_status(
    cluster: Cluster,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    found: list[Problem],
    status: int,
    word: str,
) -> None:
    (cluster.root / "run/ssi").mkdir(parents=True)
    (cluster.root / "run/ssi/members.json").write_text('{"members": []}')
    monkeypatch.setattr(health, "_CHECKS", {"all": lambda _: found})
    assert invoke(monkeypatch, ssi_status, "--check") == status
    assert capsys.readouterr().out.count("\n") == max(1, len(found))
    assert invoke(monkeypatch, ssi_status, "--check", "--json") == status
    report = json.loads(capsys.readouterr().out)
    assert (report["status"], len(report["problems"])) == (word, len(found))


def test_without_membership_the_rest_is_checked_and_without_a_table_nothing(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(health, "_CHECKS", {"all": lambda _: [Problem("space", "none", critical=True)]})
    assert invoke(monkeypatch, ssi_status, "--check") == 2
    assert capsys.readouterr().out.startswith(
        "critical: space: none\nwarning: nodes: not checked: /run/ssi/members.json"
    )
    (cluster.root / configuration.TABLE).unlink()
    assert invoke(monkeypatch, ssi_status, "--check") == 3
    assert capsys.readouterr().out.startswith("unknown: ")


@pytest.mark.parametrize(("there", "status"), [(0, 0), (2, 2), (remote_commands.UNREACHED, 3), (128 + 9, 3)])
def test_another_node_gives_monitoring_a_status_that_it_knows(cluster, monkeypatch, capsys, there, status):
    monkeypatch.setattr(configuration, "this_node_number", lambda _: 2)
    monkeypatch.setattr(configuration, "is_init_node", lambda _: False)
    monkeypatch.setattr(remote_commands, "forward_command", lambda *_: there)
    assert invoke(monkeypatch, ssi_status, "--check") == status
    assert capsys.readouterr().out.startswith("unknown: the init node") == (status == 3)
    assert invoke(monkeypatch, ssi_status, "--check", "--json") == status
    assert status != 3 or json.loads(capsys.readouterr().out)["status"] == "unknown"


def test_ports_mounts_and_delegations_of_a_running_init_node_are_checked(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    sockets = [
        'udp UNCONN 0 0 0.0.0.0%eth1:67 0.0.0.0:* users:(("dnsmasq",pid=9,fd=4))',
        'udp UNCONN 0 0 10.0.0.254:69 0.0.0.0:* users:(("dnsmasq",pid=9,fd=5))',
        'tcp LISTEN 0 9 10.0.0.1:338 0.0.0.0:* users:(("busybox",pid=8,fd=3))',
        'tcp LISTEN 0 9 10.0.0.1:7946 0.0.0.0:* users:(("serf",pid=7,fd=3))',
        "tcp LISTEN 0 64 10.0.0.254:2049 0.0.0.0:*",
    ]
    monkeypatch.setattr(health, "list_sockets", lambda: "\n".join(sockets))
    monkeypatch.setattr(health, "_CHECKS", {area: health._CHECKS[area] for area in ("ports", "mounts", "locks")})
    mounts, leases = cluster.root / "proc/self/mountinfo", cluster.root / "proc/sys/fs/leases-enable"
    for path in (mounts, leases):
        path.parent.mkdir(parents=True, exist_ok=True)
    own = "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n21 20 8:1 /@root/cluster/node1 /cluster/self rw - btrfs /dev/sda1 rw\n"
    mounts.write_text(own)
    leases.write_text("0\n")
    assert health.check_cluster(cluster) == []
    sockets.append('udp UNCONN 0 0 0.0.0.0:69 0.0.0.0:* users:(("in.tftpd",pid=6,fd=4))')
    mounts.write_text(own + "24 20 0:31 / /srv rw - zfs pool/srv rw\n")
    leases.write_text("1\n")
    assert [problem.text.split()[0] for problem in health.check_cluster(cluster)] == [
        "in.tftpd",
        "/srv",
        "fs.leases-enable",
    ]


def test_the_daemons_of_a_node_are_among_the_units_that_are_checked() -> None:
    units = (ROOT / "node/tools/usr/lib/systemd/system").glob("*.service")
    assert {unit.name for unit in units if "Restart=always" in unit.read_text()} <= set(health.UNITS)


def test_a_check_that_fails_is_a_warning_and_stops_no_other() -> None:
    def fail() -> list[Problem]:
        raise Error("systemctl: not found")

    critical = Problem("b", "x", critical=True)
    assert health.run_checks({"a": fail, "b": lambda: [critical]}) == [
        critical,
        Problem("a", "not checked: systemctl: not found"),
    ]


def test_an_offer_is_read_and_nothing_else() -> None:
    call = b"abcd"
    question = link_probes.dhcp_discover(bytes(6), call)
    assert link_probes.parse_offer(question, call) == ""
    head, bootp = question[:42], bytearray(question[42:])
    bootp[0] = 2
    offer = head + bytes(bootp[:240]) + b"\x00\x35\x01\x02\x36\x04\x0a\x00\x00\x09\xff"
    assert link_probes.parse_offer(offer, call) == "10.0.0.9"
    assert link_probes.parse_offer(offer, b"efgh") == ""
    for length in range(len(offer) - 1):
        link_probes.parse_offer(offer[:length], call)


def test_a_second_card_of_this_machine_is_no_stranger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own, second, stranger = (f"52:54:00:00:00:0{number}" for number in (1, 2, 3))
    (tmp_path / "eth2").mkdir()
    (tmp_path / "eth2/address").write_text(f"{second}\n")
    monkeypatch.setattr(link_probes, "_CARDS", tmp_path)
    answers = [
        link_probes.arp_request(bytes.fromhex(mac.replace(":", "")), "0.0.0.0", "0.0.0.0")[:28]
        + bytes([10, 0, 0, last])
        for mac, last in ((second, 1), (stranger, 9))
    ]
    monkeypatch.setattr(link_probes, "_answers", lambda *_: answers)
    assert link_probes.find_owners("eth1", own, ["10.0.0.1", "10.0.0.9"]) == {"10.0.0.9": stranger}


def test_a_user_s_mount_point_with_control_characters_is_no_problem() -> None:
    assert not list(health.mount_problems("26 1 0:24 / /home/alice/a\fb\rc rw - fuse none rw\n", ""))
