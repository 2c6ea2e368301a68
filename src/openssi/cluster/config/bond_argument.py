"""The kernel argument ssi.bond=MODE[,OPTION=VALUE...], by which the initrd bonds the NICs of a node."""

from __future__ import annotations

_NAME = "ssi.bond="
_MODES = ("active-backup", "802.3ad")
# Files in /sys/class/net/bond0/bonding; the driver judges their values.
_OPTIONS = (
    "ad_select", "arp_interval", "arp_ip_target", "arp_validate", "downdelay", "fail_over_mac", "lacp_rate", "miimon",
    "min_links", "num_grat_arp", "updelay", "xmit_hash_policy",
)  # fmt: skip


def find_bond_mode(arguments: str) -> str:
    """Return the mode of the last ssi.bond= in the kernel ``arguments``, empty for no bond; ValueError if one is invalid."""
    mode = ""
    for word in arguments.split():
        if not word.startswith(_NAME):
            continue
        mode, *options = word.removeprefix(_NAME).split(",")
        if mode not in _MODES and word != _NAME:
            raise ValueError(f"kernel argument '{word}': expected the mode active-backup, or 802.3ad for LACP")
        for name, _, value in (option.partition("=") for option in options):
            if name not in _OPTIONS or not value:
                raise ValueError(f"kernel argument '{word}': expected OPTION=VALUE with one of {', '.join(_OPTIONS)}")
    return mode
