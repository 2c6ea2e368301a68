"""mkinitrd: make, list, explain and try the initrd of netbooted nodes."""

from __future__ import annotations

import argparse
import json
import os
import stat
import sys
from collections.abc import Sequence
from pathlib import Path

from openssi.commands import root_directory
from openssi.commands.parsers import DRY_RUN, Parser, make_parser
from openssi.core import files
from openssi.core.errors import Error, file_error
from openssi.initrd import installed_images
from openssi.initrd.formats import codecs
from openssi.initrd.image_settings import ImageSettings, read_image_settings
from openssi.kernel.modules import Modules, find_kernel_modules


def _parser() -> Parser:
    parser = make_parser("mkinitrd", "Make the initrd of nodes that boot from the network.", reports=True)
    parser.add_argument("version", nargs="?", metavar="KERNEL-VERSION", help="default: the running kernel")
    parser.add_argument("-k", "--kernel", metavar="VERSION", help="the same, as an option")
    parser.add_argument("-a", "--all", action="store_true", help="make the image of each installed kernel")
    parser.add_argument("-o", "--output", type=Path, metavar="FILE", help="default: /boot/openssi-initrd.img-VERSION")
    parser.add_argument("-d", "--config", type=Path, metavar="DIRECTORY", help="default: /etc/mkinitrd")
    parser.add_argument("-c", "--compress", metavar="zstd|gzip|xz|lz4|none", help="of the image (default: zstd)")
    parser.add_argument("--microcode", action="append", default=[], metavar="FILE", help="put this archive first")
    parser.add_argument("--overlay", action="append", default=[], metavar="FILE", help="append this archive")
    parser.add_argument("--strict", action="store_true", help="missing firmware is an error")
    parser.add_argument("-n", "--dry-run", action="store_true", help=DRY_RUN)
    parser.add_argument("-q", "--quiet", action="store_true", help="print nothing but warnings and errors")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--report", action="store_true", help="print the content of the image, with the reasons")
    mode.add_argument("--list", type=Path, metavar="FILE", help="list the files of any initrd")
    mode.add_argument(
        "--list-drivers", nargs="?", const="", metavar="ID|NAME", help="list the kernel's network drivers"
    )
    mode.add_argument("--verify", action="store_true", help="boot the image in qemu with each NIC model")
    return parser


def main(argv: Sequence[str]) -> int:
    """Make, list or verify an image; return 1 when a card gets no lease."""
    options = _parser().parse_args(argv)
    if options.list:
        return _list(options.list, as_json=options.json)
    root = root_directory()
    if options.version and options.kernel and options.version != options.kernel:
        raise Error(f"two kernels: {options.version} and --kernel {options.kernel}", hint="name one")
    version = options.version or options.kernel
    if options.all:
        if version or options.output or options.report or options.verify or options.list_drivers is not None:
            raise Error("--all: not allowed with a kernel, --output or another action", hint="leave one out")
        return _make_all(options, root)
    version = version or os.uname().release
    kernel = find_kernel_modules(root, version)
    if options.list_drivers is not None:
        from openssi.kernel.network_drivers import format_network_drivers

        print(format_network_drivers(kernel, options.list_drivers, as_json=options.json))
        return 0
    output = options.output or installed_images.image_path(root, version)
    if options.verify:
        return _verify(root, kernel, output, as_json=options.json)
    _make(options, root, kernel, output, options.config or root / installed_images.CONFIGURATION)
    if not options.output and not options.quiet:
        for problem in installed_images.list_image_problems(root, without=output):
            print(f"mkinitrd: warning: {problem}", file=sys.stderr)
    return 0


def _make_all(options: argparse.Namespace, root: Path) -> int:
    """Make each image that this machine should have.

    A failed image is reported and left unchanged; the others are still made.
    """
    status = 0
    for version, output, configuration in installed_images.list_images(root):
        replacement = options.config if configuration == root / installed_images.CONFIGURATION else None
        try:
            _make(options, root, find_kernel_modules(root, version), output, replacement or configuration)
        except (Error, OSError) as problem:
            reason = file_error(problem) if isinstance(problem, OSError) else problem
            state = "not changed" if output.exists() else "not made"
            print(f"mkinitrd: error: {output}: {state}: {reason}", file=sys.stderr)
            status = 1
    return status


def _settings(options: argparse.Namespace, configuration: Path) -> ImageSettings:
    """Return the settings of mkinitrd.conf with the options of this call in their place."""
    settings = read_image_settings(configuration)
    if options.compress:
        if options.compress not in codecs.CODECS:
            raise Error(f"--compress {options.compress}: expected one of {', '.join(codecs.CODECS)}")
        settings = settings._replace(compress=options.compress)
    for name in (*options.microcode, *options.overlay):
        if not Path(name).is_file():
            raise Error(f"{name}: no such file", hint="expected a cpio archive")
    return settings._replace(
        strict=options.strict or settings.strict,
        microcode=tuple(options.microcode) or settings.microcode,
        overlays=(*settings.overlays, *options.overlay),
    )


def _make(options: argparse.Namespace, root: Path, kernel: Modules, output: Path, configuration: Path) -> None:
    from openssi.initrd import report

    if not output.parent.is_dir():
        raise Error(f"{output}: no directory {output.parent}")
    result = installed_images.pack_image(root, kernel, configuration, _settings(options, configuration))
    content, size = result.content, sum(map(len, result.pieces))
    for note in result.notes:
        _say(options, f"mkinitrd: {note}")
    lines = []
    if options.dry_run:
        old = output.read_bytes() if output.exists() else b""
        new = result.image
        changed = old != new
        lines = [] if options.report else report.compare_image_files(old, new, str(output))
    else:
        changed = files.write_if_changed(output, result.pieces)
    # Hooks of packages call --all several times in a row.
    for line in (*result.warnings, *result.lacking) if not options.all or changed else ():
        print(f"mkinitrd: warning: {line}", file=sys.stderr)
    if options.report:
        data = json.dumps(report.summarize_initrd(content, size), indent=2) if options.json else None
        print(data or "\n".join(report.initrd_report_lines(content, size)))
    elif options.json:
        record = {"image": str(output), "size": size}
        print(json.dumps(record | ({"difference": lines} if options.dry_run else {})))
    for line in lines:
        _say(options, line)
    verb = "nothing changes in" if not changed else "would write" if options.dry_run else "wrote"
    _say(options, f"mkinitrd: {verb} {output}: {len(content.modules)} modules, {size:,} bytes")


def _say(options: argparse.Namespace, line: str) -> None:
    if not options.quiet and not options.json:
        print(line)


def _list(path: Path, *, as_json: bool) -> int:
    from openssi.initrd import report

    try:
        image = path.read_bytes()
    except OSError as problem:
        raise Error(f"{path}: {problem.strerror}", hint=codecs.BOOT_IMAGE_HINT) from None
    if as_json:
        print(json.dumps([_archive_record(segment) for segment in codecs.read_segments(image, str(path))]))
        return 0
    for line in report.list_initrd_files(image, str(path)):
        print(line)
    return 0


def _archive_record(segment: codecs.Segment) -> dict[str, object]:
    entries = [
        {"name": entry.name, "mode": stat.filemode(entry.mode), "size": len(entry.content)}
        | ({"target": entry.content.decode("utf-8", "replace")} if stat.S_ISLNK(entry.mode) else {})
        for entry in segment.entries
    ]
    return {"codec": segment.codec, "size": segment.size, "entries": entries}


def _verify(root: Path, kernel: Modules, image: Path, *, as_json: bool) -> int:
    from openssi.initrd import trial_boot

    if not image.is_file():
        raise Error(f"{image}: no such image", hint="make it first, without --verify")
    module_names = {
        Path(entry.name).name.partition(".ko")[0].replace("-", "_")
        for segment in codecs.read_segments(image.read_bytes(), str(image))
        for entry in segment.entries
        if ".ko" in entry.name
    }
    results = []
    for result in trial_boot.boot_with_each_card(root / f"boot/vmlinuz-{kernel.version}", image, module_names):
        results.append(result)
        if not as_json:
            print(f"{result.card:<16} {result.module:<12} {'lease' if result.lease else 'FAILED'} {result.seconds:6.1f} s"
                  f"{'  ' + result.words if result.words else ''}", flush=True)  # fmt: skip
    if as_json:
        print(json.dumps([result.data() for result in results], indent=2))
    if not results:
        raise Error(f"{image}: qemu emulates no NIC that it has a driver for")
    return 0 if all(result.lease for result in results) else 1
