"""The copies of the root on the disks of two nodes: which partitions have them, and how DRBD keeps them equal."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from openssi.cluster import remote_commands
from openssi.cluster.configuration import Cluster
from openssi.cluster.failover_settings import IN_LAYER, SERVED, SETTINGS, Copy, FailoverSettings, is_member
from openssi.core.errors import Error

_PROGRAM = "/usr/lib/openssi/mirror-disks"
_OFF = "ssi-failover off, and a restart of the cluster, first"
_REFUSED = "cs:StandAlone"  # in /proc/drbd; the HA layer never disconnects a copy, so DRBD has refused the other one
_SPLIT_BRAIN = (
    "split brain (StandAlone): it has writes that the served copy lacks; "
    "they are lost when wipefs and ssi-failover on --copy fill it again: save them first, as README.drbd says"
)
_TIMEOUT_S = 10  # for a node that may still be starting


def find_copies(cluster: Cluster, settings: FailoverSettings, texts: Sequence[str]) -> FailoverSettings:
    """Return ``settings`` with the copies that ``texts`` name as NODE:DISK:METADATA; Error when a partition can't have what it is for.

    While the cluster runs with root failover, the copy that is served stays, and only the other one can be given another place.
    """
    running, first = is_member(cluster.root), cluster.init_node.number
    if running and not settings.copies:
        raise Error("--copy: the root is on a shared disk", hint=_OFF)
    if settings.reserve_disk:
        raise Error(
            f"--copy: {SETTINGS} has reserve-disk = true, which is for a disk that both nodes reach",
            hint="set it to false",
        )
    own_copies = [copy for copy in settings.copies if running and copy.node == first]
    copies: list[Copy] = []
    for text in texts:
        name, *partitions = text.split(":")
        if len(partitions) != 2:
            raise Error(f"--copy {text}: expected NODE:DISK:METADATA", hint="--copy 2:/dev/sda3:/dev/sda2")
        number = cluster.find(name).number
        if number in [copy.node for copy in (*own_copies, *copies)]:
            raise Error(f"--copy {text}: node {number} has a copy already", hint=_OFF)
        copies.append(Copy(number, *_call(cluster, number, partitions)))
    if len(own_copies) + len(copies) != 2:
        raise Error(f"--copy: expected {2 - len(own_copies)} of them: DRBD mirrors a disk between two nodes")
    return replace(settings, copies=(*own_copies, *copies))


def prepare_copies(cluster: Cluster, copies: Sequence[Copy]) -> None:
    """Note that the copy of the init node is complete and the other one empty: DRBD fills it when both nodes have started.

    The one that DRBD serves already is left alone, and waits for the other one again if it has refused that.
    """
    served = cluster.init_node.number if is_member(cluster.root) else None
    for copy in copies:
        if copy.node == served:
            continue
        partitions = [f"/dev/disk/by-partuuid/{name.partition('=')[2]}" for name in (copy.disk, copy.metadata)]
        _call(cluster, copy.node, partitions, "make")
    if served:
        _ask(served, [IN_LAYER, "/lib/failover/mirror", "reconnect", str(served)])


def _call(cluster: Cluster, number: int, partitions: Sequence[str], *more: str) -> list[str]:
    """Return the names of the ``partitions`` of a node, after the checks that its program makes."""
    first = cluster.init_node.number
    device = (
        SERVED if is_member(cluster.root) else _ask(first, ["findmnt", "--noheadings", "--output", "SOURCE", "/"])[-1]
    )
    size = _ask(first, ["blockdev", "--getsize64", device])[-1]
    kind = "full" if number == first else "empty"
    return _ask(number, [_PROGRAM, kind, *partitions, size, *more])


def _ask(number: int, command: Sequence[str]) -> list[str]:
    return remote_commands.ask_node(number, command, hint="see README.drbd")


def query_other_copy(server: int, others: Sequence[int] = ()) -> str:
    """Return how the copy beside that of the node ``server`` is: empty if both are equal, else words for an administrator.

    ``others`` has the node with that copy if it is up: it may be the only one that has found a split brain.
    """
    report = "\n".join(_ask(server, ["cat", "/proc/drbd"]))
    for number in others if "cs:WFConnection" in report else ():
        if _REFUSED.encode() in remote_commands.run_on_node(number, ["cat", "/proc/drbd"], timeout=_TIMEOUT_S).output:
            return _SPLIT_BRAIN
    return parse_other_copy(report)


def parse_other_copy(report: str) -> str:
    """Return the words of query_other_copy() for the ``report`` in /proc/drbd of the node that serves the root."""
    copy = re.search(r"^ *0: cs:(\w+) ro:\S+ ds:(\w+)/(\w+)", report, re.MULTILINE)
    if not copy:
        return "unknown"
    connection, _, other = copy.groups()
    if other == "UpToDate":
        return ""
    if _REFUSED in report:
        return _SPLIT_BRAIN
    if progress := re.search(r"sync'ed:\s*([\d.]+)%", report):
        return f"{progress[1]} % are copied"
    return f"old, and not connected ({connection})" if connection != "Connected" else f"incomplete ({other})"
