"""Local boot devices: a node with one starts kernel and initrd from it by GRUB, without the boot server."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster.boot import bonded_nodes, kernel_choice
from openssi.cluster.boot.root_disk_boot import has_own_network
from openssi.cluster.config import configuration, fstab, plain_tables
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import remote_commands
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.platforms import Architecture, host_architecture
from openssi.netboot import kernel_images
from openssi.netboot.kernel_images import KernelImage
from openssi.netboot.network import node_kernel_arguments
from openssi.netboot.serial_console import find_serial_console

_PROGRAM = "/usr/lib/openssi/make-bootable"
_NOTICE = "# Written by OpenSSI; changes are lost."  # make-bootable knows its own by it
_MARK = "openssi.device"  # a kernel argument that tells from which device a node has started
# The firmware may prefer the boot device, and many a BIOS tries no second disk.
_HAND_OVER = f"""{_NOTICE}
insmod part_msdos
insmod part_gpt
insmod ext2
search --no-floppy --file --set=root /{configuration.SETTINGS}
configfile /boot/grub/grub.cfg
exit
"""


@dataclass(frozen=True)
class DeviceUpdates:
    """The ``lines`` to print, the nodes whose boot device has ``failed``, and those that have one but are ``absent``."""

    lines: list[str]
    failed: list[int]
    absent: list[int]

    def require_written(self) -> None:
        """Raise Error if a device has failed."""
        if self.failed:
            raise Error(
                f"node {remote_commands.format_ranges(self.failed)}: the boot device is not up to date",
                hint="everything else is done; fix it and run ssi-ksync before that node restarts",
            )


def grub_configuration(cluster: Cluster, node: Node, images: Sequence[KernelImage]) -> str:
    """Return grub.cfg for ``node``: one entry for each of ``images``, with the node's kernel arguments, the chosen one first.

    A member of root failover boots the images with the HA layer, and has the key beside them.
    """
    network = derived_files.boot_network(cluster)
    choice = kernel_choice.read_kernel_settings(cluster.root).of(node.number)
    own = f"{node_kernel_arguments(node, network)} ssi.mac={node.mac} {_MARK}={node.bootdev}"
    words = f"{own} {network.arguments} {bonded_nodes.read_device_arguments(cluster, node)}".strip()
    lines = [_NOTICE, "set timeout=2", "set default=0"]
    console = find_serial_console(words)
    if console:
        lines.append(console.grub)
    key = ""
    if failover_settings.takes_part(cluster.root, node):
        key = f" /{failover_settings.KEY.name}"
        words = f"{failover_settings.IN_MEMORY} {words}"
        choice = replace(choice, kernel=f"{choice.version}@{failover_settings.VARIANT}")
    for image in kernel_images.put_image_first(images, choice.kernel) if choice.kernel else images:
        lines += [
            f'menuentry "OpenSSI node {node.number}, Linux {image.name}" {{',
            f"    linux /{image.kernel.name} {words}",
            f"    initrd /{image.initrd.name}{key}",
            "}",
        ]
    return "\n".join(lines) + "\n"


def stable_device_name(cluster: Cluster, node: Node, device: str) -> str:
    """Return ``UUID=…`` of the filesystem on the node's ``device``: a disk is sda at one boot and sdb at the next.

    ``LABEL=…`` and ``UUID=…`` are returned unchanged. Error when the node can't boot from ``device``; nothing is
    written to it.
    """
    *_, uuid = _make_bootable(cluster, node, ["--check", device]) or [""]
    if not re.fullmatch(r"[0-9A-Fa-f-]+", uuid):
        raise Error(f"node {node.number}: {device}: expected the UUID of its filesystem, not {uuid!r}")
    return device if "=" in device else f"UUID={uuid}"


def loader_variables(platform: Architecture) -> list[str]:
    """Return the environment of make-bootable, NAME=VALUE: the loaders of ``platform``."""
    shim, grub = platform.disk
    values = {
        "SHIM": shim.path, "EFI_SHIM": shim.name, "SHIM_PACKAGE": shim.package,
        "GRUB": grub.path, "EFI_GRUB": grub.name, "GRUB_PACKAGE": grub.package,
        "GRUB_BIOS": platform.grub_bios,
    }  # fmt: skip
    return [f"{name}={value}" for name, value in values.items()]


def list_shared_filesystems(cluster: Cluster, node: Node) -> list[str]:
    """Return the filesystems that another node than ``node`` mounts, or may get with the root; a disk that both reach shows them here, too."""
    settings = failover_settings.read_failover_settings(cluster.root)
    names = {settings.device} if settings else set()
    for entry in fstab.parse_fstab(plain_tables.read_plain_table(cluster.root)):
        owners = (entry.nodes or str(cluster.init_node.number)).split(":")
        # Each node may have a disk of its own with one label.
        foreign = entry.device.startswith("UUID=") and {"*", str(node.number)}.isdisjoint(owners)
        if entry.point == "/" or entry.moves or foreign:
            names.add(entry.device.replace('"', ""))
    return sorted(names)


def list_root_names(cluster: Cluster, node: Node) -> list[str]:
    """Return the names, UUID=… or the like, of the partition that ``node`` may see and from which the first node starts without root failover."""
    settings = failover_settings.read_failover_settings(cluster.root)
    if settings is None:
        entries = fstab.parse_fstab(plain_tables.read_plain_table(cluster.root))
        return [entry.device.replace('"', "") for entry in entries if entry.point == "/" and "=" in entry.device]
    if not settings.copies:
        return [settings.device]
    own = [copy.disk for copy in settings.copies if copy.node == node.number and not copy.filesystem]
    return own if has_own_network(cluster.root, node.number) else []


def _make_bootable(cluster: Cluster, node: Node, words: list[str], boot_entry: str = "") -> list[str]:
    shared = " ".join(list_shared_filesystems(cluster, node))
    names = " ".join(list_root_names(cluster, node))
    command = [
        "env",
        f"SHARED={shared}",
        f"ROOT_NAMES={names}",
        f"BOOT_ENTRY={boot_entry}",
        *loader_variables(host_architecture()),
        _PROGRAM,
        *words,
    ]
    return remote_commands.ask_node(node.number, command, program=_PROGRAM)


def install_boot_device(cluster: Cluster, node: Node, *, boot_entry: bool = False) -> list[str]:
    """Write kernels, initrds and GRUB to the node's boot device; return a line for each change, or raise Error.

    GRUB is installed for the firmware by which the node started, BIOS or UEFI. Another update of that device is awaited.
    UEFI gets a ``boot_entry`` for it if that is wanted, and on each HA node.
    """
    if node.bootdev is None:
        raise Error(f"node {node.number}: has no local boot device", hint=f"ssi-chnode {node.number} --device DEVICE")
    with files.lock_file(_configuration(cluster, node).with_suffix(".lock")):
        return _write_boot_device(cluster, node, node.bootdev, boot_entry=boot_entry)


def _write_boot_device(cluster: Cluster, node: Node, device: str, *, boot_entry: bool) -> list[str]:
    member = failover_settings.takes_part(cluster.root, node)
    images = [
        image
        for image in kernel_images.find_kernel_images(cluster.root)
        if member == (image.variant == failover_settings.VARIANT)
    ]
    path = _configuration(cluster, node)
    new = path.with_suffix(".new")
    files.write_if_changed(new, grub_configuration(cluster, node, images))
    names = [str(file) for image in images for file in (image.kernel, image.initrd)]
    key = [str(cluster.root / failover_settings.KEY)] if member else []
    lines = _make_bootable(cluster, node, [device, str(new), *names, *key], "add" if boot_entry or member else "")
    new.replace(path)
    return lines


def release_boot_device(cluster: Cluster, node: Node) -> None:
    """Let the boot device of the first node, ``node``, start Debian's menu on the root's disk, and take its images and keys away.

    Nothing is done to one that was never written. Error if the node cannot write it.
    """
    path = _configuration(cluster, node)
    new = path.with_suffix(".new")
    if node.bootdev and (path.exists() or new.exists()):
        with files.lock_file(path.with_suffix(".lock")):
            files.write_file(new, _HAND_OVER)
            _make_bootable(cluster, node, [node.bootdev, str(new)], "remove")
            new.unlink()
            path.unlink(missing_ok=True)


def has_booted_from_device(node: Node) -> bool:
    """Return True if ``node``, which is up, has started from the boot device that the table has for it."""
    return (
        f"{_MARK}={node.bootdev}" in " ".join(remote_commands.ask_node(node.number, ["cat", "/proc/cmdline"])).split()
    )


def _configuration(cluster: Cluster, node: Node) -> Path:
    """Return the copy of grub.cfg on the node's boot device, as it was last written there."""
    return configuration.node_directory(cluster.root, node.number) / "grub.cfg"


def has_unfinished_update(cluster: Cluster, node: Node) -> bool:
    """Return True if the last update of the node's boot device has failed, or still runs."""
    return has_boot_device(cluster, node) and _configuration(cluster, node).with_suffix(".new").exists()


def read_outdated_kernel(cluster: Cluster, node: Node) -> str:
    """Return the kernel that the node's boot device starts if another is chosen for the node, else an empty text."""
    if not has_boot_device(cluster, node):
        return ""
    kernel = kernel_choice.read_default_entry(_configuration(cluster, node))
    chosen_version = kernel_choice.read_kernel_settings(cluster.root).of(node.number).version
    return "" if kernel == chosen_version else kernel


def has_boot_device(cluster: Cluster, node: Node) -> bool:
    """Return True if ``node`` has a boot device that we keep. Debian keeps the init node's /boot, unless that takes part in root failover."""
    return node.bootdev is not None and (node != cluster.init_node or failover_settings.takes_part(cluster.root, node))


def list_device_updates(cluster: Cluster) -> list[str]:
    """Return a line for each local boot device that is compared, and updated where it differs."""
    nodes = [node for node in cluster.nodes if has_boot_device(cluster, node)]
    return [f"! node {node.number}: update {node.bootdev} where it differs" for node in nodes]


def sync_boot_devices(root: Path) -> DeviceUpdates:
    """Call update_boot_devices() with the table of now, while no other command changes the members of root failover."""
    with failover_settings.lock_members(root):
        return update_boot_devices(configuration.load_cluster(root))


def update_boot_devices(cluster: Cluster) -> DeviceUpdates:
    """Bring the local boot devices of the nodes up to date; one that fails does not stop the others."""
    lines: list[str] = []
    failed, absent = [], []
    up = node_sets.living_nodes(cluster) if any(node.bootdev for node in cluster.nodes) else []
    for node in cluster.nodes:
        if has_boot_device(cluster, node) and node.number in up:
            if not refresh_boot_device(cluster, node, lines.append):
                failed.append(node.number)
        elif has_boot_device(cluster, node):
            absent.append(node.number)
            lines.append(
                f"warning: node {node.number} is not up: its boot device {node.bootdev} is updated when it comes up"
            )
    return DeviceUpdates(lines, failed, absent)


def refresh_boot_device(cluster: Cluster, node: Node, say: Callable[[str], None]) -> bool:
    """Update the boot device of ``node``, which is up; report the changes, or a warning and return False."""
    try:
        for line in install_boot_device(cluster, node):
            say(f"node {node.number}: {node.bootdev}: {line}")
    except Error as problem:
        say(f"warning: {problem}")
        return False
    return True
