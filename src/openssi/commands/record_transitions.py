"""record-transitions: on the init node, record which nodes came and went, print it on the console, run the hooks.

Called after the changes that the membership agent sees, and once more when a new agent has heard of all others. It
compares the members with the history, so a call too many or too few changes nothing.
"""

from __future__ import annotations

import os
import syslog
from collections.abc import Sequence
from pathlib import Path

from openssi.cluster.boot import localboot
from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership import serf
from openssi.cluster.membership.serf import DOWN, UCLEANUP, UP, History
from openssi.cluster.nfsroot import kept_files
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import files, run
from openssi.core.errors import CommandError, Error
from openssi.initrd import microcode

_HOOK_S = 60.0


def _parser() -> Parser:
    parser = make_parser("record-transitions", "Record which nodes came and went since the last call.")
    parser.add_argument("--settled", action="store_true", help="from now on a node that is not seen is DOWN")
    return parser


def main(argv: Sequence[str]) -> int:
    """Bring the history up to date; ``--settled``: from now on a node that is not seen is DOWN."""
    options = _parser().parse_args(argv)
    root = root_directory()
    settled = root / "run/ssi/settled"
    if options.settled:
        settled.touch()
    # One at a time: a hook may take long, and the next call does the rest. After a move, the former init node may still be in one.
    with files.lock_file(root / f"{serf.HISTORY}.lock"):
        (root / "run/ssi/record-due").unlink(missing_ok=True)  # member-event starts another one for the next change
        came_up = record_transitions(root, settled=settled.exists())
    renew_boot_devices(root, came_up)
    if (root / "run/systemd/system").is_dir() and not derived_files.has_current_exports(
        configuration.load_cluster(root)
    ):
        run.run(["systemctl", "--no-block", "restart", "openssi-refresh.service"], timeout=_HOOK_S)
    # A node notes its processor when it boots: the first of its kind has come up without microcode. The images are made again
    # once for it: the nodes that come up meanwhile do not wait for them, and after a failure ssi-status names the images.
    if came_up and files.write_if_changed(root / "run/ssi/processors", "\n".join(microcode.list_processors(root))):
        from openssi.initrd import installed_images  # all of mkinitrd, which the other calls need not wait for

        with files.lock_file(root / "run/ssi/images.lock"):
            if not installed_images.has_current_microcode(root):
                run.run([root / "usr/lib/openssi/renew-initrds"], timeout=run.PATIENCE_S)
    # After the last reboot of an upgrade, no further change would free its files.
    if came_up and kept_files.await_uptimes(root, came_up):
        with files.lock_file(root / f"{serf.HISTORY}.lock"):
            kept_files.release_unused_files(configuration.load_cluster(root))
    return 0


def renew_boot_devices(root: Path, numbers: Sequence[int]) -> None:
    """Update the boot devices of nodes that came up: another kernel may have been chosen while they were off."""
    with failover_settings.lock_members(root, dry=not numbers):
        cluster = configuration.load_cluster(root)
        for node in cluster.nodes:
            if node.number in numbers and localboot.has_boot_device(cluster, node):
                localboot.refresh_boot_device(cluster, node, print)


def record_transitions(root: Path, *, settled: bool) -> list[int]:
    """Append the changes to the history, announce nodeup and nodedown, and run their hooks; return the nodes that came up."""
    cluster = configuration.load_cluster(root)
    numbers = {node.number for node in cluster.nodes}
    members = {number: member for number, member in serf.read_members(root).items() if number in numbers}
    history = History(root)
    for last in serf.latest_transitions(history.transitions).values():
        if last.new == UCLEANUP and last.node in numbers:  # the init node has failed meanwhile
            _clean_up(root, history, cluster, last)
    recorded = {number: recorded_state for number, recorded_state in history.states().items() if number in numbers}
    changes = serf.state_changes(members, recorded, history.boots, settled=settled)
    for number, old, new, cause in changes:
        _transition(root, history, cluster, number, old, new, cause)
    history.remember({n: member.boot for n, member in members.items() if member.boot and member.state != DOWN})
    kept_files.release_unused_files(cluster)
    return [number for number, old, new, _ in changes if _came_up(old, new)]


def _came_up(old: str, new: str) -> bool:
    return new == UP and old in (serf.NEVERUP, serf.COMINGUP, DOWN, UCLEANUP)


def _transition(
    root: Path, history: History, cluster: configuration.Cluster, number: int, old: str, new: str, cause: str
) -> None:
    if new == DOWN:
        # the state of OpenSSI while users' programs clean up
        _clean_up(root, history, cluster, history.append(number, old, UCLEANUP, cause))
        return
    transition = history.append(number, old, new, cause)
    if _came_up(old, new):
        _announce(root, "nodeup", cluster, number, "")
        _run_hooks(root, "nodeup", cluster, number, transition.id)


def _clean_up(root: Path, history: History, cluster: configuration.Cluster, begin: serf.Transition) -> None:
    _announce(root, "nodedown", cluster, begin.node, begin.cause)
    _run_hooks(root, "nodedown", cluster, begin.node, begin.id)
    history.append(begin.node, UCLEANUP, DOWN, begin.cause)


def _announce(root: Path, event: str, cluster: configuration.Cluster, number: int, cause: str) -> None:
    """Print the event on the console and in the journal."""
    why = f": {cause}" if cause else ""
    text = f"{event} {number} ({cluster.name_of(number)}, {cluster.node(number).ip}){why}"
    syslog.openlog("openssi", 0, syslog.LOG_DAEMON)
    syslog.syslog(syslog.LOG_NOTICE, text)
    try:
        with (root / "dev/console").open("w") as console:
            console.write(f"\r\n{text}\r\n")
    except OSError:
        pass  # a machine without a console has the journal


def _run_hooks(root: Path, event: str, cluster: configuration.Cluster, number: int, transition: int) -> None:
    """Run the executables in /etc/openssi/<event>.d in order; a failing one is reported and stops nothing."""
    environment = {
        "OPENSSI_EVENT": event,
        "OPENSSI_NODE": str(number),
        "OPENSSI_NODENAME": cluster.name_of(number),
        "OPENSSI_ADDRESS": cluster.node(number).ip,
        "OPENSSI_TRANSITION": str(transition),
    }
    for hook in list_hooks(root / "etc/openssi" / f"{event}.d"):
        try:
            run.run([hook, str(number)], env=environment, timeout=_HOOK_S)
        except (CommandError, Error, OSError) as problem:
            syslog.syslog(syslog.LOG_ERR, f"{hook}: {problem}")


def list_hooks(directory: Path) -> list[Path]:
    """Return the executables in ``directory`` by name; leftovers of editors and dpkg are skipped."""
    if not directory.is_dir():
        return []
    return sorted(
        path
        for path in directory.iterdir()
        if path.is_file() and os.access(path, os.X_OK) and not files.is_left_over(path)
    )
