"""ssi-kernel: print and choose the kernel, boot image and kernel arguments of all nodes, or of some."""

from __future__ import annotations

import argparse
import json
from collections.abc import Sequence
from dataclasses import asdict, replace

from openssi.cluster.boot import boot_services, kernel_choice, localboot
from openssi.cluster.boot.kernel_choice import KernelChoice, KernelChoices, KernelSettings
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership import node_sets
from openssi.cluster.provision import dry_runs
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.core.errors import Error
from openssi.netboot import kernel_images


def _parser() -> Parser:
    parser = make_parser(
        "ssi-kernel",
        "Print or choose the kernel that all nodes boot, or some of them.",
        reports=True,
        writes=True,
    )
    add_node_sets(parser)
    parser.add_argument("--arguments", metavar="WORDS", help="kernel arguments, after those of ssi-create")
    parser.add_argument(
        "action", nargs="?", choices=("list", "set", "reset", "back"), default="list", help="default: list"
    )
    parser.add_argument(
        "kernel", metavar="KERNEL", nargs="?", help="as list prints it, or a package whose updates nodes follow"
    )
    return parser


def main(argv: Sequence[str]) -> int:
    """List the kernels, or change the choice and update what nodes boot from."""
    parser = _parser()
    options = parser.parse_intermixed_args(argv)
    _check_words(parser, options)
    root = root_directory()
    if options.action == "list":
        _list(configuration.load_cluster(root), as_json=options.json)
        return 0
    if options.dry_run:
        cluster = configuration.load_cluster(root)
        lines = dry_runs.boot_difference(cluster, _changed_settings(cluster, options))
        print("\n".join([*lines, *localboot.list_device_updates(cluster)] if lines else ["nothing changes"]))
        return 0
    moved: list[str] = []

    def say(line: str) -> None:
        print(line, flush=True)  # at once: after a failure, back would choose the other kernel again
        moved.append(line)

    with configuration.lock_cluster(root):
        cluster = configuration.load_cluster(root)
        changes = boot_services.sync_boot_server(cluster, _changed_settings(cluster, options), say=say)
    devices = localboot.sync_boot_devices(root)
    lines = list(devices.lines)
    if changes.stale:
        lines.append("Nodes that are up follow when they boot next: ssi-shutdown --rolling, or --rolling -w NODES")
    if lines or not moved:
        print("\n".join(lines or ["nothing changed"]))
    devices.require_written()
    return 0


def _check_words(parser: Parser, options: argparse.Namespace) -> None:
    """End with a usage error when the action has words that it does not take, or lacks some."""
    match options.action:
        case "set" if options.kernel is None and options.arguments is None:
            parser.error("set: expected KERNEL or --arguments")
        case "reset" if not options.nodes or options.kernel or options.arguments is not None:
            parser.error("reset: expected --nodes alone")
        case "list" | "back" if options.nodes or options.kernel or options.arguments is not None:
            parser.error(f"{options.action}: expected no more arguments")
    if options.exclude and not options.nodes:
        parser.error("--exclude: expected --nodes too")


def _changed_settings(cluster: Cluster, options: argparse.Namespace) -> KernelSettings:
    """Return the settings as the options ask for them; raises Error when a node or kernel does not exist."""
    images = kernel_images.find_kernel_images(cluster.root)
    packages = kernel_choice.read_package_kernels(cluster.root)
    settings = kernel_choice.current_settings(cluster, images)
    if options.action == "back":
        return settings.changed(kernel_choice.go_back(settings, packages))
    own = dict(settings.node)
    numbers = [str(number) for number in _chosen_nodes(cluster, options)]
    if options.action == "reset":
        return settings.changed(KernelChoices(settings.all, {n: own[n] for n in own if n not in numbers}))
    kernel = kernel_choice.parse_kernel_choice(options.kernel, images, packages) if options.kernel else None
    if kernel:
        _require_bootable(cluster, numbers, kernel)
    if not options.nodes:
        choices = KernelChoices(_merged(settings.all, kernel, options.arguments), own)
        return settings.changed(kernel_choice.without_trials(choices) if kernel else choices)
    own |= {number: _merged(own.get(number, KernelChoice()), kernel, options.arguments) for number in numbers}
    return settings.changed(KernelChoices(settings.all, own))


def _merged(old: KernelChoice, kernel: KernelChoice | None, arguments: str | None) -> KernelChoice:
    try:
        text = old.arguments if arguments is None else configuration.check_new_arguments(" ".join(arguments.split()))
        return replace(kernel or old, arguments=text)
    except ValueError as problem:
        raise Error(str(problem)) from None


def _require_bootable(cluster: Cluster, numbers: Sequence[str], choice: KernelChoice) -> None:
    """Raise Error for the image of the members of root failover, and for another second image on one of them."""
    variant, hint = choice.kernel.partition("@")[2], f"choose {choice.version}"
    if variant == failover_settings.VARIANT:
        raise Error(f"kernel {choice.kernel}: only for HA nodes, which use it automatically", hint=hint)
    for number in numbers:
        if variant and failover_settings.takes_part(cluster.root, cluster.node(int(number))):
            raise Error(f"node {number}: an HA node boots only the image with the HA runtime", hint=hint)


def _chosen_nodes(cluster: Cluster, options: argparse.Namespace) -> list[int]:
    """Return the chosen nodes, for set without an init node that boots from the root's disk; raises Error when none is left."""
    selection = node_sets.choose_nodes(cluster, options.nodes, options.exclude, [])
    # Its choice may be left from a time with root failover.
    with_init_node = options.action == "reset" or failover_settings.takes_part(cluster.root, cluster.init_node)
    first = None if with_init_node else cluster.init_node.number
    if selection == [first]:
        hint = "GRUB_DEFAULT in /etc/default/grub chooses its kernel"
        raise Error(f"node {first}: the init node; it boots from its own disk, by Debian's GRUB", hint=hint)
    if options.nodes and not selection:
        raise Error("no node is chosen", hint="ssi-kernel set KERNEL is for all nodes")
    return [number for number in selection if number != first]


def _list(cluster: Cluster, *, as_json: bool) -> None:
    """Print each kernel with the nodes that boot it, and the arguments."""
    try:
        images = kernel_images.find_kernel_images(cluster.root)
    except Error:
        if not kernel_choice.read_kernel_settings(cluster.root).all.kernel:
            raise
        images = []
    settings = kernel_choice.current_settings(cluster, images)
    present = [image.name for image in images]
    chosen_names = [choice.kernel for _, choice in settings.tables() if choice.kernel]
    followed = {choice.kernel: choice.package for _, choice in settings.tables() if choice.package}
    kernels = {name: _users(settings, name) for name in (*present, *chosen_names)}
    for node in cluster.nodes:
        if (old := localboot.read_outdated_kernel(cluster, node)) in kernels:
            kernels[old].append(f"node {node.number} (on its boot device, which ssi-ksync updates when the node is up)")
    if as_json:
        choices = {"all": settings.all, **settings.node}
        print(json.dumps({"kernels": kernels, "choices": {name: asdict(choice) for name, choice in choices.items()}}))
        return
    width = max(len(name) for name in kernels)
    for name, users in kernels.items():
        package = f"  (follows {followed[name]})" if name in followed else ""
        missing = "" if name in present else "  (no boot image)"
        print(f"{name.ljust(width)}  {', '.join(users)}{package}{missing}".rstrip())
    common = f"{derived_files.boot_network(cluster).arguments} {settings.all.arguments}".strip()
    print(f"arguments of all nodes: {common or 'none'}")
    for number, choice in settings.node.items():
        if choice.arguments:
            print(f"arguments of node {number}, after these: {choice.arguments}")


def _users(settings: KernelSettings, kernel: str) -> list[str]:
    """Return the nodes that boot ``kernel`` as texts: "all nodes", and nodes for which it was chosen."""
    common = ["all nodes"] if settings.all.kernel == kernel else []
    return common + [f"node {number}" for number, choice in settings.node.items() if choice.kernel == kernel]
