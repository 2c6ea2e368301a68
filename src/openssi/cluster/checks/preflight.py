"""Checks for conflicts before ssi-create: other servers, foreign owners of its addresses, mounts, sshd."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from openssi.cluster.checks import health
from openssi.cluster.checks.health import Problem
from openssi.cluster.config import fstab, interfaces
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.config.interfaces import Interface
from openssi.cluster.etc import derived_files
from openssi.cluster.provision.answers import CheckedAnswers
from openssi.cluster.provision.first_node_plan import SSHD, sshd_text
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.network import link_probes
from openssi.netboot.network import HTTP_PORT

# The ports of our servers, with the program of Debian's that ssi-create stops or configures itself.
_PORTS = {
    "udp 67": "", "udp 69": "", f"tcp {HTTP_PORT}": "", "tcp 2049": health.KERNEL, "tcp 7946": "serf", "udp 7946": "serf",
}  # fmt: skip


def find_obstacles(answers: CheckedAnswers) -> list[Problem]:
    """Return the conflicts on this running machine; none when the card of ``answers`` is not in it."""
    if not Path("/sys/class/net", answers.nic.name).exists():
        return []
    return health.run_checks(
        {
            "mounts": lambda: [
                *health.mount_problems(Path("/proc/self/mountinfo").read_bytes().decode(errors="replace"), _fstab()),
                *remote_mount_warnings(_fstab()),
            ],
            # The cluster has no other node yet that could miss it.
            "resolver": lambda: [replace(problem, critical=False) for problem in health.resolver_problems(Path("/"))],
            "ssh": lambda: sshd_obstacles(answers.nic),
            "exports": lambda: export_warnings(Path("/")),
            # In a cluster they are ours.
            "ports": lambda: (
                [] if Path("/run/ssi/nodenum").exists() else port_problems(health.list_sockets(), answers.nic)
            ),
            "network": lambda: _network_problems(answers),
        }
    )


def sshd_obstacles(nic: Interface) -> Iterator[Problem]:
    """Yield a problem for each setting of this machine's sshd that would keep another node on the network of ``nic`` out."""
    text = planned_sshd_config(Path("/"), sshd_text(Path("/"), str(nic.network)))
    other = next(str(address) for address in nic.network.hosts() if address != nic.address.ip)
    yield from health.ssh_problems(health.sshd_settings(other, text), other)


def planned_sshd_config(root: Path, ours: str) -> str:
    """Return sshd_config(5) of the tree ``root`` as it is to be: where it includes our file, that is ``ours``."""

    def include(line: re.Match[str]) -> str:
        try:
            patterns = [Path("/etc/ssh", word) for word in shlex.split(line[1], comments=True)]
        except ValueError:
            return line[0]  # sshd refuses it, too, and gives the reason
        return "\n".join(
            ours if path == own else f"Include {shlex.quote(str(path))}"
            for pattern in patterns
            for path in (list_files(pattern) if own.match(str(pattern)) else [pattern])
        )

    def list_files(pattern: Path) -> list[Path]:
        return sorted({own, *(Path("/", path.relative_to(root)) for path in root.glob(str(pattern).lstrip("/")))})

    own = Path("/", SSHD)
    return re.sub(r"(?mi)^[ \t]*Include[ \t=]+(.+)$", include, (root / "etc/ssh/sshd_config").read_text())


def _fstab() -> str:
    return files.read_text_or_empty(Path("/etc/fstab"))


def require_free_addresses(cluster: Cluster, nodes: Iterable[Node]) -> None:
    """Raise Error when a machine on the interconnect has the address of one of ``nodes`` but another MAC."""
    macs = {node.ip: node.mac for node in nodes}
    card = interfaces.find_card_on(cluster.interconnect) if cluster.root == Path("/") else None
    if card is None:
        return
    for address, mac in link_probes.find_owners(card.name, card.mac, macs.keys()).items():
        if mac not in macs[address].split(","):
            raise Error(f"address {address}: {mac} has it", hint="choose another: --ip, or power that machine off")


def require_no_obstacle(problems: Iterable[Problem]) -> list[str]:
    """Return a line for each warning; raise Error for the first critical problem."""
    lines = []
    for problem in problems:
        if problem.critical:
            raise Error(f"{problem.area}: {problem.text}", hint=problem.remedy)
        lines.append(str(problem))
    return lines


def _network_problems(answers: CheckedAnswers) -> Iterator[Problem]:
    nic = answers.nic
    addresses = [address for address in (answers.service_address, answers.cvip, nic.ip) if address]
    for address, mac in link_probes.find_owners(nic.name, nic.mac, addresses).items():
        text = f"{address} belongs to {mac} on {nic.name}"
        yield Problem("addresses", text, "choose another: --service-address, --cvip", critical=True)
    for address, mac in link_probes.find_dhcp_servers(nic.name, nic.mac).items():
        text = f"{address} ({mac}) leases addresses on {nic.name}: nodes that boot may follow it"
        yield Problem("dhcp", text, "disable that DHCP server, or use a dedicated network")


def port_problems(listing: str, nic: Interface) -> Iterator[Problem]:
    """Yield a warning for each program in the output ``listing`` of ``ss`` that has a port which we need on ``nic``."""
    for port, program in health.parse_listeners(listing, nic.name, [nic.ip]):
        if port in _PORTS and program != _PORTS[port]:
            yield health.port_problem(port, program, nic.ip)


def export_warnings(root: Path) -> Iterator[Problem]:
    """Yield a warning for each directory that an administrator of the tree ``root`` exports: its clients lose their server."""
    for path in (root / "etc/exports", *sorted((root / "etc/exports.d").glob("*.exports"))):
        if path == root / derived_files.EXPORTS:
            continue
        lines = files.read_text_or_empty(path).replace("\\\n", " ").splitlines()
        for words in (line.partition("#")[0].split() for line in lines):
            if words:
                text = f"{words[0]} in /{path.relative_to(root)}: the NFS server will serve only nodes, and only NFS version 4"
                yield Problem("exports", text, "move the line to /cluster/etc/exports: see README.nfs-server")


def remote_mount_warnings(table: str) -> Iterator[Problem]:
    """Yield a warning for each filesystem of another machine in /etc/fstab (``table``) that other nodes would not mount."""
    for entry in fstab.parse_fstab(table):
        if entry.remote and entry.nodes is None and "noauto" not in entry.options:
            text = (
                f"{entry.point} ({entry.device}) will be mounted on this node only: the others see an empty directory"
            )
            yield Problem(
                "mounts", text, f"if they reach that server, add {fstab.OPTION}* to its options in /etc/fstab"
            )
