"""The members of the running HA engine, and the commands that change them while it serves the root."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from xml.etree import ElementTree

from openssi.cluster.ha.failover_settings import CIB, IN_LAYER, LAYER_SETTINGS, MEMBERS, OFF_HINT, SETTINGS
from openssi.cluster.ha.pacemaker import standby_command
from openssi.cluster.remote import remote_commands
from openssi.core.errors import Error
from openssi.initrd.formats import codecs, cpio

CHANGE = "cluster/etc/failover-change.cpio"  # with the secrets; only while the members read it
MEMBERS_HINT = "see ha-changes in the manual"
_CONFIGURATION = "etc/failover.configuration"  # in that archive: the CIB without its epoch
_OF_A_MEMBER = (
    "power-",
    "never-on-",
    "no-disk-on-",
    "disk-then-",
    "watchdog-then-",
    "manual-then-",
)  # ids in cib.xml.j2
_OBJECTS = ("primitive", "rsc_location", "fencing-level")
_WAIT = [IN_LAYER, "crm_resource", "--wait", "--timeout", "300"]
ASK_LISTS = (
    "echo corosync=$(corosync-cmapctl nodelist.node. | grep -o '= node.*'); "
    """echo pacemaker=$(cibadmin --query --scope nodes | grep -o 'uname="[^"]*')"""
)
_ASK_VIEW = f"{ASK_LISTS}; cat /{MEMBERS} /{LAYER_SETTINGS} && crm_node -p"
_QUERY = f"[ ! -e /run/ssi/failover ] || {IN_LAYER} sh -c {shlex.quote(_ASK_VIEW)}"
# By renames: an agent may read these files at any moment.
_UNPACK = 'cd / && cpio -i -d -u && for file in $(find . -xdev -name "*.next"); do mv $file ${file%.next} || exit; done'
_LEAVE = "/lib/failover/stop || exit; /lib/failover/end; rm -f /run/ssi/failover /run/ssi/layer.pid"
# Corosync refuses while a member comes or goes, and the tool's status is 0 all the same.
RELOAD = (
    'for try in $(seq 120); do answer=$(corosync-cfgtool -R) || { echo "$answer" >&2; exit 1; }; '
    "case $answer in *Done*) exit 0 ;; esac; sleep 1; done; false"
)

MemberStep = tuple[int, list[str]]  # a node, and the command to run there


@dataclass(frozen=True)
class EngineView:
    """What an engine knows: each member's address and right to serve the root, by number, and the members that are ``online``.

    Two with the same ``fixed`` differ only in what can change while they run. A ``pair`` is two members without a witness.
    ``volumes`` names the further filesystems with copies. ``voters`` are the nodes that corosync counts, ``nodes`` all that a part
    of the engine has: both are the members, unless a change was interrupted.
    """

    members: Mapping[int, tuple[str, bool]]
    online: frozenset[int]
    fixed: str
    pair: bool
    volumes: str
    voters: frozenset[int]
    nodes: frozenset[int]
    reserved: bool = False  # the root's disk


def parse_engine_view(text: str) -> EngineView:
    """Return the view in ``text``: the layer's MEMBERS and LAYER_SETTINGS, and if it runs what ASK_LISTS and ``crm_node -p`` print."""
    members = {int(number): (ip, able == "1") for number, ip, able in re.findall(r"(?m)^(\d+) (\S+) ([01])$", text)}
    online = _parse_numbers(" ".join(re.findall(r"(?m)^(?:node\d+ ?)+$", text)))
    values = dict(re.findall(r"(?m)^(\w+)=(.*)$", text))
    fixed, volumes = values.get("fixed", ""), values.get("volumes", "")
    voters = _parse_numbers(values.get("corosync", "")) or frozenset(members)
    nodes = voters.union(members, _parse_numbers(values.get("pacemaker", "")))
    return EngineView(members, online, fixed, "watchdog" not in values, volumes, voters, nodes, "reserved" in values)


def _parse_numbers(text: str) -> frozenset[int]:
    return frozenset(map(int, re.findall(r"\d+", text)))


def query_engine_view(number: int) -> EngineView | None:
    """Return the view of the engine on node ``number``, None if it has booted without one.

    Its ``fixed`` is empty unless all members that are online have the same: some may have restarted since a change.
    """

    def ask(member: int) -> EngineView:
        return parse_engine_view("\n".join(remote_commands.ask_node(member, ["sh", "-c", _QUERY])))

    view = ask(number)
    if any(ask(other).fixed != view.fixed for other in sorted(view.online - {number})):
        return replace(view, fixed="")
    return view if view.members else None


def find_restart_reason(running: EngineView, target: EngineView) -> str:
    """Return why only a restart of the whole cluster leads from ``running`` to ``target``; an empty text if none is needed.

    Error if members with both views could each take the other for fenced, or one volume of DRBD for another.
    """
    if running.pair != target.pair:
        raise Error(
            f"root failover runs {'without' if running.pair else 'with'} quorum: "
            "a two-node cluster fences differently from a larger one",
            hint=MEMBERS_HINT,
        )
    if running.volumes != target.volumes:
        raise Error(
            f"/{SETTINGS}: key 'copies': expected the filesystems that DRBD runs with: the root {running.volumes}".strip(),
            hint=OFF_HINT,
        )
    both = running.members.keys() & target.members.keys()
    if running.fixed != target.fixed or any(running.members[n][0] != target.members[n][0] for n in both):
        return "the HA stack runs with other settings"
    most = max(len(running.members), len(target.members))
    if running.members != target.members and 2 * len(both & running.online) <= most:
        return f"{len(both & running.online)} of {most} HA nodes would vote during the change, which is not a quorum"
    return ""


def pack_change(texts: Mapping[str, str], secrets: bytes) -> bytes:
    """Return the archive CHANGE, of the layer's ``texts`` by path and the compressed archive ``secrets``."""
    entries = [
        *(
            cpio.file_entry(f"{name}.{'last' if name == MEMBERS else 'next'}", text.encode())
            for name, text in texts.items()
        ),
        cpio.file_entry(_CONFIGURATION, ElementTree.tostring(_parse_configuration(texts))),
    ]
    for segment in codecs.read_segments(secrets, CHANGE):
        entries += [entry._replace(name=f"{entry.name}.next") for entry in segment.entries if entry.content]
    return cpio.pack_cpio(cpio.add_directories(entries), date=0)


def _parse_configuration(texts: Mapping[str, str]) -> ElementTree.Element:
    return ElementTree.fromstring(texts[CIB])[0]  # noqa: S314 - of our own template


def plan_member_change(running: EngineView, texts: Mapping[str, str], server: int) -> Iterator[MemberStep]:
    """Yield the steps that give the ``running`` engine the members and boards of ``texts``; the node ``server`` stays one, and CHANGE exists.

    Each step can be repeated, and the view of ``server`` changes with the last one: the next plan finishes an interrupted one, or undoes it
    but for the standby of a member that was to leave.
    """
    target = parse_engine_view(texts[MEMBERS]).members
    staying = [*sorted(running.online & target.keys() - {server}), server]
    leaving = sorted(running.nodes - target.keys())
    for number in staying:
        yield number, ["sh", "-c", f"{IN_LAYER} sh -c '{_UNPACK}' </{CHANGE}"]
    # Not replaced: it also has what the engine has learnt, such as which copy of the root is old.
    yield server, [IN_LAYER, "cibadmin", "--modify", "--xml-file", f"/{_CONFIGURATION}"]
    for number in leaving:
        yield from _end_member(number, server, online=number in running.online)
        note = f"corosync-cmapctl -g runtime.members.{number}.join_count >/var/run/removed.{number}; true"  # see list-joined
        yield from ((other, [IN_LAYER, "sh", "-c", note]) for other in staying)
    if target.keys() != running.voters:  # a reload takes the quorum from a node with ssi.alone
        yield server, [IN_LAYER, "sh", "-c", RELOAD]
    yield server, [IN_LAYER, "cibadmin", "--delete-all", "--force", "--xpath", _stale_objects(texts)]
    for number in leaving:
        yield server, [IN_LAYER, "crm_node", "--force", "--remove", f"node{number}"]
        yield server, [IN_LAYER, "fence_disk", "off", f"node{number}"]
    # The engine fences a new member: one that joins meanwhile is reset.
    if target.keys() - (running.voters & running.members.keys()):
        yield server, _WAIT
    for number in staying:
        yield number, [IN_LAYER, "mv", f"/{MEMBERS}.last", f"/{MEMBERS}"]


def _end_member(number: int, server: int, *, online: bool) -> Iterator[MemberStep]:
    """Yield the steps after which member ``number`` cannot have the root: it may have taken it, or failed, a moment ago."""
    if online:
        yield server, standby_command(number, True)
    yield server, _WAIT
    if online:
        yield number, [IN_LAYER, "sh", "-c", _LEAVE]


def _stale_objects(texts: Mapping[str, str]) -> str:
    """Return the XPath of the objects for members that the CIB of ``texts`` does not have."""
    current_ids = " ".join(
        element.attrib["id"] for element in _parse_configuration(texts).iter() if element.tag in _OBJECTS
    )
    ours = " or ".join(f'starts-with(@id, "{start}")' for start in _OF_A_MEMBER)
    return f'/cib/configuration/*/*[{ours}][not(contains(" {current_ids} ", concat(" ", @id, " ")))]'
