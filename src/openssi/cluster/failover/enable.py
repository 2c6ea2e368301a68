"""Root failover switched on, brought up to date and off: the members' boot image with the HA layer, its key, their boot devices.

The layer starts from a member's own boot device, before there is a root; for a layer that runs see engine_members.
"""

from __future__ import annotations

import json
import os
import re
import secrets
import shutil
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from openssi.cluster.boot import bonded_nodes, kernel_choice, root_disk_boot
from openssi.cluster.config import configuration, fstab, interfaces, link_stack, plain_tables, services
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.config.fstab import FstabEntry
from openssi.cluster.etc.changes import Change, FileChange, LinkChange, apply_changes
from openssi.cluster.etc.journal import Journal
from openssi.cluster.ha import bmc, failover_settings, iscsi, moved_filesystems
from openssi.cluster.ha.failover_settings import LAYER, FailoverSettings
from openssi.cluster.ha.qdevice import WITNESS_KEYS
from openssi.cluster.provision.first_node_plan import CHRONY_BY_ROLE, chrony_node_text, chrony_server_text
from openssi.cluster.remote import remote_commands
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty
from openssi.core.text.toml_edits import keep_comments
from openssi.initrd import failover_layer, installed_images
from openssi.initrd.formats import codecs, cpio

CONFIGURATION = installed_images.MEMBERS_CONFIGURATION
_DRIVERS = "/usr/lib/openssi/failover-drivers"
_EVERY_NODE = "usr/lib/openssi/every-node"
RESERVER = "/usr/share/openssi/failover/layer/usr/sbin/fence_disk"
MIRROR_DRIVER = "drbd usermode_helper=/lib/failover/mirror"  # the kernel calls it when the other copy is lost
# corosync-qdevice, and the libraries that it loads by itself
_WITNESS_PROGRAMS = [
    "/usr/sbin/corosync-qdevice",
    *(f"/usr/lib/*/{name}" for name in ("libsoftokn3.so", "libfreebl3.so", "libfreeblpriv3.so", "libsqlite3.so.0")),
]
# Of the units that start at boot only beside the root's disk, those that an administrator would miss
_NETWORK_SERVICES = (
    "nftables",
    "ufw",
    "firewalld",
    "shorewall",
    "shorewall6",
    "NetworkManager",
    "systemd-networkd",
    "systemd-resolved",
)
_QUOTA = re.compile(r"(usr|grp|prj)?j?quota")
_AUTHKEY, _KEY_BYTES = "etc/corosync/authkey", 256  # corosync-keygen(8)


def query_root_mount(columns: str) -> dict[str, str]:
    """Return the ``columns`` of findmnt(8) for ``/`` by their names in lower case; sizes are bytes, and what is unknown is empty."""
    output = run.output(["findmnt", "--json", "--bytes", "--output", columns, "/"], timeout=run.PATIENCE_S)
    return {name: "" if value is None else str(value) for name, value in json.loads(output)["filesystems"][0].items()}


def find_root_device() -> str:
    """Return UUID=… of the filesystem of ``/``; Error when the HA layer could not mount it on another node."""
    root = query_root_mount("SOURCE,FSTYPE,UUID")
    if root["fstype"] != "ext4" or root["source"].startswith("/dev/mapper/") or not root["uuid"]:
        raise Error(
            f"/: {root['fstype']} on {root['source']}: expected ext4 on a partition of shared storage",
            hint="see README.hardmounts",
        )
    return f"UUID={root['uuid']}"


def require_shared_boot(root: Path) -> None:
    """Raise Error if /boot is a filesystem of one node: each member copies its kernels from there, and whichever serves the root installs them."""
    entries = fstab.parse_fstab(plain_tables.read_plain_table(root))
    moves = [entry.moves for entry in entries if entry.point.rstrip("/") == "/boot"]
    # While one is still mounted, GRUB is installed there.
    if not all(moves) or (not moves and (root / "boot").is_mount()):
        raise Error(
            "/boot: a separate filesystem; expected it on the root filesystem, where each HA node finds its kernels",
            hint="see README.hardmounts, Requirements",
        )


def list_lost_mounts(cluster: Cluster) -> Iterator[str]:
    """Yield a line for each filesystem in /etc/fstab that no node mounts with root failover, or without its limits, and one for the init node's others."""
    text = plain_tables.read_plain_table(cluster.root)
    lost = []
    for entry in fstab.parse_fstab(text):
        if (entry.moves or entry.point == "/") and (quotas := list(filter(_QUOTA.match, entry.options))):
            yield f"/etc/fstab: {entry.point}: {quotas[0]}: nothing runs quotaon with root failover (see limitations in the manual)"
        if entry.moves:
            lost.append(entry.point)
            if limits := [option for option in entry.options if option in ("nosuid", "nodev", "noexec")]:
                yield f"/etc/fstab: {entry.point}: {','.join(limits)}: no effect, since nodes reach it through the root NFS mount"
        elif entry.point not in ("/", "/tmp") and entry.nodes is None:  # noqa: S108 - each node has one
            lost.append(entry.point)
            yield f"/etc/fstab: {entry.point}: mounted on no node with root failover: move it onto the root, or give it x-ssi.node="
    number = cluster.init_node.number
    if own := [point for point in fstab.exported_mount_points(text, number) if point not in lost]:
        yield (
            f"/etc/fstab: {', '.join(own)}: stays with node {number}, and other nodes no longer see it: "
            "move it onto the root if they need it"
        )


def list_shared_swap(root: Path) -> Iterator[str]:
    """Yield a line for each swap file in /etc/fstab that a node would reach by NFS with root failover."""
    entries = fstab.parse_fstab(plain_tables.read_plain_table(root))
    for swap in entries:
        if swap.kind == "swap" and swap.device.startswith("/") and not swap.device.startswith("/dev/"):
            above = [entry for entry in entries if Path(swap.device).is_relative_to(entry.point)]
            if all(entry.point == "/" or entry.moves for entry in above):
                yield f"/etc/fstab: {swap.device}: a node that swaps on the root can hang: use ssi-swap instead"


def list_lost_services(root: Path) -> Iterator[str]:
    """Yield a line for each firewall, network service, generator and unit of the administrator that starts at boot, but not with root failover."""
    rules = services.load_services(root)
    own = [unit for unit, rule in rules.items() if rule.source == f"/{services.OWN}"]
    for unit in sorted({*own, *(f"{name}.service" for name in _NETWORK_SERVICES)}):
        if (unit not in rules or rules[unit].scope == "init") and services.is_enabled(root, unit):
            yield f"{unit}: starts at no node's boot with root failover (see README.hardmounts, Firewall and services)"
    for name in _list_lost_generators(root):
        yield f"{name}: runs on no node with root failover (see README.hardmounts, Firewall and services)"
    # ssi-create masks it unless NFS version 3 is in use.
    if services.is_enabled(root, "rpcbind.socket") and not (root / "etc/systemd/system/rpcbind.socket").is_symlink():
        yield "rpcbind: does not start on HA nodes (see limitations in the manual)"


def _list_lost_generators(root: Path) -> Iterator[str]:
    """Yield /etc/rc.local, and the generators that the initrd masks beside a root on NFS, but for those of systemd and the NFS server."""
    if os.access(root / "etc/rc.local", os.X_OK):
        yield "/etc/rc.local"
    unnamed = {"nfs-server-generator", *read_text_or_empty(root / _EVERY_NODE).splitlines()}
    for top in ("etc", "usr/local/lib", "usr/lib"):
        for path in sorted((root / top / "systemd/system-generators").glob("*")):
            if path.is_file() and path.name not in unnamed and not path.name.startswith("systemd-"):
                yield path.name


def ask_drivers(number: int, devices: Sequence[str], warn: Callable[[str], None]) -> list[str]:
    """Return the drivers of ``devices`` (watchdog, UUID=…, PARTUUID=…) on node ``number``, and warn of softdog; Error when it lacks one of them."""
    drivers = remote_commands.ask_node(number, [_DRIVERS, *devices])
    if "softdog" in drivers:
        warn(
            f"node {number}: its watchdog is softdog, which does not reset a kernel that hangs: "
            "two nodes may then write to the root disk (see ha-fencing in the manual)"
        )
    return drivers


def ask_watchdog(number: int, seconds: int, warn: Callable[[str], None]) -> list[str]:
    """Return ask_drivers() for the watchdog of node ``number``; Error also if that cannot count ``seconds``."""
    return ask_drivers(number, ["watchdog", f"--seconds={seconds}"], warn)


def list_drivers(
    members: Sequence[Node], settings: FailoverSettings, moved: Sequence[str], warn: Callable[[str], None]
) -> list[str]:
    """Return the drivers of the members' watchdogs, of the root's disk and of the filesystems ``moved``, asked on each; Error names a member that lacks one."""
    watched = [] if settings.is_pair(members) else members
    watchdogs = {node.number: ask_watchdog(node.number, settings.watchdog_s, warn) for node in watched}
    # The drivers of the buses on the way follow that of the watchdog.
    if len({names[0] for names in watchdogs.values() if names} - {"softdog"}) > 1:
        kinds = ", ".join(f"node {number} {names[0]}" for number, names in watchdogs.items())
        warn(
            f"the watchdogs differ ({kinds}): an HA node that has two of them may use the other one at boot "
            "(see ha-fencing in the manual)"
        )
    drivers = {name for names in watchdogs.values() for name in names}
    for node in members:
        if node.initnode:
            drivers.update(ask_drivers(node.number, [*settings.partitions_of(node.number), *moved], warn))
    return [*sorted(drivers), *([MIRROR_DRIVER] if settings.copies else [])]


def require_shared_disk(members: Sequence[Node], filesystem: str) -> None:
    """Raise Error if a node finds the ``filesystem``, UUID=…, on another partition than the others: on an old copy of it.

    A copy of the whole disk has the same partitions, but another WWN. A node that reaches the disk by multipath may report none.
    """
    script = 'disk=$(findfs "$1") && lsblk --nodeps --pairs --output PARTUUID,WWN "$disk"'
    reporters: dict[str, dict[str, int]] = {}  # by column and value, a node
    for node in members:
        if node.initnode:
            lines = remote_commands.ask_node(node.number, ["sh", "-c", script, "sh", filesystem])
            for column, value in re.findall(r'(PARTUUID|WWN)="([^"]*)"', " ".join(lines)):
                if value or column == "PARTUUID":
                    reporters.setdefault(column, {})[value] = node.number
    for numbers in reporters.values():
        if len(numbers) > 1:
            raise Error(
                f"node {', '.join(map(str, sorted(numbers.values())))}: {filesystem} is on a different disk on each: one is a stale copy",
                hint="see README.drbd: --copy, or wipefs on the partition with the copy",
            )


def require_reservations(members: Sequence[Node], settings: FailoverSettings) -> None:
    """Raise Error unless each node that can serve the root can reserve its disk, if the settings want that."""
    for node in members:
        if settings.reserve_disk and node.initnode:
            remote_commands.ask_node(
                node.number,
                [RESERVER, "try", settings.device],
                hint="apt install sg3-utils; a disk without persistent reservations needs another fencing method",
            )


def write_configuration(
    cluster: Cluster,
    settings: FailoverSettings,
    drivers: Sequence[str],
    moved: Sequence[FstabEntry],
    say: Callable[[str], None],
) -> None:
    """Write the settings, the layer, the key and the lists from which mkinitrd makes the members' image; the caller holds the lock."""
    changes = [
        *_image_changes(cluster.root, drivers),
        *bonded_nodes.interconnect_changes(cluster, Path(CONFIGURATION, "modules.d/interconnect")),
        FileChange(str(LAYER), _pack_layer(cluster, settings)),
        *_root_changes(cluster.root, settings, moved),
        FileChange(
            CHRONY_BY_ROLE.format("init"), chrony_server_text(str(cluster.interconnect), cluster.service_address)
        ),
        FileChange(CHRONY_BY_ROLE.format("node"), chrony_node_text(cluster.service_address)),
        FileChange(str(failover_settings.KEY), pack_secrets(cluster.root), mode=0o600),
    ]
    apply_changes(cluster.root, changes, Journal(cluster.root), say)


def defer_configuration(
    root: Path, settings: FailoverSettings, moved: Sequence[FstabEntry], say: Callable[[str], None]
) -> None:
    """Write what is in no boot image, and note that write_configuration() is due; the caller holds the lock."""
    files.write_file(root / failover_settings.DEFERRED, "")
    apply_changes(root, _root_changes(root, settings, moved), Journal(root), say)


def _root_changes(root: Path, settings: FailoverSettings, moved: Sequence[FstabEntry]) -> list[Change]:
    return [
        FileChange(failover_settings.SETTINGS, keep_comments(root / failover_settings.SETTINGS, settings.text)),
        FileChange(fstab.MOVED_LIST, moved_filesystems.format_list(moved)),
    ]


def is_layer_current(cluster: Cluster, settings: FailoverSettings) -> bool:
    """Return True if the members' boot image has the programs that are installed, and the present configuration."""
    path = cluster.root / LAYER
    return path.exists() and path.read_bytes() == _pack_layer(cluster, settings)


def renew_layer(root: Path, *, dry: bool = False) -> str:
    """Put the installed programs and libraries into the HA layer, and change none of its settings.

    Returns which were out of date, as words to print; empty if none was, or root failover is off. The images are made afterwards.
    """
    if not (root / LAYER).exists():
        return ""
    names, _ = failover_layer.renew_programs(root, root / LAYER)  # after nearly each package: nobody waits for that
    if names and not dry:
        with configuration.lock_cluster(root):
            _, archives = failover_layer.renew_programs(root, root / LAYER)
            layer = failover_layer.pack_archives(archives)
            apply_changes(root, [FileChange(str(LAYER), layer)], Journal(root), lambda _: None)
    return "".join(names[:1]) + (f" and {len(names) - 1} more" if names[1:] else "")


def _pack_layer(cluster: Cluster, settings: FailoverSettings) -> bytes:
    files = failover_settings.engine_files(cluster, settings, cluster.root / failover_settings.TEMPLATES)
    return failover_layer.pack_layer(cluster.root, files, programs=list_programs(cluster.root, settings))


def list_programs(root: Path, settings: FailoverSettings) -> list[str]:
    """Return the further programs that the HA layer needs with these settings."""
    boards = bmc.read_boards(root)
    return [
        *bmc.list_board_programs(boards, root),
        *iscsi.list_login_programs(root),
        *(_WITNESS_PROGRAMS if settings.witness_host else []),
        *(["/usr/bin/sg_persist"] if settings.reserve_disk else []),
    ]


def _image_changes(root: Path, drivers: Sequence[str]) -> Iterator[Change]:
    """Yield the changes that make /etc/mkinitrd/failover: the lists, hooks and settings of all images, and what the layer needs."""
    own = str(CONFIGURATION)
    module_list = (root / failover_layer.DATA / "modules").read_text()
    for name in ("modules", "hooks", "mkinitrd.conf"):
        yield LinkChange(f"{own}/{name}", f"../{name}")
    yield FileChange(f"{own}/modules.d/failover", module_list + "".join(f"{name}\n" for name in drivers))
    yield LinkChange(f"{own}/overlays.d/{LAYER.name}", f"../../../../{LAYER}")


def make_images(root: Path) -> None:
    """Make the members' image of each kernel that has their drivers; Error if the kernel of all nodes lacks one."""
    images = list(installed_images.list_images(root))
    versions = {version for version, _, directory in images if directory == root / CONFIGURATION}
    versions.add(kernel_choice.read_kernel_settings(root).all.version)
    for version, path, directory in images:
        if directory == root / installed_images.CONFIGURATION and version in versions:
            run.run(
                [
                    "mkinitrd",
                    "--quiet",
                    "--config",
                    root / CONFIGURATION,
                    "--output",
                    f"{path}@{failover_settings.VARIANT}",
                    version,
                ],
                timeout=run.PATIENCE_S,
            )


def keep_card(cluster: Cluster) -> None:
    """Let this node, which serves the root without the HA layer, answer on the interconnect until it is off.

    The members do not take the root from a machine that has its address. Without this, ifupdown takes the card down before the root
    is unmounted.
    """
    if card := interfaces.find_card_on(cluster.interconnect):
        names = " ".join(link_stack.list_link_names(cluster.root, card.name))
        files.write_file(cluster.root / "run/ssi/networking", f"EXCLUDE_INTERFACES={names}\n")


def finish_removal(root: Path) -> None:
    """Remove what the nodes need as long as the HA layer serves them, and let the root's disk start a machine again."""
    for name in (fstab.MOVED_LIST, CHRONY_BY_ROLE.format("init"), CHRONY_BY_ROLE.format("node")):
        (root / name).unlink(missing_ok=True)
    root_disk_boot.put_grub_back(root)


def remove_configuration(root: Path) -> None:
    """Remove what write_configuration() and make_images() have made for the next boot; for the rest see finish_removal()."""
    for name in (failover_settings.SETTINGS, failover_settings.DEFERRED):
        (root / name).unlink(missing_ok=True)
    shutil.rmtree(root / CONFIGURATION, ignore_errors=True)
    for path in (root / LAYER, root / failover_settings.KEY, *(root / "boot").glob(f"*@{failover_settings.VARIANT}")):
        path.unlink(missing_ok=True)


def _read_program(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as problem:
        raise Error(f"{path}: {problem.strerror}", hint=f"/{bmc.BOARDS} names it") from None


def pack_secrets(root: Path) -> bytes:
    """Return the archive with the engine's key, made once, the passwords of the management boards and disks, and the keys for the witness."""
    path = root / failover_settings.KEY
    old_segments = codecs.read_segments(path.read_bytes(), str(path)) if path.exists() else ()
    keys = [entry.content for segment in old_segments for entry in segment.entries if entry.name == _AUTHKEY]
    entries = [cpio.file_entry(_AUTHKEY, keys[0] if keys else secrets.token_bytes(_KEY_BYTES), 0o400)]
    boards = bmc.read_boards(root)
    if boards:
        entries.append(cpio.file_entry(bmc.IN_IMAGE, "".join(board.line for board in boards).encode(), 0o400))
    for program in sorted({board.words[0] for board in boards if board.kind == "command"}):
        # It may have a password, too.
        name = failover_layer.path_in_image(program).strip("/")
        entries.append(cpio.file_entry(name, _read_program(root / program.strip("/")), 0o500))
    if login := iscsi.read_login_script(root):
        entries.append(cpio.file_entry(iscsi.IN_IMAGE, login, 0o400))
    for file in sorted((root / WITNESS_KEYS).glob("*")):
        if file.name in ("cert9.db", "key4.db", "pkcs11.txt"):
            entries.append(cpio.file_entry(f"{WITNESS_KEYS}/{file.name}", file.read_bytes(), 0o400))
    return codecs.compress_archive(cpio.pack_cpio(cpio.add_directories(entries), date=0), "zstd")
