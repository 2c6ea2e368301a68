"""A cluster in the tree of a machine: made, extended, killed at each change of the disk, and checked."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.provision import answers, first_node, first_node_plan, node_directories, nodes
from openssi.cluster.provision.answers import Answers
from openssi.cluster.provision.node_requests import NodeRequest
from support import killed
from support.cluster import machine_tree

EARTH = NodeRequest(2, "52:54:00:00:00:02", "10.0.0.22", "P", "earth")
MARS = NodeRequest(3, "52:54:00:00:00:03", "10.0.0.3", "E", "mars")
GIVEN = Answers(1, "eth1", "P", "", "galaxy", False)
NICS = [machine_tree.OUTER, machine_tree.NIC]


def make_first_node(root: Path, given: Answers = GIVEN) -> None:
    """Make the machine in ``root`` the first node."""
    assert first_node.create_cluster(root, answers.check_answers(given, NICS, {}), lambda _: None) == []


def undo_first_node(root: Path) -> None:
    """Undo what make_first_node() did."""
    first_node.undo_creation(root, lambda _: None)


def make_cluster(root: Path, failover: bool = False) -> Path:
    """A cluster of one node whose kernel and loaders are small stand-ins."""
    machine_tree.bootable(machine_tree.make(root))
    return create_cluster(root, failover)


def make_members(root: Path) -> Cluster:
    """A cluster whose nodes 1 and 2 may serve the root, and node 3 may not. Each has a boot device."""
    make_cluster(root, failover=True)
    nodes.add_node(root, NodeRequest(2, "52:54:00:00:00:02", "10.0.0.2", "P", "earth", failover=True))
    nodes.add_node(root, NodeRequest(3, "52:54:00:00:00:03", "10.0.0.3", "P", "mars"))
    give_boot_devices(root)
    return configuration.load_cluster(root)


def give_boot_devices(root: Path) -> None:
    """Write UUID=NUMBER into the table as the boot device of each node."""
    lines = [replace(node, bootdev=f"UUID={node.number}").line for node in configuration.load_cluster(root).nodes]
    (root / configuration.TABLE).write_text("".join(lines))


def create_cluster(root: Path, failover: bool = False) -> Path:
    """Make the machine in ``root`` a cluster of one node, and return ``root``."""
    first_node.create_cluster(
        root,
        answers.check_answers(Answers(1, "eth1", "P", "", "galaxy", failover), [machine_tree.NIC], {}),
        lambda _: None,
    )
    return root


def assert_node_is_in(root: Path, request: NodeRequest) -> None:
    """Assert that the node is in, with all that follows."""
    cluster = configuration.load_cluster(root)
    assert cluster.find(request.nodename).number == request.number
    assert f"{request.ip}\t{request.nodename}" in (root / "etc/hosts").read_text()
    assert f" {request.ip}(rw," in (root / "etc/exports.d/openssi.exports").read_text()
    assert request.ip in (root / "etc/ssh/shosts.equiv").read_text().splitlines()
    assert request.nodename in (root / "etc/ssh/ssh_known_hosts").read_text()
    assert request.mac in (root / f"cluster/etc/dhcp-hosts/node{request.number}").read_text()
    entry = "01-" + request.mac.replace(":", "-")
    assert f"ssi.node={request.number} " in (root / "tftpboot/ssi" / entry).read_text()
    assert f"ssi.node={request.number} " in (root / "tftpboot/pxelinux.cfg" / entry).read_text()
    home = root / f"cluster/node{request.number}"
    assert (home / "etc/hostname").read_text() == f"{request.nodename}\n"
    assert len((home / "etc/machine-id").read_text()) == 33
    assert (home / "var/lib/systemd").is_dir() and (home / "var/lib/nfs/sm").is_dir()
    assert not (home / "var/lib/systemd/random-seed").exists()
    assert "server 10.0.0.254" in (home / first_node_plan.CHRONY).read_text()
    assert "\nmakestep 1 -1\n" in (home / first_node_plan.CHRONY).read_text()  # whenever the init node's clock jumps


def assert_node_is_out(root: Path, request: NodeRequest) -> None:
    """Assert that nothing of the node is left."""
    cluster = configuration.load_cluster(root)
    assert all(node.number != request.number for node in cluster.nodes)
    for path in ("etc/hosts", "etc/exports.d/openssi.exports", "etc/ssh/shosts.equiv", "etc/ssh/ssh_known_hosts"):
        assert request.ip not in (root / path).read_text()
    assert not (root / f"cluster/etc/dhcp-hosts/node{request.number}").exists()
    assert not (root / "tftpboot/ssi" / ("01-" + request.mac.replace(":", "-"))).exists()
    assert not (root / f"cluster/node{request.number}").exists()


def recover_cluster(root: Path) -> None:
    """Run the recovery that the init node runs when the table changes and when it boots; fail on a warning."""
    with configuration.lock_cluster(root):
        node_directories.recover_node_directories(root)
        nodes.refresh_cluster(root, lambda line: pytest.fail(line))


def killed_make(directory: Path, step: int) -> bool:
    """Kill the making at ``step``, then go on or back; return False when there was no such step."""
    root = machine_tree.make(directory / str(step))
    before = machine_tree.picture(root)
    if not killed.at(step, root, partial(make_first_node, root)):
        return False
    hostname = root / "etc/hostname"
    place = root / hostname.readlink().relative_to("/") if hostname.is_symlink() else hostname
    assert place.read_text() == "sun\n", f"step {step}: the machine lost its name"
    if configuration.cluster_exists(root):
        assert configuration.load_cluster(root).nodes
    if step % 2:
        make_first_node(root)
        assert configuration.load_cluster(root).names == {1: "sun"}
    undo_first_node(root)
    assert _without_ours(machine_tree.picture(root)) == before, f"step {step}"
    return True


def killed_undo(directory: Path, step: int) -> bool:
    """Kill the undoing at ``step``, then finish it; return False when there was no such step."""
    root = machine_tree.make(directory / str(step))
    before = machine_tree.picture(root)
    make_first_node(root)
    if not killed.at(step, root, partial(undo_first_node, root)):
        return False
    undo_first_node(root)
    assert _without_ours(machine_tree.picture(root)) == before, f"step {step}"
    return True


def _without_ours(picture: machine_tree.Picture) -> machine_tree.Picture:
    """Leave out what a kill may leave below /var/lib/openssi: an empty journal."""
    return {name: content for name, content in picture.items() if not name.startswith("var/lib/openssi/undo")}


def killed_add(directory: Path, step: int) -> bool:
    """Kill the adding of a node at ``step``; return False when there was no such step."""
    root = make_cluster(directory / str(step))
    if not killed.at(step, root, partial(nodes.add_node, root, EARTH)):
        return False
    added = any(node.number == 2 for node in configuration.load_cluster(root).nodes)
    if added:
        # The init node does this by itself when it sees the table change, and when it boots.
        recover_cluster(root)
        assert_node_is_in(root, EARTH)
    else:
        nodes.add_node(root, EARTH)
        assert_node_is_in(root, EARTH)
    assert not list((root / "cluster").glob(".*-node*")), f"step {step}"
    return True


def killed_remove(directory: Path, step: int) -> bool:
    """Kill the removal of a node at ``step``; return False when there was no such step."""
    root = make_cluster(directory / str(step))
    nodes.add_node(root, EARTH)
    (root / "etc/crypttab").write_text("swap2 /dev/vda /dev/urandom swap,x-ssi.node=2\n")
    if not killed.at(step, root, partial(nodes.remove_node, root, 2)):
        return False
    recover_cluster(root)
    if any(node.number == 2 for node in configuration.load_cluster(root).nodes):
        assert_node_is_in(root, EARTH)
        nodes.remove_node(root, 2)
    assert_node_is_out(root, EARTH)
    assert (root / "etc/crypttab").read_text() == "", f"step {step}: the next node 2 loses what is on its disk"
    return True
