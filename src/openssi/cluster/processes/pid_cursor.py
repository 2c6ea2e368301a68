"""The daemon that keeps the kernel's cursor, the last PID that it gave out, within this node's range.

The kernel counts on up to pid_max, which is no fence for us: it also limits the number of tasks. So the cursor is set back in time.
After its start the daemon opens no file, since even a path to /proc leads through a root that may be away. It starts while the node
boots, and therefore imports next to nothing.
"""

import errno
import os
import time
from collections.abc import Callable

from openssi.cluster.processes import pid_ranges

_SHORTEST_S, _LONGEST_S = 0.01, 0.2
_SAMPLES = 537  # every 61st number of a range: a prime, so that no pattern of forks hides from it


def keep_range(say: Callable[[str], None]) -> None:
    """Keep the cursor in the range that /run/ssi/pid-range names; remove that file and return if the kernel refuses the range."""
    marker = f"/{pid_ranges.FILE}"
    with open(marker, encoding="ascii") as stream:  # noqa: PTH123  # without pathlib
        first, last = map(int, stream.read().split()[:2])
    keep_cursor(range(first, last + 1), say)
    os.unlink(marker)  # noqa: PTH108
    say(
        f"kernel.pid_max is below this node's PIDs, {first} to {last}: other nodes no longer find its processes by number"
        " (take it out of /etc/sysctl.d, and reboot)"
    )


def keep_cursor(own: range, say: Callable[[str], None]) -> None:
    """Rewind the cursor whenever it has passed half of the free numbers of ``own``; return when the kernel refuses that range.

    While ``own`` is nearly full, numbers that belong to no node take its place. When these are too, the kernel is left alone.
    """
    loadavg = os.open("/proc/loadavg", os.O_RDONLY)
    last_pid = os.open("/proc/sys/kernel/ns_last_pid", os.O_WRONLY)
    areas = [own, pid_ranges.SPARE, pid_ranges.LOW]
    before, pause, was_crowded = own.start, _SHORTEST_S, False
    while own in areas:
        words = os.pread(loadavg, 128, 0).split()
        tasks, cursor = int(words[3].partition(b"/")[2]), int(words[4])
        pause = choose_pause(pause, cursor - before, len(own))
        usable = choose_numbers(areas, cursor, tasks)
        if usable and cursor + 1 not in usable:
            cursor = usable.start - 1
            if not _set_cursor(last_pid, cursor):
                areas = [area for area in areas if usable.start not in area]
        crowded = usable.start not in own
        if crowded != was_crowded:
            state = "is nearly full: other nodes do not find new processes by number" if crowded else "is in use again"
            say(f"this node's range of PIDs {state}")
        before, was_crowded = cursor, crowded
        time.sleep(pause)


def choose_numbers(areas: list[range], cursor: int, tasks: int) -> range:
    """Return the numbers to give out next: of the first area with room, those up to half of its free ones. Empty if all are full.

    An area is left when an eighth is free, and entered when a quarter is: each change lets numbers be used again sooner.
    """
    for area in areas:
        if tasks < len(area) // 8:
            return area[: len(area) // 2]
        samples = area[:: max(1, len(area) // _SAMPLES)]
        free = [pid for pid in samples if not _is_taken(pid)]
        if len(free) > len(samples) // (8 if cursor + 1 in area else 4):
            return range(area.start, free[len(free) // 2])
    return range(0)


def choose_pause(pause: float, used: int, size: int) -> float:
    """Return the seconds until the next look, after ``used`` numbers in the last ``pause``: time for a 64th of ``size`` at that speed."""
    limit = pause * size / 64 / used if used > 0 else _LONGEST_S
    return max(_SHORTEST_S, min(limit, 2 * pause, _LONGEST_S))


def _is_taken(pid: int) -> bool:
    """Return True if a process or a thread has the number ``pid``."""
    try:
        os.getpgid(pid)
    except ProcessLookupError:
        return False
    return True


def _set_cursor(last_pid: int, cursor: int) -> bool:
    """Write ``cursor`` to the open ns_last_pid; return False if it lies above pid_max."""
    try:
        os.pwrite(last_pid, b"%d" % cursor, 0)
    except OSError as problem:
        if problem.errno != errno.EINVAL:
            raise
        return False
    return True
