"""A machine becomes the first node, again and back."""

import re
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import GIVEN, make_first_node, undo_first_node

from openssi.cluster.config import configuration
from openssi.cluster.provision import node_requests, nodes
from openssi.cluster.provision.answers import Answers
from openssi.core.errors import Error


def test_a_machine_becomes_the_first_node(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    cluster = configuration.load_cluster(root)
    assert [node.line for node in cluster.nodes] == ["1\t10.0.0.1\t52:54:00:00:00:01\tP\t1\t-\n"]
    assert (cluster.name, cluster.names, cluster.service_address) == ("galaxy", {1: "sun"}, "10.0.0.254")
    assert (root / "etc/nodename").readlink() == Path("/cluster/self/etc/nodename")
    assert (root / "cluster/node1/etc/machine-id").read_text() == machine_tree.FILES["etc/machine-id"]
    assert (root / "cluster/node1/etc/network/interfaces").read_text() == machine_tree.FILES["etc/network/interfaces"]
    assert (root / "cluster/node1/var/lib/systemd/random-seed").read_text() == "x"
    hosts = (root / "etc/hosts").read_text()
    assert "# openssi: 127.0.1.1\tsun.example.org\tsun\n" in hosts
    assert "10.0.0.1\tsun.example.org sun node1\n" in hosts
    assert "10.0.0.254\tgalaxy galaxy-root\n" in hosts
    exports = (root / "etc/exports.d/openssi.exports").read_text()
    assert "/ 10.0.0.1(rw,no_root_squash,no_subtree_check,sec=sys,sync,fsid=0)\n/home 10.0.0.1(rw," in exports
    assert "dhcp-range=10.0.0." in (root / "cluster/etc/dnsmasq.conf").read_text()
    assert "AllowSuspend=no\n" in (root / "etc/systemd/sleep.conf.d/openssi.conf").read_text()
    # Whoever may read a lock may hold it.
    assert {(root / path).stat().st_mode & 0o777 for path in (configuration.LOCK, ".tftpboot.lock")} == {0o600}


@pytest.mark.parametrize(
    ("mount", "mountinfo", "masked"),
    [
        ("", "", True),
        ("nas:/x /srv nfs4 defaults 0 0\nnas:/y /y nfs ro,nfsvers=4.2", "36 20 0:50 / /srv rw - nfs4 nas:/x rw", True),
        ("nas:/x /srv nfs defaults 0 0", "", False),
        ("", "36 20 0:50 / /srv rw shared:9 - nfs nas:/x rw,vers=3", False),
    ],
    ids=["no NFS", "version 4", "any version", "mounted"],
)
def test_what_nfs_version_3_needs_stays_where_it_may_be_used(
    tmp_path: Path, mount: str, mountinfo: str, masked: bool
) -> None:
    root = machine_tree.make(tmp_path)
    with (root / "etc/fstab").open("a") as table:
        table.write(f"{mount}\n")
    (root / "proc/self").mkdir(parents=True)
    (root / "proc/self/mountinfo").write_text(f"{mountinfo}\n")
    make_first_node(root)
    assert (root / "etc/systemd/system/rpcbind.service").is_symlink() is masked


def test_a_node_asks_dhcp_for_no_address_of_another(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    (root / "var/lib/dhcpcd").mkdir()
    (root / "var/lib/dhcpcd/eth0.lease").write_text("192.168.1.5")
    make_first_node(root)
    assert "var/lib/dhcpcd" in configuration.list_node_directories(root)
    assert (root / "cluster/node1/var/lib/dhcpcd/eth0.lease").read_text() == "192.168.1.5"
    assert "var/lib/dhcp" not in configuration.list_node_directories(root)


def test_secrets_are_for_root_alone_and_not_served(tmp_path: Path) -> None:
    root = machine_tree.bootable(machine_tree.make(tmp_path))
    make_first_node(root)
    nodes.add_node(root, node_requests.NodeRequest(2, "52:54:00:00:00:02", "10.0.0.2", "P", "earth"))
    assert (root / configuration.SERF_KEY).stat().st_mode & 0o777 == 0o600
    assert (root / "root/.shosts").stat().st_mode & 0o777 == 0o600
    key = (root / configuration.SERF_KEY).read_text().strip()
    served = [path for path in (root / "tftpboot").rglob("*") if path.is_file()]
    assert served
    assert not any(key in path.read_text() for path in served)


def test_until_the_first_mount_the_links_lead_to_the_init_nodes_files(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    target = root / (root / "etc/hostname").readlink().relative_to("/")
    assert target.read_text() == "sun\n"


def test_running_it_again_changes_nothing(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    before = machine_tree.picture(root)
    make_first_node(root)
    assert machine_tree.picture(root) == before


def test_every_node_knows_the_users_of_ldap_by_an_sssd_of_its_own(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    (root / "var/lib/sss/db").mkdir(parents=True)
    before = machine_tree.picture(root)
    make_first_node(root)
    assert "var/lib/sss" in configuration.list_node_directories(root)
    assert (root / "cluster/node1/var/lib/sss/db").is_dir()
    rules = root / "etc/openssi/services"
    assert rules.read_text() == "sssd.service every\n"
    rules.write_text("sssd.service 1\n")
    make_first_node(root)
    assert rules.read_text() == "sssd.service 1\n"
    undo_first_node(root)
    assert machine_tree.picture(root).keys() == before.keys()


def test_undo_gives_the_machine_back(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    before = machine_tree.picture(root)
    stamp = (root / "etc/hosts").stat().st_mtime_ns
    make_first_node(root)
    undo_first_node(root)
    assert machine_tree.picture(root) == before
    assert (root / "etc/hosts").stat().st_mtime_ns == stamp


def test_undo_keeps_what_was_changed_since(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    with (root / "etc/hosts").open("a") as stream:
        stream.write("10.9.9.9 printer\n")
    (root / "cluster/node1/etc/hostname").write_text("star\n")
    undo_first_node(root)
    assert (root / "etc/hosts").read_text() == machine_tree.FILES["etc/hosts"] + "10.9.9.9 printer\n"
    assert (root / "etc/hostname").read_text() == "star\n"
    assert not (root / "cluster").exists()


def test_another_number_needs_undo_first(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    with pytest.raises(Error, match="--undo"):
        make_first_node(root, Answers(2, "eth1", "P", "", "galaxy", False))


@pytest.mark.parametrize("point", ["/var", "/usr", "/var/lib/nfs"])
def test_what_every_node_needs_is_on_the_root_s_filesystem(tmp_path: Path, point: str) -> None:
    root = machine_tree.make(tmp_path)
    with (root / "etc/fstab").open("a") as stream:
        stream.write(f"UUID=7-8 {point} ext4 defaults 0 2\n")
    before = machine_tree.picture(root)
    with pytest.raises(Error, match=rf"/etc/fstab: {point} is a separate filesystem"):
        make_first_node(root)
    assert machine_tree.picture(root) == before


def test_answers_can_be_changed_by_running_it_again(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    before = machine_tree.picture(root)
    make_first_node(root)
    key = (root / configuration.SERF_KEY).read_bytes()
    make_first_node(root, Answers(1, "eth1", "E", "192.168.1.9", "nebula", True))
    cluster = configuration.load_cluster(root)
    assert cluster.name == "nebula" and cluster.settings.root_failover and cluster.nodes[0].protocol == "E"
    assert "192.168.1.9\tnebula\n10.0.0.254\tnebula-root\n" in (root / "etc/hosts").read_text()
    assert (root / configuration.SERF_KEY).read_bytes() == key
    undo_first_node(root)
    assert machine_tree.picture(root) == before


def test_the_administrators_directories_stay_when_it_runs_again(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    with (root / configuration.PERNODE).open("a") as stream:
        stream.write("/srv/own  # mine\n")
    make_first_node(root, Answers(1, "eth1", "E", "", "galaxy", False))
    assert configuration.list_node_directories(root) == [*configuration.OWN_DIRECTORIES, "srv/own"]
    assert configuration.load_cluster(root).nodes[0].protocol == "E"


def test_running_it_again_repairs_damaged_settings(tmp_path: Path) -> None:
    root = machine_tree.make(tmp_path)
    make_first_node(root)
    before = machine_tree.picture(root)
    (root / configuration.SETTINGS).write_text("damaged\n")
    make_first_node(root)
    assert machine_tree.picture(root) == before


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"service_address": "10.0.0.2"}, "service address 10.0.0.2: node 2 (earth) has it"),
        ({"cvip": "10.0.0.2"}, "CVIP 10.0.0.2: node 2 (earth) has it"),
        ({"clustername": "Earth"}, "clustername Earth: the name of node 2 (earth)"),
        ({"clustername": "node2"}, "clustername node2: the name of node 2 (earth)"),
        ({"clustername": "SUN"}, "clustername SUN: the name of this machine"),
        (
            {"interconnect": "eth1,52:54:00:00:00:01,10.9.0.1/24"},
            "node 2 (earth) has 10.0.0.2, which is not in 10.9.0.0/24",
        ),
        ({"interconnect": "eth1,52:54:00:00:00:01,10.0.0.2/24"}, "interface eth1 10.0.0.2: node 2 (earth) has it"),
    ],
)
def test_run_again_it_takes_nothing_from_another_node(tmp_path: Path, change: dict[str, str], complaint: str) -> None:
    root = machine_tree.bootable(machine_tree.make(tmp_path))
    make_first_node(root)
    nodes.add_node(root, node_requests.NodeRequest(2, "52:54:00:00:00:02", "10.0.0.2", "P", "earth"))
    before = machine_tree.picture(root)
    fields = {**vars(GIVEN), **change}
    with pytest.raises(Error, match=re.escape(complaint)):
        make_first_node(root, Answers(**fields))
    assert machine_tree.picture(root) == before
