"""The paths, modules, functions, tests, tasks and commands that a document names, compared with the tree."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from support.toolchain.tasks import tasks_by_name

_FILES = {"toml", "pref", "sources", "md", "py"}  # openssi.toml is a file, openssi.core a package


@cache
def _tasks() -> dict[str, set[str]]:
    """Return the flags of each task by its name."""
    return {
        name: {word.strip("_").replace("_", "-") for flag in task.get_arguments() for word in flag.names}
        for name, task in tasks_by_name().items()
    }


def faults(root: Path, text: str) -> list[str]:
    """Return the names in ``text`` for which the tree ``root`` has nothing, sorted."""
    return sorted({*_paths(root, text), *_modules(root, text), *_functions(root, text), *_commands(root, text)})


def _paths(root: Path, text: str) -> Iterator[str]:
    top = "|".join(
        re.escape(path.name) for path in root.iterdir() if path.is_dir() and path.name not in ("out", ".git")
    )
    for name in re.findall(rf"(?<![\w./~$-])((?:{top})/[\w./*+-]*[\w*])", text):
        # NAME stands for any name.
        if not any(root.glob(re.sub(r"\b[A-Z]{2,}\b(?!\.md)", "*", name))):
            yield name
    for name in re.findall(r"\]\(([^)#:]+)\)", text):
        if not any((directory / name).exists() for directory in (root, root / "docs", root / "docs/dev")):
            yield name
    for file, word in re.findall(r"pytest [^`\n]*?(tests/\S+\.py) -k (\w+)", text):
        if word not in (root / file).read_text():
            yield f"{file} -k {word}"


def _modules(root: Path, text: str) -> Iterator[str]:
    for name in re.findall(r"(?<![\w/.-])(openssi(?:_build)?(?:\.\w+)+)", text):
        path = root / "src" / name.replace(".", "/")
        if name.rpartition(".")[2] not in _FILES and not path.is_dir() and not path.with_suffix(".py").is_file():
            yield name


def _functions(root: Path, text: str) -> Iterator[str]:
    for name, file in re.findall(r"`(\w+)\(\)`\s+(?:in|of)\s+`([\w./-]+)`", text):
        path = root / file
        if not path.is_file() or not re.search(
            rf"^\s*(?:def|class) {name}\b|^{name}\(\)", path.read_text(), re.MULTILINE
        ):
            yield f"{name}() in {file}"


def _commands(root: Path, text: str) -> Iterator[str]:
    known = _tasks()
    for task, words in re.findall(r"\binv ([a-z]+(?:-[a-z]+)*)([^`\n#]*)", text):
        if task not in known:
            yield f"inv {task}"
            continue
        for flag in re.findall(r" --([a-z-]+)", words):
            if flag not in known[task]:
                yield f"inv {task} --{flag}"
    ours = {path.name for path in root.glob("node/*/usr/*bin/*")}
    for name in re.findall(r"(?<![\w./-])(ssi-[a-z]+)\b(?![.(-])", text):
        if name not in ours:
            yield name
