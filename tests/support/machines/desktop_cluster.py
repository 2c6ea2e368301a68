"""The guide's cluster with the packages of the pages on desktops, a network for terminals, and RDP clients on this machine."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from openssi.core import run
from openssi_build.lab import guide, machines
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.packages.depends import list_debian_depends
from openssi_build.upstream.chroot import Chroot
from support.cluster.desktop_nodes import desktop_base
from support.machines.extra_packages import offer_packages
from support.machines.guide_walk import guide_cluster
from support.machines.outside_client import CVIP
from support.machines.tour import Tour
from support.repository.publishing import web_server
from support.servers import free_port
from support.tools import ROOT

ROOM = "enp0s19"  # the first node's NIC in the terminals' network
PASSWORD = "secret"
_INSTALLS = ("step-desktop-install", "step-screens-install")
_INSTALL_S = 4 * 3600
_SCREEN = ["-device", "VGA"]


def read_pages(walk: Tour) -> None:
    """Let ``walk`` know the steps of the pages."""
    for page in ("README.ltsp", "README.X-Windows"):
        walk.steps.update(guide.parse_steps((ROOT / f"docs/{page}.md").read_text().replace("eth1", ROOM)))


def room_cable(walk: Tour, here: str, there: str) -> list[str]:
    """Return the qemu options of the netdev ``net``: one end of the cable between the first node and a terminal."""
    ends = (
        f"{side}.type=unix,{side}.path={walk.lab.directory}/{name}.cable"
        for side, name in (("local", here), ("remote", there))
    )
    return ["-netdev", f"dgram,id=net,{','.join(ends)}"]


def desktop_cluster(walk: Tour) -> None:
    """A stage: three nodes, a CVIP, alice and bob, and the packages. Node 1 has a NIC for terminals, the others a screen."""
    walk.resume(guide_cluster)
    read_pages(walk)
    first = walk.lab.list_running()[1]
    second = walk.lab.list_running()[2]
    walk.ok("ssi-shutdown -h -n 2 -t 1500")
    walk.lab.machines[2].wait_end(BOOT_S)
    walk.one.send("\n")
    names = {
        word for step in _INSTALLS for word in walk.steps[step][0].split()[2:] if not word.startswith(("-", "openssi"))
    }
    with offer_packages(walk, *sorted(names), *list_debian_depends(ROOT, ["openssi-desktop"])):
        walk.ok("export DEBIAN_FRONTEND=noninteractive")
        for step in _INSTALLS:
            walk.follow(step, _INSTALL_S)
    walk.ok(f"apt-get clean; echo 'cvip = \"{CVIP}\"' >>/cluster/etc/cluster.toml")
    walk.ok(
        f"for user in alice bob; do id $user || useradd -m -s /bin/bash $user; echo $user:{PASSWORD} | chpasswd; done"
    )
    walk.append("/etc/network/interfaces", [f"auto {ROOM}", f"iface {ROOM} inet static", "  address 192.168.5.1/24"])
    walk.ok(f"ssi-addnode --yes --node-number 3 --mac {machines.machine_mac(3)} --boot-protocol P")
    walk.one.send("poweroff\n")
    walk.one.wait_end(BOOT_S)
    card = ["-device", "virtio-net-pci,netdev=net,addr=0x13,romfile="]
    walk.lab.start(1, [*first, *room_cable(walk, "node", "terminal"), *card]).wait(PROMPT, BOOT_S)
    walk.until("ss -Hlun 'sport = 67'", "UNCONN", BOOT_S)  # a prompt comes before DHCP, and the firmware asks only once
    walk.lab.start(2, [*second, *_SCREEN])
    walk.lab.start(3, machines.node_command(3, walk.lab.switch, extra=_SCREEN))
    for number in (2, 3):
        walk.lab.machines[number].wait(PROMPT, BOOT_S)
        walk.until("cluster -v", rf"^{number}: UP ", BOOT_S)


def plant_image(walk: Tour, image: Path, place: str) -> None:
    """Copy the directory ``image`` to ``place`` on the cluster."""
    with web_server(image) as uri:
        for name in sorted(path.relative_to(image) for path in image.rglob("*") if path.is_file()):
            fetch = f"busybox wget -q -O {place}/{name} {uri.replace('127.0.0.1', machines.HOST)}/{name}"
            walk.ok(f"mkdir -p {place}/{name.parent} && {fetch}")


@contextmanager
def run_client(walk: Tour, user: str) -> Iterator[None]:
    """Keep xfreerdp3 of this machine connected to the first node, as ``user``."""
    port = free_port()
    walk.one.monitor("human-monitor-command", **{"command-line": f"hostfwd_add outside tcp:127.0.0.1:{port}-:3389"})
    [fingerprint] = re.findall(r"SHA-256 (\S+)", walk.ok("ssi-desktop status"))
    client = ["xvfb-run", "--auto-servernum", "xfreerdp3", f"/v:127.0.0.1:{port}", f"/u:{user}", f"/p:{PASSWORD}"]
    client += [f"/cert:deny,fingerprint:sha256:{fingerprint}", f"/timeout:{BOOT_S * 1000 // 3:.0f}"]
    with Chroot(desktop_base(walk.project.cache)) as session:
        process = run.start_program(session.command(client, network=True), log_to=walk.lab.directory / f"{user}.log")
        try:
            yield
        finally:
            run.stop_program(process)
