"""Nodes are added, changed and removed with all that follows, or refused with nothing written."""

import os
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import (
    EARTH,
    MARS,
    assert_node_is_in,
    assert_node_is_out,
    create_cluster,
    make_cluster,
)

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration
from openssi.cluster.provision import dry_runs, first_node, node_directories, node_requests, nodes
from openssi.cluster.provision.node_requests import NodeRequest
from openssi.core.errors import Error


def test_a_node_is_added_with_all_that_follows(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    lines: list[str] = []
    nodes.add_node(root, EARTH, lines.append)
    assert lines == []
    assert_node_is_in(root, EARTH)
    ids = {(root / f"cluster/node{n}/etc/machine-id").read_text() for n in (1, 2)}
    assert len(ids) == 2


def test_a_new_node_gets_what_each_node_has_for_itself_as_the_init_node_has_it(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    (root / "etc/X11").mkdir()
    (root / "etc/X11/xorg.conf").write_text("nv\n")
    (root / "srv/own").mkdir(parents=True)
    (root / "srv/own/a").write_text("1")
    cdsl.make_path_local(root, Path("/etc/X11/xorg.conf"))
    cdsl.make_path_local(root, Path("/srv/own"))
    (root / "cluster/node1/etc/X11/xorg.conf").write_text("vesa\n")
    nodes.add_node(root, EARTH)
    home = root / "cluster/node2"
    assert (home / "etc/X11/xorg.conf").read_text() == "vesa\n"
    assert (home / "srv/own/a").read_text() == "1"
    assert_node_is_in(root, EARTH)


def test_a_directory_that_is_listed_later_is_made_for_every_node_that_is_there(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    nodes.add_node(root, EARTH)
    (root / "srv/own/deep").mkdir(parents=True)
    (root / "srv/own").chmod(0o700)
    (root / "srv/own/deep/a").write_text("the first's\n")
    with (root / configuration.PERNODE).open("a") as stream:
        stream.write("/srv/own\n/srv/new\n/usr/share\n/cluster\n")
    lines: list[str] = []
    node_directories.make_listed_directories(root, lines.append)
    assert (root / "cluster/node1/srv/own/deep/a").read_text() == "the first's\n"
    assert (root / "cluster/node2/srv/own/deep").is_dir() and not (root / "cluster/node2/srv/own/deep/a").exists()
    assert (root / "cluster/node2/srv/own").stat().st_mode & 0o777 == 0o700
    assert (root / "srv/new").is_dir() and (root / "cluster/node2/srv/new").is_dir()
    warnings = [line for line in lines if line.startswith("warning")]
    assert [line.rpartition(": ")[2].partition(" (")[0] for line in warnings] == [
        "/usr can't differ from node to node",
        "/cluster can't differ from node to node",
    ]
    before = machine_tree.picture(root)
    node_directories.make_listed_directories(root, lines.append)
    assert machine_tree.picture(root) == before
    with pytest.raises(Error, match="/usr/share: /usr can't differ"):
        nodes.add_node(root, MARS)
    assert_node_is_out(root, MARS)


def test_a_node_is_removed_without_a_trace_and_others_stay(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    nodes.add_node(root, EARTH)
    nodes.add_node(root, MARS)
    with (root / "etc/fstab").open("a") as stream:
        stream.write("/dev/vda none swap sw,x-ssi.node=2 0 0\n")
    (root / "etc/crypttab").write_text(
        "a /dev/vda1 /dev/urandom swap,x-ssi.node=2\nb /dev/vda2 none luks,x-ssi.node=3\n"
    )
    (root / "etc/openssi/services").write_text("# mine\nmariadb.service 2\nnginx.service 2:3\ncron.service 12\n")
    boards = root / "cluster/etc/failover-power"
    boards.write_text("2 ipmi 10.0.1.2 admin secret\n3 ipmi 10.0.1.3 admin secret\n")
    boards.chmod(0o600)
    foreseen = "\n".join(dry_runs.remove_difference(configuration.load_cluster(root), 2))
    assert "-a /dev/vda1" in foreseen and "+mariadb.service none" in foreseen
    assert "~ /cluster/etc/failover-power (for root alone" in foreseen and "secret" not in foreseen
    nodes.remove_node(root, 2)
    assert (root / "etc/crypttab").read_text() == "b /dev/vda2 none luks,x-ssi.node=3\n"
    services = (root / "etc/openssi/services").read_text()
    assert services == "# mine\nmariadb.service none\nnginx.service 3\ncron.service 12\n"
    assert boards.read_text() == "3 ipmi 10.0.1.3 admin secret\n" and boards.stat().st_mode & 0o777 == 0o600
    assert_node_is_out(root, EARTH)
    assert_node_is_in(root, MARS)
    assert "/dev/vda" not in (root / "etc/fstab").read_text()


def test_undo_after_nodes_were_added_gives_the_machine_back(tmp_path: Path) -> None:
    machine_tree.bootable(machine_tree.make(tmp_path))
    before = machine_tree.picture(tmp_path)
    create_cluster(tmp_path)
    nodes.add_node(tmp_path, EARTH)
    first_node.undo_creation(tmp_path, lambda _: None)
    assert machine_tree.picture(tmp_path) == before


def test_undo_gives_back_what_mklocalfile_made_each_nodes_own(tmp_path: Path) -> None:
    machine_tree.bootable(machine_tree.make(tmp_path))
    (tmp_path / "etc/X11").mkdir()
    (tmp_path / "etc/X11/xorg.conf").write_text("nv\n")
    before = machine_tree.picture(tmp_path)
    create_cluster(tmp_path)
    cdsl.make_path_local(tmp_path, Path("/etc/X11/xorg.conf"))
    nodes.add_node(tmp_path, EARTH)
    first_node.undo_creation(tmp_path, lambda _: None)
    assert machine_tree.picture(tmp_path) == before


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"number": 1}, "node 1: taken by sun"),
        ({"number": 126}, "expected 1 to 125"),
        ({"mac": "52:54:00:00:00:01"}, "node 1 has it"),
        ({"mac": "nonsense"}, "expected six hex pairs"),
        ({"ip": "10.0.0.1"}, "node 1 has it"),
        ({"ip": "10.0.1.2"}, "not in the interconnect"),
        ({"ip": "10.0.0.255"}, "broadcast"),
        ({"ip": "10.0.0.254"}, "belongs to the cluster"),
        ({"ip": "10.0.0.99"}, "leased to 52:54:00:00:00:77"),
        ({"nodename": "sun"}, "node 1 has it"),
        ({"nodename": "SUN"}, "node 1 has it"),
        ({"nodename": "sun.example.org"}, "node 1 has it"),
        ({"nodename": "Node1"}, "node 1 has it"),
        ({"nodename": "galaxy"}, "the name of the cluster"),
        ({"nodename": "GALAXY-root"}, "the name of the cluster"),
        ({"nodename": "NODE9"}, "stands for another node's number"),
        ({"nodename": "Printer"}, "is 10.9.9.9 in /etc/hosts"),
        ({"nodename": "node9"}, "stands for another node's number"),
        ({"nodename": "7"}, "expected letters"),
        ({"nodename": "two words"}, "expected letters"),
        ({"nodename": "printer"}, "is 10.9.9.9 in /etc/hosts"),
        ({"protocol": "N"}, "expected P"),
        ({"failover": True}, "root failover is not enabled"),
    ],
)
def test_what_is_taken_or_wrong_is_refused_and_nothing_is_written(
    tmp_path: Path, change: dict[str, object], complaint: str
) -> None:
    root = make_cluster(tmp_path)
    (root / "etc/hosts").write_text("10.9.9.9 printer\n" + (root / "etc/hosts").read_text())
    (root / "var/lib/openssi/dnsmasq.leases").write_text("1700000000 52:54:00:00:00:77 10.0.0.99 * *\n")
    before = machine_tree.picture(root)
    fields = {**vars(EARTH), **change}
    with pytest.raises(Error, match=complaint):
        nodes.add_node(root, NodeRequest(**fields))
    assert machine_tree.picture(root) == before


def test_a_waiting_machine_may_keep_the_address_it_was_lent(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    (root / "var/lib/openssi/dnsmasq.leases").write_text(f"1700000000 {EARTH.mac} 10.0.0.140 * *\n")
    nodes.add_node(root, NodeRequest(2, EARTH.mac, "10.0.0.140", "P", "earth"))
    assert configuration.load_cluster(root).node(2).ip == "10.0.0.140"


def test_defaults_are_free(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    nodes.add_node(root, EARTH)
    cluster = configuration.load_cluster(root)
    assert node_requests.default_node_number(cluster) == 3
    assert node_requests.default_node_address(cluster, 3) == "10.0.0.3"
    nodes.add_node(root, NodeRequest(7, "52:54:00:00:00:07", "10.0.0.3", "P", "venus"))
    assert node_requests.default_node_address(configuration.load_cluster(root), 3) == "10.0.0.2"


def test_a_card_is_exchanged_and_its_old_entries_go(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    nodes.add_node(root, EARTH)
    cluster = configuration.load_cluster(root)
    nodes.change_node(
        root,
        cluster.node(2),
        node_requests.replace_node_fields(cluster.node(2), mac="52:54:00:00:00:23"),
        nodename="terra",
    )
    assert_node_is_in(root, NodeRequest(2, "52:54:00:00:00:23", "10.0.0.22", "P", "terra"))
    assert EARTH.mac not in (root / "cluster/etc/dhcp-hosts/node2").read_text()
    assert not (root / "tftpboot/ssi/01-52-54-00-00-00-02").exists()
    with pytest.raises(Error, match="node 1 has it"):
        nodes.change_node(
            root, cluster.node(2), node_requests.replace_node_fields(cluster.node(2), mac=machine_tree.NIC.mac)
        )


def test_what_two_change_at_the_same_time_is_both_changed(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    nodes.add_node(root, EARTH)
    read = configuration.load_cluster(root).node(2)
    nodes.change_node(root, read, node_requests.replace_node_fields(read, ip="10.0.0.7"))
    nodes.change_node(root, read, node_requests.replace_node_fields(read, bootdev="/dev/sda1"))
    assert configuration.load_cluster(root).node(2) == node_requests.replace_node_fields(
        read, ip="10.0.0.7", bootdev="/dev/sda1"
    )


def test_the_init_nodes_card_is_not_changed_in_the_table_alone(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    own = configuration.load_cluster(root).node(1)
    for change in ({"ip": "10.0.0.7"}, {"mac": "52:54:00:00:00:77"}):
        with pytest.raises(Error, match=r"address and MAC must be those of its NIC: .*then run ssi-create again"):
            nodes.change_node(root, own, node_requests.replace_node_fields(own, **change))
    assert configuration.load_cluster(root).node(1) == own
    nodes.change_node(root, own, node_requests.replace_node_fields(own, protocol="E"))
    assert configuration.load_cluster(root).node(1).protocol == "E"


def test_the_init_node_stays(tmp_path: Path) -> None:
    with pytest.raises(Error, match="the init node"):
        nodes.remove_node(make_cluster(tmp_path), 1)


def test_two_at_once_are_both_in_or_one_is_refused(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    requests = [EARTH, MARS, NodeRequest(3, "52:54:00:00:00:04", "10.0.0.4", "P", "venus")]
    children = []
    for request in requests:
        child = os.fork()
        if child == 0:
            try:
                nodes.add_node(root, request)
                os._exit(0)
            except Error:
                os._exit(3)
            except BaseException:
                os._exit(1)  # not into pytest a second time
        children.append(child)
    ends = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in children]
    assert ends[0] == 0 and sorted(ends[1:]) == [0, 3]
    assert_node_is_in(root, EARTH)
    assert_node_is_in(root, requests[1] if ends[1] == 0 else requests[2])


def test_a_name_that_two_nodes_were_given_by_hand_is_reported_at_every_refresh(tmp_path: Path) -> None:
    root = make_cluster(tmp_path)
    nodes.add_node(root, EARTH)
    nodes.add_node(root, MARS)
    (root / "cluster/node3/etc/nodename").write_text("Earth\n")
    lines: list[str] = []
    with configuration.lock_cluster(root):
        nodes.refresh_cluster(root, lines.append)
    assert lines == ["warning: node 3: nodename Earth: node 2 has it too; rename it: ssi-chnode 3 --nodename NAME"]
