"""A kernel that is missing, a server that dies half-way: the machine says so, asks again, and boots when all is there."""

from __future__ import annotations

import os
import shlex
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pytest
from support.machines.network_boots import NO_IPV6, NODES, TIMEOUT, NetbootDirectory, card, machine, uefi, up
from support.tools import exhaustive_except
from support.waiting import eventually

from openssi.core import run
from openssi.core.qemu import Machine
from openssi_build.lab.isolated_server import TAP, BootServer, netdev_words
from openssi_build.lab.processes import set_share

pytestmark = pytest.mark.boot
DYING = Path(__file__).parent.parent / "support/programs/dying_httpd.py"


@dataclass(frozen=True)
class Way:
    """A loader: the card, what it says when it fetches, when a file is missing, and when the server is silent."""

    card: str
    fetches: str
    missing: str
    dead: str
    ipxe: bool = True
    uefi: bool = False


# A dot follows when it listens: keys that come with the line itself are thrown away.
_WAITS = r"Boot failed: press a key to retry, or wait for reset\.\.\.\s+\."
_IPXE = "cannot load boot/vmlinuz"
_GRUB = "cannot load the kernel or its initrd"
WAYS = {
    "pxelinux": Way("e1000", "Loading boot/initrd", r"No such file|not found", _WAITS, ipxe=False),
    "grub": Way("virtio-net-pci", "OpenSSI: node", _GRUB, _GRUB, uefi=True),
    "ipxe": Way("e1000", r"trying TFTP[\s\S]*/vmlinuz", _IPXE, _IPXE),
}


def booted(way: Way, server: BootServer) -> list[str | Path]:
    row = NODES[way.card]
    firmware = [*uefi(server.directory), *NO_IPV6] if way.uefi else ["-boot", "n"]
    nic = card(way.card, row.mac, *(["romfile=", "bootindex=0"] if way.uefi else []))
    kind = "q35" if way.uefi else "pc,graphics=off" if way.ipxe else "pc"
    return machine("node", *firmware, *netdev_words(), *nic, memory_mib=1024, kind=kind)


def children(pid: int) -> dict[str, int]:
    """Return the process numbers of the children of ``pid`` by their names."""
    numbers = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return {Path(f"/proc/{number}/comm").read_text().strip(): int(number) for number in numbers}


@contextmanager
def dnsmasq_again(server: BootServer, node: Machine) -> Iterator[None]:
    """Run the server's dnsmasq once more on the cable of ``node``."""
    argv = ["nsenter", f"--target={node.pid}", "--user", "--net", "--preserve-credentials",
            "dnsmasq", "-d", f"--conf-file={server.directory / 'dnsmasq.conf'}"]  # fmt: skip
    process = run.start_program([*run.ENDING, *argv], log_to=server.directory / "again.log")
    try:
        yield
    finally:
        run.stop_program(process)


def sent(node: Machine) -> int:
    """Return how many bytes the server has sent to ``node``."""
    lines = Path(f"/proc/{node.pid}/net/dev").read_text().splitlines()
    (fields,) = (line.split() for line in lines if line.strip().startswith(f"{TAP}:"))
    return int(fields[9])


def has_sent(node: Machine, count: int) -> bool:
    return sent(node) >= count


@contextmanager
def too_long_to_arrive(path: Path) -> Iterator[None]:
    """Lengthen a file by 256 MiB of zeros, a minute's transfer on the fastest machine; restore it at the end."""
    size = path.stat().st_size
    os.truncate(path, size + 2**28)
    try:
        yield
    finally:
        os.truncate(path, size)


@pytest.mark.parametrize("name", exhaustive_except(WAYS, "ipxe"))
def test_a_missing_kernel_is_reported_and_requested_again(
    name: str, served: NetbootDirectory, server: BootServer
) -> None:
    way = WAYS[name]
    server.prepare(list(NODES.values()), ipxe=way.ipxe)
    kernel = served.find_image("vmlinuz")
    away = kernel.with_name("away")
    kernel.rename(away)
    with ExitStack() as stack:
        stack.callback(lambda: away.exists() and away.rename(kernel))
        node = stack.enter_context(server.machine(name, booted(way, server)))
        node.wait(way.missing, TIMEOUT)
        away.rename(kernel)
        node.wait(up(NODES[way.card]), TIMEOUT)


@pytest.mark.exhaustive  # the missing kernel takes the same way to the next try
@pytest.mark.parametrize("loaders", ["ipxe", "grub pxelinux"])  # they wait side by side
def test_a_server_that_dies_half_way_is_reported_and_tried_again(
    loaders: str, served: NetbootDirectory, tmp_path: Path
) -> None:
    initrd = served.find_image("initrd")
    with ExitStack() as stack:
        waiting = {}
        with too_long_to_arrive(initrd):
            for name in loaders.split():
                way = WAYS[name]
                server = BootServer(replace(served.on, http=False), served.tree, tmp_path / name)
                server.prepare(list(NODES.values()), ipxe=way.ipxe)
                node = stack.enter_context(server.machine(name, booted(way, server)))
                node.wait(way.fetches, TIMEOUT)
                half_way = sent(node) + 1_000_000
                eventually(partial(has_sent, node, half_way), "the server's next megabyte", log=node.log)
                os.kill(children(node.pid)["dnsmasq"], signal.SIGKILL)
                assert f"sent {initrd}" not in server.log.read_text()
                set_share(node.pid, 10)  # its firmware polls while it waits
                waiting[name] = server, node
        for name, (server, node) in waiting.items():
            node.wait(WAYS[name].dead, TIMEOUT)
            set_share(node.pid, 0)
            stack.enter_context(dnsmasq_again(server, node))
            if name == "pxelinux":  # by itself it starts again after five minutes
                node.send("\n")
        for name, (_, node) in waiting.items():
            node.wait(up(NODES[WAYS[name].card]), TIMEOUT)


@pytest.mark.exhaustive  # the missing kernel takes the same way to the next try
@pytest.mark.parametrize("how", ["cut", "silent"])
def test_a_web_server_that_dies_half_way_is_reported_and_tftp_takes_over(
    how: str, served: NetbootDirectory, tmp_path: Path
) -> None:
    way = WAYS["ipxe"]
    server = BootServer(replace(served.on, http=False), served.tree, tmp_path)
    server.prepare(list(NODES.values()))
    note = tmp_path / "died"
    web = [sys.executable, str(DYING), served.on.http_server, str(served.tree), how, str(note)]
    script = f'{shlex.join(web)} & until [ -s {note} ]; do sleep 0.1; done; exec "$@"'
    argv = ["sh", "-c", script, "sh", *booted(way, server)]
    with server.machine(how, argv) as node:
        node.wait("no answer by HTTP, trying TFTP", TIMEOUT)
        assert note.read_text().startswith("half of /boot/initrd-")
        node.wait(up(NODES[way.card]), TIMEOUT)
    assert "/boot/vmlinuz" in server.log.read_text()
