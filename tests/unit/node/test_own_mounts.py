"""What a node mounts, opens and cleans: its own lines of the tables that all nodes share."""

import os
import subprocess
from pathlib import Path

import pytest
from support.cluster.node_scripts import NODE, as_node, make_node_tree, script

from openssi.cluster.config import fstab


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    return make_node_tree(tmp_path / "root")


MOUNTS = """\
21 1 0:19 / / rw,relatime shared:1 - nfs4 10.0.0.254:/ rw,vers=4.2
22 21 0:19 /cluster/node2 /cluster/self rw - nfs4 10.0.0.254:/ rw
23 21 0:19 /cluster/node2/var/tmp /var/tmp rw - nfs4 10.0.0.254:/ rw
24 21 0:20 / /home rw shared:2 - nfs4 10.0.0.254:/home rw
25 21 0:21 / /run rw,nosuid shared:3 master:4 - tmpfs tmpfs rw
26 21 0:22 / /dev rw - devtmpfs udev rw
27 21 8:1 / /scratch rw - ext4 /dev/sda1 rw
"""


def test_a_node_cleans_only_what_is_mounted_on_it_alone(tree: Path, tmp_path: Path) -> None:
    (tree / "proc/self").mkdir(parents=True)
    (tree / "proc/self/mountinfo").write_text(MOUNTS)
    program = tmp_path / "bin/systemd-tmpfiles"
    program.parent.mkdir()
    program.write_text('#!/bin/sh\necho "$@"\n')
    program.chmod(0o755)

    def clean(action: str) -> list[str]:
        argv = [str(NODE / "usr/lib/openssi/own-tmpfiles"), action]
        environment = {"OPENSSI_ROOT": str(tree), "PATH": f"{program.parent}:{os.environ['PATH']}"}
        return subprocess.run(argv, env=environment, check=True, capture_output=True, text=True).stdout.splitlines()

    own = "--prefix=/var/tmp --prefix=/run --prefix=/scratch"
    assert clean("clean") == [f"--clean {own}"]
    assert clean("setup") == [f"--remove --boot {own}", "--create --boot --exclude-prefix=/dev"]


FSTAB = """\
# comment
LABEL=root / ext4 errors=remount-ro 0 1
UUID=1 /boot ext4 defaults 0 2
/dev/vdb none swap sw,nofail,x-ssi.node=2 0 0
/dev/vdc none swap defaults,node=2:3 0 0
tmpfs /scratch tmpfs x-ssi.node=*,size=1m
LABEL=opt /opt ext3 chard,defaults,node=1:2 1 1
server:/data /data nfs4 x-ssi.node=1:3 0 0
"""


def test_the_ha_layer_mounts_what_moves_with_the_root_and_no_node_does(tree: Path) -> None:
    (tree / "etc/fstab").write_text("UUID=2 /opt ext4 chard,x-ssi.node=1:2 0 2\nUUID=3 /mnt ext4 x-ssi.node=1 0 2\n")
    as_node(tree, 1, "init")
    lines = NODE / "usr/lib/openssi/lines-here"
    assert script(lines, tree, "fstab").splitlines() == [
        "UUID=2 /opt ext4 defaults 0 2",
        "UUID=3 /mnt ext4 defaults 0 2",
    ]
    (tree / "run/ssi/failover").touch()
    assert script(lines, tree, "fstab").splitlines() == ["UUID=3 /mnt ext4 defaults 0 2"]
    # The layer may still have it when the table gives it to a node again.
    (tree / "cluster/etc").mkdir(parents=True)
    (tree / "cluster/etc/failover.fstab").write_text("# written\nUUID=3 /mnt ext4 rw 0 0\n")
    assert script(lines, tree, "fstab").splitlines() == []
    # Another node serves them, and this one has booted from the network.
    (tree / "run/ssi/failover").unlink()
    as_node(tree, 1, "node")
    assert script(lines, tree, "fstab").splitlines() == []


@pytest.mark.parametrize(
    ("number", "role", "mounted"),
    [
        (1, "init", ["LABEL=root / ext4 errors=remount-ro 0 1", "UUID=1 /boot ext4 defaults 0 2",
                     "tmpfs /scratch tmpfs size=1m 0 0", "LABEL=opt /opt ext3 defaults 1 1",
                     "server:/data /data nfs4 defaults 0 0"]),
        (2, "node", ["/dev/vdb none swap sw,nofail 0 0", "/dev/vdc none swap defaults 0 0",
                     "tmpfs /scratch tmpfs size=1m 0 0"]),
        (3, "node", ["/dev/vdc none swap defaults 0 0", "tmpfs /scratch tmpfs size=1m 0 0",
                     "server:/data /data nfs4 defaults 0 0"]),
    ],
)  # fmt: skip
def test_each_node_takes_its_own_lines_of_the_one_fstab(tree: Path, number: int, role: str, mounted: list[str]) -> None:
    (tree / "etc/fstab").write_text(FSTAB)
    as_node(tree, number, role)
    assert script(NODE / "usr/lib/openssi/lines-here", tree, "fstab").splitlines() == mounted


def test_a_directory_that_is_bound_is_there_on_every_node(tree: Path) -> None:
    (tree / "etc/fstab").write_text("/data/home /home none bind,x-ssi.node=* 0 0\n")
    lines = NODE / "usr/lib/openssi/lines-here"
    as_node(tree, 1, "init")
    assert script(lines, tree, "fstab") == "/data/home /home none bind 0 0\n"
    as_node(tree, 2, "node")
    assert script(lines, tree, "fstab") == "/data/home /home none bind,_netdev 0 0\n"


def test_a_filesystem_of_the_network_is_mounted_on_each_node_of_a_list(tree: Path) -> None:
    kinds = {"//nas/x": "cifs", "mon:/": "ceph", "me@nas:": "fuse.sshfs", "nas:/x": "nfs"}
    rows = [f"{device} /{kind} {kind} defaults,x-ssi.node=1:2 0 0" for device, kind in kinds.items()]
    (tree / "etc/fstab").write_text("\n".join([*rows, "/dev/sdb1 /disk ext4 x-ssi.node=1:2 0 0", ""]))
    as_node(tree, 2, "node")
    mounted = script(NODE / "usr/lib/openssi/lines-here", tree, "fstab").splitlines()
    assert [line.split()[2] for line in mounted] == list(kinds.values())
    assert fstab.own_mount_points((tree / "etc/fstab").read_text().replace("1:2", "*"), []) == ["/disk"]


CRYPTTAB = """\
# comment
cswap /dev/vdb /dev/urandom cipher=aes-xts-plain64,swap
home UUID=1 none
data /dev/vdc none luks,x-ssi.node=2:3
swap /dev/vdd /dev/urandom x-ssi.node=*,swap
"""
VERITYTAB = "usr /dev/vda1 /dev/vda2 00ff\nopt /dev/vda3 /dev/vda4 00ff x-ssi.node=2\n"
EVERY = "swap /dev/vdd /dev/urandom swap"


@pytest.mark.parametrize(
    ("number", "role", "opened", "verified"),
    [
        (1, "init", ["cswap /dev/vdb /dev/urandom cipher=aes-xts-plain64,swap", "home UUID=1 none", EVERY],
         ["usr /dev/vda1 /dev/vda2 00ff"]),
        (2, "node", ["data /dev/vdc none luks", EVERY], ["opt /dev/vda3 /dev/vda4 00ff "]),
        (3, "node", [EVERY], []),
    ],
)  # fmt: skip
def test_no_node_opens_or_formats_a_disk_by_the_line_of_another(
    tree: Path, number: int, role: str, opened: list[str], verified: list[str]
) -> None:
    (tree / "etc/crypttab").write_text(CRYPTTAB)
    (tree / "etc/veritytab").write_text(VERITYTAB)
    as_node(tree, number, role)
    here = NODE / "usr/lib/openssi/lines-here"
    assert script(here, tree, "crypttab").splitlines() == opened
    assert script(here, tree, "veritytab").splitlines() == verified
    assert script(here, tree, "integritytab") == ""


GENERATORS = {
    "systemd-fstab-generator": ("SYSTEMD_FSTAB", "fstab"),
    "systemd-cryptsetup-generator": ("SYSTEMD_CRYPTTAB", "crypttab"),
    "systemd-veritysetup-generator": ("SYSTEMD_VERITYTAB", "veritytab"),
    "systemd-integritysetup-generator": ("SYSTEMD_INTEGRITYTAB", "integritytab"),
}


@pytest.mark.parametrize("name", GENERATORS)
def test_each_generator_of_systemd_reads_this_node_s_lines(name: str, tree: Path, tmp_path: Path) -> None:
    variable, table = GENERATORS[name]
    for path in ("usr/lib/systemd/system-generators", "units", "other"):
        (tree / path).mkdir(parents=True, exist_ok=True)
    (tree / "etc" / table).write_text("a b c d\nmine b c x-ssi.node=2 x-ssi.node=2\n")
    wrapper = NODE / "etc/systemd/system-generators" / name
    generator = tree / "usr/lib/systemd/system-generators" / name
    assert script(wrapper, tree, tree / "units", tree / "other", tree / "other") == ""  # it is not installed
    generator.write_text(
        f'#!/bin/sh\ncat "${variable}"\nmkdir "$1/remote-fs.target.requires"\n'
        'ln -s ../data.mount ../nas.automount "$1/remote-fs.target.requires/"\n'
    )
    generator.chmod(0o755)
    (tree / "usr/lib/openssi/lines-here").symlink_to(NODE / "usr/lib/openssi/lines-here")
    as_node(tree, 2, "node")
    output = script(wrapper, tree, tree / "units", tree / "other", tree / "other")
    assert [line.split()[0] for line in output.splitlines()] == ["mine"]
    assert (tree / "units/openssi-node.target.wants/data.mount").readlink() == Path("../data.mount")
    assert (tree / "units/openssi-node.target.wants/nas.automount").is_symlink()


def test_the_nfs_server_waits_for_the_disks_of_its_exports_but_starts_without_them(tree: Path) -> None:
    generator = tree / "usr/lib/systemd/system-generators/nfs-server-generator"
    order = tree / "units/nfs-server.service.d/order-with-mounts.conf"
    for path in (generator, order):
        path.parent.mkdir(parents=True, exist_ok=True)
    generator.write_text(f"#!/bin/sh\necho RequiresMountsFor=/home >{order}\n")
    generator.chmod(0o755)
    (tree / "usr/lib/openssi/lines-here").symlink_to(NODE / "usr/lib/openssi/lines-here")
    as_node(tree, 1, "init")
    script(NODE / "etc/systemd/system-generators" / generator.name, tree, tree / "units")
    assert order.read_text() == "WantsMountsFor=/home\n"
