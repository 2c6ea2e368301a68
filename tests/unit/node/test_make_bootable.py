"""make-bootable: what it refuses before it writes, and what it puts where, with a directory for the device's filesystem."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.tools import ROOT
from support.waiting import PATIENCE_S

from openssi.cluster.boot import localboot
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster, ClusterSettings
from openssi.core.platforms import ARCHITECTURES
from openssi.netboot.kernel_images import KernelImage

PROGRAM = ROOT / "node/tools/usr/lib/openssi/make-bootable"
ESP = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b"
LINUX = "0fc63daf-8483-4772-8e79-3d69d8477de4"
SHIM = "usr/lib/shim/shimx64.efi.signed"
GRUB = "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed"
BIOS_GRUB = "usr/lib/grub/i386-pc"

# The programs that ask or change a device; the device's filesystem is the directory $DISK.
STUBS = {
    "findfs": "case $1 in UUID=ABCD-1234) echo /dev/sda1 ;; LABEL=root) echo /dev/sda2 ;; *) exit 1 ;; esac",
    "lsblk": 'case $5 in /dev/sda[12]) echo sda ;; /dev/sda) ;; KNAME,*,UUID) echo "/dev/sda1 part 0x5 a ABCD-1234$OTHERS" ;; *) exit 32 ;; esac',
    "blkid": '[ -z "$(eval echo "\\$$3")" ] || eval echo "\\$$3"',
    "findmnt": 'echo "${ROOT_SOURCE:-10.0.0.254:/}"',
    "mount": 'rmdir "$4"; ln -s "$DISK" "$4"; umask >"$DISK.umask"',
    "umount": 'rm "$1"; mkdir "$1"',
    "grub-install": 'echo "grub-install $*" >>"$LOG"; case $* in *--modules=*) exit "$LARGE" ;; esac; exit "$FAILS"',
    "efibootmgr": 'if [ "$1" = --verbose ]; then printf "$ENTRIES"; else printf "%s\\n" "$*" >>"$LOG"; fi',
    "mv": 'echo "mv ${2#*openssi-boot.*/}" >>"$LOG"; exec /bin/mv "$@"',
}


@dataclass(frozen=True)
class Bench:
    """A node's root and its disk; the node started by UEFI when /sys/firmware/efi is there."""

    directory: Path

    @property
    def root(self) -> Path:
        return self.directory / "root"

    @property
    def disk(self) -> Path:
        return self.directory / "disk"

    def uefi(self) -> None:
        (self.root / "sys/firmware/efi").mkdir(parents=True)

    def call(self, *words: str | Path, filesystem: str = "vfat", kind: str = ESP, **more: str) -> tuple[int, list[str]]:
        """Return the exit status and the lines printed."""
        environment = {
            **os.environ, "PATH": f"{self.directory / 'bin'}:{os.environ['PATH']}", "OPENSSI_ROOT": str(self.root),
            "DISK": str(self.disk), "LOG": str(self.directory / "log"), "FAILS": "0", "LARGE": "0", "TYPE": filesystem,
            "PART_ENTRY_TYPE": kind, "PART_ENTRY_NUMBER": "1", "UUID": "ABCD-1234",
            **dict(line.split("=") for line in localboot.loader_variables(ARCHITECTURES["amd64"])), **more,
        }  # fmt: skip
        done = subprocess.run(
            [PROGRAM, *words],
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE_S,
        )
        # Only the lock stays, and no other user can hold it.
        for path in (self.root / "run").iterdir():
            assert (path.name, path.stat().st_mode & 0o777) == ("openssi-boot.lock", 0o600)
        return done.returncode, done.stdout.splitlines()

    def names(self) -> set[str]:
        return {str(path.relative_to(self.disk)) for path in self.disk.rglob("*") if path.is_file()}

    def log(self) -> list[str]:
        path = self.directory / "log"
        return path.read_text().splitlines() if path.exists() else []


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    made = Bench(tmp_path)
    for directory in ("bin", "disk", "root/run", "root/boot", f"root/{BIOS_GRUB}"):
        (tmp_path / directory).mkdir(parents=True)
    for name, text in STUBS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    for name in (SHIM, GRUB, "boot/vmlinuz-6.12.2", "boot/openssi-initrd.img-6.12.2"):
        (made.root / name).parent.mkdir(parents=True, exist_ok=True)
        (made.root / name).write_text(f"{name}\n")
    return made


@pytest.fixture
def files(bench: Bench) -> list[Path]:
    """The words after the device: GRUB's configuration, as ssi-ksync writes it, the kernel and its initrd."""
    node = Node(2, "10.0.0.2", "52:54:00:00:00:02", "P", bootdev="UUID=ABCD-1234")
    settings = ClusterSettings(
        interconnect="10.0.0.0/24", service_address="10.0.0.254", pool=("10.0.0.128", "10.0.0.200"), interface="eth1"
    )
    cluster = Cluster(bench.root, "lab", (Node(1, "10.0.0.1", "52:54:00:00:00:01", "P", initnode=True), node), settings)
    image = KernelImage("6.12.2", bench.root / "boot/vmlinuz-6.12.2", bench.root / "boot/openssi-initrd.img-6.12.2")
    path = bench.directory / "grub.cfg"
    path.write_text(localboot.grub_configuration(cluster, node, [image]))
    return [path, image.kernel, image.initrd]


@pytest.mark.parametrize(
    ("device", "says"),
    [
        ("/dev/sdb1", "/dev/sdb1: no such block device"),
        ("/dev/sda", "/dev/sda: expected a partition of a disk, not a whole disk"),
        ("UUID=0-0-0", "UUID=0-0-0: no such filesystem"),
    ],
)
def test_what_is_no_partition_here_is_refused(device: str, says: str, bench: Bench) -> None:
    assert bench.call("--check", device) == (1, [f"make-bootable: {says}"])


@pytest.mark.parametrize("name", ["UUID=ABCD-1234", "LABEL=home"])
def test_a_filesystem_of_another_node_is_not_even_mounted(bench: Bench, name: str) -> None:
    bench.uefi()
    says = f"make-bootable: /dev/sda1: has {name}, which other nodes mount; take a partition of this node's own"
    assert bench.call("--check", "/dev/sda1", LABEL="home", SHARED=f"UUID=1 {name}") == (1, [says])
    assert not (bench.directory / "disk.umask").exists()
    assert bench.call("--check", "/dev/sda1", SHARED="UUID=1 LABEL=home") == (0, ["ABCD-1234"])


def test_the_boot_record_that_starts_debian_from_the_root_s_disk_is_kept(bench: Bench, files: list[Path]) -> None:
    for words in (["--check", "/dev/sda1"], ["/dev/sda1", *map(str, files)]):
        for more in ({"ROOT_SOURCE": "/dev/sda2"}, {"ROOT_NAMES": "UUID=elsewhere LABEL=root"}):
            status, (line,) = bench.call(*words, filesystem="ext4", kind=LINUX, **more)
            assert status == 1 and "take another disk" in line
    assert bench.call("--check", "/dev/sda1", filesystem="ext4", kind=LINUX, ROOT_NAMES="UUID=elsewhere")[0] == 0
    bench.uefi()
    assert bench.call("--check", "/dev/sda1", ROOT_SOURCE="/dev/sda2") == (0, ["ABCD-1234"])


def test_nothing_is_written_to_one_of_two_partitions_with_the_name(bench: Bench, files: list[Path]) -> None:
    bench.uefi()
    says = "make-bootable: UUID=ABCD-1234: both /dev/sda1 and /dev/sdb1 have it: detach or format the one that is not the boot device"
    assert bench.call("UUID=ABCD-1234", *files, OTHERS="\n/dev/sdb1 part 0x6 a ABCD-1234") == (1, [says])
    assert bench.call("--check", "/dev/sda1", OTHERS="\n/dev/sdb1 part 0x6 a ABCD-1234") == (1, [says])
    assert bench.names() == set()
    assert bench.call("--check", "/dev/sda1", OTHERS="\n/dev/sdb1 part   ABCD-1234") == (1, [says])
    others = "\n/dev/sdb1 part 0x6 b ABCD-12345\n/dev/loop0 loop   ABCD-1234\n/dev/sdc1 part 0x5 a ABCD-1234"  # a second path
    assert bench.call("UUID=ABCD-1234", *files, OTHERS=others)[0] == 0


@pytest.mark.parametrize(
    ("uefi", "filesystem", "kind", "says"),
    [
        (True, "ext4", LINUX, "not an EFI system partition, but this machine started by UEFI; convert it (its content is lost): "
         "sfdisk --part-type /dev/sda 1 U; mkfs.vfat -F 32 /dev/sda1"),
        (True, "vfat", "0xc", "not an EFI system partition, but this machine started by UEFI; convert it (its content is lost): "
         "sfdisk --part-type /dev/sda 1 U; mkfs.vfat -F 32 /dev/sda1"),
        (True, "ext4", ESP, "expected FAT for UEFI, not ext4; format it: mkfs.vfat -F 32 /dev/sda1"),
        (True, "", "0xef", "expected FAT for UEFI, not an empty partition; format it: mkfs.vfat -F 32 /dev/sda1"),
        (False, "vfat", ESP, "an EFI system partition, but this machine started by BIOS; start it by UEFI first "
         "(see its setup), or take another partition, with ext4"),
        (False, "", LINUX, "no filesystem; format it: mkfs.ext4 /dev/sda1"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("check", [True, False], ids=["checked", "written"])
def test_a_partition_that_the_firmware_does_not_start_from_is_refused_before_anything_is_written(
    uefi: bool, filesystem: str, kind: str, says: str, check: bool, bench: Bench, files: list[Path]
) -> None:
    if uefi:
        bench.uefi()
    words = ["--check", "/dev/sda1"] if check else ["/dev/sda1", *files]
    assert bench.call(*words, filesystem=filesystem, kind=kind) == (1, [f"make-bootable: /dev/sda1: {says}"])
    assert (bench.names(), bench.log()) == (set(), [])


@pytest.mark.parametrize(
    ("uefi", "path", "package"),
    [
        (True, SHIM, "shim-signed"),
        (True, GRUB, "grub-efi-amd64-signed"),
        (False, BIOS_GRUB, "grub-pc-bin grub2-common"),
    ],
)
def test_a_loader_that_is_not_installed_is_named_with_its_package(
    uefi: bool, path: str, package: str, bench: Bench
) -> None:
    if uefi:
        bench.uefi()
    place = bench.root / path
    place.rmdir() if place.is_dir() else place.unlink()
    lines = bench.call("--check", "/dev/sda1", kind=ESP if uefi else LINUX)
    assert lines == (1, [f"make-bootable: {place}: not found; apt install {package}"])


@pytest.mark.parametrize("loader", ["EFI/debian/grub.cfg", "EFI/BOOT/BOOTX64.EFI"])
def test_the_boot_loader_of_another_system_stays(loader: str, bench: Bench, files: list[Path]) -> None:
    bench.uefi()
    (bench.disk / loader).parent.mkdir(parents=True)
    (bench.disk / loader).write_text("search.fs_uuid 1 root\n")
    for words in (["--check", "/dev/sda1"], ["/dev/sda1", *files]):
        status, lines = bench.call(*words)
        assert status == 1
        assert lines == [
            f"make-bootable: /dev/sda1: has the boot loader of another system, {loader}; take another partition, or "
            "format this one: mkfs.vfat -F 32 /dev/sda1"
        ]
    assert bench.names() == {loader}


def test_a_check_says_the_uuid_and_writes_nothing(bench: Bench) -> None:
    assert bench.call("--check", "/dev/sda1", filesystem="ext4", kind=LINUX) == (0, ["ABCD-1234"])
    bench.uefi()
    assert bench.call("--check", "UUID=ABCD-1234") == (0, ["ABCD-1234"])
    assert bench.call("--check", "/dev/sda1", kind="0xef") == (0, ["ABCD-1234"])
    assert bench.names() == set()


def test_uefi_gets_debians_signed_loaders_and_the_name_that_the_firmware_looks_for_last(
    bench: Bench, files: list[Path]
) -> None:
    bench.uefi()
    (bench.disk / "vmlinuz-6.1.1").touch()
    status, lines = bench.call("UUID=ABCD-1234", *files)
    assert (status, lines[0]) == (0, "removed vmlinuz-6.1.1")
    assert bench.log() == [
        "mv vmlinuz-6.12.2", "mv openssi-initrd.img-6.12.2",
        "mv EFI/BOOT/grubx64.efi", "mv EFI/debian/grub.cfg", "mv EFI/BOOT/BOOTX64.EFI",
    ]  # fmt: skip
    assert bench.names() == {line.removeprefix("mv ") for line in bench.log()}
    assert (bench.disk / "EFI/BOOT/BOOTX64.EFI").read_text() == f"{SHIM}\n"
    assert (bench.disk / "EFI/BOOT/grubx64.efi").read_text() == f"{GRUB}\n"
    assert bench.call("UUID=ABCD-1234", *files) == (0, [])
    (bench.root / GRUB).write_text("newer\n")
    assert bench.call("UUID=ABCD-1234", *files) == (0, ["copied grubx64.efi"])


def test_what_was_interrupted_is_finished_by_the_next_run(bench: Bench, files: list[Path]) -> None:
    bench.uefi()
    (bench.directory / "bin/mv").write_text('#!/bin/sh\ncase $2 in *BOOTX64.EFI) exit 1 ;; esac\nexec /bin/mv "$@"\n')
    assert bench.call("/dev/sda1", *files)[0] == 1
    (bench.directory / "bin/mv").unlink()
    assert bench.call("/dev/sda1", *files) == (0, ["copied BOOTX64.EFI"])


def test_a_full_device_keeps_what_it_has(bench: Bench, files: list[Path]) -> None:
    bench.uefi()
    assert bench.call("/dev/sda1", *files)[0] == 0
    before = bench.names()
    (bench.root / "boot/openssi-initrd.img-6.12.2").write_text("bigger\n")
    (bench.directory / "bin/cp").write_text('#!/bin/sh\nhead -c 3 "$1" >"$2"\necho "cp: No space left" >&2\nexit 1\n')
    (bench.directory / "bin/cp").chmod(0o755)
    status, lines = bench.call("/dev/sda1", *files)
    assert status == 1
    assert lines[-1].endswith("/dev/sda1: can't write openssi-initrd.img-6.12.2: no space, or a write error")
    assert bench.names() == before
    assert (bench.disk / "openssi-initrd.img-6.12.2").read_text() == "boot/openssi-initrd.img-6.12.2\n"


def test_a_menu_that_cannot_be_read_removes_nothing(bench: Bench, files: list[Path]) -> None:
    bench.uefi()
    assert bench.call("/dev/sda1", *files)[0] == 0
    before = bench.names()
    files[0].unlink()
    assert bench.call("/dev/sda1", files[0])[0] == 1
    assert bench.names() == before


def test_a_removed_kernel_makes_room_but_the_one_that_the_device_starts_goes_last(
    bench: Bench, files: list[Path]
) -> None:
    bench.uefi()
    configuration = files[0].read_text()
    files[0].write_text(configuration.replace("6.12.2", "6.12.1") + configuration.replace("6.12.2", "6.12.0"))
    assert bench.call("/dev/sda1", files[0])[0] == 0
    for name in ("vmlinuz-6.12.0", "vmlinuz-6.12.1", "openssi-initrd.img-6.12.1"):
        (bench.disk / name).touch()
    files[0].write_text(configuration)
    _, lines = bench.call("/dev/sda1", *files)
    assert lines[0] == "removed vmlinuz-6.12.0"
    assert lines[-2:] == ["removed vmlinuz-6.12.1", "removed openssi-initrd.img-6.12.1"]


def test_bios_gets_grub_in_the_boot_record_once_with_the_modules_that_start_a_kernel(
    bench: Bench, files: list[Path]
) -> None:
    def install(**more: str) -> tuple[int, list[str], list[str]]:
        before = len(bench.log())
        status, lines = bench.call("/dev/sda1", *files, filesystem="ext4", kind=LINUX, **more)
        return status, lines, [line for line in bench.log()[before:] if line.startswith("grub-install")]

    (bench.root / "dev").mkdir()
    disk = bench.root / "dev/sda"
    disk.write_bytes(bytes(92) + b"\x02" + bytes(1500))
    (bench.root / BIOS_GRUB / "normal.mod").touch()
    status, lines, (call,) = install()
    assert (status, lines[-1]) == (0, "copied grub.cfg")
    assert bench.names() == {"vmlinuz-6.12.2", "openssi-initrd.img-6.12.2", "grub/grub.cfg", "grub/installed"}
    assert call.startswith("grub-install --target=i386-pc --boot-directory=") and call.endswith(" /dev/sda")
    assert "--modules=normal linux serial terminal" in call
    assert install() == (0, [], [])
    for changed in (0, 1024):  # the boot record, and core.img in the sector that it names
        with disk.open("r+b") as stream:
            stream.seek(changed)
            stream.write(b"of another filesystem")
        assert len(install()[2]) == 1
    (bench.root / BIOS_GRUB / "normal.mod").write_text("newer")
    status, _, calls = install(LARGE="1")
    assert (status, ["--modules=" in call for call in calls]) == (0, [True, False])
    (bench.root / BIOS_GRUB / "normal.mod").write_text("newest")
    status, lines, _ = install(LARGE="1", FAILS="1")
    assert (status, lines[-1].startswith("make-bootable: /dev/sda1: grub-install: ")) == (1, True)


def test_other_users_cannot_read_a_fat_filesystem_while_it_is_mounted(bench: Bench) -> None:
    bench.uefi()
    assert bench.call("--check", "/dev/sda1")[0] == 0
    assert bench.disk.with_suffix(".umask").read_text() == "0077\n"  # mount(8), options for fat


DEBIAN_ENTRY = r"BootOrder: 0001\nBoot0001* debian\tHD(1,GPT,11-11,0x800,0x100)\n"
CREATE = r"--quiet --create --label OpenSSI --disk /dev/sda --part 1 --loader \EFI\BOOT\BOOTX64.EFI"
DELETE = "--quiet --bootnum 000A --delete-bootnum"


@pytest.mark.parametrize(
    ("wanted", "present", "calls"),
    [
        ("", "", []),
        ("add", "", [CREATE]),
        ("add", "aa-bb", []),
        ("add", "cc-dd", [DELETE, CREATE]),
        ("remove", "aa-bb", [DELETE]),
    ],
)
def test_uefi_has_one_entry_for_the_device_of_an_ha_node(wanted, present, calls, bench, files):
    bench.uefi()
    entries = DEBIAN_ENTRY + rf"Boot000A* OpenSSI\tHD(1,GPT,{present},0x800,0x100)\n" * bool(present)
    assert bench.call("/dev/sda1", *files, BOOT_ENTRY=wanted, ENTRIES=entries, PART_ENTRY_UUID="aa-bb")[0] == 0
    assert [line for line in bench.log() if line.startswith("--")] == calls


def test_a_menu_without_kernels_takes_images_and_keys_off_the_device(bench, files):
    key = bench.root / "boot/openssi-initrd.img-failover-key"
    key.write_text("secret")
    files[0].write_text(files[0].read_text().replace("6.12.2\n}", f"6.12.2 /{key.name}\n}}"))
    bench.uefi()
    assert bench.call("/dev/sda1", *files, key)[0] == 0 and key.name in bench.names()
    files[0].write_text(files[0].read_text().partition("set timeout")[0] + "exit\n")
    assert bench.call("/dev/sda1", files[0])[0] == 0
    assert [name for name in bench.names() if not name.startswith("EFI/")] == []
