"""/cluster/etc/terminals.toml: on which network terminals are served, and what they are told. It exists while they are."""

from __future__ import annotations

import re
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from openssi.core import config, files
from openssi.core.network.addresses import parse_ipv4
from openssi.desktop.terminals.image import NAME

FILE = "cluster/etc/terminals.toml"
_KEYBOARD = "etc/default/keyboard"
_XKB = {"XKBMODEL": "model", "XKBLAYOUT": "layout", "XKBVARIANT": "variant", "XKBOPTIONS": "option"}  # keyboard(5)
# These go into an iPXE script and a kernel's command line unquoted.
_WORD = r"[A-Za-z0-9_.,:+-]+"
_KEYBOARD_WORD = re.compile(rf"({'|'.join(_XKB.values())})={_WORD}")
_FINGERPRINT = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){31}")


@dataclass(frozen=True)
class TerminalSettings:
    """``network`` stands for the interface, whose name differs between nodes. Without a ``pool`` another server leases addresses."""

    network: str
    image: str
    cvip: str
    fingerprint: str
    pool: tuple[str, ...] = ()  # first and last address
    cluster: str = ""  # the name on the prompt
    keyboard: tuple[str, ...] = ()  # such as layout=de

    def __post_init__(self) -> None:
        """Raise ValueError for a value that is invalid."""
        network = IPv4Network(self.network)
        parse_ipv4(self.cvip)
        if len(self.pool) not in (0, 2) or any(IPv4Address(address) not in network for address in self.pool):
            raise ValueError(f"pool: expected two addresses of {network}, the first and the last")
        valid = {
            "image": NAME.fullmatch(self.image),
            "fingerprint": _FINGERPRINT.fullmatch(self.fingerprint),
            "cluster": not self.cluster or is_plain_word(self.cluster),
            "keyboard": all(map(_KEYBOARD_WORD.fullmatch, self.keyboard)),
        }
        for key, good in valid.items():
            if not good:
                raise ValueError(f"{key}: not as ssi-desktop terminals writes it; run that again")

    @property
    def text(self) -> str:
        """The settings as the text of the file."""
        lines = [
            "# Written by ssi-desktop terminals; changes are lost.",
            f'network = "{self.network}"',
            f"pool = {_format_array(self.pool)}  # empty: proxy DHCP",
            f'image = "{self.image}"',
            f'cvip = "{self.cvip}"',
            f'fingerprint = "{self.fingerprint}"',
            f'cluster = "{self.cluster}"',
            f"keyboard = {_format_array(self.keyboard)}",
        ]
        return "\n".join(lines) + "\n"


def _format_array(words: tuple[str, ...]) -> str:
    return "[" + ", ".join(f'"{word}"' for word in words) + "]"


def is_plain_word(text: str) -> bool:
    """Return True if ``text`` means nothing to iPXE, the kernel or a shell."""
    return re.fullmatch(_WORD, text) is not None


def read_terminal_settings(root: Path) -> TerminalSettings | None:
    """Return the settings of the tree ``root``, None while it serves no terminals; Error if the file is faulty."""
    return config.read_toml(root / FILE, TerminalSettings) if (root / FILE).exists() else None


def read_keyboard(root: Path) -> tuple[str, ...]:
    """Return the keyboard of the tree ``root`` as words such as ``layout=de``; values that are not plain are left out."""
    lines = re.findall(r"^(XKB[A-Z]+)=[\"']?([^\"'#\n]*)", files.read_text_or_empty(root / _KEYBOARD), re.MULTILINE)
    values = {_XKB[name]: value.replace(" ", "") for name, value in lines if name in _XKB}
    return tuple(f"{name}={value}" for name, value in values.items() if is_plain_word(value))
