"""The kernel arguments ssi.bond=MODE[,OPTION=VALUE...] and ssi.bridge=NAME, by which the initrd builds a node's interconnect."""

from __future__ import annotations

from openssi.core.network.addresses import parse_interface

MODES = ("active-backup", "802.3ad")
# Files in /sys/class/net/bond0/bonding with their values in the initrd's bond, in an order that the driver accepts; it judges the values.
DRIVER_OPTIONS = {
    "miimon": "100", "downdelay": "0", "updelay": "0", "arp_interval": "0", "arp_ip_target": "", "arp_validate": "none",
    "ad_select": "stable", "fail_over_mac": "none", "lacp_rate": "fast", "min_links": "0", "num_grat_arp": "1",
    "xmit_hash_policy": "layer2",
}  # fmt: skip
_OPTIONS = sorted([*DRIVER_OPTIONS, "name"])


def find_value(arguments: str, name: str) -> str:
    """Return the value that counts of the kernel argument ``name`` in ``arguments``, the last one; empty without one."""
    return ["", *_list_values(arguments, name)][-1]


def list_link_drivers(arguments: str) -> list[str]:
    """Return the modules for the bond and the bridge of the kernel ``arguments``; ValueError if one of these is invalid."""
    for name, check in (("ssi.bond", _check_bond), ("ssi.bridge", parse_interface)):
        for value in filter(None, _list_values(arguments, name)):
            try:
                check(value)
            except ValueError as problem:
                raise ValueError(f"kernel argument '{name}={value}': {problem}") from None
    drivers = {"ssi.bond": "bonding", "ssi.bridge": "bridge"}
    return [driver for name, driver in drivers.items() if find_value(arguments, name)]


def _list_values(arguments: str, name: str) -> list[str]:
    return [word.partition("=")[2] for word in arguments.split() if word.startswith(f"{name}=")]


def _check_bond(text: str) -> str:
    mode, *options = text.split(",")
    if mode not in MODES:
        raise ValueError("expected the mode active-backup, or 802.3ad for LACP")
    for name, _, value in (option.partition("=") for option in options):
        if name not in _OPTIONS or not value:
            raise ValueError(f"expected OPTION=VALUE with one of {', '.join(_OPTIONS)}")
        if name == "name":
            parse_interface(value)
    return text
