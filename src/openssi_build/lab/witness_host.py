"""A witness outside of the cluster for two small members: corosync-qnetd in a chroot on the host."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from openssi.cluster.ha.qdevice import WITNESS_KEYS
from openssi.core import run
from openssi_build.upstream.chroot import Chroot

PACKAGES = ("corosync-qdevice", "corosync-qnetd")
_KEYS = f"""
corosync-qdevice-net-certutil -i -c /etc/corosync/qnetd/nssdb/qnetd-cacert.crt
corosync-qdevice-net-certutil -r -n openssi
corosync-qnetd-certutil -s -c /{WITNESS_KEYS}/qdevice-net-node.crq -n openssi
corosync-qdevice-net-certutil -M -c /etc/corosync/qnetd/nssdb/cluster-openssi.crt
"""


def make_witness_keys(debian: Chroot) -> None:
    """Make the members' keys in ``debian``, which has PACKAGES, signed by its own witness."""
    debian.output(["sh", "-ec", _KEYS])


def read_qnetd_line(checkout: Path) -> str:
    """Return the command line by which openssi-witness starts the daemon."""
    unit = (checkout / "node/witness/usr/lib/systemd/system/corosync-qnetd.service.d/openssi-witness.conf").read_text()
    return unit.rpartition("ExecStart=")[2].splitlines()[0].replace(" $COROSYNC_QNETD_OPTIONS", "")


class Qnetd:
    """The daemon, which runs in ``debian`` until it is closed. The members' keys go from there to the root's tree in a lab's ``directory``."""

    def __init__(self, checkout: Path, debian: Chroot, directory: Path) -> None:
        shutil.copytree(debian.path / WITNESS_KEYS, directory / "root" / WITNESS_KEYS)
        line = f"mkdir -p /run/corosync-qnetd && exec {read_qnetd_line(checkout)}"
        self._session = run.start_program(
            debian.command(["sh", "-c", line], network=True), log_to=directory / "witness"
        )

    def close(self) -> None:
        """End the daemon, if it runs."""
        run.stop_program(self._session)

    def read_memory(self) -> float:
        """Return the peak of its resident megabytes, with its libraries."""
        pid = self._session.pid
        while children := Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            pid = int(children[0])
        (kib,) = re.findall(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text())
        return int(kib) * 1024 / 1e6
