"""The syntax trees of our modules, parsed once for all tests that check them."""

from __future__ import annotations

import ast
from functools import cache
from pathlib import Path


@cache
def parse_source(path: Path) -> ast.Module:
    """Return the syntax tree of the module ``path``; the caller must not change it."""
    return ast.parse(path.read_bytes())


def list_imports(path: Path) -> list[ast.Import | ast.ImportFrom]:
    """Return the imports of the module ``path``, also those in functions."""
    statements: list[ast.AST] = [parse_source(path)]
    for statement in statements:  # ast.walk() would visit each expression too
        for field in ("body", "orelse", "finalbody", "handlers", "cases"):
            statements += getattr(statement, field, ())
    return [statement for statement in statements if isinstance(statement, ast.Import | ast.ImportFrom)]
