"""The running HA engine, pacemaker in the layer of this node: who takes part, who serves the root, and moving it."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from openssi.cluster.config.clustertab import Node
from openssi.cluster.ha.failover_settings import IN_LAYER, LAYER_SETTINGS, MEMBERS, find_layer_root
from openssi.cluster.membership import serf
from openssi.cluster.remote import parallel_commands
from openssi.core import run
from openssi.core.errors import Error

_ENDED = "engine-ended"  # by /lib/failover/stop
_HANDOVER_S = 100.0  # as long as follow-root waits on the new init node
_FIXED_STOP_S = 60  # of an HA runtime from before stop-s, which may still run
_START_S = 40  # for the next server, after the longest stop
_OWN_BANS = ("never-on-", "mirror")  # of a witness in cib.xml.j2, of an old copy by /lib/failover/mirror
_UNFENCED, _SWITCHED_OFF = "unfenced.{}", "switched-off.{}"  # see fence_manual


@dataclass(frozen=True)
class EngineMember:
    """A node that votes: ``online`` if the engine runs there, ``serves`` if it has the root, ``standby`` if it must not take it.

    It is ``banned`` if the administrator keeps the root from it with the engine's own commands.
    """

    number: int
    online: bool
    serves: bool
    standby: bool = False
    banned: bool = False


def query_engine() -> list[EngineMember]:
    """Return the members by number, as crm_mon(8) reports them on this node."""
    return parse_engine_report(read_engine_report())


def read_engine_report(timeout: float = run.PATIENCE_S) -> bytes:
    """Return the XML that crm_mon(8) prints on this node; Error after ``timeout`` seconds."""
    return run.output([IN_LAYER, "crm_mon", "--one-shot", "--output-as=xml"], timeout=timeout)


def list_failed_fences(report: bytes) -> list[str]:
    """Return a line for each means of fencing that the engine cannot use, by the XML ``report`` of crm_mon(8)."""
    return sorted(
        f"the BMC of node {name[6:]} does not answer Pacemaker"
        if name.startswith("power-")
        else "Pacemaker cannot reserve the root disk"
        for resource in ElementTree.fromstring(report).iter("resource")  # noqa: S314 - of our own engine
        if (name := resource.get("id", "")).startswith("power-") or name == "disk"
        if resource.get("role") != "Started" or resource.get("failed") == "true"
    )


def list_pending_fences(report: bytes) -> set[str]:
    """Return the engine's names of the members whose fence has begun and not ended, by the XML ``report`` of crm_mon(8)."""
    events = ElementTree.fromstring(report).iterfind(".//fence_event[@status='pending']")  # noqa: S314
    return {event.attrib["target"] for event in events}


def is_in_maintenance(report: bytes) -> bool:
    """Return True if the engine takes nothing over, by the XML ``report`` of crm_mon(8)."""
    tree = ElementTree.fromstring(report)  # noqa: S314
    signs = (".//cluster_options[@maintenance-mode='true']", ".//resource[@id='root'][@managed='false']")
    return any(map(tree.findall, signs))


def parse_engine_report(report: bytes) -> list[EngineMember]:
    """Return the members in the XML ``report`` of crm_mon(8)."""
    tree = ElementTree.fromstring(report)  # noqa: S314 - of our own engine
    serving = {
        node.get("name")
        for resource in tree.iter("resource")
        if resource.get("id") == "root" and resource.get("role") == "Started"
        for node in resource.iter("node")
    }
    bans = tree.iterfind(".//ban[@resource='root']")
    banned = {ban.get("node") for ban in bans if not ban.attrib["id"].startswith(_OWN_BANS)}
    members = [
        EngineMember(
            int(node.get("id", "0")),
            node.get("online") == "true",
            node.get("name") in serving,
            node.get("standby") == "true",
            node.get("name") in banned or node.get("maintenance") == "true",
        )
        for node in tree.findall("./nodes/node")
    ]
    return sorted(members, key=lambda member: member.number)


def list_successors(members: Iterable[EngineMember], able: Collection[int]) -> list[int]:
    """Return the numbers of the members that can take the root now; the nodes ``able`` reach its disk."""
    return [m.number for m in members if m.online and not (m.standby or m.banned or m.serves) and m.number in able]


def choose_server(members: Iterable[EngineMember], able: Collection[int], target: int | None = None) -> int:
    """Return the number of the member that takes the root when the one that serves it gives it away: ``target``, or the first that can.

    ``able``: the nodes that reach the root's disk. Without another one every node would wait for the root: Error.
    """
    ready = list_successors(members, able)
    if target is None and ready:
        return ready[0]
    if target not in ready:
        who = "no other node can" if target is None else f"node {target} cannot"
        raise Error(f"{who} take the root now: down, on standby, banned, or without the root disk", hint="ssi-failover")
    return target


def await_former_init_node(root: Path) -> list[str]:
    """Wait until a node that has left the root has ended what runs once per cluster; return a warning for one that is late.

    If it shut down before, the new init node would not wait for these services any more.
    """
    servers = {member.number for member in query_engine() if member.serves}
    end = time.monotonic() + _HANDOVER_S
    while True:
        members = serf.read_members(root) if (root / serf.MEMBERS).exists() else {}
        former = [n for n, m in members.items() if m.role == "init" and m.state in serf.LIVING and n not in servers]
        if not former or time.monotonic() >= end:
            return [f"node {number}: has not ended the services of the init node yet" for number in former]
        time.sleep(0.5)


def _await_engine() -> None:
    """Wait until the engine has nothing left to do, long enough for a server that takes all its time to stop; then Error."""
    try:
        stop = re.search(r"(?m)^stop=(\d+)$", (find_layer_root(Path("/")) / LAYER_SETTINGS).read_text())
    except OSError:  # in-layer says why
        stop = None
    seconds = (int(stop[1]) if stop else _FIXED_STOP_S) + _START_S
    run.run([IN_LAYER, "crm_resource", "--wait", "--timeout", str(seconds)], timeout=seconds + run.PATIENCE_S)


def move_root(able: Collection[int], target: Node | None, *, dry: bool = False) -> str:
    """Move the root to the node ``target``, or to any other that can serve it, and return the line to print.

    Programs on all nodes wait a few seconds meanwhile. Error if the root does not arrive; for ``able`` see choose_server().
    """
    report = read_engine_report()
    members = parse_engine_report(report)
    if target and any(member.serves and member.number == target.number for member in members):
        return f"the root is served by node {target.number} already"
    if is_in_maintenance(report):
        raise Error(
            "Pacemaker is in maintenance mode and moves nothing",
            hint="repeat ssi-shutdown if that was interrupted; else end the mode as you began it",
        )
    number = choose_server(members, able, target.number if target else None)
    if dry:
        return f"would move the root to node {number}"
    # A preference, and no ban: if that node cannot serve the root, this one does again. It ends by itself if this command is lost.
    command, destination = [IN_LAYER, "crm_resource", "--resource", "root"], ["--node", f"node{number}"]
    run.run([*command, "--move", *destination, "--lifetime", "PT10M"], timeout=run.PATIENCE_S)
    try:
        _await_engine()
    finally:
        # The root would move back when that node returns after a failure. An administrator's bans of other nodes stay.
        run.run([*command, "--clear", *destination], timeout=run.PATIENCE_S)
    now = [member.number for member in query_engine() if member.serves]
    if now != [number]:
        server = f"node {now[0]}" if now else "no node"
        raise Error(
            f"node {number}: has not taken the root; {server} serves it",
            hint=f"onnode {number} dmesg; try again after a minute",
        )
    return f"the root is served by node {number} now"


def set_standby(able: Collection[int], node: Node, standby: bool, *, dry: bool = False) -> str:
    """Keep the root from ``node`` until its next start, or end that; return the line to print.

    If it serves the root, another one takes it: see move_root() for ``able``, and when this is an Error.
    """
    # Standby alone would leave the root to nobody if the next node fails to serve it.
    if standby and any(member.serves and member.number == node.number for member in query_engine()):
        move_root(able, None, dry=dry)
    state = "does not serve the root until it restarts, or ssi-failover unstandby" if standby else "may serve the root"
    text = f"node {node.number} {state}"
    if dry:
        return f"would be: {text}"
    run.run(standby_command(node.number, standby), timeout=run.PATIENCE_S)
    _await_engine()
    return text


def standby_command(number: int, standby: bool) -> list[str]:
    """Return the command, for any member, that puts member ``number`` on ``standby`` until its next start, or ends that."""
    attribute = ["--node", f"node{number}", "--name", "standby", "--lifetime", "reboot"]
    return [IN_LAYER, "crm_attribute", *attribute, "--update", "on" if standby else "off"]


def _flag_file(root: Path, name: str) -> Path:
    return find_layer_root(root) / "var/run" / name


def awaits_administrator(root: Path, number: int) -> bool:
    """Return True if the engine on this node has lost node ``number``, and has no means of its own to fence it."""
    return _flag_file(root, _UNFENCED.format(number)).exists()


def confirm_switched_off(root: Path, number: int, *, dry: bool = False) -> str:
    """Tell the engine that node ``number`` is off, and return the line to print; Error unless awaits_administrator()."""
    if not awaits_administrator(root, number):
        raise Error(
            f"node {number}: Pacemaker on this node is not waiting for it to be powered off", hint="ssi-failover"
        )
    if not dry:
        _flag_file(root, _UNFENCED.format(number)).rename(_flag_file(root, _SWITCHED_OFF.format(number)))
    return f"node {number} {'would count' if dry else 'counts'} as powered off"


def have_takeovers_ended() -> bool:
    """Return True if end_takeovers() has ended the engine on this node."""
    return os.access(_flag_file(Path("/"), _ENDED), os.F_OK)


def end_takeovers(living: Iterable[int]) -> list[str]:
    """End the engine on the ``living`` nodes, but not the root's server: the whole cluster goes down, and its last node has no majority.

    Return a line for each node whose engine does not end. There is no way back: the server is not watched any more, so it must go down,
    too, before another node takes the root.
    """
    if not have_takeovers_ended():  # an earlier call was interrupted
        run.run([IN_LAYER, "crm_attribute", "--name", "maintenance-mode", "--update", "true"], timeout=run.PATIENCE_S)
    lines = run.output([IN_LAYER, "cat", f"/{MEMBERS}"], timeout=run.PATIENCE_S).decode().splitlines()
    members = {int(line.split()[0]) for line in lines}
    answers = parallel_commands.run_on_nodes(
        members & set(living), [IN_LAYER, "/lib/failover/stop"], timeout=run.PATIENCE_S
    )
    return [f"node {a.number}: the HA stack does not stop: exit status {a.status}" for a in answers if a.status != 0]
