"""The first node: turning a machine into the init node of a new cluster, and back."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration, fstab
from openssi.cluster.etc.changes import CommandChange, apply_changes
from openssi.cluster.etc.journal import Journal
from openssi.cluster.ha import failover_settings
from openssi.cluster.provision.answers import CheckedAnswers
from openssi.cluster.provision.first_node_plan import plan_first_node
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.netboot.network import HTTP_PORT

LOCK = "var/lib/openssi/create.lock"
FIREWALL = (
    ("udp 67, 69", "DHCP and TFTP"),
    (f"tcp {HTTP_PORT}", "boot images by HTTP"),
    ("tcp 2049", "the shared root (NFS)"),
    ("tcp 22", "onnode, onall (ssh)"),
    ("udp 123", "time (NTP)"),
    ("tcp and udp 7946", "membership (serf)"),
    ("udp 799", "load figures"),
)


@contextmanager
def lock_creation(root: Path) -> Iterator[None]:
    """Hold the lock of creation and undoing during the block, and those of the members and of the cluster if the tree is a cluster's."""
    with files.lock_file(root / LOCK, timeout=files.HOLDER_S), ExitStack() as stack:
        # Not by lock_members(), which reads the settings: they may be damaged, and are repaired here.
        if (root / failover_settings.LOCK).exists():
            stack.enter_context(configuration.lock_cluster(root, name=failover_settings.LOCK))
        if configuration.cluster_exists(root):
            stack.enter_context(configuration.lock_cluster(root))
        yield


def create_cluster(
    root: Path, answers: CheckedAnswers, say: Callable[[str], None], check: Callable[[], None] = lambda: None
) -> list[str]:
    """Make the tree ``root`` the first node of a cluster; return a line for each program that failed.

    If it is killed at any change, the machine still boots as before; the next call continues, undo_creation() reverts.
    ``check`` is called under the lock, and may refuse by an Error.
    """
    with lock_creation(root):
        check()
        journal = Journal(root)
        changes = plan_first_node(root, answers, journal)
        commands = [change for change in changes if isinstance(change, CommandChange)]
        apply_changes(root, [change for change in changes if change not in commands], journal, say)
    return apply_changes(root, commands, journal, say)  # ssi-ksync takes the cluster's lock itself


def undo_creation(root: Path, say: Callable[[str], None], check: Callable[[], None] = lambda: None) -> None:
    """Restore the machine to its state before create_cluster(), which describes ``check``; without a journal nothing is done."""
    with lock_creation(root):
        check()
        if root == Path("/"):
            _stop_services(say)
        journal = Journal(root)
        _restore_cdsls(root, journal, say)
        journal.undo(say)


def _restore_cdsls(root: Path, journal: Journal, say: Callable[[str], None]) -> None:
    """Replace each link that mklocalfile made by the init node's copy: /cluster is removed, with all copies."""
    try:
        number = int((root / configuration.INITNODE).read_text())
    except (FileNotFoundError, ValueError):
        return
    if not configuration.node_directory(root, number).is_dir():
        return
    cdsl.recover_cdsl_change(root)
    for path in cdsl.list_cdsls(root, number):
        if not journal.knows(path.as_posix().lstrip("/")):
            cdsl.share_copy(root, path, number)
            say(f"restored {path}")


def _stop_services(say: Callable[[str], None]) -> None:
    """Stop our units on the live system, and unmount the node's own directories."""
    commands = [["systemctl", "stop", "openssi-*"]] if Path("/run/systemd/system").is_dir() else []
    mountinfo = Path("/proc/self/mountinfo").read_bytes().decode(errors="replace")
    commands += [["umount", "--lazy", point] for point in node_mount_points(mountinfo)]
    for argv in commands:
        try:
            run.run(argv, timeout=run.PATIENCE_S)
            say(run.format_command(argv))
        except Error as problem:
            say(f"warning: {problem}")


def node_mount_points(mountinfo: str) -> list[str]:
    """Return the mount points, the last mounted first, that show a directory of /cluster/node<N> (proc(5), mountinfo)."""
    mounts = fstab.parse_mountinfo(mountinfo)
    return [point for root, point, _ in reversed(mounts) if re.match(r"/cluster/node[0-9]+(/|$)", root)]


def firewall_lines(interface: str) -> list[str]:
    """Return the report lines on the firewall: trust ``interface``, or open these ports on it."""
    lines = [f"Firewall: trust {interface}, or open on it:"]
    return lines + [f"  {ports:18} {service}" for ports, service in FIREWALL]


def summary_lines(answers: CheckedAnswers) -> list[str]:
    """Return the answers as report lines to confirm."""
    return [
        f"node {answers.number} on {answers.nic}, network boot {answers.protocol}",
        f"cluster {answers.clustername}" + (f", CVIP {answers.cvip}" if answers.cvip else ", no CVIP"),
        f"root served at {answers.service_address}, failover {'yes' if answers.failover else 'no'}",
        f"waiting machines get {answers.pool[0]} to {answers.pool[1]}",
    ]
