"""The initrd in qemu: every network card with its own driver alone, to a lease and a root over NFS; and what goes wrong."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from support.images import made_up_card
from support.machines import nfs_server
from support.machines.nfs_server import TIMEOUT
from support.tools import ROOT, exhaustive_except, needs

from openssi.core import run
from openssi.core.qemu import GUEST_ARGUMENTS, Machine, qemu_command
from openssi.initrd import assembly
from openssi.initrd.formats import codecs, cpio
from openssi.kernel.modules import Modules, normalize_module_name
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.upstream.mirror import find_host_mirror

pytestmark = pytest.mark.boot

MAC = "52:54:00:00:00:01"
# A server that is slow to answer is asked again.
FAILS = "error: (?!no answer to DHCP)|panic"
BOOTIF = "BOOTIF=01-52-54-00-00-00-01"
# Card of qemu, its driver, how the image is compressed, what the boot entry says of the node, Debian's package of the kernel.
CARDS = {
    "e1000": ("e1000", "zstd", f"ssi.node=1 {BOOTIF}", "linux-image-amd64"),
    "e1000e": ("8086:10d3", "gzip", f"ssi.node=2 {BOOTIF}", "linux-image-rt-amd64"),
    "rtl8139": ("8139cp", "xz", "ssi.node=1", "linux-image-amd64"),
    "virtio-net-pci": (
        "virtio_net", "lz4", f"ssi.node=2 ssi.ip=10.10.0.2/24 ssi.server=10.10.0.1 ssi.mac={MAC}",
        "linux-image-cloud-amd64",
    ),
    "pcnet": ("pcnet32", "none", "ssi.node=1", "linux-image-amd64"),
    "vmxnet3": ("vmxnet3", "zstd", f"ssi.node=1 {BOOTIF} ssi.opts=rsize=32768", "linux-image-amd64"),
    "i82559er": ("eepro100", "zstd", f"ssi.node=1 {BOOTIF}", "linux-image-amd64"),
    "usb-net": ("cdc_ether", "xz", "ssi.node=1 ssi.opts=rsize=32768", "linux-image-amd64"),
}  # fmt: skip

# Read by printf.
_UDHCPD_VLAN = (
    "start 10.10.7.20\\nend 10.10.7.60\\ninterface eth0.7\\nlease_file /run/vlan-leases\\n"
    "option subnet 255.255.255.0\\noption mtu 9000\\noption staticroutes 10.77.0.0/16 10.10.7.9\\n"
)
_SWITCH = "10.10.8.1"
# The entry of a node with two NICs that has booted by the second.
_BONDED = (
    f"ssi.node=1 ssi.ip=10.10.8.2/24 ssi.server={_SWITCH} ssi.mac={MAC},52:54:00:00:00:02 BOOTIF=01-52-54-00-00-00-02"
)
_TAGGED = ",miimon=50 ssi.vlan=7 ssi.mtu=1400"
# The mode, the end of the interface's name, and what follows the mode in the entry.
BONDS = {
    "LACP": ("802.3ad", "", ""),
    "LACP under a VLAN": ("802.3ad", ".7", _TAGGED),
    "active-backup": ("active-backup", "", ""),
    "active-backup under a VLAN": ("active-backup", ".7", _TAGGED),
}
_WRITER = (
    "while :; do dd if=/dev/zero of=/written bs=1k count=1 conv=fsync,notrunc 2>/dev/null || echo failed >>/run/errors;"
    " read -r now _ </proc/uptime; echo $now >>/run/times; done"
)

Make = Callable[..., Path]
Boot = Callable[..., Machine]


@pytest.fixture(scope="module")
def kernel(project: Project, root: Path, cache: Path) -> qualified_kernels.QualifiedKernel:
    needs("qemu-system-x86_64")
    return qualified_kernels.fetch_kernel(project)


@pytest.fixture(scope="module")
def server(
    cache: Path, kernel: qualified_kernels.QualifiedKernel, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[nfs_server.Server]:
    with nfs_server.running(cache, kernel, find_host_mirror(), tmp_path_factory.mktemp("server")) as server:
        server.dhcp(on=True)
        yield server


def _write_image(inputs: assembly.InitrdInputs, directory: Path) -> Path:
    image = directory / "initrd.img"
    image.write_bytes(assembly.pack_initrd(inputs, assembly.plan_initrd(inputs)))
    return image


@pytest.fixture
def make(project: Project, root: Path, cache: Path, kernel: qualified_kernels.QualifiedKernel, tmp_path: Path) -> Make:
    """Return the function that makes an image with these drivers alone, and with the text of a hook for each point."""

    def made(
        *drivers: str,
        hooks: Mapping[str, str] | None = None,
        kernel: qualified_kernels.QualifiedKernel = kernel,
        modprobe_d: Sequence[str] = (),
        **more: object,
    ) -> Path:
        settings = InitrdSettings(name="test", drivers=drivers, firmware=(), **more)  # type: ignore[arg-type]
        inputs, _ = initrd_images.fetch_initrd_inputs(project, settings, kernel)
        for point, text in (hooks or {}).items():
            (tmp_path / point).write_text(text)
        own = {f"{point}/10-own": tmp_path / point for point in hooks or {}}
        modules = Modules(inputs.kernel.directory, [line.split() for line in modprobe_d])
        return _write_image(inputs._replace(kernel=modules, hooks=own), tmp_path)

    return made


@pytest.fixture
def boot(kernel: qualified_kernels.QualifiedKernel, tmp_path: Path) -> Iterator[Boot]:
    """Return the function that starts a machine with an image and devices; it is off when the test ends."""
    machines: list[Machine] = []

    def started(
        image: Path, arguments: str, *devices: str, kernel: qualified_kernels.QualifiedKernel = kernel
    ) -> Machine:
        argv: Sequence[str] = [
            *qemu_command("node", memory_mib=384),
            "-kernel", str(kernel.vmlinuz), "-initrd", str(image),
            "-append", f"console=ttyS0 {GUEST_ARGUMENTS} quiet loglevel=6 {arguments}", *devices,
        ]  # fmt: skip
        machines.append(Machine("node", argv, tmp_path))
        machines[-1].start()
        return machines[-1]

    yield started
    for machine in machines:
        machine.kill()


def _card(server: nfs_server.Server, card: str) -> list[str]:
    cable = ["-netdev", server.client_network()]
    if card == "usb-net":
        return [*cable, "-device", "qemu-xhci", "-device", f"{card},netdev=net,mac={MAC}"]
    return [*cable, "-device", f"{card},netdev=net,mac={MAC},romfile="]


@pytest.fixture
def kernel_of(
    card: str, kernel: qualified_kernels.QualifiedKernel, project: Project, tmp_path: Path
) -> qualified_kernels.QualifiedKernel:
    """The kernel of the metapackage that CARDS has for ``card``."""
    package = CARDS[card][-1]
    if package == "linux-image-amd64":
        return kernel
    (tmp_path / "tree/kernels").mkdir(parents=True)
    description = f'package = "{package}"\nsuite = "{project.suite}"\narchitecture = "amd64"\n'
    (tmp_path / "tree/kernels/other.toml").write_text(description)
    other = qualified_kernels.fetch_kernel(Project(tmp_path / "tree", project.cache, project.settings), "other")
    return replace(other, name=kernel.name)  # by which the checkout knows the release that busybox comes from


@pytest.mark.parametrize("card", exhaustive_except(CARDS, "virtio-net-pci"))
def test_a_card_with_its_driver_alone_comes_to_its_root_over_nfs(
    card: str, kernel_of: qualified_kernels.QualifiedKernel, server: nfs_server.Server, make: Make, boot: Boot
) -> None:
    driver, codec, entry, _ = CARDS[card]
    hooks = {"before-network": "say HOOK ONE; exit 0", "before-root": 'say "HOOK TWO on $interface"'}
    image = make(driver, compress=codec, hooks=hooks, kernel=kernel_of)
    node = boot(image, entry, *_card(server, card), kernel=kernel_of)
    node.wait("HOOK ONE", TIMEOUT, fail=FAILS)
    address = node.wait(rf"interconnect up: \S+ {MAC} (10\.10\.0\.\d+)/24", TIMEOUT, fail=FAILS)[1]
    number = "2" if "ssi.node=2" in entry else "1"
    node.wait(r"HOOK TWO on \w+", TIMEOUT, fail=FAILS)
    node.wait(rf"HANDED OVER pid 1 node {number} role node on node{number}\s", TIMEOUT, fail=FAILS)
    message = node.wait(r"nfs4 .*\n", TIMEOUT)[0]
    for option in ("vers=4.2", "hard", "lookupcache=pos", f"clientaddr={address}", f"addr={nfs_server.ADDRESS}"):
        assert option in message
    assert "rsize=32768" in message or "ssi.opts" not in entry
    node.wait("OWN one LISTED first" if number == "1" else "OWN two LISTED second", TIMEOUT)
    node.wait(rf"CLIENT ssi-node{number}\.\s[\s\S]*WROTE", TIMEOUT)
    node.wait(r"MASKED for\s*LEFT BEHIND: *\r*\n", TIMEOUT)
    assert node.wait_end(TIMEOUT) == 0
    assert server.do(f"cat /srv/written-by-{number}; rm /srv/written-by-{number}").strip() == "written"
    assert re.search(r"^stepping\s*:", server.do("cat /srv/cluster/node*/processor"), re.MULTILINE)


def test_with_the_wrong_driver_it_says_which_card_there_is_and_offers_a_shell(
    server: nfs_server.Server, make: Make, boot: Boot
) -> None:
    node = boot(make("e1000e", hooks={"before-network": "exit 3"}), "ssi.node=1 ssi.debug", *_card(server, "e1000"))
    node.wait("ssi: error: hook before-network/10-own: exit status 3", TIMEOUT)
    message = node.wait(r"ssi: error: no network interface: .*\n", TIMEOUT)[0]
    assert "PCI network devices here: 8086:100e" in message
    assert "drivers in this image: e1000e" in message
    assert "add the right driver to /etc/mkinitrd/modules" in message
    node.wait("a shell on the console", TIMEOUT)
    assert "8086" in node.command("cat /sys/bus/pci/devices/*/vendor")[1]


@pytest.mark.exhaustive
@pytest.mark.parametrize("entry", [BOOTIF, f"ssi.server={nfs_server.ADDRESS}"], ids=["BOOTIF", "ssi.server"])
def test_of_two_cards_that_get_a_lease_the_one_of_the_interconnect_is_taken(
    entry: str, server: nfs_server.Server, make: Make, boot: Boot
) -> None:
    # The first card's network answers DHCP as well; on those of the next two nobody answers.
    other = ["-netdev", "user,id=other,restrict=on", "-device", "e1000,netdev=other,mac=52:54:00:00:00:aa,romfile="]
    other += ["-device", "e1000,romfile=", "-device", "e1000,romfile="]
    node = boot(make("e1000", "virtio_net"), f"ssi.node=1 {entry}", *other, *_card(server, "virtio-net-pci"))
    node.wait(rf"interconnect up: \S+ {MAC} 10\.10\.0\.\d+/24", TIMEOUT, fail=FAILS)
    node.wait("HANDED OVER pid 1 node 1", TIMEOUT, fail=FAILS)


@pytest.mark.exhaustive
def test_late_dhcp_and_a_refused_root_are_reported_and_tried_again(
    server: nfs_server.Server, make: Make, boot: Boot
) -> None:
    server.dhcp(on=False)
    server.export(on=False)
    try:
        node = boot(make("virtio_net"), f"ssi.node=1 {BOOTIF}", *_card(server, "virtio-net-pci"))
        message = node.wait(r"ssi: error: no answer to DHCP on eth0.*\n", TIMEOUT)[0]
        assert "is there a DHCP server on this network, is the cable connected?" in message
        server.dhcp(on=True)
        node.wait(rf"interconnect up: \S+ {MAC}", TIMEOUT)
        message = node.wait(rf"ssi: error: {nfs_server.ADDRESS}:/ cannot be mounted.*\n", TIMEOUT)[0]
        assert "is the init node up, does it export the root to this address?" in message
        server.export(on=True)
        node.wait("HANDED OVER pid 1 node 1", TIMEOUT, fail="panic")
    finally:
        server.dhcp(on=True)
        server.export(on=True)


def test_the_rescue_entry_gives_a_shell_with_the_network_up_and_the_overlay_wins(
    server: nfs_server.Server, make: Make, boot: Boot, tmp_path: Path
) -> None:
    early, late, plain = tmp_path / "early.cpio", tmp_path / "late.cpio", tmp_path / "plain.cpio"
    early.write_bytes(
        cpio.pack_cpio(cpio.add_directories([cpio.file_entry("kernel/x86/microcode/README", b"early\n")]), 0)
    )
    drivers = cpio.file_entry("lib/openssi/drivers", b"from the overlay\n")
    packed = codecs.compress_archive(cpio.pack_cpio(cpio.add_directories([drivers]), 0), "gzip")
    late.write_bytes(packed + bytes((1 - len(packed)) % 4))  # it ends where the kernel reads no uncompressed archive
    plain.write_bytes(cpio.pack_cpio([cpio.file_entry("plain", b"uncompressed\n")], 0))
    listed = ("softdog", "netconsole", "bonding max_bonds=2", "?nosuch", "e1000e")
    modprobe_d = ("blacklist e1000e", "softdep nfsv4 pre: loop")
    image = make("e1000", *listed, modprobe_d=modprobe_d, microcode=(early,), overlays=(late, plain))
    routes = "ssi.route=10.77.0.0/16,10.10.0.9 ssi.route=10.78.0.0/24,0.0.0.0"
    node = boot(
        image, f"{BOOTIF} ssi.rescue ssi.mtu=4000 {routes}", *_card(server, "e1000"), "-device", "e1000e,romfile="
    )
    node.wait("ssi.rescue: the interconnect is up, nothing is mounted", TIMEOUT, fail=FAILS)
    assert node.command("cat /sys/class/net/eth0/mtu")[1].strip() == "4000"
    assert re.search(r"10.77.0.0/16 via 10.10.0.9 dev eth0[\s\S]*10.78.0.0/24 dev eth0", node.command("ip route")[1])
    assert "10.10.0." in node.command("ip addr show eth0")[1]
    assert node.command(f"ping -c 1 -W 20 {nfs_server.ADDRESS} >/dev/null")[0] == 0
    assert node.command("cat /lib/openssi/drivers")[1].strip() == "from the overlay"
    assert node.command("cat /plain")[1].strip() == "uncompressed"
    # Listed modules are loaded, with their options; the kernel loads others by itself.
    assert node.command("ls -d /sys/module/softdog /sys/module/netconsole /sys/class/net/bond1")[0] == 0
    assert node.command("ip link add link eth0 name eth0.5 type vlan id 5; ls -d /sys/module/8021q")[0] == 0
    # modprobe.d is obeyed: the second card is there, and its driver is loaded by its name only.
    assert node.command("ls -d /sys/module/loop && ! ls -d /sys/module/e1000e")[0] == 0
    assert node.command("modprobe e1000e && ls -d /sys/bus/pci/drivers/e1000e/0000:*")[0] == 0


@pytest.mark.exhaustive
def test_a_usb_keyboard_gets_its_driver_in_the_rescue_shell(make: Make, boot: Boot) -> None:
    cable = ["-netdev", "user,id=net,restrict=on", "-device", "virtio-net-pci,netdev=net,romfile="]
    keyboard = ["-device", "qemu-xhci", "-device", "usb-kbd"]
    image = make("virtio_net", "usbhid", "hid_generic")
    node = boot(image, "ssi.node=1 ssi.ip=10.0.2.15/24 ssi.rescue", *cable, *keyboard)
    node.wait("nothing is mounted", TIMEOUT, fail=FAILS)
    assert node.command("until ls -d /sys/bus/hid/drivers/hid-generic/0003:*; do sleep 1; done")[0] == 0


@pytest.mark.exhaustive
def test_the_root_is_mounted_over_a_vlan_with_the_mtu_and_routes_of_dhcp(
    server: nfs_server.Server, make: Make, boot: Boot
) -> None:
    server.do("ip link set eth0 mtu 9000")
    server.do(
        "ip link add link eth0 name eth0.7 type vlan id 7; ip addr add 10.10.7.1/24 dev eth0.7; ip link set eth0.7 up"
    )
    server.do(f"printf '{_UDHCPD_VLAN}' >/run/vlan.conf; udhcpd -S /run/vlan.conf")
    image = make("virtio_net", hooks={"before-root": "shell"})
    node = boot(image, "ssi.node=1 ssi.vlan=7 ssi.route=10.10.7.0/24,10.10.7.9", *_card(server, "virtio-net-pci"))
    node.wait(rf"interconnect up: eth0\.7 {MAC} 10\.10\.7\.\d+/24", TIMEOUT, fail=FAILS)
    node.wait("a shell on the console", TIMEOUT)
    routes = node.command("ip route")[1]
    assert "10.77.0.0/16 via 10.10.7.9 dev eth0.7" in routes
    assert "10.10.7.0/24 dev eth0.7" in routes  # nothing takes the place of the route to the interconnect
    assert node.command("cat /sys/class/net/eth0*/mtu")[1].split() == ["9000", "9000"]
    assert node.command("ping -c 1 -s 8900 -W 300 10.10.7.1")[0] == 0
    node.send("exit\n")
    node.wait("HANDED OVER pid 1 node 1", TIMEOUT, fail=FAILS)
    assert ",addr=10.10.7.1" in node.wait(r"nfs4 .*\n", TIMEOUT)[0]
    node.wait("WROTE", TIMEOUT)


@pytest.fixture
def switch(server: nfs_server.Server) -> Iterator[Callable[[str, str], None]]:
    """Return the function that makes a switch of the server's ports, for a bonding mode, with _SWITCH in a VLAN or none."""

    def made(mode: str, vlan: str) -> None:
        if mode == "802.3ad":
            server.do("echo +switch >/sys/class/net/bonding_masters; cd /sys/class/net/switch/bonding")
            server.do("echo 802.3ad >mode && echo 100 >miimon && echo fast >lacp_rate && cd /")
        else:
            server.do("ip link add switch type bridge")
        for number in nfs_server.PORTS:
            server.do(f"ip link set eth{number} down; ip link set eth{number} master switch up")
        server.do("ip link set switch up")
        if vlan:
            server.do(f"ip link add link switch name switch{vlan} type vlan id {vlan[1:]}; ip link set switch{vlan} up")
        server.do(f"ip addr add {_SWITCH}/24 dev switch{vlan}; touch /srv/stay")

    yield made
    server.do("rm -f /srv/stay /srv/written*; ip link del switch")
    for number in nfs_server.PORTS:
        server.machine.monitor("set_link", name=f"port{number}", up=True)


def _ports(server: nfs_server.Server) -> list[str]:
    return [
        word
        for number in nfs_server.PORTS
        for word in (
            "-netdev", server.port_network(number),
            "-device", f"{nfs_server.PORT_DEVICE},netdev=port{number},mac=52:54:00:00:00:0{number}",
        )
    ]  # fmt: skip


def _await_writes(node: Machine) -> None:
    node.output("n=$(($(wc -l </run/times) + 20)); until [ $(wc -l </run/times) -gt $n ]; do sleep 0.2; done", TIMEOUT)


def _await_ports(node: Machine, mode: str, count: int) -> None:
    # The bond is up, too. With LACP, 63 is a port that collects and distributes, on either side.
    line, lines = ("port state: 63", 2 * count) if mode == "802.3ad" else ("MII Status: up", count + 1)
    node.output(f"until [ $(grep -c '{line}' /proc/net/bonding/bond0) -ge {lines} ]; do sleep 0.2; done", TIMEOUT)


@pytest.mark.parametrize("bond", exhaustive_except(BONDS, "LACP"))
def test_a_node_on_a_bond_goes_on_writing_while_each_cable_is_pulled(
    bond: str, server: nfs_server.Server, switch: Callable[[str, str], None], make: Make, boot: Boot
) -> None:
    mode, vlan, more = BONDS[bond]
    switch(mode, vlan)
    outside = ["-device", "virtio-net-pci,romfile="]
    node = boot(make("virtio_net", "bonding"), f"{_BONDED} ssi.bond={mode}{more}", *outside, *_ports(server))
    node.wait(rf"interconnect up: bond0{vlan} {MAC} 10\.10\.8\.2/24", TIMEOUT, fail=FAILS)
    node.wait("LEFT BEHIND", TIMEOUT, fail="panic")
    assert node.output("cat /sys/class/net/bond0/bonding/slaves").split() == ["eth1", "eth2"]
    # Raw frames, as of DHCP and of the checks of ssi-status.
    assert node.command(f"arping -f -w 60 -I bond0{vlan} {_SWITCH}")[0] == 0
    if vlan:
        assert node.output("cat /sys/class/net/eth[12]/mtu /sys/class/net/bond0*/mtu").split() == 4 * ["1400"]
        assert node.output("cat /sys/class/net/bond0/bonding/miimon").split() == ["50"]
    node.output(f": >/run/times; : >/run/errors; ({_WRITER} &)")
    # Twice the first: one of the three takes the traffic from the port that has just been plugged in again.
    for number in (1, 2, 1):
        _await_ports(node, mode, 2)
        _await_writes(node)
        for up in (False, True):
            for end in (node, server.machine):
                end.monitor("set_link", name=f"port{number}", up=up)
            if not up:
                node.output("until grep -q 'MII Status: down' /proc/net/bonding/bond0; do sleep 0.2; done", TIMEOUT)
            _await_writes(node)
    assert not node.output("cat /run/errors").strip()
    assert node.output("sed -n 's/Link Failure Count: //p' /proc/net/bonding/bond0").split() == ["2", "1"]
    pause = node.output(
        "awk 'NR > 1 && $1 - last > most { most = $1 - last } { last = $1 } END { print most }' /run/times"
    )
    print(f"{bond}: the longest time between two writes was {pause.strip()} s")


@pytest.mark.exhaustive
def test_the_address_goes_on_a_bond_that_a_hook_has_made(
    server: nfs_server.Server, switch: Callable[[str, str], None], make: Make, boot: Boot
) -> None:
    switch("active-backup", "")
    hook = "load virtio_net; modprobe bonding mode=1 miimon=100; ip link set eth0 master bond0; ip link set eth1 master bond0"
    node = boot(make("virtio_net", "bonding", hooks={"before-network": hook}), _BONDED, *_ports(server))
    node.wait(rf"interconnect up: bond0 {MAC}", TIMEOUT, fail=FAILS)
    node.wait("WROTE", TIMEOUT, fail="panic")


@pytest.mark.exhaustive
def test_a_machine_that_waits_makes_the_bond_of_its_new_entry(
    server: nfs_server.Server, switch: Callable[[str, str], None], make: Make, boot: Boot, tmp_path: Path
) -> None:
    switch("active-backup", ".7")
    entry = _BONDED.rpartition(" ")[0] + " ssi.vlan=7 ssi.bond=active-backup"
    # The server has no TFTP.
    waiting = (ROOT / "initrd/parts/waiting.sh").read_text() + f"tftp() {{ echo {entry} >/tmp/entry; }}\n"
    overlay = tmp_path / "tftp.cpio"
    overlay.write_bytes(cpio.pack_cpio([cpio.file_entry("lib/openssi/waiting.sh", waiting.encode())], 0))
    image = make("virtio_net", "bonding", overlays=(overlay,))
    node = boot(image, "ssi.ip=10.10.8.50/24 ssi.vlan=7 BOOTIF=01-52-54-00-00-00-02", *_ports(server))
    node.wait(r"interconnect up: eth1\.7 ", TIMEOUT, fail=FAILS)
    node.wait(r"interconnect up: bond0\.7 \S+ 10\.10\.8\.2/24", TIMEOUT, fail=FAILS)
    node.wait("LEFT BEHIND", TIMEOUT, fail="panic")
    assert node.output("cat /sys/class/net/bond0/bonding/slaves").split() == ["eth0", "eth1"]


def test_a_local_root_is_found_by_its_label(
    make: Make, boot: Boot, kernel: qualified_kernels.QualifiedKernel, tmp_path: Path
) -> None:
    needs("mke2fs")
    tree, disk = tmp_path / "tree", tmp_path / "disk"
    for directory in (
        "bin",
        "sbin",
        "cluster/etc",
        "cluster/node1",
        "cluster/self",
        "proc",
        "sys",
        "dev",
        "run",
        "etc/openssi",
    ):
        (tree / directory).mkdir(parents=True, exist_ok=True)
    (tree / "cluster/etc/pernode").write_text("# none\n")
    (tree / "etc/openssi/initnode").write_text("1\n")
    shutil.copy("/bin/busybox", tree / "bin/busybox")
    script = '#!/bin/busybox sh\necho "ROOT $(/bin/busybox cat /run/ssi/role /run/ssi/nodenum)" >/dev/console\n'
    (tree / "sbin/init").write_text(script + "exec /bin/busybox poweroff -f\n")
    (tree / "sbin/init").chmod(0o755)
    run.run(["mke2fs", "-q", "-t", "ext4", "-L", "cluster", "-d", tree, disk, "64m"], timeout=600)
    drive = ["-drive", f"if=none,id=d,format=raw,file={disk}", "-device", "virtio-blk-pci,drive=d"]
    node = boot(make("virtio_blk", "ext4"), "ssi.root=LABEL=cluster", *drive)
    node.wait(r"ROOT init\s+1\s", TIMEOUT, fail=FAILS)
    assert node.wait_end(TIMEOUT) == 0


def _damage(path: Path, module: str) -> None:
    """Make the module in the image one that does not load."""
    image = bytearray(path.read_bytes())
    entry = next(
        entry for segment in codecs.read_segments(bytes(image), "image") for entry in segment.entries
        if normalize_module_name(entry.name) == module and entry.content
    )  # fmt: skip
    at = image.index(entry.content) + len(entry.content) // 2
    image[at : at + 8] = bytes(8)
    path.write_bytes(image)


@pytest.mark.exhaustive
def test_a_damaged_module_is_named_on_the_console(server: nfs_server.Server, make: Make, boot: Boot) -> None:
    path = make("e1000")
    _damage(path, "e1000")
    node = boot(path, "ssi.node=1", *_card(server, "e1000"))
    node.wait(r"ssi: error: module e1000 does not load", TIMEOUT)
    node.wait(r"ssi: error: no network interface", TIMEOUT)


@pytest.mark.exhaustive
def test_the_kernel_asks_for_the_driver_of_a_phy_and_an_auxiliary_device_gets_its_own(
    project: Project, root: Path, cache: Path, boot: Boot, tmp_path: Path
) -> None:
    """qemu has no card of this kind: ours is made up, and built for the kernel."""
    needs("mmdebstrap", "dpkg-deb")
    # Headers are on the mirror for the newest kernel alone.
    (tmp_path / "kernels").symlink_to(root / "kernels")
    newest = qualified_kernels.fetch_kernel(Project(tmp_path, cache, project.settings))
    own = made_up_card.add_modules(newest, project, tmp_path / "tree")
    settings = InitrdSettings(name="test", drivers=("1b36:0005",), firmware=())
    inputs, _ = initrd_images.fetch_initrd_inputs(project, settings, own)
    node = boot(_write_image(inputs, tmp_path), "ssi.node=1", "-device", "pci-testdev", kernel=own)
    node.wait(r"PHY driver: RTL8211E Gigabit Ethernet", TIMEOUT, fail="PHY driver: none|panic")
    node.wait("the interface has its driver", TIMEOUT)


def test_mkinitrd_verify_reports_for_each_card_whether_it_gets_a_lease(
    root: Path, kernel: qualified_kernels.QualifiedKernel, make: Make, tmp_path: Path
) -> None:
    top = tmp_path / "node"
    (top / "boot").mkdir(parents=True)
    (top / "usr/lib").mkdir(parents=True)
    (top / f"boot/vmlinuz-{kernel.abi}").symlink_to(kernel.vmlinuz)
    (top / "usr/lib/modules").symlink_to(kernel.tree / "usr/lib/modules")
    image = make("e1000", "8139cp", "r8169")
    verify: list[str | Path] = [
        sys.executable,
        root / "node/mkinitrd/usr/sbin/mkinitrd",
        "--verify",
        "-k",
        kernel.abi,
        "-o",
        image,
    ]
    env = os.environ | {"PYTHONPATH": str(root / "src"), "OPENSSI_ROOT": str(top)}
    status, output, problem = run.run_status(verify, env=env)
    assert status == 0, output + problem
    assert re.fullmatch(r"e1000 +e1000 +lease +\d+\.\d s\nrtl8139 +8139cp +lease +\d+\.\d s\n", output.decode())
    _damage(image, "8139cp")
    status, output, _ = run.run_status([*verify, "--json"], env=env)
    assert status == 1
    table = {row["card"]: row for row in json.loads(output)}
    assert {card: row["lease"] for card, row in table.items()} == {"e1000": True, "rtl8139": False}
    assert "module 8139cp does not load" in table["rtl8139"]["words"]


@pytest.mark.exhaustive
def test_an_image_that_is_cut_off_ends_in_the_kernels_own_words(make: Make, boot: Boot) -> None:
    path = make("e1000")
    path.write_bytes(path.read_bytes()[:-200_000])
    node = boot(path, "ssi.node=1")
    node.wait("Initramfs unpacking failed", TIMEOUT)
    node.wait("Kernel panic", TIMEOUT)
