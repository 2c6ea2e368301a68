"""The boot from the root's own disk, without the HA layer: which node can do that, and Debian's GRUB on that disk."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc.derived_files import INTERCONNECT_NOTE
from openssi.core import files
from openssi.core.errors import Error
from openssi.netboot.kernel_images import kernel_version_key

STILL_STARTS = "root failover is enabled, but the root disk is still bootable: two machines that mount it corrupt it"
_GRUB, _GRUB_ASIDE = Path("boot/grub"), Path("boot/grub-without-failover")


def has_own_network(root: Path, number: int) -> bool:
    """Return True if node ``number`` can start from the root's disk: Debian configures its network then, not our boot image."""
    path = configuration.node_directory(root, number) / "etc/network/interfaces"
    return not path.exists() or INTERCONNECT_NOTE not in path.read_text(errors="replace")


def require_own_network(cluster: Cluster) -> None:
    """Raise Error unless the init node has_own_network()."""
    if not has_own_network(cluster.root, cluster.init_node.number):
        first = next((number for number in cluster.root_capable if has_own_network(cluster.root, number)), "N")
        raise Error(
            f"node {cluster.init_node.number}: serves the root, but its /etc/network/interfaces cannot boot it from the root disk",
            hint=f"ssi-failover move {first} first",
        )


def is_grub_in_place(root: Path) -> bool:
    """Return True if the root's disk can start a machine."""
    return (root / _GRUB / "grub.cfg").exists()


def put_grub_aside(root: Path) -> None:
    """Let the root's disk start no machine any more: two that mount it would destroy it.

    The scripts of Debian's packages then leave GRUB alone, too, which would not find that disk below the members' root.
    """
    _keep_one_grub(root)
    if (root / _GRUB).is_dir():
        (root / _GRUB).rename(root / _GRUB_ASIDE)


def put_grub_back(root: Path) -> None:
    """Let the root's disk start a machine again; the engine must have ended."""
    _keep_one_grub(root)
    if (root / _GRUB_ASIDE).is_dir():
        _replace_removed_kernels(root / _GRUB_ASIDE / "grub.cfg", root / "boot")
        (root / _GRUB_ASIDE).rename(root / _GRUB)


def _keep_one_grub(root: Path) -> None:
    """Remove the /boot/grub that each upgrade of GRUB makes, for its font. One with a menu is from a rescue system, and newer than ours."""
    if (root / _GRUB).is_dir() and (root / _GRUB_ASIDE).is_dir():
        shutil.rmtree(root / (_GRUB_ASIDE if is_grub_in_place(root) else _GRUB))


def _replace_removed_kernels(menu: Path, boot: Path) -> None:
    """Let each entry whose kernel is gone start the newest one. update-grub cannot do that while the root is on NFS."""
    versions = (path.name.removeprefix("vmlinuz-") for path in boot.glob("vmlinuz-*"))
    installed = sorted((name for name in versions if (boot / f"initrd.img-{name}").exists()), key=kernel_version_key)
    if not installed or not menu.exists():
        return
    old = text = menu.read_bytes()
    for version in set(re.findall(rb"/vmlinuz-(\S+)", old)) - {name.encode() for name in installed}:
        text = re.sub(rb"(?<=[- ])%s(?![\w.+~-])" % re.escape(version), installed[-1].encode(), text)
    if text != old:
        files.write_file(menu, text, mode=menu.stat().st_mode & 0o777)
