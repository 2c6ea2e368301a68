"""migrate: move a running process to another node, say why one cannot move, or empty a node."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import chdir, suppress
from pathlib import Path
from typing import Any

from openssi.cluster.config import configuration
from openssi.cluster.membership import node_sets, serf
from openssi.cluster.processes import pid_ranges
from openssi.cluster.remote import remote_commands
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core.errors import Error
from openssi.migrate import client, inventory, targets
from openssi.migrate.processes import Process


def _parser() -> Parser:
    parser = make_parser(
        "migrate",
        "Move a running process, with its descendants, to a node. It keeps its number, its parent, its input and output.",
        reports=True,
    )
    parser.usage = "migrate [--json] NODE|home|best PID | --why PID | --from NODE"
    parser.add_argument(
        "node", metavar="NODE", nargs="?", help="its number or name; home: where it began; best: the least busy"
    )
    parser.add_argument("pid", metavar="PID", nargs="?", type=int, help="number of the process")
    parser.add_argument(
        "--why", metavar="PID", type=int, help="print whether this process can move, or each reason why not"
    )
    parser.add_argument(
        "--from", metavar="NODE", dest="source", help="move all that can away from this node, and list the rest"
    )
    return parser


def main(argv: Sequence[str]) -> int:
    """Do it on the node that can: the job's home, or the node to be emptied. Return 1 if anything stays."""
    parser = _parser()
    options = parser.parse_args(argv)
    pid = options.pid if options.why is None else options.why
    if [options.node, options.why, options.source].count(None) != 2 or (options.node is None) != (options.pid is None):
        parser.error("expected NODE PID, or --why PID, or --from NODE")
    if pid is not None and not 0 < pid <= 2**22:
        parser.error(f"process {pid}: expected a number from 1 to {2**22}")
    root = root_directory()
    own, flags = configuration.require_node_number(root), ["--json"] * options.json
    cluster = configuration.load_cluster(root)
    if options.source is not None:
        if (source := cluster.find(options.source).number) != own:
            return _forward(root, source, [*flags, "--from", str(source)])
        return _empty_node(own, as_json=options.json)
    if options.node not in (None, targets.HOME, targets.BEST):
        cluster.find(options.node)
    home, pid = _locate(root, own, pid)
    if home != own:
        return _forward(root, home, [*flags, options.node or "--why", str(pid)])
    return _move(pid, options.node, as_json=options.json) if options.node else _explain(pid, as_json=options.json)


def _locate(root: Path, own: int, pid: int) -> tuple[int, int]:
    """Return the node that knows more about the process ``pid``, and its number there."""
    with suppress(OSError):
        job = client.find_job(pid, own)
        return job.home, job.pid
    owner = pid_ranges.node_of_pid(pid)
    if not (root / pid_ranges.FILE).exists() or owner is None:
        raise Error(f"process {pid}: not on this node", hint="run migrate on its node, which where_pid prints")
    if owner == own or owner not in {node.number for node in configuration.load_cluster(root).nodes}:
        raise Error(f"process {pid}: no such process")
    return owner, pid


def _forward(root: Path, node: int, words: Sequence[str]) -> int:
    if (state := node_sets.read_states(configuration.load_cluster(root))[node]) not in serf.LIVING:
        raise Error(f"node {node} is {state}", hint="cluster -v lists the nodes")
    with chdir("/"):  # onnode needs the caller's directory on the other node
        return min(remote_commands.forward_command(node, ["migrate", *words]), 1)


def _move(pid: int, target: str, *, as_json: bool) -> int:
    try:
        move = client.ask_home(pid, "move", target=target)
    except Error as problem:
        raise Error(f"process {pid} has not moved: {problem.message}", hint=problem.hint) from None
    print(json.dumps(move) if as_json else f"{pid} runs on node {move['target']}")
    return 0


def _explain(pid: int, *, as_json: bool) -> int:
    try:
        answer = client.ask_home(pid, "explain")
    except Error as problem:
        raise Error(f"process {pid}: {problem.message}", hint=problem.hint) from None
    if as_json:
        print(json.dumps(answer))
    else:
        print(f"{pid} runs on node {answer['node']} and {'cannot move:' if answer['reasons'] else 'can move'}")
        limits = [
            f"only to a node where the open directory {name} has the same device number"
            for name in answer["directories"]
        ]
        for line in answer["reasons"] or limits:
            print(f"  {Error(line)}")
    return 1 if answer["reasons"] else 0


def _empty_node(own: int, *, as_json: bool) -> int:
    """Move this node's guests away, then the processes of its logins, parents first."""
    uid = os.geteuid()
    report: dict[str, list[dict[str, Any]]] = {"moved": [], "stays": [], "homes": []}

    def note(kind: str, line: str, **record: Any) -> None:
        report[kind].append(record)
        if not as_json:
            print(Error(line), flush=True)

    def send_away(job: client.Job) -> None:
        try:
            node = _ask_anywhere(job, own)["target"]
            note("moved", f"{job.pid} runs on node {node}", pid=job.pid, node=node)
        except Error as problem:
            note("stays", f"{job.pid} stays: {problem.message}", pid=job.pid, reason=problem.message)

    targets.choose_target(root_directory(), targets.BEST, own, own)  # before anything is tried
    for job in inventory.list_guests(own, uid):
        send_away(job)
    for process in inventory.list_residents(uid):
        if inventory.is_resident(Process(process.pid), uid):  # unless it has ended, or left with its parent
            send_away(client.Job(process.pid, own, own))
    for job in inventory.list_homed(own, uid):
        line = f"{job.pid} has its home here and runs on node {job.node}: it ends if node {own} stops"
        note("homes", line, pid=job.pid, node=job.node)
    if as_json:
        print(json.dumps(report))
    elif not any(report.values()):
        print(f"node {own} runs nothing {'of yours' if uid else 'for users'}")
    return 1 if report["stays"] else 0


def _ask_anywhere(job: client.Job, own: int) -> Any:
    """Move ``job`` to the best node, and return the Move."""
    if job.home == own:
        return client.ask_home(job.pid, "move", target=targets.BEST)
    with chdir("/"):
        result = remote_commands.run_on_node(job.home, ["migrate", "--json", targets.BEST, str(job.pid)])
    text = result.output.decode(errors="replace").strip()
    if result.status:
        raise Error(text.partition("has not moved: ")[2] or text)
    return json.loads(text)
