"""The keys of what the commands and tasks of a tree print with --json, read from its source: most need a cluster to run."""

from __future__ import annotations

import ast
import inspect
import pkgutil
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from support.releases.offered_commands import Sections, load_tasks

# Records that are printed field by field, which the source does not show at that place.
RECORDS = {
    "command mkinitrd": ["openssi.initrd.trial_boot:TrialBoot", "openssi.kernel.network_drivers:NetworkDriver"],
    "command ssi-failover": ["openssi.cluster.failover_engine:EngineMember"],
    "command ssi-kernel": ["openssi.cluster.kernel_choice:KernelChoice"],
    "command ssi-ksync": ["openssi.netboot.sync:TftpChanges"],
    "command ssi-status": ["openssi.cluster.health:Problem"],
    "task doctor": ["openssi_build.dev.doctor:Finding"],
    "task nic-drivers": ["openssi.kernel.network_drivers:NetworkDriver"],
    "task nics": ["openssi_build.boot.network_cards:NetworkCard"],
    "task rebuild": ["openssi_build.rebuild.package_comparison:Verdict"],
}


@dataclass(frozen=True)
class _Function:
    module: Path
    node: ast.FunctionDef


class _Source:
    """The functions of a tree by name: a public one is the only one of its name, a private one is its module's."""

    def __init__(self, tree: Path) -> None:
        self.functions: dict[str, list[_Function]] = defaultdict(list)
        self._called: dict[_Function, list[_Function]] = {}
        self._tuples: dict[tuple[Path, str], ast.Tuple] = {}
        for path in tree.glob("src/**/*.py"):
            for node in ast.parse(path.read_text()).body:
                if isinstance(node, ast.FunctionDef):
                    self.functions[node.name].append(_Function(path, node))
                elif isinstance(node, ast.Assign) and isinstance(node.value, ast.Tuple):
                    self._tuples[path, ast.unparse(node.targets[0])] = node.value

    def find_named(self, node: ast.AST, module: Path) -> list[_Function]:
        """Return the functions that ``node``, in ``module``, names."""
        name = node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""
        functions = self.functions.get(name, [])
        is_public = not name.startswith("_") and name != "main"
        others = [one for one in functions if is_public and one.module.parent.name != "tasks"]
        return [one for one in functions if one.module == module and isinstance(node, ast.Name)] or others

    def list_reached(self, start: _Function) -> set[_Function]:
        """Return ``start``, and all functions that it may call."""
        reached, pending = {start}, [start]
        while pending:
            function = pending.pop()
            if function not in self._called:
                nodes = ast.walk(function.node)
                self._called[function] = [one for node in nodes for one in self.find_named(node, function.module)]
            pending += set(self._called[function]) - reached
            reached.update(self._called[function])
        return reached

    def list_keys(self, value: ast.AST, function: _Function, seen: set[ast.AST]) -> Iterator[str]:
        """Yield the constant keys of the dictionaries that go into ``value``, through variables and calls."""
        for node in ast.walk(value):
            if node in seen:
                continue
            seen.add(node)
            if isinstance(node, ast.Dict):
                yield from (key.value for key in node.keys if isinstance(key, ast.Constant))
            elif isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store):
                yield from [node.slice.value] if isinstance(node.slice, ast.Constant) else []
            elif isinstance(node, ast.Subscript) and isinstance(node.value, ast.Dict):  # a table to look a value up
                seen.add(node.value)
            elif isinstance(node, ast.Call) and ast.unparse(node.func) == "zip":
                keys = self._tuples.get((function.module, ast.unparse(node.args[0])))
                yield from ast.literal_eval(keys) if keys else ()
            elif isinstance(node, ast.Call) and self.find_named(node.func, function.module):
                seen.update(part for argument in node.args for part in ast.walk(argument))  # only its result is printed
            elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
                for statement in _list_changes(function.node, node.id):
                    yield from self.list_keys(statement, function, seen)
            for called in self.find_named(node, function.module):
                if called.node.returns and "dict[" in ast.unparse(called.node.returns):
                    for result in (one for one in ast.walk(called.node) if isinstance(one, ast.Return)):
                        yield from self.list_keys(result, called, seen)


def _list_changes(function: ast.FunctionDef, variable: str) -> Iterator[ast.stmt]:
    """Yield the statements of ``function`` that assign ``variable`` or an item of it, or call one of its methods."""
    for node in ast.walk(function):
        if isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign | ast.Expr):
            target = node.targets[0] if isinstance(node, ast.Assign) else getattr(node, "target", node.value)
            while isinstance(target, ast.Subscript | ast.Attribute | ast.Call):
                target = target.func if isinstance(target, ast.Call) else target.value
            if isinstance(target, ast.Name) and target.id == variable and variable != "print":
                yield node


def _list_reports(function: ast.FunctionDef) -> Iterator[ast.Call]:
    """Yield the calls of json.dumps() that are printed, or stand in a function that knows of --json."""
    text = ast.unparse(function)
    if re.search(r"as_json|options\.json|print\(json\.dumps", text):
        calls = (node for node in ast.walk(function) if isinstance(node, ast.Call))
        yield from (call for call in calls if ast.unparse(call.func) == "json.dumps")


def list_json_keys(tree: Path, reporters: list[str]) -> Sections:
    """Return a section for each of ``reporters``, such as ``task keys`` or ``command cluster``: its keys, of any depth."""
    source, sections = _Source(tree), {}
    reports: dict[_Function, list[ast.Call]] = {}
    for reporter in reporters:
        keys = {
            key
            for name in RECORDS.get(reporter, ())
            for key in inspect.signature(pkgutil.resolve_name(name)).parameters
        }
        for function in source.list_reached(_find_start(source, tree, *reporter.split())):
            if function not in reports:
                reports[function] = list(_list_reports(function.node))
            keys.update(key for call in reports[function] for key in source.list_keys(call, function, set()))
        sections[f"json {reporter}"] = dict.fromkeys(sorted(keys), "")
    return sections


def _find_start(source: _Source, tree: Path, kind: str, name: str) -> _Function:
    if kind == "task":
        body = inspect.unwrap(load_tasks(tree)[name].body)
    else:
        stub = next(chain(tree.glob(f"*bin/{name}"), tree.glob(f"node/*/usr/*bin/{name}"))).read_text()
        body = pkgutil.resolve_name(re.findall(r"from (\S+) import main", stub)[0] + ":main")
    return next(one for one in source.functions[body.__name__] if one.module.samefile(inspect.getfile(body)))
