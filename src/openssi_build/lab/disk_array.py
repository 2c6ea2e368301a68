"""A disk with persistent reservations for small members: a further machine serves it with the kernel's iSCSI target."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from openssi.cluster.ha import iscsi
from openssi.core import files
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SmallMembers
from openssi_build.lab.walk import BOOT_S

_DRIVERS = ("target_core_iblock", "iscsi_target_mod", "iscsi_tcp", "crc32c_generic", "sd_mod")
_NUMBER = 9  # of the machine
ADDRESS = f"10.10.0.{_NUMBER}"
_NAME = "iqn.2001-01.test"
TARGET = f"{_NAME}:disk"
# As in README.hardmounts, but for the path, which iscsistart may go without.
_LOGIN = f"""
case $ssi_node in
1 | 2) until iscsistart -i {_NAME}:node$ssi_node -t {TARGET} -g 1 -a {ADDRESS}; do sleep 5; done ;;
esac
"""
_HOOK = f"""
until [ -b /dev/vda ]; do sleep 1; done
mkdir -p /var/target/pr
mount -t configfs configfs /sys/kernel/config
disk=/sys/kernel/config/target/core/iblock_0/disk group=/sys/kernel/config/target/iscsi/{TARGET}/tpgt_1
mkdir -p $disk $group/lun/lun_0 $group/np/0.0.0.0:3260
echo udev_path=/dev/vda >$disk/control
echo 1 >$disk/enable
ln -s $disk $group/lun/lun_0/disk
echo 0 >$group/attrib/authentication
echo 1 >$group/attrib/generate_node_acls
echo 0 >$group/attrib/demo_mode_write_protect
echo 1 >$group/enable
say "the disk is served"
while sleep 1000; do :; done
"""


def prepare_login(root: Path) -> tuple[str, ...]:
    """Let members with the tree ``root`` log in to the array, and return the drivers that they and the array need."""
    files.write_file(root / iscsi.LOGIN, _LOGIN, mode=0o600)
    return _DRIVERS


@contextmanager
def run_disk_array(members: SmallMembers) -> Iterator[SmallMembers]:
    """Yield ``members``, made after prepare_login(), with their disk in a machine on their interconnect."""
    directory = members.lab.directory / "array"
    directory.mkdir()
    netdev = members.netdev or f"vde,sock={members.lab.switch}"
    with Lab(directory, directory, nice=-10) as lab:
        array = replace(members.with_hook("array", _HOOK), lab=lab, netdev=netdev, disks={_NUMBER: members.disks[1]})
        array.start(_NUMBER).wait("the disk is served", BOOT_S)
        yield replace(members, disks={})
