"""Completions for bash, generated from the parsers when the packages are built: completions DIRECTORY STUB...

A STUB is a file of node/PACKAGE/usr/bin or sbin; its completion is written to DIRECTORY under its name.
"""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path

from openssi.commands.parsers import load_parser
from openssi.core import run

_MODULE = re.compile(r"^from openssi\.commands\.(\w+) import main$", re.MULTILINE)
_OPTION_LINE = re.compile(r"^  (-\S+(?:, -\S+)*)(?:  |$)", re.MULTILINE)
# Metavars that completions.bash knows; a metavar of small letters, or of one capital, is a word to type.
_KINDS = ("NODE", "PATH", "FILE", "DEVICE", "DIRECTORY", "UNIT", "KERNEL", "COMMAND")
_WORD = re.compile(r"[a-z0-9]+|[A-Z]")
_TYPED = "-"  # a value that nothing is offered for


@dataclass(frozen=True)
class CompletionTable:
    """The words that can follow a command: its options, the kinds of their values and of its operands (the last one may repeat)."""

    options: tuple[str, ...]
    values: dict[str, str]
    operands: tuple[str, ...]
    repeats: bool = False


def value_kinds(metavar: str) -> str:
    """Return the kinds and words in ``metavar`` such as ``DEVICE|none``, between blanks; ``-`` for none."""
    alternatives = re.sub(r"\[.*\]", "", metavar).split("|")
    number = len(alternatives) == 1  # a lone capital is a number
    kinds = [word for word in alternatives if word in _KINDS or (_WORD.fullmatch(word) and not number)]
    return " ".join(kinds) or _TYPED


def parser_table(parser: argparse.ArgumentParser) -> CompletionTable:
    """Return the table of a command that has a parser."""
    options: list[str] = []
    values: dict[str, str] = {}
    operands: list[str] = []
    repeats = False
    for action in parser._actions:
        kinds = " ".join(map(str, action.choices)) if action.choices else value_kinds(str(action.metavar or ""))
        options += action.option_strings
        if not action.option_strings:
            operands.append(kinds)
            repeats = action.nargs in ("+", "*")
        elif action.nargs is None:
            values.update(dict.fromkeys(action.option_strings, kinds))
    return CompletionTable(tuple(sorted(options)), values, tuple(operands), repeats)


def help_table(text: str) -> CompletionTable:
    """Return the table of a command without a parser, from its --help: usage line and option lines."""
    options = [option for match in _OPTION_LINE.finditer(text) for option in match[1].split(", ")]
    usage = re.sub(r"\[-[^]]*\]", "", text.partition("\n")[0].partition(":")[2])
    operands = [value_kinds(word.strip("[].")) for word in usage.split()[1:]]
    return CompletionTable(tuple(sorted(options)), {}, tuple(operands))


def stub_table(stub: Path) -> CompletionTable:
    """Return the table of the command in the file ``stub``."""
    match = _MODULE.search(stub.read_text())
    if match:
        return parser_table(load_parser(match[1]))
    return help_table(run.output([stub.absolute(), "--help"]).decode())


def completion_text(name: str, table: CompletionTable) -> str:
    """Return the completion file of the command ``name``."""
    common = (resources.files("openssi.commands") / "completions.bash").read_text()
    return common + "".join(f"{line}\n" for line in _table_lines(name, table))


def _table_lines(name: str, table: CompletionTable) -> Iterator[str]:
    function = f"_openssi_{name.replace('-', '_')}"
    last = table.operands[-1] if table.repeats else ""
    yield f"{function}() {{"
    yield f'    local options="{" ".join(table.options)}" last="{last}"'
    yield f"    local operands=({' '.join(_quoted(kinds) for kinds in table.operands)})"
    yield f"    local -A values=({' '.join(f'[{option}]={_quoted(kinds)}' for option, kinds in table.values.items())})"
    yield "    _openssi_complete"
    yield "}"
    yield f"complete -F {function} {name}"


def _quoted(kinds: str) -> str:
    return f'"{kinds}"'


def main(argv: Sequence[str]) -> int:
    """Write a completion file for each stub."""
    parser = argparse.ArgumentParser(prog="completions")
    parser.add_argument("directory", type=Path)
    parser.add_argument("stub", nargs="+", type=Path)
    options = parser.parse_args(argv)
    options.directory.mkdir(parents=True, exist_ok=True)
    for stub in options.stub:
        text = completion_text(stub.name, stub_table(stub))
        (options.directory / stub.name).write_text(text)
    return 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
