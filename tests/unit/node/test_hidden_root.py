"""Debian's initramfs looks for a root whose UUID is hidden by DRBD's metadata: which partitions lose them."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import files, run

PROGRAM = ROOT / "node/failover/usr/share/initramfs-tools/scripts/local-block/openssi-failover"
# A partition with metadata is a file in $OPENSSI_ROOT/dev, with lines TAG=VALUE.
BLKID = """#!/bin/sh
cd "$OPENSSI_ROOT/dev"
case $* in *TYPE=drbd*) exec ls ;; esac
until [ "$1" = --match-tag ]; do shift; done
sed -n "s/^$2=//p" "$5"
"""


def look_for_root(top: Path, name: str, **partitions: str) -> tuple[str, str]:
    """Return what is done to the ``partitions``, each with its tags, and what is said."""
    for directory in ("dev", "usr/lib/openssi"):
        (top / directory).mkdir(parents=True)
    for partition, tags in partitions.items():
        files.write_file(top / "dev" / partition, tags.replace(" ", "\n") + "\n")
    files.write_file(top / "blkid", BLKID, mode=0o755)
    files.write_file(top / "usr/lib/openssi/metadata-room", '#!/bin/sh\necho "$*"\n', mode=0o755)
    environment = {"OPENSSI_ROOT": str(top), "PATH": f"{top}:{run.PATH}", "OPENSSI_CONVERTED": "y", "ROOT": name}
    _, done, said = run.run_status([PROGRAM], env=environment)
    return done.decode(), said.decode()


@pytest.mark.parametrize("name", ["UUID=1", "LABEL=root", "/dev/disk/by-uuid/1"])
def test_only_the_root_loses_its_metadata(tmp_path: Path, name: str) -> None:
    partitions = {"sda1": "UUID=2 PART_ENTRY_UUID=a", "sda2": "UUID=1 LABEL=root PART_ENTRY_UUID=b"}
    assert look_for_root(tmp_path, name, **partitions) == ("wipe sda2\n", "")


def test_several_paths_to_the_root_are_one_partition(tmp_path: Path) -> None:
    tags = "UUID=1 PART_ENTRY_UUID=a"
    assert look_for_root(tmp_path, "UUID=1", sda2=tags, sdb2=tags) == ("wipe sda2\nwipe sdb2\n", "")


def test_nothing_is_wiped_while_the_disk_of_the_other_node_is_attached(tmp_path: Path) -> None:
    done, said = look_for_root(tmp_path, "UUID=1", sda2="UUID=1 PART_ENTRY_UUID=a", sdb2="UUID=1 PART_ENTRY_UUID=b")
    assert (done, said) == ("", "openssi: both sda2 and sdb2 have a copy of UUID=1: detach one\n")
