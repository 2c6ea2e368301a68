"""Requests through the CVIP with Debian's kernel: with our daemons, and with the same table made by ipvsadm(8) and no daemon."""

from __future__ import annotations

import re
import statistics
import tempfile
from pathlib import Path

from openssi.core.qemu import find_accelerator
from openssi_build.bench.measure import BenchRow
from openssi_build.boot import qualified_kernels
from openssi_build.lab import debian_machine, disk_image
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

_PACKAGES = ("apache2-utils", "busybox-static", "kmod")
_MODULES = ("bridge", "ip_vs", "ip_vs_mh", "tcp_diag", "udp_diag", "veth")
_REQUESTS = 1500
_POOL = "until_pool '80:1=1 80:2=1 80:3=1'"
_SETUP = (
    ". /cvip_nodes.sh",
    r"printf '[[ports]]\nfirst = 80\nlast = 80\n' >/nodes/shared/cluster/etc/cvip.toml",
    "for number in 1 2 3; do serve $number; on $number busybox httpd -p 80 -h /nodes/$number/www; done",
    f"{_POOL}; on 1 ipvsadm -Sn >/table",
)
_WAYS = {
    "ours": f"on 1 ipvsadm --clear; kill -CONT $(cat /nodes/?.pid); {_POOL}",
    "by hand": "kill -STOP $(cat /nodes/?.pid); on 1 ipvsadm --clear; on 1 ipvsadm --restore </table",
}


def measure_requests(project: Project, *, times: int = 3) -> BenchRow:
    """Return the milliseconds of an http request, against the table by hand; three nodes and the client share one processor.

    An emulated machine counts 1 ns for each instruction, so that a busy host is not measured.
    """
    clock = ["-icount", "shift=0"] if find_accelerator() == "tcg" else []
    kernel = qualified_kernels.fetch_kernel(project)
    packages = disk_image.debian_dependencies(project.root / "debian/control", ["openssi-cvip"])
    spent: dict[str, list[float]] = {way: [] for way in _WAYS}
    with (
        Chroot(project.chroot_base(sorted({*packages, *_PACKAGES}))) as session,
        tempfile.TemporaryDirectory(prefix="openssi-bench-") as name,
    ):
        for path in ("cvip", "src", "tests/support/programs/cvip_nodes.sh"):
            session.copy_in(project.root / path, f"/{Path(path).name}")
        session.run(["python3", "-m", "compileall", "-q", "/src/openssi"])
        with debian_machine.run_debian_machine(kernel, session, Path(name), _MODULES, extra=clock) as machine:
            for line in _SETUP:
                machine.output(line)
            for way in [*_WAYS] * times:
                report = machine.output(f"{_WAYS[way]}; on 9 ab -q -n {_REQUESTS} http://10.0.0.100/number")
                spent[way].append(1000 / float(re.findall(r"Requests per second: +([\d.]+)", report)[0]))
    ours, theirs = map(statistics.median, spent.values())
    return BenchRow("an http request", ours, "the same table by hand", theirs, "ms", 1 / 0.98)
