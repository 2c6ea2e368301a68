"""The room for DRBD's internal metadata: a filesystem gives up exactly what drbdmeta takes, and is found again afterwards."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.tools import needs

from openssi.cluster.failover.drbd_metadata import ROOM
from openssi.core import files
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration

DISK = "/srv/partition"
DRBDMETA = ("drbdmeta", "--force", "0", "v08", DISK, "internal")
PAGE = 262144  # sectors that one page of DRBD's bitmap stands for


@pytest.fixture(scope="module")
def debian(root: Path, cache: Path) -> Iterator[Chroot]:
    """A Debian in which a file passes for a partition."""
    needs("mmdebstrap")
    with Chroot(package_chroot.machine_base(root, cache)) as session:
        session.copy_in(root / f"node/failover{ROOM}", ROOM)
        blockdev = '#!/bin/sh\necho $(($(stat --format %s "$2") / 512))\n'
        files.write_file(session.path / "usr/sbin/blockdev", blockdev, mode=0o755)
        yield session


@pytest.mark.parametrize("sectors", [PAGE - 1, PAGE, PAGE + 1, 33 * PAGE + 13])
def test_the_filesystem_ends_where_the_metadata_begin(debian: Chroot, sectors: int) -> None:
    debian.run(["sh", "-c", f"rm -f {DISK} && truncate --size {512 * sectors} {DISK} && mkfs.ext4 -q -d /etc {DISK}"])
    assert debian.status([ROOM, "free", DISK])[0] == 1
    debian.run([ROOM, "shrink", DISK])
    debian.run(["truncate", "--size", str(512 * sectors), DISK])  # resize2fs shortens a file, too
    assert debian.output([ROOM, "shrink", DISK]) == b""
    debian.run([*DRBDMETA, "create-md"])
    assert b"# bm_offset " + debian.output([ROOM, "bytes", DISK]) in debian.output([*DRBDMETA, "dump-md"])
    debian.run([ROOM, "wipe", DISK])
    assert debian.status([*DRBDMETA, "get-gi"])[0] != 0
    assert b'TYPE="ext4"' in debian.output(["blkid", "--probe", DISK])
    debian.run(["e2fsck", "-f", "-n", DISK])
