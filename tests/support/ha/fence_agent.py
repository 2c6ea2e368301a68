"""The agent fence_power in a chroot, called as Pacemaker calls it."""

from __future__ import annotations

from openssi_build.upstream.chroot import Chroot
from support.tools import HA_RUNTIME

AGENT = "/layer/usr/sbin/fence_power"


def install(debian: Chroot) -> None:
    """Put the agent and its parts into ``debian``."""
    debian.copy_in(HA_RUNTIME, "/layer")


def list_bmc(debian: Chroot, line: str) -> None:
    """Make ``line``, which lacks the number, the entry of node 2."""
    (debian.path / "etc/failover.power").write_text(f"2 {line}\n")


def fence(debian: Chroot, action: str = "reboot") -> tuple[int, str]:
    """Return the agent's status for node 2, and what it has printed, also to the kernel's log, once nothing of it runs any more."""
    script = f': >/dev/kmsg; {{ busybox sh {AGENT} 2>&1; echo $? >/status; }} 9>&1 | cat; cat /dev/kmsg; exit "$(cat /status)"'
    status, output, _ = debian.status(["sh", "-c", script], input=f"action={action}\nnode=2\n".encode(), network=True)
    return status, output.decode()
