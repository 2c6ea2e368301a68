"""Python programs inside strings and in debian/rules, which neither mypy nor ruff reads: their names of ours exist."""

import ast
import importlib
import re
from collections.abc import Iterator
from pathlib import Path

from support.toolchain.sources import parse_source

ROOT = Path(__file__).resolve().parents[2]


def programs() -> Iterator[tuple[str, str]]:
    for path in sorted((ROOT / "src").rglob("*.py")):
        for node in ast.walk(parse_source(path)):
            text = node.value if isinstance(node, ast.Constant) else None
            if isinstance(text, str) and re.search(r"^from openssi", text, re.MULTILINE):
                yield f"{path.relative_to(ROOT)}:{node.lineno}", text  # type: ignore[attr-defined]
    rules = re.sub(r"\\\n\s*", "", (ROOT / "debian/rules").read_text())
    for text in re.findall(r"python3 [^\n']*-c '([^']*)'", rules):
        yield "debian/rules", text


def test_programs_in_text_use_names_that_exist() -> None:
    places = set()
    for place, text in programs():
        places.add(place.partition(":")[0])
        check_names(place, text)
    assert {"debian/rules", "src/openssi_build/bench/initrd_speed.py"} <= places


def check_names(place: str, text: str) -> None:
    tree = ast.parse(text)
    modules = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and node.module and node.module.startswith("openssi"):
            for alias in node.names:
                module = importlib.import_module(node.module)
                if not hasattr(module, alias.name):
                    importlib.import_module(f"{node.module}.{alias.name}")
                modules[alias.name] = getattr(module, alias.name)
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in modules:
            assert hasattr(modules[node.value.id], node.attr), f"{place}: {node.value.id}.{node.attr}"
