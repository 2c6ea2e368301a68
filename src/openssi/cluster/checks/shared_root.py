"""Checks of what all nodes do with the shared root: their units, their services' files, and ACLs that NFS cannot keep."""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path

from openssi.cluster.config import services
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.cluster.state import open_files, service_state
from openssi.core import run

_FAILED = ("systemctl", "list-units", "--failed", "--plain", "--no-legend", "--no-pager")
_ACL_PLACES = ("srv/*", "srv/*/*", "home/*/*")
_ACL_FILES = 5000  # at most so many are looked at
_GROUP_OBJ, _MASK, _WRITE = 0x04, 0x10, 0x02  # of linux/posix_acl.h


def list_failed_units(root: Path) -> Iterator[tuple[str, str]]:
    """Yield text and remedy for each unit that has failed on other nodes."""
    failed: dict[str, list[int]] = {}
    for answer in parallel_commands.run_on_nodes(open_files.list_other_nodes(root), _FAILED, timeout=run.PATIENCE_S):
        if answer.status != 0:
            yield f"node {answer.number} does not list its units", f"onnode {answer.number} systemctl --failed"
            continue
        for words in map(str.split, answer.output.decode(errors="replace").splitlines()):
            # A login to a busy node may leave a failed scope.
            if words[2:3] == ["failed"] and not words[0].endswith(".scope"):
                failed.setdefault(words[0], []).append(answer.number)
    for unit, numbers in sorted(failed.items()):
        yield f"{unit} has failed on node {format_ranges(numbers)}", f"onnode {numbers[0]} systemctl status {unit}"


def list_shared_writes(root: Path) -> Iterator[tuple[str, str]]:
    """Yield text and remedy for each service that writes the same file from several nodes."""
    rules = services.load_services(root)
    by_unit: dict[str, list[tuple[str, list[int]]]] = {}
    for (unit, path), numbers in service_state.list_collisions(open_files.collect_open_files(root)[0]).items():
        by_unit.setdefault(unit, []).append((open_files.printable(path), numbers))
    for unit, ((path, numbers), *others) in by_unit.items():
        more = f" and {len(others)} more" if others else ""
        remedy = (
            f"ssi-service set --split-state {unit} {rules[unit].scope}" if unit in rules else "stop it; mklocalfile"
        )
        yield f"{unit} writes {path}{more} from node {format_ranges(numbers)}", remedy


def list_fragile_acls(root: Path) -> Iterator[tuple[str, str]]:
    """Yield text and remedy if the group of a file would gain write access when another node rewrites it.

    Over NFS the ACL is not copied, and the mode, whose group bits are the ACL's mask, is. Only the top of /srv and /home is read.
    """
    paths = islice(chain.from_iterable(map(root.glob, _ACL_PLACES)), _ACL_FILES)
    if fragile := [path for path in paths if _has_wider_mask(path)]:
        more = f" and {len(fragile) - 1} more" if fragile[1:] else ""
        name = open_files.printable(f"/{fragile[0].relative_to(root)}")
        yield (
            f"{name}{more}: a rewrite on another node drops the ACL and lets the group write",
            "use a group: README.cfs",
        )


def _has_wider_mask(path: Path) -> bool:
    with suppress(OSError):  # no ACL
        acl = os.getxattr(path, "system.posix_acl_access", follow_symlinks=False)
        rights = {tag: permissions for tag, permissions, _ in struct.iter_unpack("<HHI", acl[4:])}
        return path.is_file() and bool(rights.get(_MASK, 0) & ~rights[_GROUP_OBJ] & _WRITE)
    return False
