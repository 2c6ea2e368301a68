"""ssi-create: make this machine the first node of a cluster, or undo that."""

from __future__ import annotations

import argparse
import json
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from openssi.cluster.boot.root_disk_boot import require_own_network
from openssi.cluster.checks import preflight
from openssi.cluster.config import clustertab, configuration, interfaces
from openssi.cluster.config.interfaces import Interface
from openssi.cluster.etc import blocks
from openssi.cluster.etc.journal import Journal
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.provision import answers, dry_runs, first_node, first_node_plan
from openssi.cluster.provision.answers import Answers, CheckedAnswers
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import prompt, run
from openssi.core.errors import Error
from openssi.core.prompt import Console


def main(argv: Sequence[str]) -> int:
    """Ask for missing options, check the answers, then show the plan or carry it out."""
    options = _parser().parse_args(argv)
    root = root_directory()
    if options.undo:
        return _undo(root, options)
    require_init_node(root)
    list_cards = interfaces.list_interfaces if run.find_program("ip") else list
    if options.cards:
        return _print_cards(list_cards(), as_json=options.json)
    replies = _given(options)
    partial = failover_settings.uses_failover(root) or answers.list_missing_answers(replies)
    if replies != Answers() and partial and configuration.cluster_exists(root):
        replies = answers.merge_answers(_before(root), replies)  # the other answers of this cluster stay
    asks = prompt.at_console() and not options.yes
    if asks:
        replies = _ask(root, Console(), replies, list_cards)
    replies = answers.merge_answers(Answers(kernel_arguments=_inherited_arguments(root)), replies)
    complete = answers.check_answers(replies, list_cards(), _resolved(root, replies))
    _require_same_engine(root, complete)
    problems = preflight.find_obstacles(complete) if root == Path("/") else []
    print(*preflight.require_no_obstacle(problems), sep="\n", end="\n" if problems else "")
    if options.check:
        first_node_plan.plan_first_node(root, complete, Journal(root))
        print(*first_node.summary_lines(complete), sep="\n")
        return 0
    if options.dry_run:
        return _show(root, complete)
    if asks and not _confirmed(Console(), complete):
        return 1
    return _make(root, complete)


def _parser() -> Parser:
    parser = make_parser(
        "ssi-create", "Make this machine the first node of a cluster.", reports=True, writes=True, asks=True
    )
    answer = parser.add_argument_group("answers (those that are missing are asked for at a console)")
    answer.add_argument("--answers", type=Path, metavar="FILE", help="a TOML file of answers; options take precedence")
    answer.add_argument("--node-number", type=int, metavar="N", help=f"1 to {clustertab.HIGHEST}")
    answer.add_argument("--interconnect", metavar="CARD", help="name or static address of the interconnect interface")
    answer.add_argument("--boot-protocol", metavar="P|E", help="PXE or Etherboot")
    answer.add_argument("--cvip", metavar="ADDRESS", help="the cluster's virtual address; empty: none")
    answer.add_argument("--clustername", metavar="NAME", help="resolves to the CVIP")
    answer.add_argument(
        "--root-failover", type=_yes, metavar="yes|no", help="may other nodes take over the root filesystem?"
    )
    answer.add_argument(
        "--service-address",
        metavar="ADDRESS",
        help="floating address of the NFS root (default: the last of the network)",
    )
    answer.add_argument("--pool", metavar="FIRST-LAST", help="addresses for machines that wait to be added")
    answer.add_argument("--kernel-arguments", metavar="WORDS", help="for every node, such as console=ttyS0,115200")
    parser.add_argument("--check", action="store_true", help="only check the answers and print a summary")
    parser.add_argument("--cards", action="store_true", help="list the network interfaces that have an address")
    parser.add_argument("--undo", action="store_true", help="restore the machine as it was before")
    parser.add_argument("--force", action="store_true", help="with --undo: even if there are other nodes")
    return parser


def _print_cards(cards: Sequence[Interface], *, as_json: bool) -> int:
    if as_json:
        records = [
            {"name": nic.name, "mac": nic.mac, "address": str(nic.address), "dynamic": nic.dynamic} for nic in cards
        ]
        print(json.dumps(records))
        return 0
    for nic in cards:
        print(nic)
    return 0


def _yes(text: str) -> bool:
    try:
        return prompt.parse_yes_or_no(text)
    except ValueError as problem:
        raise argparse.ArgumentTypeError(str(problem)) from None


def require_init_node(root: Path) -> None:
    """Raise Error on a node that does not have the root."""
    if not configuration.is_init_node(root):
        raise Error("this is not the init node", hint="run it there: onnode init ssi-create …")


def _require_same_engine(root: Path, complete: CheckedAnswers) -> None:
    """With root failover, raise Error unless this is the first node, and the answers on which it rests stay as they are."""
    if not failover_settings.uses_failover(root):
        return
    cluster = configuration.load_cluster(root)
    require_own_network(cluster)
    own = cluster.init_node
    for option, same in (
        ("--node-number", complete.number == own.number),
        ("--interconnect", (complete.nic.ip, complete.nic.network) == (own.ip, cluster.interconnect)),
        ("--service-address", complete.service_address == cluster.service_address),
        ("--root-failover", complete.failover == cluster.settings.root_failover),
    ):
        if not same:
            raise Error(f"{option}: cannot change while root failover is enabled", hint=failover_settings.OFF_HINT)


def _given(options: argparse.Namespace) -> Answers:
    """Return the answers of the options, completed by those of the file."""
    options_answers = Answers(
        options.node_number,
        options.interconnect,
        options.boot_protocol,
        options.cvip,
        options.clustername,
        options.root_failover,
        options.service_address,
        options.pool,
        options.kernel_arguments,
    )
    return (
        answers.merge_answers(answers.read_answers(options.answers), options_answers)
        if options.answers
        else options_answers
    )


def _ask(root: Path, console: Console, first_answers: Answers, list_cards: Callable[[], list[Interface]]) -> Answers:
    """Return ``first_answers`` with its gaps filled at the console, in the order of the guide."""
    before = _before(root)
    number, nic, protocol, cvip, name, failover = (
        first_answers.node_number,
        first_answers.interconnect,
        first_answers.boot_protocol,
        first_answers.cvip,
        first_answers.clustername,
        first_answers.root_failover,
    )
    if number is None:
        number = console.ask(
            f"Node number, 1 to {clustertab.HIGHEST}", clustertab.parse_node_number, str(before.node_number or 1)
        )
    if nic is None:
        none = "no interface has an address; configure one in another terminal, then R"
        nic = console.choose(
            "Interface for the interconnect, a private network", list_cards, answers.find_card, none
        ).ip
    if protocol is None:
        protocol = console.ask(
            "Network boot by (P)XE or (E)therboot",
            lambda text: clustertab.check_boot_protocol(text.upper()),
            before.boot_protocol or "P",
        )
    if cvip is None:
        cvip = console.ask(
            "Cluster virtual IP address (CVIP), none: empty",
            lambda text: answers.parse_cvip("" if text == "none" else text, list_cards()) or "",
            before.cvip or None,
        )
    if name is None:
        name = console.ask("Clustername", answers.check_hostname, before.clustername)
    if failover is None:
        failover = console.yes(
            "Root failover (the root filesystem is on shared storage, or will use DRBD)",
            default=bool(before.root_failover),
        )
    new_answers = Answers(number, nic, protocol, cvip, name, failover)
    return answers.merge_answers(before, answers.merge_answers(first_answers, new_answers))


def _inherited_arguments(root: Path) -> str:
    """Return the arguments of this machine's kernel that its like need too: serial consoles, an emulated timer."""
    path = root / "proc/cmdline"
    words = path.read_text().split() if path.exists() else []
    return " ".join(word for word in words if word.startswith("console=") or word == "no_timer_check")


def _before(root: Path) -> Answers:
    """Return the answers of an existing cluster, as defaults."""
    if not configuration.cluster_exists(root):
        return Answers()
    cluster = configuration.load_cluster(root)
    own, settings = cluster.init_node, cluster.settings
    return Answers(
        node_number=own.number,
        interconnect=settings.interface or None,
        boot_protocol=own.protocol,
        cvip=settings.cvip or "",
        clustername=cluster.name,
        root_failover=settings.root_failover,
        service_address=settings.service_address,
        pool="-".join(settings.pool) or None,
        kernel_arguments=settings.kernel_arguments,
    )


def _resolved(root: Path, first_answers: Answers) -> dict[str, str]:
    """Return the address of the clustername by the administrator's lines of /etc/hosts or by DNS; empty when it has none."""
    name = first_answers.clustername or ""
    if not re.fullmatch(r"[\w.-]+", name):
        return {}
    path = root / "etc/hosts"
    text = blocks.remove_block(path.read_text(errors="replace"), "/etc/hosts") if path.exists() else ""
    for line in text.splitlines():
        words = line.partition("#")[0].split()
        if name in words[1:]:
            return {name: words[0]}
    if root != Path("/") or not run.find_program("getent"):
        return {}
    try:
        status, out, _ = run.run_status(["getent", "-s", "dns", "ahostsv4", name], timeout=5)
    except Error:
        return {}  # no resolver answers: the name has no address
    return {name: out.split()[0].decode()} if status == 0 and out else {}


def _confirmed(console: Console, complete: CheckedAnswers) -> bool:
    for line in first_node.summary_lines(complete):
        console.say(f"  {line}")
    console.say("  Time is kept by chrony: every node follows the init node (ssi-timesync forces it).")
    return console.yes("Make this machine the first node", default=True)


def _show(root: Path, complete: CheckedAnswers) -> int:
    for line in first_node.summary_lines(complete):
        print(line)
    changes = first_node_plan.plan_first_node(root, complete, Journal(root))
    print(*dry_runs.changes_difference(root, changes), sep="\n")
    print(*first_node.firewall_lines(complete.nic.name), sep="\n")
    return 0


def _make(root: Path, complete: CheckedAnswers) -> int:
    failed = first_node.create_cluster(root, complete, print, lambda: _require_same_engine(root, complete))
    print(*first_node.firewall_lines(complete.nic.name), sep="\n")
    for line in failed:
        print(f"warning: {line}")
    when = " when apt has finished" if "DPKG_MAINTSCRIPT_PACKAGE" in os.environ else ""
    print(
        f"This machine is node {complete.number} of {complete.clustername}. Reboot it{when}; then add nodes: ssi-addnode"
    )
    if complete.failover and not failover_settings.uses_failover(root):
        print(*failover_members.list_enabling_steps(configuration.load_cluster(root)), sep="\n")
    return 0


def _undo(root: Path, options: argparse.Namespace) -> int:
    require_init_node(root)
    failover_settings.require_off(root)
    journal = Journal(root)
    if options.dry_run:
        for entry in reversed(journal.entries):
            print(f"- /{entry.path}" if entry.was == "absent" else f"~ /{entry.path} (the original {entry.was})")
        return 0
    if not journal.entries:
        print("Nothing to undo: ssi-create made nothing here.")
        return 0
    _require_undoable(root, force=options.force)
    question = "Restore the machine as it was before, and remove everything in /cluster and /tftpboot"
    if prompt.at_console() and not options.yes and not Console().yes(question, default=False):
        return 1
    first_node.undo_creation(root, print, lambda: _require_undoable(root, force=options.force))
    print("The machine is restored. Reboot it.")
    return 0


def _require_undoable(root: Path, *, force: bool) -> None:
    failover_settings.require_off(root)
    if not configuration.cluster_exists(root):
        return
    cluster = configuration.load_cluster(root)
    others = ", ".join(str(node.number) for node in cluster.nodes if node != cluster.init_node)
    if others and not force:
        raise Error(f"the cluster has other nodes: {others}", hint="ssi-rmnode them first, or --undo --force")
