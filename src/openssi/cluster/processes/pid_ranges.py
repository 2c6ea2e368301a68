"""Which PIDs are whose: node N gives out the 32768 from N * 32768 on; lower and higher ones are each node's own.

/usr/lib/openssi/enter-pid-range, /etc/profile.d/openssi-kill.sh and the patch of procps have the same figures.
"""

SIZE = 32768
NODES = range(1, 126)
LOW = range(300, SIZE)  # the kernel keeps the first 300 for the boot (RESERVED_PIDS)
SPARE = range(NODES.stop * SIZE, 2**22)  # up to PID_MAX_LIMIT
FILE = "run/ssi/pid-range"  # FIRST LAST NAMESPACE, on a node that has its range
AWAY = "run/ssi/away"  # NODE HOME JOB in a file for each PID whose process has moved


def node_of_pid(pid: int) -> int | None:
    """Return the node in whose range ``pid`` lies, None for a number that every node may give out."""
    return pid // SIZE if pid // SIZE in NODES else None
