"""Each unit test is at the place of its module in src, and no test takes anything from another test's module."""

from __future__ import annotations

import ast
from pathlib import Path

from support.toolchain.sources import list_imports
from support.tools import ROOT

_TESTS = ROOT / "tests"


def misplaced(path: Path, modules: dict[str, set[Path]]) -> str | None:
    """Return the fault in the place of the unit test ``path``, relative to tests/unit; ``modules`` gives packages by name."""
    packages = modules.get(path.stem.removeprefix("test_"), set())
    if packages and path.parent not in packages:
        return f"{path}: its module is in {', '.join(map(str, sorted(packages)))}"
    if not packages and path.parent not in set().union(*modules.values()):
        return f"{path}: no such package in src"
    return None


def _packages_by_module() -> dict[str, set[Path]]:
    result: dict[str, set[Path]] = {}
    for path in (ROOT / "src").rglob("*.py"):
        result.setdefault(path.stem, set()).add(path.parent.relative_to(ROOT / "src"))
    return result


def test_a_unit_test_is_at_the_place_of_its_module() -> None:
    tests = [path.relative_to(_TESTS / "unit") for path in sorted((_TESTS / "unit").glob("openssi*/**/test_*.py"))]
    assert len(tests) > 40
    modules = _packages_by_module()
    assert [fault for path in tests if (fault := misplaced(path, modules))] == []


def test_a_test_at_another_place_is_found() -> None:
    modules = {"base": {Path("house/rooms")}, "__init__": {Path("house"), Path("house/rooms")}}
    assert misplaced(Path("house/rooms/test_base.py"), modules) is None
    assert misplaced(Path("house/rooms/test_all_of_them.py"), modules) is None
    assert misplaced(Path("house/test_base.py"), modules) == "house/test_base.py: its module is in house/rooms"
    assert misplaced(Path("house/attic/test_all.py"), modules) == "house/attic/test_all.py: no such package in src"


def test_helpers_come_from_support_alone() -> None:
    imports = [
        f"{path.relative_to(ROOT)}:{node.lineno}: {name}"
        for path in sorted(_TESTS.rglob("*.py"))
        for node in list_imports(path)
        for name in ([node.module or ""] if isinstance(node, ast.ImportFrom) else [alias.name for alias in node.names])
        if name.partition(".")[0] in ("tests", "unit", "integration", "boot") or name.rpartition(".")[2] == "conftest"
    ]
    assert imports == []
