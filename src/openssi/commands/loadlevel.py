"""loadlevel: print or change which nodes place programs on others, and which take them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

from openssi.cluster.config import configuration
from openssi.cluster.loadlevel import moves, placement
from openssi.cluster.membership import load_figures, node_sets
from openssi.cluster.provision import dry_runs
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, make_parser
from openssi.core.errors import Error

_SHOWN_MOVES = 10
_ACTIONS = {
    "on": "place programs on other nodes",
    "off": "place none",
    "accept": "take programs from other nodes",
    "refuse": "take none",
    "migrate": "move running programs, too, in the whole cluster",
    "no-migrate": "move none",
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
    if options.action in ("migrate", "no-migrate") and (options.nodes or options.exclude):
        parser.error(f"{options.action}: is for the whole cluster; off and refuse leave nodes out")
    if options.action == "migrate" and not (root / moves.COMMAND).exists():
        raise Error("running programs cannot move without openssi-migrate", hint="apt install openssi-migrate")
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
    if action in ("migrate", "no-migrate"):
        return replace(settings, migrate=action == "migrate")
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
    history = moves.read_moves(root)
    records: list[dict[str, Any]] = [
        {
            "number": number,
            "places": settings.levels(number),
            "takes": number not in settings.refuse,
            "pressure": loads[number].pressure if number in loads else None,
        }
        for number in numbers
    ]
    if (root / moves.COMMAND).exists():
        for number, record in zip(numbers, records, strict=True):
            record["migrates"] = settings.migrate and settings.levels(number)
            record["moves"] = [move.as_json() for move in history if move.source == number]
    if as_json:
        print(json.dumps(records))
        return 0
    for record in records:
        pressure = record["pressure"]
        print(
            f"{record['number']}: {'on' if record['places'] else 'off'}, {'accepts' if record['takes'] else 'refuses'} programs"
            f" of others, pressure {'unknown' if pressure is None else f'{pressure:.0%}'}"
        )
    if settings.migrate:
        print(f"running programs move, too, after {settings.migrate_after_s} s")
    for move in [move for move in history if {move.source, move.target} & set(numbers)][-_SHOWN_MOVES:]:
        print(move.line)
    return 0
