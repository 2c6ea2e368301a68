"""The tasks and commands of a tree, with their flags. It reads earlier releases, too, and so imports nothing of ours.

A flag is a ``switch``, or takes a ``value``, a ``value?`` (optional), or ``values``; a default that is not empty follows. A further
spelling is described by the flag that it stands for. ``word N`` is the Nth positional argument, ``choice X`` a value that one of
them takes, ``required`` what no call may lack.
"""

from __future__ import annotations

import argparse
import inspect
import re
import runpy
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NoReturn
from unittest import mock

from invoke.collection import Collection
from invoke.tasks import Task

Sections = dict[str, dict[str, str]]  # descriptions by name, by the title of a section
_COUNTS = {0: "switch", None: "value", 1: "value", "?": "value?", "*": "values?", "+": "values", "...": "values?"}


def load_tasks(tree: Path) -> dict[str, Any]:
    """Return the tasks of ``tree``/tasks.py by name."""
    with mock.patch("sys.path", [*sys.path]):
        names = runpy.run_path(str(tree / "tasks.py"))
    tasks = names.get("namespace") or Collection(*(task for task in names.values() if isinstance(task, Task)))
    return {name: tasks[name] for name in tasks.task_names}


def list_tasks(tree: Path) -> Sections:
    """Return a section for each task of ``tree``."""
    with mock.patch("sys.argv", ["inv"]):  # the tasks of d9b02a3 read it
        return {f"task {name}": dict(_describe_task(task)) for name, task in load_tasks(tree).items()}


def _describe_task(task: Any) -> Iterator[tuple[str, str]]:
    arguments = task.get_arguments()
    parameters = inspect.signature(task.body).parameters
    required = []
    for argument in arguments:
        flag, *others = (f"-{name}" if len(name) == 1 else f"--{name}" for name in argument.names)
        kind = "values" if argument.kind is list else "value" if argument.takes_value else "switch"
        yield flag, _with_default(kind, argument.default)
        yield from ((other, flag) for other in others)
        if parameters[argument.attr_name or argument.name].default is inspect.Parameter.empty:
            required.append(flag)
    words = [
        argument for argument in arguments if argument.positional or argument.names[0] == getattr(task, "word", "")
    ]
    if type(task).__name__ == "WithWord":  # d9b02a3
        words = arguments[:1]
    yield from ((f"word {number}", f"--{argument.names[0]}") for number, argument in enumerate(words, 1))
    if required:
        yield "required", " ".join(required)


def list_commands(tree: Path) -> Sections:
    """Return a section for each command of the nodes in ``tree``; until 3.0.0 they lay in bin and sbin."""
    sections = {}
    for path in sorted([*tree.glob("*bin/*"), *tree.glob("node/*/usr/*bin/*")], key=lambda path: path.name):
        text = path.read_text()
        if text.startswith("#!/bin/sh"):
            patterns = " ".join(re.findall(r"(?m)^ +(-[-a-z |']+)\)", text))
            sections[f"command {path.name}"] = dict.fromkeys(sorted(re.findall(r"--?[a-z][-a-z]*", patterns)), "switch")
        else:
            sections[f"command {path.name}"] = dict(describe_parser(_catch_parser(path)))
    return sections


class _Caught(BaseException):
    """Ends a command when it begins to parse."""


def _catch_parser(stub: Path) -> argparse.ArgumentParser:
    def stop(parser: argparse.ArgumentParser, *_: object) -> NoReturn:
        raise _Caught(parser)

    stops = {"parse_known_args": stop, "parse_args": stop, "parse_intermixed_args": stop}
    with mock.patch.multiple(argparse.ArgumentParser, **stops), mock.patch("sys.argv", [stub.name, "--help"]):
        try:
            runpy.run_path(str(stub))
        except _Caught as caught:
            return caught.args[0]
    raise AssertionError(f"{stub}: has no parser")


def describe_parser(parser: argparse.ArgumentParser) -> Iterator[tuple[str, str]]:
    """Yield name and description of each argument of ``parser``."""
    words = [action for action in parser._actions if not action.option_strings]
    required = []
    for action in parser._actions:
        name, *others = sorted(action.option_strings, key=lambda flag: not flag.startswith("--")) or [
            f"word {words.index(action) + 1}"
        ]
        kind = "values" if isinstance(action, argparse._AppendAction) else _COUNTS.get(action.nargs)
        yield name, _with_default(kind or f"{action.nargs} values", action.default if action.nargs != 0 else None)
        yield from ((other, name) for other in others)
        yield from ((f"{name} choice {choice}", "") for choice in action.choices or ())
        if action.required and not (kind or "").endswith("?"):
            required.append(name.replace(" ", ""))
    if required:
        yield "required", " ".join(required)


def _with_default(kind: str, default: object) -> str:
    return f"{kind} = {default}" if default else kind
