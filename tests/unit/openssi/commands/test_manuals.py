"""The manual pages and the parsers name the same options."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.tools import ROOT, STUBS

from openssi.commands.completions import stub_table

ALIASES = {"openssi-config-node": "ssi-addnode"}
_TERM = re.compile(r"^(\*\*\\?-.*)\n: ", re.MULTILINE)
_OPTION = re.compile(r"\*\*\\?(-[-\w]+)\*\*")


def manual(command: str) -> str:
    (path,) = (ROOT / "docs/man").glob(f"{ALIASES.get(command, command)}.[0-9].md")
    return path.read_text()


@pytest.mark.parametrize("stub", STUBS, ids=lambda stub: stub.name)
def test_the_manual_documents_the_options_of_the_parser_and_no_other(stub: Path) -> None:
    documented = {option for term in _TERM.findall(manual(stub.name)) for option in _OPTION.findall(term)}
    assert documented == set(stub_table(stub).options)


@pytest.mark.parametrize("stub", STUBS, ids=lambda stub: stub.name)
def test_the_synopsis_names_only_options_of_the_parser(stub: Path) -> None:
    synopsis = manual(stub.name).partition("# SYNOPSIS")[2].partition("\n# ")[0]
    assert set(_OPTION.findall(synopsis)) <= set(stub_table(stub).options)


def test_two_hyphens_are_escaped_where_pandoc_makes_a_dash_of_them() -> None:
    for path in (ROOT / "docs/man").glob("*.md"):
        text = "\n".join(line for line in path.read_text().splitlines() if not line.startswith("    "))
        assert re.findall(r"(?<![\\-])--\w", text) == [], path.name
