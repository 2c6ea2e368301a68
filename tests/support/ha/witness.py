"""A chroot that is both the witness outside of the cluster and the first node, which logs in to it by a real sshd."""

from __future__ import annotations

from openssi_build.lab.witness_host import read_qnetd_line
from openssi_build.upstream.chroot import Chroot
from support.tools import ROOT

# Starts sshd, and defines: fetch ADDRESS [dry]
_PRELUDE = r"""
mkdir -p /run/sshd /run/corosync-qnetd /root/.ssh
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
/usr/sbin/sshd -h /root/.ssh/id_ed25519 -E /tmp/sshd.log -o UsePAM=no -o PermitRootLogin=yes
until grep -q listening /tmp/sshd.log; do sleep 0.1; done
fetch() { python3 /srv/fetch_keys.py "$@" 2>&1; }
"""


def run_beside_witness(debian: Chroot, script: str) -> str:
    """Install the witness's command, and return the output of a shell ``script`` that may call ``fetch``; once for a chroot."""
    debian.copy_in(ROOT / "node/witness/usr/sbin/openssi-witness", "/usr/sbin/openssi-witness")
    debian.copy_in(ROOT / "src/openssi", "/srv/openssi")
    debian.copy_in(ROOT / "tests/support/programs/fetch_keys.py", "/srv/fetch_keys.py")
    env = {"QNETD": read_qnetd_line(ROOT)}
    status, out, err = debian.status(["sh", "-exc", _PRELUDE + script], env=env, timeout=300)
    assert status == 0, (out + err).decode()
    return out.decode()
