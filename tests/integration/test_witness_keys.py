"""The keys for a witness outside of the cluster: the one command of README.hardmounts, with Debian's programs and a real sshd."""

from __future__ import annotations

import re
from pathlib import Path

from support import package_chroot
from support.tools import needs

from openssi.cluster import failover
from openssi_build.upstream.chroot import Chroot

# One machine is both the witness and the first node.
_LOGIN = r"""
mkdir -p /run/sshd /root/.ssh
ssh-keygen -A
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
printf 'HostName 127.0.0.1\nStrictHostKeyChecking no\n' >/root/.ssh/config
/usr/sbin/sshd -o UsePAM=no
until ssh localhost true; do sleep 0.1; done
"""
_NODE, _WITNESS = "/etc/corosync/qdevice/net/nssdb", "/etc/corosync/qnetd/nssdb"


def test_one_command_makes_a_key_that_the_witness_has_signed(root: Path, cache: Path) -> None:
    needs("mmdebstrap")
    (line,) = re.findall(
        r"^    (corosync-qdevice-net-certutil .*)", (root / "docs/README.hardmounts.md").read_text(), re.MULTILINE
    )
    with Chroot(package_chroot.machine_base(root, cache)) as debian:
        debian.run(["sh", "-ec", _LOGIN + line], timeout=300)
        failover.require_witness_keys(debian.path)
        assert b"Cluster Cert" in debian.output(["certutil", "-K", "-d", _NODE])
        certificate = debian.output(["certutil", "-L", "-d", _NODE, "-n", "Cluster Cert", "-a"])
        debian.run(["certutil", "-A", "-d", _WITNESS, "-n", "node", "-t", ",,", "-a"], input=certificate)
        debian.run(["certutil", "-V", "-e", "-d", _WITNESS, "-n", "node", "-u", "C"])
        assert b'Subject: "CN=openssi"' in debian.output(["certutil", "-L", "-d", _NODE, "-n", "Cluster Cert"])
