"""The CVIP with Debian's kernel, in the cluster of tests/support/programs/cvip_nodes.sh: its pools, its cost, a lost director."""

from __future__ import annotations

import json
import re
import statistics
import tempfile
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.qemu import Machine, find_accelerator
from openssi_build.bench.measure import BenchRow
from openssi_build.boot import qualified_kernels
from openssi_build.lab import debian_machine
from openssi_build.packages.depends import list_debian_depends
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

_PACKAGES = ("apache2-utils", "busybox-static", "kmod")
_MODULES = ("bridge", "ip_vs", "ip_vs_mh", "tcp_diag", "udp_diag", "veth")
_REQUESTS = 5000
_CONNECTIONS = 100
_MAY_END = 1  # of them in a takeover; more is a wrong result: the new director has another table
_PATIENCE_S = 3600
_PROGRAM = "python3 -m openssi_build.bench.cvip_pools"
_SERVE = "for number in 1 2 3; do serve $number; done; until_pool '80:1=1 80:2=1 80:3=1 81:1=1 81:2=1 81:3=1'"
_SETUP = (
    "own_kernel=yes; . /cvip_nodes.sh; take_over 1 1 2 3",
    r"printf '[[ports]]\nfirst = 80\nlast = 82\n' >/nodes/shared/cluster/etc/cvip.toml",
    "for number in 1 2 3; do on $number busybox httpd -p 80 -h /nodes/$number/www; done",
    "for number in 1 2 3; do on $number python3 /cvip_peer.py serve '' 81 $number & done",
    f"{_SERVE}; on 1 ipvsadm -Sn >/table; on 9 ab -q -n 100 http://10.0.0.100/number",  # reads the programs
)
_WAYS = {
    "by hand": "for number in 1 2 3; do leave $number; done; while pgrep -f serve-cvip; do sleep 1; done; "
    "on 1 ipvsadm --restore </table; on 1 ip address add 10.0.0.100/32 dev eth0; "
    "for number in 2 3; do on $number ip address add 10.0.0.100/32 dev lo; done",
    "ours": f"on 1 ipvsadm --clear; {_SERVE}",
}


def measure_cvip(project: Project) -> list[BenchRow]:
    """Return the figures of three nodes and a client, which share one processor; raises Error if a takeover ends their connections.

    An emulated machine counts 1 ns for each instruction, so that a busy host is not measured.
    """
    clock = ["-icount", "shift=0"] if find_accelerator() == "tcg" else []
    project.say("the CVIP: measuring in a virtual machine; without KVM this can take an hour")
    kernel = qualified_kernels.fetch_kernel(project)
    packages = list_debian_depends(project.root, ["openssi-cvip"])
    with (
        Chroot(project.chroot_base(sorted({*packages, *_PACKAGES}))) as session,
        tempfile.TemporaryDirectory(prefix="openssi-bench-") as name,
    ):
        for path in ("node/cvip", "src", "tests/support/programs/cvip_nodes.sh", "tests/support/programs/cvip_peer.py"):
            session.copy_in(project.root / path, f"/{Path(path).name}")
        session.run(["python3", "-m", "compileall", "-q", "/src/openssi"])
        with debian_machine.run_debian_machine(kernel, session, Path(name), _MODULES, extra=clock) as machine:
            for line in _SETUP:
                machine.output(line, _PATIENCE_S)
            return [_measure_requests(machine), *_measure_pools(machine), *_measure_takeover(machine)]


def _measure_requests(machine: Machine, *, times: int = 2) -> BenchRow:
    """Return the processor's milliseconds for an http request, against the same table made by ipvsadm(8), without any daemon.

    They count all that the machine does meanwhile, but not its waits for the host.
    """
    spent: dict[str, list[float]] = {way: [] for way in _WAYS}
    requests = (
        f"cat /proc/uptime; on 9 ab -q -c 16 -n {_REQUESTS} http://10.0.0.100/number >/dev/null && cat /proc/uptime"
    )
    # Each round leaves closed connections in the kernel, which make the next one slower: both ways are as often early as late.
    present = "ours"
    for way in ["ours", "by hand", "by hand", "ours"] * times:
        if way != present:
            machine.output(_WAYS[present := way], _PATIENCE_S)
        times_s = re.findall(r"(?m)^([\d.]+) ([\d.]+)$", machine.output(requests, _PATIENCE_S))
        before, after = (float(up) - float(idle) for up, idle in times_s)
        spent[way].append(1000 * (after - before) / _REQUESTS)
    theirs, ours = map(statistics.mean, spent.values())
    return BenchRow("an http request, processor", ours, "the same table by hand", theirs, "ms")


def _measure_pools(machine: Machine, *, times: int = 200) -> list[BenchRow]:
    """Return how long the director's kernel takes to follow a server that comes, goes, is drained or dies."""
    figures = json.loads(machine.output(f"ip netns attach network $$; on 2 {_PROGRAM} pools {times}", _PATIENCE_S))
    return [BenchRow.alone(f"{name}, 99 of 100", value, "ms") for name, value in figures.items()]


def _measure_takeover(machine: Machine) -> list[BenchRow]:
    """Switch the director off; return how many open connections to other nodes end, and how long new ones wait for the next one."""
    before = machine.output(f"open_connections {2 * _CONNECTIONS}; cat /held", _PATIENCE_S).strip()
    wait_ms = float(machine.output(f"switch_off 1; take_over 1 2 3; on 9 {_PROGRAM} move", _PATIENCE_S))
    after = machine.output("use_connections; cat /held", _PATIENCE_S).strip()
    ended = sum([old != new for old, new in zip(before, after, strict=True) if old != "1"][:_CONNECTIONS])
    if ended > _MAY_END:
        raise Error(
            f"director killed: {ended} of {_CONNECTIONS} connections to other nodes ended, expected at most {_MAY_END}"
        )
    return [
        BenchRow.alone(f"director killed: of {_CONNECTIONS} open connections end", ended, ""),
        BenchRow.alone("new connections after the address has moved", wait_ms, "ms"),
    ]
