"""The witness outside of the cluster and the keys for it, with real certutil, sshd, corosync-qnetd and corosync-qdevice."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

from support.cluster import package_chroot
from support.ha.witness import run_beside_witness
from support.tools import needs

from openssi_build.upstream.chroot import Chroot

_LINES = (
    "! witness 127.0.0.1: log in *",
    # keys that were begun by hand, and a witness without the package
    "error: witness 192.0.2.1: ssh: * unreachable (ssh root@192.0.2.1 *)",
    "error: witness 127.0.0.1: openssi-witness: not found (install *)",
    # finished by hand
    "witness 127.0.0.1: has signed the cluster's key already",
    "warning: witness 192.0.2.1: ssh: *",
    "witness 192.0.2.1: not checked: *",
    # a new witness, which asks for a password
    "openssi-witness: error: cannot sign: *",
    "witness 127.0.0.1: has signed a new key for the cluster",
    "openssi-witness: error: corosync-qnetd does not run (*)",
    "no node asks for the vote",
    "TLS:*Required (client certificate required)",
    "node 1 (127.0.0.1): has the vote",
    # its other address
    "witness 127.0.0.9: has signed the cluster's key already",
    # a second cluster
    "error: witness 127.0.0.1: votes for another cluster already, *",
)


def test_one_login_gives_keys_that_get_the_vote_and_a_failure_changes_nothing(root: Path, cache: Path) -> None:
    needs("mmdebstrap")
    with Chroot(package_chroot.machine_base(root, cache)) as debian:
        output = run_beside_witness(debian, (root / "tests/support/programs/witness_life.sh").read_text())
    for line, pattern in zip(output.splitlines(), _LINES, strict=True):
        assert fnmatchcase(line, pattern), output
