"""The first node's root gives the end of its partition to DRBD's internal metadata, and takes it back.

ext4 grows while it is mounted, but does not shrink: Debian's initramfs does that at the next boot.
"""

from __future__ import annotations

from pathlib import Path

from openssi.cluster.config import fstab, plain_tables
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import enable
from openssi.cluster.ha import failover_settings
from openssi.cluster.remote import remote_commands
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.prompt import Say

ROOM = "/usr/lib/openssi/metadata-room"
CONVERTED = "etc/initramfs-tools/conf.d/openssi-failover"
_GROWS = "x-systemd.growfs"
_MIB = 2**20
_SPARE_BYTES = 64 * _MIB  # for the new initramfs, and for resize2fs to move files


def is_converted(root: Path) -> bool:
    """Return True if Debian's initramfs can start the first node from a partition with internal metadata."""
    return (root / CONVERTED).exists()


def convert_root(root: Path, say: Say, *, dry: bool) -> None:
    """Let the root's filesystem shrink at the next boot; Error if it is too full, or is not this node's own ext4 partition."""
    failover_settings.require_off(root)
    device, free_bytes = _find_partition()
    entries = fstab.parse_fstab(plain_tables.read_plain_table(root))
    if any(entry.point == "/" and _GROWS in entry.options for entry in entries):
        raise Error(f"/etc/fstab: /: {_GROWS} would take the space back at each boot", hint="remove that option")
    room = _read_number("blockdev", "--getsize64", device) - _read_number(ROOM, "bytes", device)
    if free_bytes < room + _SPARE_BYTES:
        raise Error(
            f"/: {free_bytes // _MIB} MiB are free: expected {(room + _SPARE_BYTES) // _MIB + 1}",
            hint="remove files, or give the metadata its own partition: see README.drbd",
        )
    say(
        f"{'! ' if dry else ''}{device}: its last {room // 1024} KiB are kept for DRBD's metadata from the next boot on"
    )
    say("back up first: a power cut while the filesystem shrinks can damage it")
    if dry:
        return
    files.write_file(root / CONVERTED, "# By ssi-failover convert; unconvert removes it.\nexport OPENSSI_CONVERTED=y\n")
    try:
        _update_initramfs(say)
    except BaseException:
        (root / CONVERTED).unlink()
        raise
    say(f"reboot this node; then specify {device} in ssi-failover on --copy NODE:DISK")


def unconvert_root(root: Path, say: Say, *, dry: bool) -> None:
    """Let the root's filesystem fill its partition again, at once; Error while root failover is on."""
    failover_settings.require_off(root)
    device, _ = _find_partition()
    if not dry:
        run.run([ROOM, "wipe", device], timeout=run.PATIENCE_S)
        (root / CONVERTED).unlink(missing_ok=True)
        _update_initramfs(say)
        run.run(["resize2fs", device])
    say(f"{'! ' if dry else ''}{device}: the root filesystem fills it")


def wipe_metadata(cluster: Cluster) -> None:
    """Remove internal metadata if the init node has mounted the root without DRBD: they hide the filesystem's UUID."""
    if is_converted(cluster.root):
        script = f'if disk=$(findmnt --noheadings --types ext4 --output SOURCE /); then {ROOM} wipe "$disk"; fi'
        remote_commands.ask_node(cluster.init_node.number, ["sh", "-c", script])


def _find_partition() -> tuple[str, int]:
    """Return the partition that is mounted as ``/``, and its free bytes."""
    mount = enable.query_root_mount("SOURCE,FSTYPE,PARTUUID,AVAIL")
    if mount["fstype"] != "ext4" or not mount["partuuid"]:
        raise Error(
            f"/: {mount['fstype']} on {mount['source']}: expected ext4 on a partition",
            hint="on the first node; see README.drbd",
        )
    return mount["source"], int(mount["avail"])


def _read_number(*argv: str) -> int:
    return int(run.output(argv, timeout=run.PATIENCE_S))


def _update_initramfs(say: Say) -> None:
    say("run update-initramfs -u -k all")
    run.run(["update-initramfs", "-u", "-k", "all"])
