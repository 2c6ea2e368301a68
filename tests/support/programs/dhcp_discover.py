"""Plays network cards behind the tap t0: dhcp_discover.py KIND... prints the boot file that each kind is offered, then waits for its end.

A KIND is the client's architecture by DHCP option 93, or ``-`` for none; with ``+ipxe`` it sends iPXE's option, with ``+http`` the
vendor class of UEFI's HTTP client. ``+no-pxedhcp`` after a boot file: iPXE is told not to wait for a ProxyDHCP server.
"""

from __future__ import annotations

import fcntl
import os
import select
import signal
import struct
import sys

_TUNSETIFF, _TAP, _NO_PACKET_INFORMATION = 0x400454CA, 0x0002, 0x1000  # linux/if_tun.h
_MAC = bytes.fromhex("525400000099")
_MORE = {"": b"", "ipxe": b"\xaf\x03\x01\x01\x01", "http": b"\x3c\x0aHTTPClient"}
_END = 255


def discover(kind: str, transaction: int) -> bytes:
    """Return the Ethernet frame of a DHCPDISCOVER that wants a broadcast answer (RFC 2131, RFC 4578)."""
    number, _, more = kind.partition("+")
    architecture = b"" if number == "-" else b"\x5d\x02" + struct.pack(">H", int(number))
    options = b"\x35\x01\x01\x37\x03\x42\x43\xaf" + architecture + _MORE[more] + bytes([_END])
    message = struct.pack(">BBBBIHH", 1, 1, 6, 0, transaction, 0, 0x8000) + bytes(16) + _MAC.ljust(208, b"\0")
    message += b"\x63\x82\x53\x63" + options
    udp = struct.pack(">HHHH", 68, 67, 8 + len(message), 0) + message
    header = struct.pack(">BBHHHBBH4s4s", 0x45, 0, 20 + len(udp), 0, 0, 64, 17, 0, bytes(4), b"\xff" * 4)
    total = sum(struct.unpack(">10H", header))
    checksum = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    return b"\xff" * 6 + _MAC + b"\x08\x00" + header[:10] + struct.pack(">H", checksum) + header[12:] + udp


def boot_file(frame: bytes, transaction: int) -> str | None:
    """Return the boot file of the offer for ``transaction``; None if ``frame`` is something else."""
    message = frame[42:]
    if (
        frame[12:14] != b"\x08\x00"
        or frame[34:38] != b"\x00\x43\x00\x44"
        or message[4:8] != struct.pack(">I", transaction)
    ):
        return None
    options, place = {}, 240
    while message[place] != _END:
        size = message[place + 1]
        options[message[place]] = message[place + 2 : place + 2 + size]
        place += 2 + size
    name = (options.get(67) or message[108:236]).split(b"\0")[0].decode()
    return name + ("+no-pxedhcp" if options.get(175, b"").startswith(b"\xb0\x01\x01") else "")


def main(kinds: list[str]) -> None:
    """Ask for each kind until there is an answer: the server may still be starting."""
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", b"t0", _TAP | _NO_PACKET_INFORMATION))
    for transaction, kind in enumerate(kinds, 1):
        answer = None
        while answer is None:
            os.write(tap, discover(kind, transaction))
            while answer is None and select.select([tap], [], [], 0.5)[0]:
                answer = boot_file(os.read(tap, 2000), transaction)
        print(kind, answer, flush=True)
    signal.pause()


if __name__ == "__main__":
    main(sys.argv[1:])
