"""A machine that is no node, on the network of a trial cluster: a client of its CVIP."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

from openssi.core.qemu import Machine
from openssi_build.boot import qualified_kernels
from openssi_build.lab import machines
from openssi_build.lab.debian_machine import run_debian_machine
from openssi_build.lab.machines import Lab
from openssi_build.lab.walk import BOOT_S
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot
from support.cluster import package_chroot
from support.tools import ROOT
from support.waiting import eventually

CVIP, ADDRESS = f"{machines.NETWORK}.100", f"{machines.NETWORK}.200"
PEER = ROOT / "tests/support/programs/cvip_peer.py"
PEER_PORT = 81
LOGIN = f"ssh -nq -i /key -o StrictHostKeyChecking=accept-new {CVIP} cat /run/ssi/nodenum"


@dataclass(frozen=True)
class OutsideClient:
    """The shell of that machine."""

    machine: Machine

    def ok(self, line: str) -> str:
        """Run ``line`` and return its output; fail unless it exits 0."""
        return self.machine.output(line, BOOT_S).strip()

    def wait_for_answers(self, line: str, nodes: str) -> None:
        """Repeat ``line``, which prints the nodes that answer, until these are ``nodes``."""
        eventually(lambda: self.ok(line) == nodes, f"answers of {nodes}", log=self.machine.log)

    def wait_for_http(self, nodes: str) -> None:
        """Wait until 40 requests in a row are answered, by all of ``nodes`` and by no other."""
        get = f"curl --no-progress-meter --header 'Connection: close' 'http://{CVIP}/number?[1-40]'"
        self.wait_for_answers(f"{get} 2>&1 | sort -u | paste -s -d ' '", nodes)

    def wait_for_udp(self, nodes: str) -> None:
        """The same for datagrams."""
        self.wait_for_answers(f"python3 /{PEER.name} udp {CVIP} {PEER_PORT} 40", nodes)

    def open_connections(self, count: int) -> str:
        """Open connections that stay; return a digit for each, its node."""
        return self._wait_for_digits(f"{{ python3 /{PEER.name} hold {CVIP} {PEER_PORT} {count} >>/held & }}")

    def use_connections(self) -> str:
        """Return the node that answers each open connection now, - for none."""
        return self._wait_for_digits("kill -USR1 $!")

    def _wait_for_digits(self, line: str) -> str:
        return self.ok(f": >/held; {line}; while [ ! -s /held ] && kill -0 $!; do sleep 1; done; cat /held")


@contextlib.contextmanager
def run_client(project: Project, lab: Lab) -> Iterator[OutsideClient]:
    """Start the machine on the switch of ``lab``, and end it with the block."""
    card = ["-netdev", f"vde,id=inside,sock={lab.switch}", "-device", "virtio-net-pci,netdev=inside,romfile="]
    kernel = qualified_kernels.fetch_kernel(project)
    directory = lab.directory / "client"
    directory.mkdir()
    with Chroot(package_chroot.machine_base(project.root, project.cache)) as session:
        session.copy_in(PEER, f"/{PEER.name}")
        with run_debian_machine(kernel, session, directory, ("virtio_net", "nfsv4"), extra=card) as machine:
            client = OutsideClient(machine)
            client.ok(f"modprobe virtio_net && ip address add {ADDRESS}/24 dev eth0 && ip link set eth0 up")
            yield client
