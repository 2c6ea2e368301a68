"""One name for one thing: modules, classes and public functions can be found by their names."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from support.sources import list_imports, parse_source
from support.tools import ROOT

_SOURCES = sorted((ROOT / "src").rglob("*.py"))


def _named(kind: type[ast.ClassDef | ast.FunctionDef], paths: Sequence[Path] = _SOURCES) -> Iterator[tuple[str, str]]:
    """Yield (name, place) of the definitions of this kind at the top of each module."""
    for path in paths:
        for statement in parse_source(path).body:
            if isinstance(statement, kind):
                yield statement.name, f"{path.relative_to(ROOT)}:{statement.lineno}"


def _twice(named: Iterator[tuple[str, str]]) -> dict[str, list[str]]:
    """Return the places of each name that is there twice, also where two names differ only by underscores."""
    places = defaultdict(list)
    for name, place in named:
        places[name.replace("_", "")].append(place)
    return {name: modules for name, modules in places.items() if len(modules) > 1}


def _modules() -> Iterator[tuple[str, str]]:
    for path in _SOURCES:
        package = path.name == "__init__.py"
        yield (path.parent if package else path).stem, str(path.relative_to(ROOT))


def test_no_two_modules_have_one_name() -> None:
    # "pool" and "pools" are one name to a reader. OpenSSI has always had a command `cluster`, and a command's module has its name.
    modules = ((name.removesuffix("s"), place) for name, place in _modules())
    assert _twice(modules) == {"cluster": ["src/openssi/cluster/__init__.py", "src/openssi/commands/cluster.py"]}


def test_no_function_has_the_name_of_another_module() -> None:
    modules = {name for name, place in _modules() if "/commands/" not in place}
    functions = [
        f"{place}: {name}"
        for name, place in _named(ast.FunctionDef)
        if name in modules and "/tasks/" not in place and Path(place.partition(":")[0]).stem != name
    ]
    assert functions == []


def test_no_two_classes_have_one_name() -> None:
    assert _twice(_named(ast.ClassDef, [*_SOURCES, *(ROOT / "tests/support").glob("*.py")])) == {}


def test_no_import_alias_covers_a_name_up() -> None:
    aliases = [
        f"{path.relative_to(ROOT)}:{node.lineno}: {alias.name} as {alias.asname}"
        for path in [*_SOURCES, ROOT / "tasks.py", *sorted((ROOT / "tests").rglob("*.py"))]
        for node in list_imports(path)
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if alias.asname and node.module != "hypothesis"  # st is the name in its documentation
    ]
    assert aliases == []


def test_no_two_public_functions_have_one_name() -> None:
    # Every command has its main(), and a task's function has the task's name.
    functions = (
        (name, place)
        for name, place in _named(ast.FunctionDef)
        if name != "main" and not name.startswith("_") and "/tasks/" not in place
    )
    assert _twice(functions) == {}


def test_a_variable_is_a_noun() -> None:
    # Pronouns and participles say nothing of the value.
    vague = {"each", "found", "wanted", "what", "there", "said", "known", "kept", "made", "given"}
    variables = [
        f"{path.relative_to(ROOT)}:{line}: {name}"
        for path in _SOURCES
        for line, name in _variables(path)
        if name in vague
    ]
    assert variables == []


def _variables(path: Path) -> Iterator[tuple[int, str]]:
    """Yield line and name of each parameter and each assignment of a module."""
    for node in ast.walk(parse_source(path)):
        if isinstance(node, ast.arg):
            yield node.lineno, node.arg
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.lineno, node.id
