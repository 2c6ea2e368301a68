"""Probes that need no address on the network: which machine has an address (ARP), which DHCP servers there are."""

from __future__ import annotations

import secrets
import socket
import struct
import time
from collections.abc import Callable, Collection, Iterator
from ipaddress import IPv4Address
from pathlib import Path

from openssi.core.errors import Error

ARP, _IP = 0x0806, 0x0800  # linux/if_ether.h
_NO_ADDRESS = "0.0.0.0"  # noqa: S104  # asked for, not bound
_BROADCAST = b"\xff" * 6
_REPEATS = 3
_COOKIE = bytes([99, 130, 83, 99])  # RFC 2131, section 3
_SERVER = 54  # option: server identifier
_BOOTP = 236  # bytes before the cookie
_CARDS = Path("/sys/class/net")


def find_owners(interface: str, mac: str, addresses: Collection[str], *, seconds: float = 1.0) -> dict[str, str]:
    """Return the MAC of each of ``addresses`` that another machine answers for on ``interface``, whose own is ``mac``.

    The questions are the probes of RFC 5227, which change no neighbour's table; only root may ask.
    """
    own = _bytes(mac)
    # Linux answers for all its addresses on every card: a second one on the same switch hears the question, too.
    ours = {mac, *(path.read_text().strip() for path in _CARDS.glob("*/address"))}
    owners: dict[str, str] = {}

    def ask(link: socket.socket) -> None:
        for address in addresses:
            link.send(arp_request(own, _NO_ADDRESS, address))

    for frame in _answers(interface, ARP, ask, seconds):
        sender, ip = frame[22:28].hex(":"), str(IPv4Address(frame[28:32])) if len(frame) >= 32 else ""
        if ip in addresses and sender not in ours:
            owners.setdefault(ip, sender)
    return owners


def arp_request(own: bytes, sender: str, target: str) -> bytes:
    """Return the Ethernet frame by which the card ``own`` asks in the name of ``sender`` who has ``target``.

    By RFC 5227 it is a probe when ``sender`` is 0.0.0.0, and an announcement when it is ``target`` itself.
    """
    ips = IPv4Address(sender).packed, IPv4Address(target).packed
    body = struct.pack("!HHBBH6s4s6s4s", 1, _IP, 6, 4, 1, own, ips[0], bytes(6), ips[1])
    return _BROADCAST + own + struct.pack("!H", ARP) + body


def find_dhcp_servers(interface: str, mac: str, *, seconds: float = 3.0) -> dict[str, str]:
    """Return the MAC of each DHCP server on ``interface`` by its address; one on this machine does not hear the question."""
    own, call = _bytes(mac), secrets.token_bytes(4)
    servers: dict[str, str] = {}

    def ask(link: socket.socket) -> None:
        link.send(dhcp_discover(own, call))

    for frame in _answers(interface, _IP, ask, seconds):
        server = parse_offer(frame, call)
        if server:
            servers[server] = frame[6:12].hex(":")
    return servers


def dhcp_discover(own: bytes, call: bytes) -> bytes:
    """Return the Ethernet frame of a DHCPDISCOVER with the transaction id ``call``, to be answered by broadcast."""
    bootp = (
        struct.pack("!4B4sHH16x16s192x", 1, 1, 6, 0, call, 0, 0x8000, own + bytes(10)) + _COOKIE + b"\x35\x01\x01\xff"
    )
    udp = struct.pack("!4H", 68, 67, 8 + len(bootp), 0) + bootp  # no checksum
    head = struct.pack("!BBHHHBBH4s4s", 0x45, 0, 20 + len(udp), 0, 0, 64, 17, 0, bytes(4), b"\xff" * 4)
    total = sum(struct.unpack("!10H", head))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    head = head[:10] + struct.pack("!H", ~total & 0xFFFF) + head[12:]
    return _BROADCAST + own + struct.pack("!H", _IP) + head + udp


def parse_offer(frame: bytes, call: bytes) -> str:
    """Return the address of the server that answers the question ``call`` in ``frame``; empty for any other frame."""
    datagram = frame[14:]
    if len(datagram) < 20 or datagram[9] != 17:
        return ""
    bootp = datagram[(datagram[0] & 15) * 4 + 8 :]
    if len(bootp) < _BOOTP or bootp[0] != 2 or bootp[4:8] != call or bootp[_BOOTP : _BOOTP + 4] != _COOKIE:
        return ""
    options = bootp[_BOOTP + 4 :]
    while len(options) >= 2 and options[0] != 255:
        if options[0] == 0:
            options = options[1:]
            continue
        if options[0] == _SERVER and len(options) >= 6:
            return str(IPv4Address(options[2:6]))
        options = options[2 + options[1] :]
    return ""


def _answers(interface: str, kind: int, ask: Callable[[socket.socket], None], seconds: float) -> Iterator[bytes]:
    """Yield the frames of ``kind`` that come within ``seconds``, in which the question is asked three times."""
    try:
        link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(kind))
    except PermissionError:
        raise Error(f"{interface}: only root may probe this network", hint="run it as root") from None
    with link:
        link.bind((interface, kind))
        for _ in range(_REPEATS):
            ask(link)
            end = time.monotonic() + seconds / _REPEATS
            while (seconds_left := end - time.monotonic()) > 0:
                link.settimeout(seconds_left)
                try:
                    yield link.recv(2048)
                except TimeoutError:
                    break


def _bytes(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))
