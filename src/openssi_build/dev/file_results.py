"""The record of the long tests: the last result of each file, with the tree that it was run on."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from openssi.core.files import write_file
from openssi_build.packages.source_package import list_checkout_files

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"


@dataclass(frozen=True)
class FileResult:
    """How the run of all tests of a file has ended."""

    tree: str  # hash_checkout(); empty if the checkout changed meanwhile
    outcome: str  # PASSED, FAILED, or SKIPPED if every test was
    counts: str  # in pytest's words: "3 passed, 1 skipped"
    seconds: float
    processor_s: float
    leftovers: str = ""  # the directory with the temporary files of a failed run


def hash_checkout(root: Path) -> str:
    """Return the hash of the files that git tracks or would add, as they are now: names, content, and which are programs."""
    digest = hashlib.sha256()
    for name in sorted(set(list_checkout_files(root, "--cached", "--others", "--exclude-standard"))):
        path = root / name
        if path.is_symlink():
            kind, content = b"l", os.fsencode(path.readlink())
        elif path.is_file():
            kind, content = b"x" if path.stat().st_mode & 0o100 else b"f", path.read_bytes()
        else:
            continue
        digest.update(os.fsencode(name) + b"\0" + kind + hashlib.sha256(content).digest())
    return digest.hexdigest()


def result_path(directory: Path, name: str, suffix: str = ".json") -> Path:
    """Return where ``directory`` has the result of the tests ``name`` (tests/SUITE/FILE), or with another ``suffix`` their log."""
    return directory / Path(name).relative_to("tests").with_suffix(suffix)


def read_file_results(directory: Path, names: Sequence[str]) -> dict[str, FileResult]:
    """Return the results that ``directory`` has of ``names``; a damaged one counts as none."""
    results = {}
    for name in names:
        try:
            results[name] = FileResult(**json.loads(result_path(directory, name).read_bytes()))
        except (FileNotFoundError, ValueError, TypeError):
            continue
    return results


def write_file_result(directory: Path, name: str, result: FileResult) -> None:
    """Record ``result`` in ``directory`` as the last one of ``name``."""
    path = result_path(directory, name)
    path.parent.mkdir(parents=True, exist_ok=True)
    write_file(path, json.dumps(asdict(result), indent=2) + "\n")


def select_due_files(names: Sequence[str], results: Mapping[str, FileResult], tree: str) -> list[str]:
    """Return the ``names`` that have not passed on ``tree``; those that were tried on it come last, so each piece gets further."""
    tried = {name: result for name, result in results.items() if result.tree == tree}
    again = [name for name in names if name in tried and tried[name].outcome != PASSED]
    return [*(name for name in names if name not in tried), *again]


def format_file_results(names: Sequence[str], results: Mapping[str, FileResult], tree: str) -> list[str]:
    """Return the lines of a table of all ``names``; a file that has not run on ``tree`` shows its last run, marked so."""
    width = max(map(len, names))
    lines = [f"{'file':{width}}  result   minutes  processor  tests"]
    for name in names:
        if result := results.get(name):
            outcome, remark = (result.outcome, "") if result.tree == tree else ("not run", "on another tree: ")
            times = f"{result.seconds / 60:7.1f}  {result.processor_s / 60:9.1f}"
            lines.append(f"{name:{width}}  {outcome:7}  {times}  {remark}{result.counts}")
        else:
            lines.append(f"{name:{width}}  not run")
    return lines
