"""The parser of every command: options in one style, from which help, completions and manual pages are checked.

The metavar of an argument decides which words a shell completes: NODE, PATH, FILE, DIRECTORY, UNIT, KERNEL, COMMAND, or
words such as ``yes|no``; anything else is typed by hand.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from importlib import import_module
from typing import Any, NoReturn

import openssi

DRY_RUN = "show the changes, write nothing"


class Parser(argparse.ArgumentParser):
    """A parser whose usage errors are one line on stderr, with exit status 2."""

    def error(self, message: str) -> NoReturn:
        """Print ``message`` and exit with status 2."""
        line = re.sub(r"invalid (?:int|float) value: (.*)", r"\1: expected a number", " ".join(message.split()))
        self.exit(2, f"{self.prog}: error: {line} (see {self.prog} --help)\n")


class _Verbose(argparse.Action):
    """Print the commands that run from now on."""

    def __init__(self, option_strings: Sequence[str], dest: str, **settings: Any) -> None:
        super().__init__(option_strings, dest, nargs=0, default=False, **settings)

    def __call__(self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, *_: object) -> None:
        from openssi.core import run  # imports subprocess and logging, which quick commands need not load

        setattr(namespace, self.dest, True)
        run.show_commands()


def make_parser(
    name: str,
    description: str,
    *,
    reports: bool = False,
    writes: bool = False,
    asks: bool = False,
    verbose: bool = True,
    short_help: bool = True,
    epilog: str | None = None,
) -> Parser:
    """Return the parser of the command ``name``, with the options that all commands share.

    A command that ``reports`` has --json, one that ``writes`` --dry-run, one that ``asks`` --yes. ``verbose`` and
    ``short_help`` are False where -v or -h means something else to the command.
    """
    parser = Parser(
        prog=name,
        description=description,
        epilog=epilog,
        add_help=False,
        # Without a width each option would ask for the terminal's.
        formatter_class=lambda prog: argparse.HelpFormatter(prog, width=100),
    )
    common = parser.add_argument_group("options of all commands")
    if reports:
        common.add_argument("--json", action="store_true", help="print JSON, for programs")
    if writes:
        common.add_argument("--dry-run", action="store_true", help=DRY_RUN)
    if asks:
        common.add_argument("--yes", action="store_true", help="ask nothing")
    if verbose:
        common.add_argument("-v", "--verbose", action=_Verbose, help="print each command that is run on stderr")
    common.add_argument(
        "--version", action="version", version=f"{name} (OpenSSI) {openssi.__version__}", help="print the version"
    )
    common.add_argument(*(["-h"] if short_help else []), "--help", action="help", help="print this help")
    return parser


def add_node_sets(parser: Parser, *names: str) -> None:
    """Add -w, also by other ``names``, and -x, which choose nodes: for node_sets.choose_nodes()."""
    parser.add_argument(
        "-w", "--nodes", *names, metavar="NODE", action="append", default=[],
        help="these nodes: a set such as 2-5,9 or earth,mars or @down; may be repeated",
    )  # fmt: skip
    parser.add_argument(
        "-x", "--exclude", metavar="NODE", action="append", default=[], help="not these; may be repeated"
    )


def command_words(parser: Parser, words: Sequence[str]) -> list[str]:
    """Return the command to run, ``--`` before it removed; without a command the usage error."""
    command = list(words[1:] if words[:1] == ["--"] else words)
    if not command:
        parser.error("expected a command to run")
    return command


def load_parser(module: str) -> Parser:
    """Return the parser of the command in ``openssi.commands.<module>``."""
    parser: Parser = import_module(f"openssi.commands.{module}")._parser()
    return parser
