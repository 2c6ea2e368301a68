"""One file on the root to which all small members append under a lock. An entry is its own offset, and the node's name."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

from openssi.core import run
from openssi.core.qemu import Machine
from support.ha.member_watch import FLOCK

_APPEND = (
    'entry="$(wc -c </log) $0." && echo "$entry" | dd of=/log oflag=append conv=notrunc,fsync 2>/dev/null && '
    'echo "<5>APPENDED $entry"'
)


def start_appending(machine: Machine) -> None:
    """Let ``machine`` append until it ends, and print each entry that is on the disk."""
    machine.send(f"start while sleep 1; do {FLOCK} /log sh -c '{_APPEND}' {machine.name}; done\n")


def check_log(filesystem: Path | str, consoles: str) -> Counter[str]:
    """Fail unless each entry in the text of the ``consoles`` is at its offset; return their number by node.

    An offset is the lock's token: one that two entries have means two holders at once, or a lost write.
    """
    entries = re.findall(r"\] APPENDED (\d+) (node\d)\.", consoles)
    assert [offset for offset, count in Counter(offset for offset, _ in entries).items() if count > 1] == []
    log = run.output(["debugfs", "-R", "cat /log", filesystem])
    assert [at for at, node in entries if not log.startswith(f"{at} {node}.\n".encode(), int(at))] == []
    return Counter(node for _, node in entries)
