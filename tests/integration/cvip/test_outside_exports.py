"""Which of the exports in /cluster/etc/exports machines outside get: without the NFS server, from nfs-utils' table of them."""

from __future__ import annotations

import pytest
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.core import run

pytestmark = pytest.mark.integration

_EXPORTED = r"""
mount -t tmpfs tmpfs /srv
mount -t tmpfs tmpfs /var/lib
mount -t tmpfs tmpfs /usr/local/sbin
mkdir -p /var/lib/nfs '/srv/a b' '/srv/disk 1' /srv/checked /srv/own /srv/part
mount -t tmpfs tmpfs /srv/own
mkdir /srv/own/below
mount --bind /srv/own/below /srv/part
cat >/usr/local/sbin/exportfs <<'END'
#!/bin/sh
if [ "$1" = -u ]; then echo "$2"; exit 1; else # one that fails must not keep the next ones open
    printf '%s\t192.0.2.0/24(rw,%ssubtree_check,sec=sys)\n' '/srv/a\040b' no_ /srv/checked '' /srv/own no_ /srv/part no_ >/var/lib/nfs/etab
    printf '%s\t2001:db8::/32(rw,no_subtree_check,sec=sys)\n' '/srv/disk\0401' >>/var/lib/nfs/etab
fi
END
chmod 755 /usr/local/sbin/exportfs
PATH=/usr/local/sbin:$PATH
! "$0" reload
"""


def test_a_directory_whose_whole_filesystem_would_be_open_is_not_exported() -> None:
    needs("unshare", "findmnt")
    withdrawn = run.output(
        [*unshare("--mount"), "sh", "-ec", _EXPORTED, ROOT / "node/cvip/usr/lib/openssi/serve-nfs"], timeout=PATIENCE_S
    )
    assert withdrawn.decode().splitlines() == [
        "192.0.2.0/24:/srv/a b",
        "192.0.2.0/24:/srv/part",
        "[2001:db8::/32]:/srv/disk 1",
    ]
