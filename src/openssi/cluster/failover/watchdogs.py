"""A node's watchdog before root failover is on: which driver it needs, whether it can count our time, and a reset by it."""

from __future__ import annotations

from openssi.cluster.failover import enable
from openssi.cluster.remote import remote_commands

HINT = "does another program use the watchdog, and does the firmware allow it?"
_FINDER = "/usr/lib/openssi/find-watchdog"
# The watchdog gets as long as the engine would wait for it. Then V asks it to stop, or it might reset the node later.
# ipmi_watchdog starts at the first write only.
_STARVE = """set -e
sync
wdctl --settimeout "$1" /dev/watchdog
exec 3>/dev/watchdog
printf . >&3
setsid --fork sh -c "sleep $((2 * $1)); printf V >&3" </dev/null >/dev/null 2>&1"""


def find_watchdog(number: int, seconds: int) -> str:
    """Return the driver of the watchdog of node ``number``, loaded or not; Error if it has none, or a loaded one cannot count ``seconds``."""
    unloaded = remote_commands.ask_node(number, [_FINDER])
    return (unloaded or enable.ask_watchdog(number, seconds, lambda _: None))[0]


def load_watchdog(number: int, driver: str, seconds: int) -> None:
    """Load ``driver`` on node ``number``; Error unless that has a watchdog then which can count ``seconds``.

    Until the node restarts. With root failover the boot image loads it.
    """
    remote_commands.ask_node(number, ["modprobe", driver], hint="see ha-fencing in the manual")
    enable.ask_watchdog(number, seconds, lambda _: None)


def starve_watchdog(number: int, seconds: int) -> None:
    """Start the watchdog of node ``number``, which resets it after ``seconds``."""
    remote_commands.ask_node(number, ["sh", "-c", _STARVE, "sh", str(seconds)], hint=HINT)
