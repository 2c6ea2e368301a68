"""/etc/cvip.conf, the XML file in which OpenSSI 1.x had its CVIPs: only their addresses still mean something."""

from __future__ import annotations

import re
from pathlib import Path

from openssi.cluster.config.configuration import SETTINGS
from openssi.core.text import edited_files

FILE = "etc/cvip.conf"
_ADDRESS = re.compile(r"<ip_addr>\s*([\d.]+)\s*</ip_addr>")


def original_lines(root: Path, cvip: str | None) -> list[str]:
    """Return a line for each address of the file that is not ``cvip``, the cluster's."""
    try:
        text = edited_files.read_edited_text(root / FILE, edited_files.ANYWHERE)
    except FileNotFoundError:
        return []
    lines = []
    for address in _ADDRESS.findall(text):
        remedy = f"the cluster has one CVIP, {cvip}:" if cvip else f'put cvip = "{address}" into /{SETTINGS}, or'
        if address != cvip:
            lines.append(f"/{FILE}: {address} is not served: {remedy} remove the file (README.CVIP)")
    return lines
