"""The copies of the root on the disks of two nodes: which partitions have them, and how DRBD keeps them equal."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from openssi.cluster import remote_commands, root_conversion
from openssi.cluster.configuration import Cluster
from openssi.cluster.failover import has_own_network
from openssi.cluster.failover_settings import (
    IN_LAYER,
    INTERNAL,
    OFF_HINT,
    SERVED,
    SETTINGS,
    Copy,
    FailoverSettings,
    is_member,
)
from openssi.core.errors import Error

_PROGRAM = "/usr/lib/openssi/mirror-disks"
_REFUSED = "cs:StandAlone"  # in /proc/drbd; the HA layer never disconnects a copy, so DRBD has refused the other one
_SPLIT_BRAIN = (
    "split brain (StandAlone): it has writes that the served copy lacks; "
    "they are lost when wipefs and ssi-failover on --copy fill it again: save them first, as README.drbd says"
)
_TIMEOUT_S = 10  # for a node that may still be starting


def find_copies(cluster: Cluster, settings: FailoverSettings, texts: Sequence[str]) -> FailoverSettings:
    """Return ``settings`` with the copies that ``texts`` name as NODE:DISK[:METADATA]; Error when a partition can't have what it is for.

    While the cluster runs with root failover, the copy that is served stays, and only the other one can be given another place.
    """
    running, first = is_member(cluster.root), cluster.init_node.number
    if running and not settings.copies:
        raise Error("--copy: the root is on a shared disk", hint=OFF_HINT)
    if settings.reserve_disk:
        raise Error(
            f"--copy: {SETTINGS} has reserve-disk = true, which is for a disk that both nodes reach",
            hint="set it to false",
        )
    own_copies = [copy for copy in settings.copies if running and copy.node == first]
    places: dict[int, list[str]] = {}
    for text in texts:
        number, partitions = _parse_place(cluster, text)
        if number in places or (running and number == first):
            raise Error(f"--copy {text}: node {number} has a copy already", hint=OFF_HINT)
        places[number] = partitions
    if len(own_copies) + len(places) != 2:
        raise Error(f"--copy: expected {2 - len(own_copies)} of them: DRBD mirrors a disk between two nodes")
    if not running and first not in places:
        raise Error(f"--copy: expected one for node {first}, which has the root")
    return replace(settings, copies=(*own_copies, *_run_mirror_disks(cluster, places)))


def _parse_place(cluster: Cluster, text: str) -> tuple[int, list[str]]:
    name, *partitions = text.split(":")
    if len(partitions) not in (1, 2) or not all(partition.startswith("/") for partition in partitions):
        raise Error(f"--copy {text}: expected NODE:DISK[:METADATA]", hint="--copy 2:/dev/sda3")
    number = cluster.find(name).number
    # Also for a new disk: without root failover the first node starts from it.
    if (
        len(partitions) == 1
        and has_own_network(cluster.root, number)
        and not root_conversion.is_converted(cluster.root)
    ):
        raise Error(
            f"--copy {text}: the root is not converted for internal metadata",
            hint="ssi-failover convert, or --copy NODE:DISK:METADATA",
        )
    return number, partitions


def require_metadata(cluster: Cluster, copies: Sequence[Copy]) -> None:
    """Raise Error if the init node, which runs without DRBD, has no metadata of its copy: no member would serve the root."""
    for copy in copies:
        if copy.node == cluster.init_node.number:
            remote_commands.ask_node(
                copy.node,
                ["drbdmeta", "--force", "0", "v08", _list_paths(copy)[-1], copy.metadata_index, "get-gi"],
                hint="it has started without DRBD: ssi-failover on with both --copy again",
            )


def _list_paths(copy: Copy) -> list[str]:
    return [f"/dev/disk/by-partuuid/{name.partition('=')[2]}" for name in copy.partitions]


def prepare_copies(cluster: Cluster, copies: Sequence[Copy]) -> None:
    """Note that the copy of the init node is complete and the other one empty: DRBD fills it when both nodes have started.

    The one that DRBD serves already is left alone, and waits for the other one again if it has refused that.
    """
    served = cluster.init_node.number if is_member(cluster.root) else None
    _run_mirror_disks(cluster, {copy.node: _list_paths(copy) for copy in copies if copy.node != served}, "make")
    if served:
        _ask(served, [IN_LAYER, "/lib/failover/mirror", "reconnect", str(served)])


def _run_mirror_disks(cluster: Cluster, places: Mapping[int, Sequence[str]], *more: str) -> list[Copy]:
    """Return the copies on the one or two partitions of each node in ``places``, after the checks that its program makes.

    With "make" as ``more``, it writes their metadata.
    """
    first = cluster.init_node.number
    device, *metadata = places.get(first, [SERVED])
    internal = first in places and not metadata
    size = _ask(first, [root_conversion.ROOM, "bytes", device] if internal else ["blockdev", "--getsize64", device])[-1]
    copies = []
    for number, partitions in places.items():
        kind = "full" if number == first else "empty"
        names = _ask(number, [_PROGRAM, kind, *[*partitions, INTERNAL][:2], size, *more])
        copies.append(Copy(number, *names[-len(partitions) :]))  # ssh may warn before them
    return copies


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
