"""Giving each node its own copy of a service's state, in the order that loses nothing: stop, split, start."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.state import open_files, service_state, unit_files
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.text import edited_files

_LOOK_S = 30.0  # by then a node has looked by itself


def split_service_state(root: Path, unit: str, places: Sequence[Path], say: Callable[[str], None]) -> None:
    """Make ``places`` local while ``unit`` is stopped, then start it again where it ran, also after a failure.

    Raises Error, before any place is changed, if it does not stop or another process uses one.
    """
    units = list(dict.fromkeys([unit, unit_files.find_service(root, unit)]))
    declared = service_state.list_declared_directories(root, unit)
    # systemd refuses a link as StateDirectory and the like.
    mounted = {place for place in places if any(path.is_relative_to(place) for path in declared)}
    for place in places:
        _check_place(root, place, is_mounted=place in mounted)
    running = _list_running(root, units)
    try:
        _run_systemctl(running, "stop", units)
        open_files.require_unused(root, places, "stop them first; or --share-state")
        for place in places:
            if not (directory := root / place.relative_to("/")).exists():
                directory.mkdir(parents=True)  # systemd gives it to the service's user
            split = _mount_own_copies if place in mounted else cdsl.make_path_local
            say(describe_split(place, split(root, place)))
        watch_new_links(root)
    finally:
        _run_systemctl(running, "start", [unit])


def _check_place(root: Path, path: Path, *, is_mounted: bool) -> None:
    """Raise Error if ``path`` cannot be split, or if that would replace what a node has kept from an earlier split."""
    if is_mounted and (re.search(r"[\s#]", str(path)) or not str(path).isprintable()):
        name = open_files.printable(str(path))
        raise Error(f"{name}: not a name for /{configuration.PERNODE}", hint="rename it; or --share-state")
    place = root / path.relative_to("/")
    if place.exists():
        cdsl.plan_local_copies(root, path)
    for number in cdsl.list_node_numbers(root):
        copy = configuration.node_directory(root, number) / path.relative_to("/")
        if copy.exists() and (not place.exists() or place.samefile(copy) or not cdsl.same_content(place, copy)):
            hint = "move it away; if it is still mounted, reboot the node first"
            raise Error(f"/{copy.relative_to(root)}: node {number} has a copy of its own already", hint=hint)


def _mount_own_copies(root: Path, path: Path) -> list[int]:
    """Give each node a copy of the directory ``path``, which it mounts there from now on and at each boot; return the nodes."""
    with configuration.lock_cluster(root):
        copies = cdsl.plan_local_copies(root, path)
        for copy in copies.values():
            shutil.rmtree(copy, ignore_errors=True)  # an equal one, of an interrupted call
            copy.parent.mkdir(parents=True, exist_ok=True)
            run.run(["cp", "--archive", "--no-target-directory", "--", root / path.relative_to("/"), copy])
        os.sync()  # the content is on the disk before the list
        lines = edited_files.read_edited_text_or_empty(root / configuration.PERNODE).splitlines()
        files.write_file(root / configuration.PERNODE, "".join(f"{line}\n" for line in (*lines, path)))
    mount = ["mount", "--bind", str(cdsl.cdsl_target(path)), str(path)]
    answers = parallel_commands.run_on_nodes(_list_nodes(root), mount, timeout=run.PATIENCE_S)
    if failed := [answer.number for answer in answers if answer.status != 0]:
        where = remote_commands.format_ranges(failed)
        raise Error(f"{path}: node {where} has not mounted its own copy", hint="reboot it, then repeat the command")
    return list(copies)


def describe_split(path: Path, numbers: Sequence[int]) -> str:
    """Return the line that reports the result of make_path_local()."""
    if not numbers:
        return f"{path}: each node has its own already"
    return f"{path}: each node has its own now (nodes {', '.join(map(str, numbers))})"


def _list_nodes(root: Path) -> list[int]:
    number = configuration.this_node_number(root)
    return [] if number is None else [number, *open_files.list_other_nodes(root)]


def _list_running(root: Path, units: Sequence[str]) -> list[int]:
    # One that is being restarted is "activating", for which the exit status is that of a stopped one.
    answers = parallel_commands.run_on_nodes(
        _list_nodes(root), ["systemctl", "is-active", *units], timeout=run.PATIENCE_S
    )
    return [one.number for one in answers if {b"active", b"activating", b"reloading"} & set(one.output.split())]


def _run_systemctl(numbers: Sequence[int], verb: str, units: Sequence[str]) -> None:
    for answer in parallel_commands.run_on_nodes(numbers, ["systemctl", verb, *units], timeout=run.PATIENCE_S):
        if answer.status != 0:
            reason = "no answer" if answer.status == remote_commands.UNREACHED else f"exit status {answer.status}"
            hint = f"onnode {answer.number} systemctl status {units[0]}"
            raise Error(f"node {answer.number}: systemctl {verb} {units[0]}: {reason}", hint=hint)


def watch_new_links(root: Path) -> None:
    """Have all nodes that are up look for directories with CDSLs now."""
    parallel_commands.run_on_nodes(_list_nodes(root), ["systemctl", "try-restart", "openssi-cdsl"], timeout=_LOOK_S)
