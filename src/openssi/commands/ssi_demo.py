"""ssi-demo: show what the cluster does, by its real commands."""

from __future__ import annotations

from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets, serf
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt, run
from openssi.core.errors import Error
from openssi.demo.acts import ACTS, Act
from openssi.demo.stage import Stage, open_stage

_HELD, _FAILED, _SKIPPED = "held", "failed", "skipped"


def _parser() -> Parser:
    parser = make_parser(
        "ssi-demo",
        "Show what the cluster does: type the real commands, check their results, and clean up.",
        epilog=f"acts: {'; '.join(f'{number}: {act.title}' for number, act in enumerate(ACTS, 1))}",
    )
    parser.add_argument("--unattended", action="store_true", help="wait for no key; exit with 0 only if every act held")
    parser.add_argument("acts", metavar="ACT", nargs="*", type=int, help=f"1 to {len(ACTS)}; default: all")
    return parser


def main(argv: Sequence[str]) -> int:
    """Play the acts; return 1 if one has failed, and 3 if an unattended one was skipped."""
    parser = _parser()
    options = parser.parse_intermixed_args(argv)
    numbers = sorted(set(options.acts)) or list(range(1, len(ACTS) + 1))
    if numbers[0] < 1 or numbers[-1] > len(ACTS):
        parser.error(f"ACT: expected 1 to {len(ACTS)}")
    if not options.unattended and not prompt.at_console():
        raise Error("no terminal to read keys from", hint="--unattended")
    root = root_directory()
    own = configuration.require_node_number(root)
    states = node_sets.read_states(configuration.load_cluster(root))
    others = [number for number, state in states.items() if state == serf.UP and number != own]
    if not others:
        raise Error("no other node is UP", hint="power one on, or add one: ssi-addnode")
    results: dict[str, list[int]] = {_HELD: [], _FAILED: [], _SKIPPED: []}
    with run.interrupted_by_signals(), open_stage(root, own, others, is_attended=not options.unattended) as stage:
        for number in numbers:
            if (result := _play(stage, number, ACTS[number - 1])) is None:
                break
            results[result].append(number)
        stage.say("; ".join(f"{word}: {' '.join(map(str, acts))}" for word, acts in results.items() if acts), "1")
    return 1 if results[_FAILED] else 3 if results[_SKIPPED] and options.unattended else 0


def _play(stage: Stage, number: int, act: Act) -> str | None:
    """Announce the act, play it, and return its result; None if the user has had enough."""
    stage.say(f"Act {number}: {act.title}", "1;36")
    stage.explain(act.announcement)
    if lacking := act.list_lacking(stage):
        stage.say(f"Skipped. It needs: {'; '.join(lacking)}", "33")
        result = _SKIPPED
    elif stage.is_attended and (key := stage.read_key("Enter starts it, s skips it, q quits.").lower()) in ("s", "q"):
        if key == "q":
            return None
        result = _SKIPPED
    else:
        try:
            with stage.scene():
                seen = act.play(stage)
            stage.say(f"It held: {seen}.", "32")
            result = _HELD
        except Error as problem:
            stage.say(f"It failed: {problem}.", "31")
            result = _FAILED
    stage.say("")
    return result
