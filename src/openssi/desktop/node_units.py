"""Giving units to nodes: their service rules are written, and the nodes that are up follow at once."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from openssi.cluster.config import services
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import parallel_commands
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.text import edited_files

# A node finds a replaced file once its cache of the directory has expired: acdirmax in the initrd.
RELOAD = "sleep 2; systemctl daemon-reload"
_LEAST_MIB = 10


def list_unit_nodes(cluster: Cluster, unit: str) -> set[int]:
    """Return the nodes that a rule gives ``unit`` to."""
    rule = services.load_services(cluster.root).get(unit)
    init = cluster.init_node.number
    return {node.number for node in cluster.nodes if rule and rule.runs_on(node.number, init=node.number == init)}


def format_scope(numbers: Collection[int]) -> str:
    """Return the scope of a unit that runs on ``numbers``."""
    return ":".join(map(str, sorted(numbers))) or "none"


def plan_rules(root: Path, scopes: Mapping[str, str | None]) -> dict[str, str]:
    """Return the administrator's file of rules, by its path, with the ``scopes`` of these units; None removes a rule."""
    text = edited_files.read_edited_text_or_empty(root / services.OWN)
    for unit, scope in scopes.items():
        text = services.put_rule(text, unit, scope)
    return {services.OWN: text}


def require_space(root: Path) -> None:
    """Raise Error if the root filesystem is full."""
    if (free := shutil.disk_usage(root / "etc").free // 2**20) < _LEAST_MIB:
        raise Error(f"/etc: {free} MiB free: expected {_LEAST_MIB} MiB", hint="free some space")


def write_texts(root: Path, texts: Mapping[str, str]) -> None:
    """Give each file its text, in this order, and leave it its mode; remove those whose text is empty."""
    for name, text in texts.items():
        path = root / name
        if not text:
            path.unlink(missing_ok=True)
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        mode = path.stat().st_mode & 0o7777 if path.exists() else 0o644
        files.write_if_changed(path, text.encode(errors="surrogateescape"), mode=mode)


def run_where_up(cluster: Cluster, numbers: Iterable[int], line: str, *, saved: bool = True) -> None:
    """Run the shell ``line`` on those of the nodes that are up; Error for the first on which it fails.

    Its hint tells whether the command has ``saved`` its settings by then.
    """
    living = set(numbers) & set(node_sets.living_nodes(cluster))
    for result in parallel_commands.run_on_nodes(living, ["sh", "-ec", line], timeout=run.PATIENCE_S):
        if result.status != 0:
            reason = " ".join(result.output.decode(errors="replace").split()) or f"exit status {result.status}"
            settings = "the settings are saved" if saved else "the settings are unchanged"
            raise Error(f"node {result.number}: {reason}", hint=f"{settings}: fix that, and repeat the command")
