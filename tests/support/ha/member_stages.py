"""Installed clusters that the tests of several files start from: each function is a stage for Members.resume()."""

from __future__ import annotations

from openssi_build.lab.installed_members import NUMBERS, make_disks
from support.ha.installed_members import COMPILER, Members
from support.machines.outside_client import CVIP, PEER, PEER_PORT


def guide_node(members: Members) -> None:
    """Node 1, as the install guide leaves it."""
    make_disks(members.lab.directory, members.debian)
    members.follow_guide()


def first_node(members: Members) -> None:
    """Node 1, with openssi-failover installed."""
    members.resume(guide_node)
    members.install_failover()


def two_nodes(members: Members) -> None:
    """Nodes 1 and 2, which reach the same disks."""
    members.resume(first_node)
    members.add_machine(2)


def two_nodes_with_own_disks(members: Members) -> None:
    """Nodes 1 and 2; the second has empty disks, for DRBD. The caller sets ``mirrored``."""
    members.resume(first_node)
    members.add_machine_with_own_disks()


def three_servers(members: Members) -> None:
    """Three nodes with the CVIP and load levelling, by their READMEs. The third is added when nginx serves there."""
    members.resume(two_nodes)
    members.ok(f"echo 'cvip = \"{CVIP}\"' >>/cluster/etc/cluster.toml && onall systemctl restart openssi-cvip")
    members.follow("step-cvip-nginx")
    members.ok("ln -s /run/ssi/nodenum /var/www/html/number")
    members.client.wait_for_http("1 2")
    members.add_machine(3)
    members.append(f"/srv/{PEER.name}", PEER.read_text().splitlines())
    members.ok(f"setport_weight --start-port={PEER_PORT} && setport_weight --start-port=22")
    members.ok(f"apt-get install --yes --no-install-recommends {' '.join(COMPILER)} >/dev/null")
    members.follow("step-loadlevel-install")
    members.follow("step-loadlevel-shell")


def failover_with_cvip(members: Members) -> None:
    """Those three with root failover, as README.hardmounts says; node 3 is the witness."""
    members.resume(three_servers)
    members.prepare_failover("/dev/vdb")
    members.ok("ssi-chnode 2 --device /dev/vda1 2>&1 | grep 'which other nodes mount'")
    members.switch_failover_on()


def failover_on(members: Members) -> None:
    """The same without the CVIP, whose daemon takes a tenth of an emulated machine."""
    members.resume(failover_with_cvip)
    members.ok("sed -i /^cvip/d /cluster/etc/cluster.toml && onall systemctl restart openssi-cvip")
    members.server(NUMBERS)
