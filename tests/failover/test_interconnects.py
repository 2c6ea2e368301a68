"""Bonds and bridges as the interconnect of HA nodes: with Debian's ifupdown on one machine, and under the HA stack."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.faulty_switch import run_switch
from support.ha.member_consoles import (
    ask_layer,
    find_server,
    read_consoles,
    switch_all_off,
    wait_for_engine,
    wait_for_more,
    wait_for_writers,
    wait_in_layer,
)
from support.tools import needs
from support.waiting import PATIENCE_S

from openssi.cluster.config import link_stack
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import run
from openssi.core.qemu import GUEST_ARGUMENTS, Machine, qemu_command
from openssi.initrd import assembly
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab, machine_mac
from openssi_build.lab.small_members import SERVES
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base

pytestmark = pytest.mark.boot

TOKEN_S = 5
# LACP takes no port of unknown speed.
SPEED = ["-global", "virtio-net-device.speed=1000", "-global", "virtio-net-device.duplex=full"]
STACK = link_stack.LinkStack(
    ("br0", "vlan7", "bond1", "enp1", "enp2"), "br0", "7", "802.3ad,name=bond1,miimon=50,xmit_hash_policy=layer3+4"
)
# The interconnect, a network beside it on the same bond, and another bond.
INTERFACES = """
auto br0 vlan7 bond1 bond1.20 bond0
allow-hotplug enp1
iface enp1 inet manual
iface bond1 inet manual
    bond-slaves enp1 enp2
    bond-mode 802.3ad
    bond-miimon 50
    bond-lacp-rate fast
    bond-xmit-hash-policy layer3+4
iface vlan7 inet manual
    vlan-raw-device bond1
iface br0 inet static
    address 10.10.0.1/24
    gateway 10.10.0.254
    bridge_ports vlan7
    bridge_maxwait 0
iface bond1.20 inet static
    address 10.20.0.1/24
iface bond0 inet static
    address 10.30.0.1/24
    bond-slaves eth2
    bond-mode active-backup
"""
# Stanzas that an administrator adds later, and that would take what the initrd has built.
TAKERS = """
auto br5 bond5
iface br5 inet manual
    bridge_ports bond5
iface bond5 inet manual
    bond-slaves enp2
"""
DEBIAN = "chroot /root /usr/bin/env PATH=/usr/sbin:/usr/bin"
# As networking.service and its drop-in
NETWORKING = f"{DEBIAN} sh -c 'set -f; export \"$(cat /run/ssi/networking)\"; exec $0 -a --read-environment'"


def _macs(number: int) -> list[str]:
    return [machine_mac(number), machine_mac(number + 128)]


@pytest.fixture
def machine(project: Project, tmp_path: Path) -> Iterator[Machine]:
    """An HA node in its initrd's shell, which has built STACK; Debian with ifupdown is in /root."""
    needs("mmdebstrap", "qemu-system-x86_64", "mke2fs")
    packages = ("bridge-utils", "ifenslave", "ifupdown", "iproute2", "vlan")
    with chroot.Chroot(make_chroot_base(project.cache, "trixie", packages)) as debian:
        debian.copy_in(project.sources / "node/failover/usr/lib/openssi/exclude-card", "/exclude-card")
        (debian.path / "exclude-card").chmod(0o755)
        (debian.path / "etc/network/interfaces").write_text(INTERFACES)
        (debian.path / "takers").write_text(TAKERS)
        run.run(["mke2fs", "-q", "-t", "ext4", "-d", debian.path, tmp_path / "disk", "400M"], timeout=600)
    kernel = qualified_kernels.fetch_kernel(project)
    settings = InitrdSettings("test", drivers=("virtio_net", "virtio_blk", "ext4", "bonding", "bridge"), firmware=())
    inputs, _ = initrd_images.fetch_initrd_inputs(project, settings, kernel)
    (tmp_path / "initrd").write_bytes(assembly.pack_initrd(inputs, assembly.plan_initrd(inputs)))
    entry = f"ssi.node=1 ssi.ip=10.10.0.1/24 ssi.mac={','.join(_macs(1))} ssi.route=0.0.0.0/0,10.10.0.254 ssi.mtu=1400"
    entry += f" ssi.bond={STACK.bond} ssi.vlan={STACK.vlan} ssi.bridge={STACK.bridge} ssi.rescue"
    argv = [
        *qemu_command("node", memory_mib=384), *SPEED, "-kernel", kernel.vmlinuz, "-initrd", tmp_path / "initrd",
        "-append", f"console=ttyS0 {GUEST_ARGUMENTS} quiet loglevel=6 {entry}",
        "-drive", f"if=virtio,format=raw,file={tmp_path / 'disk'}",
    ]  # fmt: skip
    for hub, mac in enumerate([*_macs(1), machine_mac(9)]):
        argv += [
            "-netdev",
            f"hubport,id=n{hub},hubid={hub}",
            "-device",
            f"virtio-net-pci,netdev=n{hub},mac={mac},romfile=",
        ]
    with Machine("node", argv, tmp_path) as node:
        node.wait(rf"interconnect up: br0 {machine_mac(1)} 10\.10\.0\.1/24", PATIENCE_S, fail="error: |panic")
        node.wait("ssi.rescue: ", PATIENCE_S)
        node.output("mount -t ext4 /dev/vda /root && for d in proc sys dev run; do mount --bind /$d /root/$d; done")
        # As udev does
        node.output(f"{DEBIAN} sh -c 'ip link set eth0 name enp1 && ip link set eth1 name enp2'")
        node.output("mkdir /run/network && : >/run/ssi/failover")
        yield node


def _describe_links(node: Machine, names: Sequence[str]) -> str:
    """Return what changes when one of these links is made again, goes down, or gets another master or address."""
    files = "ifindex flags address mtu master/ifindex carrier_down_count"
    loop = f"for n in {' '.join(names)}; do for f in {files}; do grep -sH . /sys/class/net/$n/$f; done; done"
    return node.output(f"{loop}; ip -4 route show dev br0")


def _copy_links(node: Machine, tree: Path) -> Path:
    """Return ``tree`` with what the machine's kernel tells about its links."""
    files = "*/uevent */address */bonding/* */bonding_slave/perm_hwaddr */bridge/vlan_filtering */device/uevent */lower_*/ifindex"
    listing = node.command(f"(cd /sys/class/net; grep -sH . {files} /proc/net/route /proc/net/vlan/*)")[1]
    for name, text in re.findall(r"^(\S+?):(.*)", listing, re.MULTILINE):
        path = tree / (name[1:] if name[0] == "/" else f"sys/class/net/{name}")
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            print(text, file=file)
    return tree


def test_the_initrd_builds_what_ifupdown_does_and_ifupdown_leaves_it_alone(machine: Machine, tmp_path: Path) -> None:
    built = ("br0", "bond1.7", "bond1", "enp1", "enp2")
    assert link_stack.read_link_stack(_copy_links(machine, tmp_path / "ours"), "br0") == replace(STACK, names=built)
    assert machine.output("cat /sys/class/net/br0/mtu").split() == ["1400"]
    before = _describe_links(machine, built)
    machine.output("cp /root/etc/network/interfaces /tmp && cat /root/takers >>/root/etc/network/interfaces")
    for _ in range(2):  # as systemctl restart networking
        machine.output(f"{DEBIAN} /exclude-card && {NETWORKING} ifup")
        assert sorted(machine.output(f"{DEBIAN} ifquery --state").split()) == [
            "bond0=bond0",
            "bond1.20=bond1.20",
            "lo=lo",
        ]
        assert [machine.command(f"{DEBIAN} /exclude-card {name}")[0] for name in ("enp1", "bond1.20")] == [1, 0]
        machine.output(f"{NETWORKING} ifdown")
        assert _describe_links(machine, built) == before

    # Without root failover Debian builds it, and ssi-failover on reads the same from that.
    machine.output("cp /tmp/interfaces /root/etc/network && for n in br0 bond1.7 bond1; do ip link del $n; done")
    machine.output(f"{DEBIAN} sh -c 'ifup bond1 vlan7 && ifup -a && ifup enp1'")
    tree = _copy_links(machine, tmp_path / "debian")
    assert link_stack.read_link_stack(tree, "br0") == STACK
    assert link_stack.list_port_macs(tree, "br0") == _macs(1)
    assert [(str(network), router) for network, router in link_stack.list_routes(tree, "br0")] == [
        ("0.0.0.0/0", "10.10.0.254"),
        ("10.10.0.0/24", ""),
    ]

    # It stays up at the shutdown that follows.
    before = _describe_links(machine, STACK.names)
    machine.output(f"echo EXCLUDE_INTERFACES={' '.join(STACK.names)} >/run/ssi/networking && {NETWORKING} ifdown")
    machine.output(NETWORKING.replace(" -a ", " enp1 ") + " ifdown")  # as ifup@.service
    assert _describe_links(machine, STACK.names) == before


@dataclass
class BondedLab(Lab):
    """Each machine has a second NIC, on the switch ``netdev`` like the first; without one, two cables join machines 1 and 2."""

    netdev: str = ""

    def cable(self, number: int, port: int) -> str:
        """Return qemu's -netdev of a port, without an id."""
        if self.netdev:
            return self.netdev
        near, far = (self.directory / f"port{port}-{end}" for end in (number, 3 - number))
        return f"dgram,local.type=unix,local.path={near},remote.type=unix,remote.path={far}"

    def start(self, number: int, argv: Sequence[str], once: Sequence[str] = ()) -> Machine:
        """Start machine ``number`` with that NIC."""
        nic = f"virtio-net-pci,netdev=second,mac={_macs(number)[1]},romfile="
        return super().start(number, [*argv, *SPEED, "-netdev", f"{self.cable(number, 2)},id=second", "-device", nic])


def _start_members(project: Project, lab: BondedLab, words: Sequence[str]) -> Path:
    """Start a member for each of ``words``, and wait until all take part; return the root's disk."""
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    nodes = small_members.list_nodes("ssw"[: len(words)])
    witnesses = tuple(node.number for node in nodes if not node.initnode)
    settings = FailoverSettings(f"UUID={small_members.DISK}", witnesses, token_ms=1000 * TOKEN_S, watchdog_s=15)
    with chroot.Chroot(package_chroot.machine_base(project.root, project.cache)) as debian:
        disk = small_members.make_root(project, debian.path, lab.directory, nodes)
        disks = {1: disk, 2: disk}
        members = small_members.make_members(project, debian.path, settings, lab, disks, ("bonding", "bridge"))
    for number, word in enumerate(words, start=1):
        replace(members, netdev=lab.cable(number, 1)).start(number, f"ssi.mac={','.join(_macs(number))} {word}")
    wait_for_writers(lab)
    wait_for_engine(lab.machines[1], " ".join(f"node{node.number}" for node in nodes))
    return disk


def _pull_cables(lab: Lab, ends: Sequence[Machine]) -> None:
    """Pull each cable of the machines ``ends`` in turn, for longer than a node may be silent; nothing may notice."""
    events = read_consoles(lab).count(SERVES), ask_layer(ends[0], "corosync-quorumtool | grep Ring")
    for cable in ("inside", "second"):
        for end in ends:
            end.monitor("set_link", name=cable, up=False)
        wait_in_layer(ends[0], "grep -qs down /sys/class/net/*/bonding_slave/mii_status")
        # Each node writes a file a second.
        wait_for_more(ends[0], "WRITTEN ", ends[0].text.count("WRITTEN ") + 3 * TOKEN_S)
        wait_for_writers(lab)
        for end in ends:
            end.monitor("set_link", name=cable, up=True)
        wait_in_layer(ends[0], "! grep -qs down /sys/class/net/*/bonding_slave/mii_status")
        if len(ends) == 2:  # with LACP, 63 is a port that collects and distributes
            wait_in_layer(ends[0], "[ $(grep -c 'port state: 63' /proc/net/bonding/bond0) = 4 ]")
    assert (read_consoles(lab).count(SERVES), ask_layer(ends[0], "corosync-quorumtool | grep Ring")) == events


def _find_service_address(server: Machine) -> str:
    return ask_layer(server, "ip -o address show to 10.10.0.100")[0].split()[1]


def test_a_pulled_cable_moves_nothing_and_a_power_cut_moves_the_root(project: Project, tmp_path: Path) -> None:
    words = ["ssi.bond=active-backup ssi.bridge=br0", "ssi.bond=active-backup,name=bond1", "ssi.bond=active-backup"]
    names = {1: "br0", 2: "bond1"}
    # vde_switch takes three seconds to follow an address to another port.
    with run_switch() as switch, BondedLab(tmp_path, tmp_path, nice=-10, netdev=switch.netdev) as lab:
        disk = _start_members(project, lab, words)
        first = find_server(lab)
        server, other = lab.machines[first], lab.machines[3 - first]
        assert _find_service_address(server) == names[first]
        _pull_cables(lab, [server])
        server.kill()
        wait_for_more(other, SERVES, 0)
        for machine in (other, lab.machines[3]):
            wait_for_more(machine, "WRITTEN ", machine.text.count("WRITTEN ") + 1)
        assert _find_service_address(other) == names[3 - first]
        written = switch_all_off(lab)
    lost_server.check_root(disk, written)


def test_the_root_moves_over_lacp_under_a_vlan(project: Project, tmp_path: Path) -> None:
    words = ["ssi.bond=802.3ad ssi.vlan=7 ssi.bridge=br0", "ssi.bond=802.3ad ssi.vlan=7"]
    names = {1: "br0", 2: "bond0.7"}
    with BondedLab(tmp_path, tmp_path, nice=-10) as lab:
        disk = _start_members(project, lab, words)
        first = find_server(lab)
        server, other = lab.machines[first], lab.machines[3 - first]
        assert _find_service_address(server) == names[first]
        _pull_cables(lab, [server, other])
        server.send(f"crm_resource --resource root --move --node node{3 - first}\n")
        wait_for_more(other, SERVES, 0)
        wait_for_writers(lab)
        assert _find_service_address(other) == names[3 - first]
        written = switch_all_off(lab)
    lost_server.check_root(disk, written)
