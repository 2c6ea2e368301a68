"""loadlevel: print or change which nodes place programs on others, and which take them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import placement
from openssi.cluster.membership import load_figures, node_sets
from openssi.cluster.provision import dry_runs
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.core.errors import Error

_ACTIONS = {
    "on": "place programs on other nodes",
    "off": "place none",
    "accept": "take programs from other nodes",
    "refuse": "take none",
}


def _parser() -> Parser:
    parser = make_parser(
        "loadlevel",
        "Print or change which nodes place programs on others, and which take them; this node without -a or -w.",
        reports=True,
        writes=True,
        epilog=f"actions: {'; '.join(f'{name}: {text}' for name, text in _ACTIONS.items())}",
    )
    parser.add_argument("-a", "--all", action="store_true", help="all nodes; on, off: also those that are added later")
    add_node_sets(parser)
    parser.add_argument("action", nargs="?", choices=tuple(_ACTIONS), help="without one, print the state")
    return parser


def main(argv: Sequence[str]) -> int:
    """Change the settings, or print a line for each node."""
    parser = _parser()
    options = parser.parse_args(argv)
    if options.all and (options.nodes or options.exclude):
        parser.error("--all: not allowed with --nodes or --exclude")
    root = root_directory()
    cluster = configuration.load_cluster(root)
    everyone = [node.number for node in cluster.nodes]
    own = configuration.this_node_number(root)
    default = everyone if options.all or not options.action else [own] if own else []
    numbers = node_sets.choose_nodes(cluster, options.nodes, options.exclude, default)
    if not numbers:
        raise Error("no node is chosen", hint="-w NODE or -a; without them this machine must be a node that runs")
    if options.action:
        with nullcontext() if options.dry_run else configuration.lock_cluster(root):
            old = placement.read_loadlevel_settings(root)
            new = change_settings(old, options.action, numbers, everyone, later=options.all)
            if options.dry_run:
                lines = dry_runs.settings_difference(root, placement.SETTINGS, new.text)
                print("\n".join(lines or ["nothing changes"]))
                return 0
            placement.write_loadlevel_settings(root, new)
    return _print_state(root, numbers, as_json=options.json)


def change_settings(
    settings: placement.LoadlevelSettings, action: str, numbers: Sequence[int], everyone: Sequence[int], *, later: bool
) -> placement.LoadlevelSettings:
    """Return ``settings`` after ``action`` for ``numbers``; with ``later`` for nodes that will be added, too."""
    if action in ("accept", "refuse"):
        others = set(settings.refuse) - set(numbers)
        return replace(settings, refuse=tuple(sorted(others | (set(numbers) if action == "refuse" else set()))))
    if later:
        return replace(settings, on=action == "on", off=())
    if action == "off" and not settings.on:
        return settings
    off = set(settings.off) if settings.on else set(everyone)
    off = off - set(numbers) if action == "on" else off | set(numbers)
    return replace(settings, on=True, off=tuple(sorted(off)))


def _print_state(root: Path, numbers: Sequence[int], *, as_json: bool) -> int:
    settings, loads = placement.read_loadlevel_settings(root), load_figures.read_loads(root)
    records = [
        {
            "number": number,
            "places": settings.levels(number),
            "takes": number not in settings.refuse,
            "pressure": loads[number].pressure if number in loads else None,
        }
        for number in numbers
    ]
    if as_json:
        print(json.dumps(records))
        return 0
    for record in records:
        pressure = record["pressure"]
        print(
            f"{record['number']}: {'on' if record['places'] else 'off'}, {'accepts' if record['takes'] else 'refuses'} programs"
            f" of others, pressure {'unknown' if pressure is None else f'{pressure:.0%}'}"
        )
    return 0
