"""The serial console of the boot loaders: the one that the kernel's arguments name, at the same speed."""

from __future__ import annotations

import re
from dataclasses import dataclass

# Documentation/admin-guide/serial-console.rst: ttySn,speed, then parity, bits and flow control; without a speed 9600.
# Loaders reach the four ports that the BIOS knows.
_CONSOLE = re.compile(r"(?:^|\s)console=ttyS([0-3])(?:,(\d+)\S*)?(?=\s|$)")
_OTHER_PORT = re.compile(r"(?:^|\s)console=(ttyS(?:[4-9]|\d\d+))\b")
_SPEED = 9600


@dataclass(frozen=True)
class SerialConsole:
    """The serial line ttyS<port>."""

    port: int
    speed: int

    @property
    def grub(self) -> str:
        """The lines of GRUB's configuration that use it beside the screen."""
        return (
            f"serial --unit={self.port} --speed={self.speed}\nterminal_input serial console\n"
            "terminal_output serial console"
        )


FIRST_PORT = SerialConsole(0, 115200)


def find_serial_console(arguments: str) -> SerialConsole | None:
    """Return the last serial console in the kernel's ``arguments``, which is also that of its shell; None without one."""
    consoles = _CONSOLE.findall(arguments)
    if not consoles:
        return None
    port, speed = consoles[-1]
    return SerialConsole(int(port), int(speed or _SPEED))


def list_console_warnings(arguments: str) -> list[str]:
    """Return a line for each serial console in the kernel's ``arguments`` that loaders can't use."""
    return [
        f"warning: console={port}: boot loaders reach ttyS0 to ttyS3 only; this line is silent until the kernel starts"
        for port in dict.fromkeys(_OTHER_PORT.findall(arguments))
    ]
