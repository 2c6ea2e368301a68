"""The public Python names and the settings keys of the packages that are importable; it imports nothing of ours by itself."""

from __future__ import annotations

import ast
import dataclasses
import importlib
import inspect
import pkgutil
import types
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support.releases.offered_commands import Sections

# The schema of each file that people write, by a name under which every release can import it.
SCHEMAS = {
    "openssi.toml": "openssi_build.settings:Settings",
    "kernels/NAME.toml": "openssi_build.boot.qualified_kernels:KernelDescription",
    "recipe.toml": "openssi_build.packages.recipes:Recipe",
    "answers of ssi-create": "openssi.cluster.answers:Answers",
    "cluster.toml": "openssi.cluster.configuration:ClusterSettings",
    "cvip.toml": "openssi.cvip.port_weights:CvipSettings",
    "failover.toml": "openssi.cluster.failover_settings:FailoverSettings",
    "kernels.toml": "openssi.cluster.kernel_choice:KernelSettings",
    "loadlevel.toml": "openssi.cluster.placement:LoadlevelSettings",
    "mkinitrd.toml": "openssi.initrd.image_settings:ImageSettings",
}
_LITERALS = (type(None), bool, int, float, str, bytes)
_Parameter = inspect.Parameter


def list_settings() -> Sections:
    """Return a section for each file of SCHEMAS: the type of each key and its default, and the keys that are required."""
    sections = {}
    for file, schema in SCHEMAS.items():
        keys = dict(_describe_table(pkgutil.resolve_name(schema), ""))
        sections[f"settings {file}"] = keys
    return sections


def _describe_table(schema: Any, table: str) -> Iterator[tuple[str, str]]:
    hints, parameters = typing.get_type_hints(schema), inspect.signature(schema).parameters
    fields = dataclasses.fields(schema) if dataclasses.is_dataclass(schema) else ()
    derived = {field.name for field in fields if "derived" in field.metadata}
    required = []
    for name, parameter in parameters.items():
        if name in derived:
            continue
        key, (kind, inner) = table + name.replace("_", "-"), _describe_type(hints[name])
        default = parameter.default
        is_plain = default and isinstance(default, (*_LITERALS, tuple, Path)) and inner is None
        yield key, f"{kind} = {default}" if is_plain else kind
        if inner:
            yield from _describe_table(inner, f"{key}.")
        if default is _Parameter.empty:
            required.append(key)
    if required:
        yield f"{table}required", " ".join(required)


def _describe_type(hint: Any) -> tuple[str, Any]:
    """Return the TOML type of ``hint`` in words, and the schema of the table in it, if there is one."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin in (types.UnionType, typing.Union):
        return _describe_type(next(kind for kind in arguments if kind is not type(None)))
    if origin in (tuple, dict):
        kind, inner = _describe_type(arguments[origin is dict])
        return f"{'table' if origin is dict else 'array'} of {kind}", inner
    return ("table", hint) if dataclasses.is_dataclass(hint) else ("str" if hint is Path else hint.__name__, None)


def list_python(tree: Path) -> Sections:
    """Return a section for each module of ``tree``/src: the public names that it defines, with the parameters of those that have any."""
    sections = {}
    for path in sorted(tree.glob("src/**/*.py")):
        module = ".".join(path.relative_to(tree / "src").with_suffix("").parts).removesuffix(".__init__")
        names = _list_defined(ast.parse(path.read_text()).body, "")
        sections[f"python {module}"] = {name: describe_name(module, name) or "" for name in names}
    return sections


def _list_defined(body: list[ast.stmt], owner: str) -> Iterator[str]:
    for statement in body:
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            names = [statement.name]
        elif isinstance(statement, ast.Assign):
            names = [node.id for target in statement.targets for node in ast.walk(target) if isinstance(node, ast.Name)]
        else:  # a field is among the parameters of its class
            names = [ast.unparse(statement.target)] if isinstance(statement, ast.AnnAssign) and not owner else []
        for name in (name for name in names if not name.startswith("_")):
            yield owner + name
            if isinstance(statement, ast.ClassDef):
                yield from _list_defined(statement.body, f"{owner}{name}.")


def describe_name(module: str, name: str) -> str | None:
    """Return the parameters of ``name``, wherever it is defined; "" if it has none of ours, None if ``module`` does not give it.

    An empty name is the module itself.
    """
    try:
        value: Any = importlib.import_module(module)
        for part in filter(None, name.split(".")):
            value = getattr(value, part)
    except (ImportError, AttributeError):
        return None
    is_record = isinstance(value, type) and (dataclasses.is_dataclass(value) or hasattr(value, "_fields"))
    code = inspect.unwrap(value.__init__ if isinstance(value, type) else value)
    is_function = inspect.isroutine(code) and callable(
        code
    )  # Python 3.13 gives a cached_property its function's module
    is_ours = is_function and (getattr(code, "__module__", None) or "").startswith("openssi")
    if not (is_record or is_ours) or hasattr(value, "get_arguments"):  # a task has a section of its own
        return ""
    parameters = [
        parameter.replace(annotation=_Parameter.empty, default=_simplify(parameter.default))
        for parameter in inspect.signature(value).parameters.values()
    ]
    return str(inspect.Signature(parameters)).replace("=Ellipsis", "=...")


def _simplify(default: object) -> object:
    return default if default is _Parameter.empty or type(default) in _LITERALS else ...


def takes_same_calls(before: str, now: str) -> bool:
    """Return True if every call that fits the parameters ``before`` fits those of ``now``, and gives each the same value."""
    if not before or not now:
        return not before
    old, new = (inspect.signature(eval(f"lambda {text[1:-1]}: 0")).parameters for text in (before, now))
    by_place = (_Parameter.POSITIONAL_ONLY, _Parameter.POSITIONAL_OR_KEYWORD, _Parameter.VAR_POSITIONAL)
    starred = (_Parameter.VAR_POSITIONAL, _Parameter.VAR_KEYWORD)
    places = [[name for name, one in parameters.items() if one.kind in by_place] for parameters in (old, new)]
    if places[1][: len(places[0])] != places[0] or not old.keys() <= new.keys():
        return False
    for name, parameter in new.items():
        is_optional = parameter.default is not _Parameter.empty or parameter.kind in starred
        if name not in old:
            if not is_optional:
                return False
        elif parameter.kind not in (old[name].kind, _Parameter.POSITIONAL_OR_KEYWORD) or (
            old[name].default is not _Parameter.empty
            and not (is_optional and old[name].default in (..., parameter.default))
        ):
            return False
    return True
