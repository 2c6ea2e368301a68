"""onall: run a command on every node that is UP, or on a set of nodes."""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Sequence
from itertools import zip_longest

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import UNREACHED, NodeResult
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, add_node_sets, command_words, make_parser
from openssi.core.errors import Error


def _parser() -> Parser:
    parser = make_parser(
        "onall",
        "Run a command on every node that is UP, or on a set of nodes, all at once. Each line is printed as it comes, "
        "after the number of its node.",
        reports=True,
        epilog="exit status: 0, or the number of the first node where the command failed",
    )
    add_node_sets(parser)
    parser.add_argument("--others", action="store_true", help="not on this node; so is -x without a set of nodes")
    parser.add_argument(
        "-b", "--fold", action="store_true", help="print at the end, nodes with the same output together"
    )
    parser.add_argument("-p", "--pin", action="store_true", help="ignored; accepted for old scripts")
    parser.add_argument("-t", "--timeout", type=float, metavar="SECONDS", help="stop the command after this time")
    parser.add_argument("command", metavar="COMMAND", nargs=argparse.REMAINDER, help="the command with its arguments")
    return parser


def _spell_others(parser: Parser, argv: Sequence[str]) -> list[str]:
    """Return ``argv`` with --others for each -x before the command that no set of nodes follows."""
    words: list[str] = []
    for word, following in zip_longest(argv, argv[1:], fillvalue=""):
        bundle = re.fullmatch(r"-p?x=?(.*)", word)  # -p is ignored
        if bundle and not parser.parse_known_args(words)[0].command and not _is_node_set(bundle[1] or following):
            words += ["--others", f"-{bundle[1]}"] if bundle[1] else ["--others"]
        else:
            words.append(word)
    return words


def _is_node_set(word: str) -> bool:
    """Return True if ``word`` is a set of this cluster's nodes, or a wrong one that is no command either, such as 99."""
    if re.fullmatch(r"[0-9][-0-9./]*|node[0-9]+|[^/]*[@,][^/]*", word):
        return True
    cluster = configuration.load_cluster(root_directory())
    try:
        return bool(node_sets.find_nodes(cluster, word))
    except Error:
        return False


def main(argv: Sequence[str]) -> int:
    """Run the command on the nodes; return 0 when it succeeded on all, else the lowest node on which it failed."""
    parser = _parser()
    options = parser.parse_args(_spell_others(parser, argv))
    words = command_words(parser, options.command)
    cluster = configuration.load_cluster(root_directory())
    living_numbers = node_sets.living_nodes(cluster)
    targets = node_sets.choose_nodes(cluster, options.nodes, options.exclude, living_numbers)
    if options.others:
        targets = [number for number in targets if number != configuration.this_node_number(cluster.root)]
    errors: dict[int, list[bytes]] = {}

    def hear(number: int, line: bytes, is_error: bool) -> None:
        if is_error:
            errors.setdefault(number, []).append(line + b"\n")
        if not options.json and (is_error or not options.fold):
            stream = sys.stderr.buffer if is_error else sys.stdout.buffer
            stream.write(b"%d: %s\n" % (number, line))
            stream.flush()

    answers = parallel_commands.run_on_nodes(
        set(targets) & set(living_numbers), words, timeout=options.timeout, hear=hear
    )
    answers += [NodeResult(number, UNREACHED, b"") for number in targets if number not in living_numbers]
    answers.sort(key=lambda answer: answer.number)
    if options.json:
        print(json.dumps([answer_record(answer, b"".join(errors.get(answer.number, []))) for answer in answers]))
    elif options.fold:
        sys.stdout.buffer.write(fold_output(answers))
    sys.stdout.flush()
    failed = [answer for answer in answers if answer.status != 0]
    for line in failure_lines(failed):
        print(f"onall: {line}", file=sys.stderr)
    return failed[0].number if failed else 0


def answer_record(answer: NodeResult, errors: bytes) -> dict[str, object]:
    """Return number, exit status, output and errors of one node."""
    return {
        "number": answer.number,
        "status": answer.status,
        "output": answer.output.decode(errors="replace"),
        "errors": errors.decode(errors="replace"),
    }


def fold_output(answers: Sequence[NodeResult]) -> bytes:
    """Return the output of all: under a line that names the nodes, equal outputs once; nothing for silent nodes."""
    parts = []
    for numbers, text in remote_commands.fold_results(answers):
        if text:
            heading = f"--- node{'s' if len(numbers) > 1 else ''} {remote_commands.format_ranges(numbers)}\n"
            parts.append(heading.encode() + text + (b"" if text.endswith(b"\n") else b"\n"))
    return b"".join(parts)


def failure_lines(failed: Sequence[NodeResult]) -> list[str]:
    """Return a line for each exit status other than 0, with the nodes that had it."""
    statuses: dict[int, list[int]] = {}
    for answer in failed:
        statuses.setdefault(answer.status, []).append(answer.number)
    words = {UNREACHED: "not reached, stopped, or exit status 255"}
    return [
        f"{words.get(code, f'exit status {code}')}: {remote_commands.format_ranges(numbers)}"
        for code, numbers in sorted(statuses.items())
    ]
