"""The answers that ssi-create asks for, in the guide's order, each with its check and its default."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from pathlib import Path

from openssi.cluster.config import clustertab
from openssi.cluster.config.configuration import check_interconnect_address, check_new_arguments
from openssi.cluster.config.interfaces import Interface
from openssi.core import config
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_ipv4, parse_mac

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*", re.IGNORECASE)
_LONGEST = 64  # HOST_NAME_MAX of Linux


@dataclass(frozen=True)
class Answers:
    """The answers so far; None is an open question. The keys of an answers file are these names with hyphens."""

    node_number: int | None = None
    interconnect: str | None = None  # name of the card on it
    boot_protocol: str | None = None
    cvip: str | None = None  # empty: none
    clustername: str | None = None
    root_failover: bool | None = None
    # Not asked by the guide: each has a default.
    service_address: str | None = None
    pool: str | None = None  # FIRST-LAST
    kernel_arguments: str | None = None


@dataclass(frozen=True)
class CheckedAnswers:
    """All answers, checked against the machine."""

    number: int
    nic: Interface
    protocol: str
    cvip: str | None
    clustername: str
    failover: bool
    service_address: str
    pool: tuple[str, str]
    kernel_arguments: str = ""


def read_answers(path: Path) -> Answers:
    """Return the answers in the file ``path`` (TOML); Error names the unknown or ill-typed key."""
    if not path.exists():
        raise Error(f"{path}: no such file", hint="--answers takes a TOML file of answers")
    return config.read_toml(path, Answers)


def merge_answers(under: Answers, over: Answers) -> Answers:
    """Return ``over`` with its open questions answered from ``under``."""
    names = [field.name for field in fields(Answers)]
    return Answers(
        **{name: getattr(under, name) if getattr(over, name) is None else getattr(over, name) for name in names}
    )


def check_hostname(text: str) -> str:
    """Return ``text`` if it can name a machine (RFC 1123); ValueError otherwise."""
    if not _NAME.fullmatch(text) or len(text) > _LONGEST or text.rpartition(".")[2].isdecimal():
        raise ValueError(f"name '{text}': expected letters, digits and hyphens, at most {_LONGEST}")
    if text.lower() in ("localhost", "localhost.localdomain") or re.fullmatch(r"node[0-9]+-root", text):
        raise ValueError(f"name '{text}': reserved by the system; expected another name")
    return text


def find_card(text: str, nics: Sequence[Interface]) -> Interface:
    """Return the card called ``text``, or with that address; ValueError lists the configured ones.

    ``NAME,MAC,ADDRESS/PREFIX`` describes a card that is not in this machine: for a tree that boots elsewhere.
    """
    if text.count(",") == 2:
        return parse_card(text)
    for nic in nics:
        if text in (nic.name, nic.ip):
            if not 8 <= nic.network.prefixlen <= 29:
                raise ValueError(f"{nic}: expected a prefix of 8 to 29, which leaves room for nodes")
            return nic
    choices = ", ".join(nic.name for nic in nics) or "none"
    raise ValueError(f"interface '{text}': expected one with an address (configured: {choices})")


def parse_card(text: str) -> Interface:
    """Return the card that ``NAME,MAC,ADDRESS/PREFIX`` describes; ValueError otherwise."""
    name, mac, address = text.split(",")
    try:
        card = Interface(name, parse_mac(mac), IPv4Interface(address))
    except ValueError as problem:
        raise ValueError(f"interface '{text}': {problem}") from None
    check_interconnect_address(card.ip, card.network)
    if not 8 <= card.network.prefixlen <= 29:
        raise ValueError(f"interface '{text}': expected a prefix of 8 to 29")
    return card


def parse_cvip(text: str, nics: Sequence[Interface]) -> str | None:
    """Return the CVIP, None for the empty answer; ValueError when it is the address of a card."""
    if not text:
        return None
    cvip = parse_ipv4(text)
    if any(nic.ip == cvip for nic in nics):
        raise ValueError(f"CVIP {cvip}: an address of this node; expected one that no node has")
    return cvip


def check_service_address(text: str, nic: Interface, cvip: str | None) -> str:
    """Return the service address; ValueError unless it is a free address of the interconnect."""
    address = check_interconnect_address(text, nic.network)
    if address in (nic.ip, cvip):
        raise ValueError(f"service address {address}: taken; expected one that no node has, since it moves")
    return address


def parse_pool(text: str, nic: Interface, taken: Sequence[str]) -> tuple[str, str]:
    """Return the first and last address of ``FIRST-LAST``; ValueError when it is not a range or contains the card's or a ``taken`` one."""
    first, dash, last = (part.strip() for part in text.partition("-"))
    if not dash:
        raise ValueError(f"pool '{text}': expected FIRST-LAST")
    ends = check_interconnect_address(first, nic.network), check_interconnect_address(last, nic.network)
    low, high = (IPv4Address(end) for end in ends)
    if low > high:
        raise ValueError(f"pool '{text}': the first address is higher than the last; expected FIRST-LAST")
    for own in (nic.ip, *taken):
        if low <= IPv4Address(own) <= high:
            raise ValueError(f"pool '{text}': contains {own}, which is taken")
    return ends


def default_service_address(nic: Interface, cvip: str | None = None) -> str:
    """Return the highest address of the interconnect that is neither the card's nor the CVIP."""
    top = int(nic.network.broadcast_address) - 1
    candidates = (str(IPv4Address(value)) for value in range(top, top - 3, -1))
    return next(address for address in candidates if address not in (nic.ip, cvip))


def default_pool(nic: Interface, taken: Sequence[str]) -> str:
    """Return the widest free range, of at most 128 addresses, in the upper half of the network."""
    network = nic.network
    low, high = int(network.network_address) + network.num_addresses // 2, int(network.broadcast_address) - 1
    low = max(low, high - 160)
    used_addresses = sorted({int(IPv4Address(address)) for address in (nic.ip, *taken)})
    edges = [low - 1, *(value for value in used_addresses if low <= value <= high), high + 1]
    gap = max(itertools.pairwise(edges), key=lambda pair: (pair[1] - pair[0], pair))
    first, last = gap[0] + 1, min(gap[1] - 1, gap[0] + 128)
    if last < first:
        return _pool_of_one(network, used_addresses)
    return f"{IPv4Address(first)}-{IPv4Address(last)}"


def _pool_of_one(network: IPv4Network, taken: Sequence[int]) -> str:
    """Return the highest free address as a pool, for a network with a handful of addresses."""
    free = next(address for address in reversed(list(network.hosts())) if int(address) not in taken)
    return f"{free}-{free}"


_REQUIRED = {
    "node_number": "node-number",
    "interconnect": "interconnect",
    "boot_protocol": "boot-protocol",
    "clustername": "clustername",
}


def list_missing_answers(answers: Answers) -> list[str]:
    """Return the options of the answers that must be given and are not."""
    return [flag for name, flag in _REQUIRED.items() if getattr(answers, name) is None]


def check_answers(answers: Answers, nics: Sequence[Interface], resolve: Mapping[str, str]) -> CheckedAnswers:
    """Return the answers, complete and consistent; Error names the missing ones or the first wrong one.

    ``resolve`` maps the cluster's name to its address outside of our own lines of /etc/hosts, if it has one.
    """
    if missing := list_missing_answers(answers):
        raise Error(
            f"no answer for {', '.join(missing)}", hint="give them as flags, in --answers FILE, or at a console"
        )
    try:
        return _complete(answers, nics, resolve)
    except ValueError as problem:
        # Control characters of an answer (a newline, a bell) are shown escaped: the error stays one line.
        raise Error("".join(c if c.isprintable() else repr(c)[1:-1] for c in str(problem))) from None


def _complete(answers: Answers, nics: Sequence[Interface], resolve: Mapping[str, str]) -> CheckedAnswers:
    number = clustertab.parse_node_number(str(answers.node_number))
    nic = find_card(answers.interconnect or "", nics)
    protocol = clustertab.check_boot_protocol(answers.boot_protocol or "")
    cvip = parse_cvip(answers.cvip or "", nics)
    name = check_hostname(answers.clustername or "")
    service_address = check_service_address(answers.service_address or default_service_address(nic, cvip), nic, cvip)
    expected = cvip or service_address
    if resolve.get(name, expected) != expected:
        raise ValueError(
            f"clustername {name}: resolves to {resolve[name]}; expected "
            + (f"the CVIP {expected}" if cvip else f"no address but the service address {expected}")
            + ": choose another name, correct its entry, or give its address as the CVIP"
        )
    taken = [service_address, expected]
    return CheckedAnswers(
        number=number,
        nic=nic,
        protocol=protocol,
        cvip=cvip,
        clustername=name,
        failover=bool(answers.root_failover),
        service_address=service_address,
        pool=parse_pool(answers.pool or default_pool(nic, taken), nic, taken),
        kernel_arguments=check_new_arguments(answers.kernel_arguments or ""),
    )
