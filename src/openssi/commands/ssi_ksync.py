"""ssi-ksync: copy kernels and initrds from /boot to where nodes boot from, with a boot entry for each node."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from openssi.cluster.boot import bonded_nodes, boot_services, kernel_choice, localboot
from openssi.cluster.config import configuration
from openssi.cluster.failover import enable
from openssi.cluster.ha.failover_settings import LAYER
from openssi.cluster.provision import dry_runs
from openssi.commands import mkinitrd, root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error
from openssi.initrd import installed_images
from openssi.netboot import dhcp, kernel_images
from openssi.netboot.sync import TftpChanges


def _parser() -> Parser:
    parser = make_parser(
        "ssi-ksync", "Put kernels, initrds and boot entries into /tftpboot.", reports=True, writes=True
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--check", action="store_true", help="only print the stale files; exit status 1 if anything is")
    mode.add_argument("--build", action="store_true", help="make the initrd of each installed kernel first")
    parser.add_argument("-q", "--quiet", action="store_true", help="print nothing when nothing changed")
    return parser


def main(argv: Sequence[str]) -> int:
    """Build the images with --build, then sync the tree; with --check print the stale files and return 1 if anything is."""
    options = _parser().parse_args(argv)
    root = root_directory()
    cluster = configuration.load_cluster(root)
    words = [
        "--all",
        *(["--dry-run"] if options.dry_run else []),
        *(["--quiet"] if options.quiet or options.json else []),
    ]
    for_hook = options.quiet and not options.build
    stale = [] if for_hook else _renew_layer(root, dry=options.dry_run or not options.build)
    failed = mkinitrd.main(words) if options.build else 0
    # A call that made the images has already reported their problems; --quiet is for hooks, which make them too.
    warnings = [] if options.build or options.quiet else list(installed_images.list_image_problems(root))
    warnings += stale
    if options.dry_run:
        settings = kernel_choice.current_settings(cluster, kernel_images.find_kernel_images(root))
        changes = boot_services.compare_boot_server(cluster, settings)
        lines = [
            *dry_runs.changes_difference(root, bonded_nodes.bond_driver_changes(cluster, settings)),
            *dry_runs.changes_difference(root, kernel_choice.settings_changes(root, settings)),
            *dry_runs.boot_lines(changes),
            *localboot.list_device_updates(cluster),
        ]
        _report(warnings, changes, lines or ["nothing changes"], as_json=options.json)
        return 0
    if options.check:
        changes = boot_services.compare_boot_server(cluster)
        _report(warnings, changes, changes.verdict(), as_json=options.json)
        return 1 if changes.stale else 0
    with configuration.lock_cluster(root):
        moved: list[str] = []
        changes = boot_services.sync_boot_server(configuration.load_cluster(root), say=moved.append)
    devices = localboot.sync_boot_devices(root)
    count = len(changes.waiting)
    remark = f"; {count} old kept for machines that boot just now" if count else ""
    kernel = kernel_choice.read_kernel_settings(root).all.kernel
    summary = f"/{dhcp.TREE}: {'brought up to date' if changes else 'unchanged'}{remark}; nodes boot Linux {kernel}"
    lines = [*changes.lines(), *moved, *devices.lines, *([] if options.quiet else [summary])]
    _report(warnings, changes, lines, as_json=options.json)
    devices.require_written()
    return failed


def _renew_layer(root: Path, *, dry: bool) -> list[str]:
    """Return a warning if the HA layer of root failover stays out of date; the other nodes' images do not wait for it."""
    try:
        names = enable.renew_layer(root, dry=dry)
    except Error as problem:
        return [f"/{LAYER}: not renewed: {problem}"]
    return [f"/{LAYER}: out of date ({names}); run ssi-ksync --build"] if names and dry else []


def _report(warnings: Sequence[str], changes: TftpChanges, lines: Sequence[str], *, as_json: bool) -> None:
    if as_json:
        print(json.dumps({"stale": changes.stale, **asdict(changes), "warnings": list(warnings)}))
        return
    for line in [*(f"warning: {line}" for line in warnings), *lines]:
        print(line)
