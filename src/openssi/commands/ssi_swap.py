"""ssi-swap: give a node swap space: partition, mkswap, the line in /etc/fstab, swapon; or remove it."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from openssi.cluster.config import clustertab, configuration, fstab, plain_tables
from openssi.cluster.config.stored_sets import StoredSets
from openssi.cluster.remote import remote_commands
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import files, prompt, run
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty
from openssi.core.prompt import Console
from openssi.core.text.unified_diff import text_difference


def _parser() -> Parser:
    parser = make_parser("ssi-swap", "Give a node swap space on a disk of its own.", writes=True, asks=True)
    parser.add_argument("node", metavar="NODE", help="number, name or address")
    parser.add_argument(
        "device", metavar="DEVICE", help="an empty disk, an empty partition, or one that is swap already"
    )
    parser.add_argument("--off", action="store_true", help="stop swapping on the device and remove its line")
    return parser


def main(argv: Sequence[str]) -> int:
    """Set up or remove the swap device; everything is checked before anything is written."""
    options = _parser().parse_args(argv)
    root = root_directory()
    number = configuration.load_cluster(root).find(options.node).number
    try:
        device = clustertab.check_boot_device(options.device)
    except ValueError as problem:
        raise Error(str(problem)) from None
    disk = _look(number, device)
    if options.off:
        return _off(root, number, disk, dry_run=options.dry_run)
    steps = plan_swap(disk)
    if options.dry_run:
        uuid = _partition(disk).get("uuid") or "of-the-new-swap-space"
        text = read_text_or_empty(root / "etc/fstab")
        lines = text_difference("etc/fstab", text, fstab.add_swap_line(text, f"UUID={uuid}", number, _speller(root)))
        print(*(f"! onnode {number} {step}" for step in steps), *lines, sep="\n")
        return 0
    question = f"Write on {device} of node {number}: {'; '.join(steps)}"
    if prompt.at_console() and not options.yes:
        if not Console().yes(question, default=True):
            return 1
        if _look(number, device) != disk:  # the answer may take hours
            raise Error(
                f"node {number}: {device}: has changed meanwhile, so nothing is written",
                hint=f"onnode {number} lsblk --fs",
            )
    for step in steps[:-1]:
        _on(number, step)
    return _use(root, number, device)


def plan_swap(disk: dict[str, Any]) -> list[str]:
    """Return the shell lines for the device that lsblk describes in ``disk``; Error when it holds anything.

    The last line switches the swap on. A whole disk gets one partition.
    """
    device, kind = disk["path"], disk.get("fstype")
    parts = disk.get("children") or []
    if disk.get("type") == "disk" and len(parts) == 1 and parts[0].get("fstype") == "swap":
        disk, parts = parts[0], []
        device, kind = disk["path"], "swap"
    if parts:
        names = ", ".join(part["path"] for part in parts)
        raise Error(f"{device}: has partitions ({names})", hint="specify one of them")
    if any(disk.get("mountpoints") or []) and kind != "swap":
        raise Error(f"{device}: mounted on {disk['mountpoints'][0]}: expected a device that nothing uses")
    if kind == "swap":
        return [f"swapon {device}"]
    if kind:
        raise Error(f"{device}: holds {kind}: expected an empty device", hint=f"wipefs --all {device} if it may go")
    if disk.get("type") == "disk":
        if disk.get("pttype"):
            raise Error(f"{device}: has an empty partition table", hint="make a partition with fdisk, and specify it")
        part = f"{device}p1" if device[-1].isdigit() else f"{device}1"
        label = f"printf 'label: gpt\\nstart=1MiB, type=swap\\n' | sfdisk --quiet {device} && udevadm settle"
        return [label, f"mkswap {part}", f"swapon {part}"]
    return [f"mkswap {device}", f"swapon {device}"]


def _look(number: int, device: str) -> dict[str, Any]:
    """Return the record of lsblk for the device on the node (it nests partitions only with NAME); Error when there is none."""
    listing = _on(number, f"lsblk --json --paths --output NAME,PATH,TYPE,FSTYPE,PTTYPE,UUID,MOUNTPOINTS {device}")
    try:
        disk: dict[str, Any] = json.loads(listing)["blockdevices"][0]
    except (ValueError, LookupError):
        raise Error(f"node {number}: {device}: no such device", hint=f"onnode {number} lsblk") from None
    return disk


def _partition(disk: dict[str, Any]) -> dict[str, Any]:
    """Return the last partition of a whole disk in the record of lsblk; a partition itself stays."""
    return (disk.get("children") or [disk])[-1]  # type: ignore[no-any-return]


def _use(root: Path, number: int, device: str) -> int:
    disk = _partition(_look(number, device))
    # Read from the device itself: udev, which lsblk asks, may not have seen it yet.
    tags = dict(re.findall(r"(?m)^(\w+)=(.*)$", _on(number, f"blkid -p -o export {disk['path']}")))
    if tags.get("TYPE") != "swap" or not tags.get("UUID"):
        raise Error(f"node {number}: {disk['path']}: not swap space after mkswap")
    name = f"UUID={tags['UUID']}"
    _edit(root, lambda text: fstab.add_swap_line(text, name, number, _speller(root)))
    if not any(disk.get("mountpoints") or []):
        _on(number, f"swapon {disk['path']}")
    print(f"node {number} swaps on {disk['path']} ({name}); /etc/fstab enables it at each boot")
    return 0


def _off(root: Path, number: int, disk: dict[str, Any], *, dry_run: bool) -> int:
    disk = _partition(disk)
    names = {disk["path"], f"UUID={disk.get('uuid')}"}
    if dry_run:
        text = read_text_or_empty(root / "etc/fstab")
        lines = text_difference("etc/fstab", text, fstab.drop_swap_lines(text, names, number, _speller(root)))
        print(f"! onnode {number} swapoff {disk['path']}", *lines, sep="\n")
        return 0
    if "[SWAP]" in (disk.get("mountpoints") or []):
        _on(number, f"swapoff {disk['path']}")
    _edit(root, lambda text: fstab.drop_swap_lines(text, names, number, _speller(root)))
    print(f"node {number} swaps no longer on {disk['path']}")
    return 0


def _speller(root: Path) -> Callable[[str], str]:
    """Return the function that gives a line of /etc/fstab numbers in place of names, ranges and groups."""
    sets = StoredSets(root)
    return lambda line: plain_tables.spell_line(line, fstab.TABLES["etc/fstab"], sets)[0]


def _edit(root: Path, change: Callable[[str], str]) -> None:
    with configuration.lock_cluster(root):
        path = root / "etc/fstab"
        text = path.read_bytes().decode(errors="surrogateescape") if path.exists() else ""
        files.write_if_changed(path, change(text).encode(errors="surrogateescape"))
    first = configuration.load_cluster(root).init_node.number
    remote_commands.run_on_node(first, ["systemctl", "daemon-reload"], timeout=run.PATIENCE_S)


def _on(number: int, line: str) -> str:
    """Return the output of the shell ``line`` on the node; Error unless it exits 0."""
    answer = remote_commands.run_on_node(number, ["sh", "-c", line], timeout=run.PATIENCE_S)
    text = answer.output.decode(errors="replace")
    if answer.status == remote_commands.UNREACHED:
        raise Error(f"node {number}: not reached: {text.strip()}", hint="cluster -v shows who is up")
    if answer.status != 0:
        last = text.strip().splitlines()[-1:] or ["no output"]
        raise Error(f"node {number}: {line.splitlines()[-1]}: exit status {answer.status}: {last[0]}")
    return text
