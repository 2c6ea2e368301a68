"""The disk of the lab's first machine: Debian as its installer leaves it, with GRUB in its master boot record, cached by content."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.boot_record import LINUX, pack_boot_record
from openssi.core.errors import Error
from openssi.core.platforms import Architecture
from openssi_build.cache import make_once
from openssi_build.lab.machines import TCG_ARGUMENTS
from openssi_build.packages.depends import list_debian_depends
from openssi_build.project import Project
from openssi_build.upstream.chroot_base import bootstrap_sources
from openssi_build.upstream.mirror import Mirror

_SECTOR = 512
_FIRST = 2048  # where the partition starts: the gap before it holds GRUB's core image
OFFSET = _FIRST * _SECTOR  # of the file system, in bytes
_TIMEOUT = 1800

# The packages that are chosen in Debian's installer for a server, beside all of priority standard and above.
_CHOSEN = (
    "apparmor",
    "console-setup",
    "cryptsetup",
    "keyboard-configuration",
    "locales",
    "lvm2",
    "openssh-server",
    "sudo",
    "unattended-upgrades",
)

# The profiles of the package apparmor that apply on this disk. An emulated machine would compile a hundred more, twice.
_PROFILES = "busybox|lsb_release|unix-chkpwd|unprivileged_userns"

SCHEDULING = "/etc/systemd/system/systemd-journald.service.d/lab.conf"  # of the first service that starts

# Where on the disk the packages of Debian lie that the cluster's packages need: the machine reaches our repository only.
_OFFERED = "/var/lib/lab"

# GRUB's own modules in the core image: enough to read its configuration from the partition.
_GRUB_MODULES = ("biosdisk", "part_msdos", "ext2", "normal", "search", "configfile", "linux", "serial", "terminal")


@dataclass(frozen=True)
class DiskDescription:
    """The content of the disk: its suite, architecture and size, and the packages of Debian that it ``offers`` to apt."""

    suite: str
    platform: Architecture
    mirror: Mirror
    offers: tuple[str, ...] = ()
    size_mib: int = 4096

    @property
    def packages(self) -> list[str]:
        """The installed packages, beside those of priority standard and above."""
        return sorted({*_CHOSEN, *self.platform.disk_packages})

    @property
    def key(self) -> str:
        """The name of the cached image, made from its content."""
        parts = [
            self.suite,
            self.size_mib,
            self.packages,
            self.offers,
            sorted(guest_files(self.platform.console).items()),
            _customize(self),
        ]
        return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:16]


def guest_files(console: str) -> dict[str, str]:
    """Return the settings that a person at the installer would have made, text by path: network, serial console, boot loader.

    The first NIC leads outside (qemu's user network); the second, the interconnect's, is not set up yet.
    """
    return {
        "/etc/fstab": "LABEL=root / ext4 errors=remount-ro,noatime 0 1\n",
        "/etc/hostname": "node1\n",
        "/etc/hosts": "127.0.0.1 localhost\n127.0.1.1 node1\n",
        "/etc/network/interfaces": (
            "source /etc/network/interfaces.d/*\n\nauto lo\niface lo inet loopback\n\n"
            "auto enp0s16\niface enp0s16 inet static\n  address 10.0.2.15/24\n  gateway 10.0.2.2\n\n"
        ),
        "/etc/default/grub": (
            "GRUB_DEFAULT=0\nGRUB_TIMEOUT=0\nGRUB_DISTRIBUTOR=Debian\nGRUB_DISABLE_OS_PROBER=true\n"
            'GRUB_CMDLINE_LINUX_DEFAULT=""\nGRUB_CMDLINE_LINUX="console=' + console + ",115200 " + TCG_ARGUMENTS + '"\n'
            'GRUB_TERMINAL=serial\nGRUB_SERIAL_COMMAND="serial --speed=115200"\n'
        ),
        # The disk is virtual, so the first image of an installation is small: it boots in half the time.
        "/etc/initramfs-tools/conf.d/lab": "MODULES=list\nCOMPRESS=zstd\nCOMPRESSLEVEL=3\n",
        "/etc/initramfs-tools/modules": "virtio_pci\nvirtio_blk\nvirtio_net\next4\n",
        **lab_files(console),
    }


def lab_files(console: str) -> dict[str, str]:
    """Return the files, text by path, by which a program can type at an emulated machine: a shell of root, and patience."""
    return {
        # norandmaps for the nodes that share this root; sysctl.d would come after a third of their boot
        "/etc/mkinitrd/hooks/before-root/lab": "echo 0 >/proc/sys/kernel/randomize_va_space\n",
        # tcg empties its caches at each switch between processes. With longer turns, which all inherit from systemd, a
        # daemon-reload takes 0.6 of the time. The kernel's threads and the HA layer still run at once.
        SCHEDULING: "[Service]\nExecStartPre=-+chrt --batch --sched-runtime 20000000 --pid 0 1\n",
        # nothing is installed at an hour of Debian's own choice
        "/etc/apt/apt.conf.d/99lab": 'APT::Periodic::Enable "0";\n',
        # It would fetch the changelogs of all installed packages from Debian's servers, every hour until it has them.
        "/etc/systemd/system/apt-listchanges.service.d/lab.conf": "[Unit]\nConditionPathExists=!/\n",
        # A busy host makes a machine slow, and a device that comes late is not a fault: without it there is no prompt.
        "/etc/systemd/system.conf.d/lab.conf": (
            "[Manager]\nDefaultDeviceTimeoutSec=30min\nDefaultTimeoutStartSec=30min\n"
        ),
        # Debian's gives udev two minutes.
        "/etc/systemd/system/ifupdown-pre.service.d/lab.conf": (
            "[Service]\nTimeoutSec=30min\nExecStart=\n"
            "ExecStart=sh -c '! ifquery --read-environment --list --exclude=lo | grep -q . || udevadm settle --timeout=1800'\n"
        ),
        f"/etc/systemd/system/serial-getty@{console}.service.d/lab.conf": (
            # A shell of root without a login: systemd starts no manager of his units, which takes a tenth of a boot.
            "[Service]\nEnvironment=HOME=/root USER=root LOGNAME=root SHELL=/bin/bash\nWorkingDirectory=/root\nExecStart=\n"
            "ExecStart=-/sbin/agetty --skip-login --login-program /bin/bash --login-options -l --noclear --keep-baud"
            " 115200,57600,38400,9600 - linux\n"
        ),
        # debconf asks in lines, not in windows
        "/root/.profile": "PS1='# '\nexport DEBIAN_FRONTEND=readline\nstty cols 500 2>/dev/null\n",
        "/root/.inputrc": "set enable-bracketed-paste off\n",
    }


def make_disk(project: Project, *, log_to: Path, packages: Collection[str] = ("openssi",)) -> Path:
    """Return the raw disk of the first machine, made unless the cache has it: 2-4 minutes and 500 MB of packages.

    Our ``packages`` can be installed there with no mirror of Debian. It starts by BIOS: Error for an architecture without one.
    """
    if not project.platform.grub_bios:
        raise Error(
            f"{project.platform.name}: the first machine of a trial cluster starts by BIOS, which it does not have"
        )
    offers = list_debian_depends(project.sources, packages)
    machine = DiskDescription(project.suite, project.platform, project.mirror, tuple(offers))
    return make_once(project.cache / "lab" / machine.key / "disk.img", lambda image: _build(machine, image, log_to))


def _build(machine: DiskDescription, image: Path, log_to: Path) -> None:
    tree = image.parent / "files"
    _lay(guest_files(machine.platform.console), tree)
    parts = image.parent / "parts"
    parts.mkdir()
    run.run(mmdebstrap_command(machine, tree, parts), log_to=log_to, timeout=_TIMEOUT)
    assemble_disk(parts, image, machine.size_mib)


def _lay(texts: dict[str, str], tree: Path) -> None:
    for path, text in texts.items():
        target = tree / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)


def mmdebstrap_command(machine: DiskDescription, tree: Path, parts: Path) -> list[str | Path]:
    """Return the command that makes ``parts``/{boot.img,core.img,root.zst} of ``machine``, as root or in a user namespace."""
    source_file = tree.parent / "sources"
    source_file.write_text(bootstrap_sources(machine.mirror, machine.suite))
    return [
        "mmdebstrap",
        "--variant=standard",
        "--format=null",
        f"--architectures={machine.platform.name}",
        f"--include={','.join(machine.packages)}",
        "--aptopt=Apt::Install-Recommends true",
        "--dpkgopt=force-unsafe-io",
        "--dpkgopt=path-exclude=/usr/share/doc/*",
        "--dpkgopt=path-exclude=/usr/share/locale/*",
        "--dpkgopt=path-exclude=/usr/share/man/*",
        # before the kernel's scripts run: they make the initramfs from these settings
        f"--essential-hook=tar-in {_tar(tree)} /",
        f"--customize-hook={_customize(machine)}",
        f"--customize-hook=copy-out /lab/boot.img /lab/core.img {parts}",
        f"--customize-hook=download /lab/root.zst {parts / 'root.zst'}",
        machine.suite,
        "-",
        source_file,
    ]  # fmt: skip


def _tar(tree: Path) -> Path:
    archive = tree.parent / "files.tar"
    run.run(["tar", "--create", "--file", archive, "--owner=0", "--group=0", "--directory", tree, "."])
    return archive


def _customize(machine: DiskDescription) -> str:
    """Return the shell line that turns the tree ``$1`` into a bootable file system and GRUB's two images."""
    filesystem_kib = (machine.size_mib - _FIRST * _SECTOR // 2**20) * 1024
    modules = " ".join(_GRUB_MODULES)
    grub = machine.platform.grub_bios
    return "; ".join(
        [
            "set -e",
            'chroot "$1" useradd --create-home --groups sudo --shell /bin/bash alice',
            'chroot "$1" passwd --delete root >/dev/null',
            f'mkdir -p "$1/boot/grub/{grub}" "$1/lab"',
            f'cp "$1"/usr/lib/grub/{grub}/*.mod "$1"/usr/lib/grub/{grub}/*.lst "$1/boot/grub/{grub}/"',
            'v=$(basename "$1"/boot/vmlinuz-*); v=${v#vmlinuz-}',
            f'printf "search --no-floppy --label --set=root root\\nlinux /boot/vmlinuz-%s root=LABEL=root ro console={machine.platform.console},115200 {TCG_ARGUMENTS}\\n'
            'initrd /boot/initrd.img-%s\\nboot\\n" "$v" "$v" >"$1/boot/grub/grub.cfg"',
            'rm -f "$1"/etc/ssh/ssh_host_* "$1/etc/machine-id" "$1"/var/cache/apt/*.bin',
            # as on a machine that has booted since it was installed: systemd does not set up everything once more
            'chroot "$1" systemd-machine-id-setup >/dev/null 2>&1; touch "$1/etc/.updated" "$1/var/.updated"',
            f'grep -x "/etc/apparmor.d/[^/]*" "$1/var/lib/dpkg/info/apparmor.conffiles" | grep -Ev "/({_PROFILES})$"'
            ' | chroot "$1" xargs rm',
            'rm -f "$1/var/lib/man-db/auto-update"',  # there are no pages to index
            'sed -i /force-unsafe-io/d "$1/etc/dpkg/dpkg.cfg.d/99mmdebstrap"',  # the machine's power may fail
            'chroot "$1" ssh-keygen -A >/dev/null',
            f'mkdir -p "$1{_OFFERED}/partial"',
            'APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" apt-get install --yes --download-only --no-install-recommends'
            f' -o Dir::Cache::archives="$1{_OFFERED}" {" ".join(machine.offers)}',
            f'chroot "$1" sh -ec "cd {_OFFERED}; apt-ftparchive packages . >Packages; apt-ftparchive release . >Release"',
            'rm -rf "$1"/var/lib/apt/lists/*',
            # mmdebstrap's own, which it removes after this
            'rm -f "$1/usr/sbin/policy-rc.d" "$1/usr/sbin/start-stop-daemon.REAL"',
            # The trial stays on this machine: the packages that it installs are there, or in our repository.
            'for each in "$1"/etc/apt/sources.list.d/*; do mv "$each" "$1/root/debian.sources"; done',
            f'echo "deb [trusted=yes] file:{_OFFERED} ./" >"$1/etc/apt/sources.list"',
            f'chroot "$1" grub-mkimage --format={grub} --prefix="(hd0,msdos1)/boot/grub" '
            f"--output=/lab/core.img {modules}",
            'mv "$1/lab" "$1.lab"',
            f'cp "$1/usr/lib/grub/{grub}/boot.img" "$1.lab/"',
            # a bind mount shows the tree without /proc and the like that are mounted in it now
            'mkdir "$1.lab/tree"; mount --bind "$1" "$1.lab/tree"',
            f'mke2fs -q -t ext4 -L root -d "$1.lab/tree" "$1.lab/root" {filesystem_kib}k >/dev/null',
            'umount "$1.lab/tree"; rmdir "$1.lab/tree"',
            'zstd -q -3 --rm "$1.lab/root" -o "$1.lab/root.zst"',
            'mv "$1.lab" "$1/lab"',
        ]
    )


def assemble_disk(parts: Path, image: Path, size_mib: int) -> None:
    """Write ``image``: GRUB's boot and core images, a partition table with one active Linux partition, the file system.

    The boot image loads the sector after it, the core image's first sector the sectors after that one: written
    contiguously from sector 1, neither needs a patched block list (GRUB's defaults in boot.S and diskboot.S).
    """
    boot, core = (parts / "boot.img").read_bytes(), (parts / "core.img").read_bytes()
    if len(core) > (_FIRST - 1) * _SECTOR:
        raise Error(f"{parts / 'core.img'}: {len(core)} bytes: expected at most {(_FIRST - 1) * _SECTOR}")
    run.run(["zstd", "-q", "-d", "--sparse", parts / "root.zst", "-o", parts / "root"], timeout=_TIMEOUT)
    with image.open("wb") as stream:
        stream.truncate(size_mib * 2**20)
        stream.write(pack_boot_record(boot, LINUX, [(_FIRST, size_mib * 2**20 // _SECTOR - _FIRST)]))
        stream.write(core)
        _copy_sparse(parts / "root", stream.fileno(), OFFSET)
    (parts / "root").unlink()


def _copy_sparse(source: Path, target: int, offset: int) -> None:
    """Copy the data of ``source``, not its holes, to ``offset`` of the descriptor ``target``."""
    fd = os.open(source, os.O_RDONLY)
    try:
        end = os.fstat(fd).st_size
        at = 0
        while at < end:
            try:
                start = os.lseek(fd, at, os.SEEK_DATA)
            except OSError:  # nothing but a hole follows
                return
            at = os.lseek(fd, start, os.SEEK_HOLE)
            while start < at:
                start += os.sendfile(target, fd, start, at - start) if _seek(target, offset + start) else 0
    finally:
        os.close(fd)


def _seek(fd: int, position: int) -> bool:
    return os.lseek(fd, position, os.SEEK_SET) == position
