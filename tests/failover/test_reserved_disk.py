"""The fence agent that takes a node's right to write to the root's disk, with the kernel's own iSCSI target in a small machine.

The machine plays nodes 1 and 2, each of which reaches the disk by a session of its own.
"""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.tools import HA_RUNTIME, needs
from support.waiting import PATIENCE_S

from openssi.core.qemu import GUEST_ARGUMENTS, Machine, qemu_command
from openssi.initrd import assembly, failover_layer
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.upstream import chroot

pytestmark = pytest.mark.boot

DRIVERS = ("target_core_file", "iscsi_target_mod", "iscsi_tcp", "crc32c_generic", "sd_mod")
PROGRAMS = ("/usr/bin/sg_persist", "/usr/sbin/iscsistart")
AGENT, FIND_DISK = "usr/sbin/fence_disk", "lib/failover/find-disk"
# fence NODE WORD...: call the agent on this node; write NODE: write to the disk; expect WORD...: print whether this succeeds
_PLAY = """
modprobe -a DRIVERS
mkdir -p /var/target/pr
dd if=/dev/zero of=/disk bs=1M count=4 2>/dev/null
mkswap -L root /disk >/dev/null # to find it by a name
mount -t configfs configfs /sys/kernel/config
target=/sys/kernel/config/target
mkdir -p $target/core/fileio_0/disk
echo fd_dev_name=/disk,fd_dev_size=4194304 >$target/core/fileio_0/disk/control
echo 1 >$target/core/fileio_0/disk/enable
ip link set lo up
for way in 1:sda 2:sdb; do
    node=${way%:*} device=/dev/${way#*:}
    group=$target/iscsi/iqn.2001-01.test:disk$node/tpgt_1
    mkdir -p $group/lun/lun_0 $group/np/127.0.0.1:3260 /node$node
    ln -s $target/core/fileio_0/disk $group/lun/lun_0/disk
    echo 0 >$group/attrib/authentication
    echo 1 >$group/attrib/generate_node_acls
    echo 0 >$group/attrib/demo_mode_write_protect
    echo 1 >$group/enable
    /usr/sbin/iscsistart -i iqn.2001-01.test:node$node -t iqn.2001-01.test:disk$node -g 1 -a 127.0.0.1
    until [ -b $device ]; do sleep 1; done
    printf '#!/bin/sh\necho %s\n' $device >/node$node/find-disk
    chmod +x /node$node/find-disk
done

fence() {
    unshare -m -u sh -c '
        node=$1
        shift
        hostname node$node
        mkdir -p /run/ssi
        mount -o bind /node$node /run/ssi
        mount -o bind /node$node/find-disk /lib/failover/find-disk
        exec fence_disk "$@"' sh "$@"
}
write() { dd if=/dev/zero of="$(/node$1/find-disk)" bs=4096 count=1 conv=notrunc,fsync 2>/dev/null; }
expect() {
    if "$@"; then say "PLAY: $*"; else say "PLAY: not $*"; fi
}
export PATH=/usr/sbin:/usr/bin:/bin
expect fence 1 try LABEL=root
expect fence 1 try LABEL=other
expect fence 1 try /dev/sda take # nobody has a key
expect fence 2 try /dev/sdb keep
expect fence 1 try /dev/sda take
expect fence 1 try /dev/sda take
expect fence 1 register
expect fence 1 try /dev/sda keep
expect fence 2 off node1 # the disk is not reserved yet
expect fence 2 register
expect fence 2 off node1
expect fence 1 reserve
expect fence 2 reserve
expect write 1
expect write 2
printf 'action=off\nnodename=node1\n' | expect fence 2
expect write 1
expect fence 1 reserve
expect write 2
expect fence 2 clear
expect write 1
mv /etc/failover.conf /conf # a member that has restarted without reserve-disk
expect fence 2 register
printf 'action=off\nnodename=node1\n' | expect fence 2
mv /conf /etc/failover.conf
fence 1 register
fence 1 reserve
fence 2 register
fence 1 watch &
for try in 1 2 3 4 5; do usleep 700000; killall -q sleep; done
expect fence 1 status
fence 2 off node1
wait
"""
_EXPECTED = """fence 1 try LABEL=root
not fence 1 try LABEL=other
not fence 1 try /dev/sda take
fence 2 try /dev/sdb keep
fence 1 try /dev/sda take
not fence 1 try /dev/sda take
fence 1 register
not fence 1 try /dev/sda keep
not fence 2 off node1
fence 2 register
not fence 2 off node1
fence 1 reserve
fence 2 reserve
write 1
write 2
fence 2
not write 1
not fence 1 reserve
write 2
fence 2 clear
write 1
fence 2 register
not fence 2
fence 1 status
"""


@pytest.fixture
def layer(root: Path, cache: Path, tmp_path: Path) -> Path:
    """The agent with its programs, as an archive for a boot image."""
    needs("mmdebstrap")
    for name in (AGENT, FIND_DISK):
        path = tmp_path / "layer" / name
        path.parent.mkdir(parents=True)
        shutil.copy(HA_RUNTIME / name, path)
    (tmp_path / "programs").write_text("\n".join(PROGRAMS))
    archive = tmp_path / "layer.img"
    with chroot.Chroot(package_chroot.machine_base(root, cache)) as debian:
        texts = {"etc/failover.conf": "reserved=UUID=0e57fc0c\n"}
        archive.write_bytes(failover_layer.pack_layer(debian.path, texts, tmp_path))
    return archive


def test_a_node_without_its_key_cannot_write_and_resets_itself(project: Project, layer: Path, tmp_path: Path) -> None:
    needs("qemu-system-x86_64")
    kernel = qualified_kernels.fetch_kernel(project)
    inputs, _ = initrd_images.fetch_initrd_inputs(project, InitrdSettings("test", drivers=DRIVERS, firmware=()), kernel)
    hook, image = tmp_path / "hook", tmp_path / "initrd.img"
    hook.write_text(_PLAY.replace("DRIVERS", " ".join(DRIVERS)))
    inputs = inputs._replace(overlays=(layer,), hooks={"before-root/play": hook})
    image.write_bytes(assembly.pack_initrd(inputs, assembly.plan_initrd(inputs)))
    argv = [
        *qemu_command("node", memory_mib=384), "-action", "reboot=shutdown",
        "-kernel", str(kernel.vmlinuz), "-initrd", str(image),
        "-append", f"console=ttyS0 {GUEST_ARGUMENTS} quiet loglevel=6 ssi.root=UUID=0e57fc0c",
    ]  # fmt: skip
    with Machine("node", argv, tmp_path) as machine:
        machine.wait("this node may not write to the root disk any more: reset", PATIENCE_S)
        machine.wait_end(PATIENCE_S)
        assert "".join(f"{line}\n" for line in re.findall(r"PLAY: (.*?)\r?\n", machine.text)) == _EXPECTED
