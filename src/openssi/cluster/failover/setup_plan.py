"""The plan of ssi-failover on --boot: the role of each HA node, what happens to its disks, and its watchdog. Nothing is changed here."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from openssi.cluster.boot import bonded_nodes, localboot
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import drbd, drbd_metadata, enable, spare_disks, watchdogs
from openssi.cluster.failover.spare_disks import BOOT, BOOT_MIB, METADATA, MIB, REPLICA, Device
from openssi.cluster.ha import bmc, failover_settings, moved_filesystems, qdevice
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import format_ranges
from openssi.core.errors import Error

_MIB_PER_METADATA_MIB = 32768  # DRBD: a bit for 4 KiB
_SPARE_METADATA_MIB = 2  # its activity log, and rounding


@dataclass(frozen=True)
class NodePlan:
    """An HA node, which ``serves`` the root or only votes. ``devices`` has what it uses by purpose, one of spare_disks.

    ``partitions`` has, for each of them that is a whole disk, the MiB by purpose. A two-node cluster has no ``watchdog``.
    """

    number: int
    serves: bool
    firmware: str
    devices: Mapping[str, Device]
    partitions: Mapping[Device, Mapping[str, int]] = field(default_factory=dict)
    watchdog: str = ""


@dataclass(frozen=True)
class SetupPlan:
    """The ``nodes`` of ``cluster`` get root failover with ``settings``, which have no replicas yet.

    ``more_copies`` are the values of --copy for other filesystems than the root.
    """

    cluster: Cluster
    settings: FailoverSettings
    nodes: Sequence[NodePlan]
    more_copies: Sequence[str]

    @property
    def first(self) -> NodePlan:
        """The node that has the root on its disk."""
        return next(node for node in self.nodes if node not in self.others)

    @property
    def others(self) -> list[NodePlan]:
        """The HA nodes but the first."""
        return [node for node in self.nodes if node.number != self.cluster.init_node.number]

    @property
    def is_replicated(self) -> bool:
        """True with DRBD."""
        return any(REPLICA in node.devices for node in self.nodes)

    @property
    def target(self) -> Cluster:
        """The cluster with the roles of this plan."""
        planned = {node.number: node for node in self.nodes}

        def change(node: Node) -> Node:
            plan = planned.get(node.number)
            return replace(node, initnode=plan.serves, bootdev=plan.devices[BOOT].path) if plan else node

        return replace(self.cluster, nodes=tuple(map(change, self.cluster.nodes)))


def plan_setup(cluster: Cluster, settings: FailoverSettings, boots: Sequence[str], copies: Sequence[str]) -> SetupPlan:
    """Return the plan for the boot devices ``boots``, NODE:DEVICE, and the replicas ``copies`` as --copy has them.

    Error names what keeps a node from its role, as far as that can be told without a change.
    """
    enable.require_shared_boot(cluster.root)
    paths = _parse_boots(cluster, settings, boots)
    source = enable.query_root_mount("SOURCE")["source"]
    replicas = _parse_replicas(cluster, [text for text in copies if not _is_for_another(text)], paths, source)
    if copies and not replicas:
        raise Error("--copy: expected one for the root filesystem, too", hint="--copy NODE:DISK")
    first = cluster.init_node.number
    root = spare_disks.inspect_device(first, source)
    nodes = []
    for number, path in sorted(paths.items()):
        roots = _find_roots(number, settings.device)
        serves = number in replicas if replicas else _can_serve(cluster, settings, number, roots)
        devices = _inspect_devices(cluster, number, path, replicas.get(number, ()), root)
        _require_spare(devices, roots, root)
        _require_same_boot_disk(cluster.node(number), devices[BOOT])
        nodes.append(_plan_disks(cluster, NodePlan(number, serves, spare_disks.query_firmware(number), devices), root))
    _require_distinct(nodes)
    if sum(node.serves for node in nodes) < 2:
        raise Error(
            f"no other HA node than node {first} sees the root filesystem, {settings.device}",
            hint="attach its disk to one, or replicate it by DRBD: --copy NODE:DISK",
        )
    settings = replace(settings, witnesses=tuple(node.number for node in nodes if not node.serves))
    plan = SetupPlan(cluster, settings, nodes, list(filter(_is_for_another, copies)))
    _check_members(plan)
    if settings.is_pair(nodes):
        return plan
    found = [replace(node, watchdog=watchdogs.find_watchdog(node.number, settings.watchdog_s)) for node in nodes]
    return replace(plan, nodes=found)


def _is_for_another(text: str) -> bool:
    return text.startswith("/") and not text.startswith("/=")


def _parse_boots(cluster: Cluster, settings: FailoverSettings, texts: Sequence[str]) -> dict[int, str]:
    """Return the boot device of each HA node: those of ``texts``, and those that a node with a role has already."""
    paths: dict[int, str] = {}
    for text in texts:
        name, _, path = text.partition(":")
        if not name or not path.startswith("/dev/"):
            raise Error(f"--boot {text}: expected NODE:DEVICE", hint="--boot 2:/dev/sdb")
        number = cluster.find(name).number
        if number in paths:
            raise Error(f"--boot {text}: node {number} is named twice")
        paths[number] = path
    kept = [node for node in cluster.nodes if settings.is_candidate(node) and node.number not in paths]
    if absent := sorted({*paths, *(node.number for node in kept)} - set(node_sets.living_nodes(cluster))):
        raise Error(f"node {format_ranges(absent)}: not up", hint="start it, and repeat the command")
    for node in kept:
        if node.bootdev is None:
            spare = f", or ssi-chnode {node.number} --no-failover" * (node.initnode and node != cluster.init_node)
            raise Error(f"node {node.number}: has no boot device", hint=f"add --boot {node.number}:DEVICE{spare}")
        paths[node.number] = remote_commands.ask_node(node.number, ["findfs", node.bootdev])[-1]
    return paths


def _parse_replicas(
    cluster: Cluster, texts: Sequence[str], boots: Mapping[int, str], source: str
) -> dict[int, list[str]]:
    """Return by node the replica of the root, and its metadata if they are named; the first node's, ``source``, need not be."""
    replicas: dict[int, list[str]] = {}
    for text in texts:
        _, number, paths = drbd.split_place(cluster, text)
        if number in replicas:
            raise Error(f"--copy {text}: node {number} already has a replica")
        if number not in boots:
            raise Error(f"--copy {text}: node {number} has no boot device", hint=f"add --boot {number}:DEVICE")
        replicas[number] = paths
    if replicas:
        replicas.setdefault(cluster.init_node.number, [source])
        if len(replicas) != 2:
            raise Error("--copy: expected one node beside the first: DRBD mirrors between two nodes")
    return replicas


def _find_roots(number: int, filesystem: str) -> list[Device]:
    """Return the partitions on which node ``number`` finds the root's ``filesystem``: one for each path to it."""
    script = 'blkid --cache-file /dev/null --match-token "$1" --output device || [ $? = 2 ]'
    paths = remote_commands.ask_node(number, ["sh", "-c", script, "sh", filesystem])
    return [spare_disks.inspect_device(number, path) for path in paths if not path.startswith("/dev/mapper/")]


def _can_serve(cluster: Cluster, settings: FailoverSettings, number: int, roots: Sequence[Device]) -> bool:
    """Return the role of node ``number`` on shared storage; Error if the table wants it to serve what it does not see."""
    if number in settings.witnesses and number != cluster.init_node.number:
        return False
    if cluster.node(number).initnode and not roots:
        raise Error(
            f"node {number}: is to serve the root filesystem, but does not see {settings.device}",
            hint=f"attach that disk; or add --copy {number}:DISK for DRBD, or --witness {number}",
        )
    return bool(roots)


def _require_spare(devices: Mapping[str, Device], roots: Sequence[Device], root: Device) -> None:
    """Raise Error if one of ``devices`` is a partition of ``roots``, or has one. On other nodes than the first it looks unused."""
    for purpose, device in devices.items():
        if (purpose, device) != (REPLICA, root) and any(device.path in (part.path, part.disk) for part in roots):
            raise Error(
                f"{device}: has the root filesystem",
                hint="name another disk; for a former DRBD replica see README.drbd, Disable failover",
            )


def _require_same_boot_disk(node: Node, named: Device) -> None:
    """Raise Error if ``node`` has its boot device on another disk than the ``named`` one: sda may be sdb after a reset."""
    script = '! found=$(findfs "$1") || lsblk --noheadings --nodeps --paths --output PKNAME "$found"'
    for disk in remote_commands.ask_node(node.number, ["sh", "-c", script, "sh", node.bootdev]) if node.bootdev else ():
        if disk != named.disk:
            raise Error(
                f"{named}: the boot device of this node is on {disk}",
                hint=f"names of disks change at a boot; to give that one up: ssi-chnode {node.number} --device none",
            )


def _inspect_devices(
    cluster: Cluster, number: int, boot: str, replica: Sequence[str], root: Device
) -> dict[str, Device]:
    """Return the devices of node ``number`` by purpose. Metadata that are not named get a partition of a disk that is, if there is one."""
    purposes = zip((BOOT, REPLICA, METADATA), (boot, *replica), strict=False)
    devices = {purpose: spare_disks.inspect_device(number, path) for purpose, path in purposes}
    is_first = number == root.node
    if is_first and replica and devices[REPLICA] != root:
        raise Error(f"{devices[REPLICA]}: expected the root filesystem, {root.path}", hint="leave this --copy out")
    if len(replica) == 1 and not (is_first and drbd_metadata.is_converted(cluster.root)):
        needed = _count_needs(root)
        # Of two equal disks, the second may have space for the replica alone.
        is_roomy = devices[REPLICA].mib >= needed[REPLICA] + needed[METADATA] + spare_disks.TABLE_MIB
        purposes_by_choice = (REPLICA, BOOT) if is_roomy else (BOOT, REPLICA)
        if disks := [devices[purpose] for purpose in purposes_by_choice if devices[purpose].is_whole]:
            devices[METADATA] = disks[0]
        elif is_first:
            raise Error(
                f"{root}: has no space for DRBD's metadata",
                hint=f"name a whole disk with --boot, or a partition: --copy {number}:{root.path}:METADATA",
            )
    return devices


def _count_needs(root: Device) -> dict[str, int]:
    """Return the least MiB by purpose, for the partition ``root``."""
    replica = -(-root.size // MIB)
    return {BOOT: BOOT_MIB[0], REPLICA: replica, METADATA: replica // _MIB_PER_METADATA_MIB + _SPARE_METADATA_MIB}


def _plan_disks(cluster: Cluster, node: NodePlan, root: Device) -> NodePlan:
    """Return ``node`` with its partitions; Error if a device is too small, or has data."""
    needed = _count_needs(root)
    wanted: dict[Device, dict[str, int]] = {}
    for purpose, device in node.devices.items():
        if device.is_whole:
            wanted.setdefault(device, {})[purpose] = needed[purpose]
        elif purpose == BOOT and device.content:
            localboot.stable_device_name(cluster, cluster.node(node.number), device.path)
        elif purpose == BOOT and node.firmware == "BIOS" and (device.node, device.disk) == (root.node, root.disk):
            raise Error(
                f"{device}: the boot record of {root.disk} starts the cluster without root failover",
                hint="take another disk, or a stick",
            )
        elif device != root and (device.content != ("drbd",) or device != node.devices.get(METADATA, device)):
            internal = 0 if METADATA in node.devices else needed[METADATA]
            spare_disks.require_empty(device, root.mib + internal if purpose == REPLICA else needed[purpose])
    sizes = {disk: spare_disks.plan_partitions(disk, parts, node.firmware) for disk, parts in wanted.items()}
    return replace(node, partitions=sizes)


def _require_distinct(nodes: Sequence[NodePlan]) -> None:
    """Raise Error if a partition has two purposes, lies on a disk that is partitioned, or is named on two nodes."""
    seen: dict[str, Device] = {}
    for node in nodes:
        parts = [device for device in node.devices.values() if not device.is_whole]
        for device in parts:
            if parts.count(device) > 1 or any(disk.path == device.disk for disk in node.partitions):
                raise Error(f"{device}: is named twice", hint="name a whole disk for both, or two partitions")
        for device in node.devices.values():
            if device.identity and seen.setdefault(device.identity, device).node != device.node:
                raise Error(f"{device}: is the same as {seen[device.identity]}", hint="each node needs its own")


def _check_members(plan: SetupPlan) -> None:
    """Raise what ssi-failover on would find only after the nodes have been reset."""
    target, settings = plan.target, plan.settings
    members = failover_settings.list_members(target, settings)
    bonded_nodes.require_ha_interconnect(target, members)
    if settings.witness_host:
        qdevice.fetch_witness_keys(target.root, settings.witness_host, lambda _: None, dry=True)
    drbd.require_volumes(target, plan.more_copies)
    if not plan.is_replicated:
        enable.require_shared_disk(members, settings.device)
        moved_filesystems.list_moved(target, members, settings)
        for node in members:
            if node.initnode:
                enable.ask_drivers(node.number, [settings.device], lambda _: None)
    bmc.check_member_boards(target.root, [node.number for node in members])


def describe_setup(plan: SetupPlan) -> Iterator[str]:
    """Yield the lines that tell an administrator what ``plan`` does."""
    first = plan.first.number
    yield f"Root failover with {'DRBD' if plan.is_replicated else 'shared storage'}:"
    for node in plan.nodes:
        role = "serves the root" if node.number == first else "can serve the root" if node.serves else "only votes"
        watchdog = f"; watchdog {node.watchdog}{', which cannot reset a hung kernel' * (node.watchdog == 'softdog')}"
        yield f"  node {node.number}: {role}; {node.firmware}{watchdog if node.watchdog else ''}"
        yield from (f"    {line}" for line in _describe_devices(node, is_first=node.number == first))
    yield from (f"  DRBD replica: {text}" for text in plan.more_copies)
    if by_hand := [node.number for node in failover_settings.list_fenced_by_hand(plan.target, plan.settings)]:
        yield f"Node {format_ranges(by_hand)}: {failover_settings.BY_HAND}. Failover will wait for you."
        planned = {node.number for node in plan.nodes}
        if spare := [node.number for node in plan.cluster.nodes if node.number not in planned]:
            yield f"A third HA node avoids that: add --boot {spare[0]}:DEVICE."
    how = "reset by watchdog" if plan.others[0].watchdog else "rebooted"
    others = format_ranges([node.number for node in plan.others])
    yield f"Node {others}: will be {how}, which ends all programs there, and must come back from the boot device."
    yield f"Only then does node {first} get its boot device, and the root disk stops being bootable."
    if bios := [node.number for node in plan.others if node.firmware == "BIOS"]:
        yield f"Node {format_ranges(bios)}: the boot device must be first in the boot order of the BIOS by now."


def list_last_steps(plan: SetupPlan) -> Iterator[str]:
    """Yield the lines that say what is left to the administrator when root failover is enabled by ``plan``."""
    if plan.first.firmware == "BIOS" or not _has_boot_entry(plan.first.number):
        device = plan.first.devices[BOOT].path
        yield f"node {plan.first.number}: while it restarts, put {device} first in the boot order of its firmware"
    yield "now type: ssi-shutdown -r"


def _has_boot_entry(number: int) -> bool:
    entries = remote_commands.ask_node(number, ["sh", "-c", "efibootmgr || true"])
    return any(" OpenSSI" in entry for entry in entries)


def _describe_devices(node: NodePlan, *, is_first: bool) -> Iterator[str]:
    names = {BOOT: "boot device", REPLICA: "DRBD replica", METADATA: "DRBD metadata"}
    for device in dict.fromkeys(node.devices.values()):
        purposes = [purpose for purpose in names if node.devices.get(purpose) == device]
        if device.is_whole:
            fate = "has the partitions already" if device.own else "empty, is partitioned"
        elif purposes == [BOOT]:
            fate = "its files stay" if device.content else "empty, is formatted"
        else:
            fate = "the root filesystem" if is_first and purposes == [REPLICA] else "is overwritten"
        size = f"{device.size / 10**9:.1f} GB {device.make}".strip()
        yield f"{device.path} ({size}, {fate}): {', '.join(names[purpose] for purpose in purposes)}"
