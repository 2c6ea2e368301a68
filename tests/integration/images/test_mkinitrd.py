"""mkinitrd as a node runs it, on a tree with Debian's kernel and beside Debian's packages: the same bytes whatever surrounds it."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.cluster.package_chroot import ANSWERS, PackageChroot
from support.tools import needs

from openssi_build.boot import qualified_kernels
from openssi_build.project import Project
from openssi_build.upstream import apt
from openssi_build.upstream.debian_packages import unpack_packages
from openssi_build.upstream.mirror import find_host_mirror

pytestmark = pytest.mark.integration

Run = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(scope="module")
def kernel(project: Project, root: Path, cache: Path) -> qualified_kernels.QualifiedKernel:
    needs("depmod", "dpkg-deb")
    return qualified_kernels.fetch_kernel(project)


@pytest.fixture
def node(root: Path, cache: Path, kernel: qualified_kernels.QualifiedKernel, tmp_path: Path) -> Callable[[str], Path]:
    """Return the function that lays the root of a node with kernel, busybox and our files below a path."""
    source = apt.Apt(cache, "trixie", mirror=find_host_mirror())
    busybox = unpack_packages(cache / "unpacked", [source.download(["busybox-static"])["busybox-static"]])

    def lay(name: str) -> Path:
        top = tmp_path / name
        for directory in (
            "usr/lib",
            "usr/bin",
            "etc/mkinitrd",
            "usr/share/openssi",
            "boot",
            "var/cache/openssi/initrd",
        ):
            (top / directory).mkdir(parents=True)
        (top / "usr/lib/modules").symlink_to(kernel.tree / "usr/lib/modules")
        shutil.copy2(busybox / "usr/bin/busybox", top / "usr/bin/busybox")
        shutil.copytree(root / "initrd", top / "usr/share/openssi/initrd")
        (top / "etc/mkinitrd/modules").write_text("e1000\n8086:10d3 # e1000e\nr8169\n")
        return top

    return lay


@pytest.fixture
def mkinitrd(root: Path, kernel: qualified_kernels.QualifiedKernel) -> Run:
    def run(
        top: Path, *arguments: str, umask: int = 0o022, cwd: Path | None = None, **env: str
    ) -> subprocess.CompletedProcess[str]:
        surroundings = {"PATH": os.environ["PATH"], "PYTHONPATH": str(root / "src"), "OPENSSI_ROOT": str(top), **env}
        return subprocess.run(
            [sys.executable, root / "node/mkinitrd/usr/sbin/mkinitrd", "-k", kernel.abi, *arguments],
            env=surroundings, cwd=cwd or top, umask=umask, capture_output=True, text=True, check=False,
        )  # fmt: skip

    return run


def test_equal_input_gives_equal_bytes_in_any_surroundings(
    node: Callable[[str], Path], mkinitrd: Run, tmp_path: Path
) -> None:
    made = []
    for number, env in enumerate(
        (
            {"LC_ALL": "C", "TZ": "UTC", "PYTHONHASHSEED": "1"},
            {"LC_ALL": "C.UTF-8", "TZ": "Asia/Tokyo", "PYTHONHASHSEED": "2", "TMPDIR": str(tmp_path)},
        )
    ):
        top = node(f"root{number}" + "/deeper" * number)
        image = tmp_path / f"out{number}.img"
        more = {"SOURCE_DATE_EPOCH": "1700000000", **env}
        result = mkinitrd(top, "-o", str(image), umask=0o077 * number, cwd=top if number else Path("/"), **more)
        assert result.returncode == 0, result.stderr
        assert image.stat().st_mode & 0o777 == 0o644
        made.append(image.read_bytes())
        # From the cache as well.
        assert mkinitrd(top, "-q", "-o", str(image), **more).returncode == 0
        made.append(image.read_bytes())
    assert made[0] == made[1] == made[2] == made[3]


def test_missing_firmware_is_a_warning_with_the_package_and_an_error_when_strict(
    node: Callable[[str], Path], mkinitrd: Run
) -> None:
    top = node("root")
    result = mkinitrd(top, "-q")
    assert result.returncode == 0
    assert "r8169" in result.stderr
    assert "apt install firmware-realtek" in result.stderr
    (image,) = (top / "boot").iterdir()
    image.unlink()
    result = mkinitrd(top, "--strict")
    assert result.returncode == 1
    assert "firmware-realtek" in result.stderr
    assert not list((top / "boot").iterdir())


def test_an_old_name_a_builtin_and_realtek_are_explained_by_the_report(
    node: Callable[[str], Path], mkinitrd: Run
) -> None:
    top = node("root")
    (top / "etc/mkinitrd/modules").write_text("eepro100\nvirtio_pci\nr8169\n")
    result = mkinitrd(top, "--dry-run")
    assert "'eepro100' is now called 'e100'" in result.stdout
    assert "'virtio_pci' is built into" in result.stdout
    assert not list((top / "boot").iterdir())
    report = json.loads(mkinitrd(top, "--dry-run", "--report", "--json").stdout)
    why = {module["name"]: module["why"] for module in report["modules"]}
    assert why["realtek"] == "needed by r8169"
    assert why["e100"] == "the driver list"
    loaded = {module["name"]: module["loaded"] for module in report["modules"]}
    assert [loaded[name] for name in ("e100", "mii", "nfsv4")] == ["when its device appears", "with e100", "always"]


def test_the_list_of_an_image_has_every_archive(node: Callable[[str], Path], mkinitrd: Run) -> None:
    top = node("root")
    assert mkinitrd(top).returncode == 0
    (image,) = (top / "boot").iterdir()
    output = mkinitrd(top, "--list", str(image)).stdout
    assert "archive 1: none" in output
    assert "zstd" in output
    for name in ("e1000.ko.xz", "e1000e.ko.xz", "realtek.ko.xz", "nfsv4.ko.xz", " init\n", "bin/busybox"):
        assert name in output


@pytest.fixture
def machine(
    root: Path, cache: Path, built_repo: Path, kernel: qualified_kernels.QualifiedKernel
) -> Iterator[PackageChroot]:
    """A machine that can install our packages, with the Debian packages of this file in /more."""
    source = apt.Apt(cache, "trixie", mirror=find_host_mirror(), component="main non-free-firmware")
    flavours = [source.depends(f"linux-image-{flavour}-amd64").split()[0] for flavour in ("cloud", "rt")]
    more = [kernel.debs[0], *source.download([*flavours, *OTHERS, "busybox-static"]).values()]
    with package_chroot.machine(root, cache, built_repo) as debian:
        for package in more:
            debian.session.copy_in(package, f"/more/{package.name.partition('_')[0]}.deb")
        # Debian's own initramfs is of no interest here, and takes longest.
        (debian.tree / "usr/sbin/mkinitramfs").write_text(MKINITRAMFS)
        yield debian


MKINITRAMFS = """#!/bin/sh
if [ "$1" = --version ]; then echo initramfs-tools 0; else : >"$2"; fi
"""
OTHERS = ("firmware-realtek", "intel-microcode", "iucode-tool")
# As a separate /boot that is full, in the namespace of one command; Debian's own initramfs needs none of it.
FULL = """
mkdir /srv/boot && mount -t tmpfs -o size=48m boot /srv/boot && cp /boot/*vmlinuz* /boot/openssi-* /srv/boot
mount --move /srv/boot /boot && rmdir /srv/boot
cat /dev/zero >/boot/filled 2>/dev/null"""


def _apt_get(machine: PackageChroot, *words: str, before: str = "true") -> str:
    code, output = machine.apt(*words, before=before)
    assert code == 0, output
    assert machine.session.output(["dpkg", "--audit"]) == b""
    return output


def _problems(machine: PackageChroot) -> str:
    return machine.session.status(["ssi-status"])[1].decode().partition("needs attention:")[2]


def _make_init_node(machine: PackageChroot, kernel: qualified_kernels.QualifiedKernel) -> None:
    machine.answer(ANSWERS)
    _apt_get(machine, "install", *machine.debs, f"/more/{kernel.debs[0].name.partition('_')[0]}.deb")
    (machine.tree / "run/ssi").mkdir(exist_ok=True)
    (machine.tree / "run/ssi/members.json").write_text('{"members": []}')  # no agent runs here


@pytest.mark.exhaustive
def test_the_cloud_kernel_is_configured_on_a_full_boot_and_gets_its_image_from_the_shipped_list_later(
    machine: PackageChroot, kernel: qualified_kernels.QualifiedKernel
) -> None:
    _make_init_node(machine, kernel)
    (package,) = (machine.tree / "more").glob("linux-image-*-cloud-*")
    image = f"/boot/openssi-initrd.img-{package.stem.removeprefix('linux-image-')}"
    machine.session.run(["dpkg", "--unpack", f"/more/{package.name}"])  # the kernel itself is the last that fits
    assert f"{image}: No space left on device" in _apt_get(machine, "install", "--fix-broken", before=FULL)
    assert f"{image}: missing" in _problems(machine)
    _apt_get(machine, "install", "--reinstall", f"/more/{package.name}")
    contents = machine.session.output(["mkinitrd", "--list", image]).decode()
    for module in ("virtio_net", "hv_netvsc", "hv_vmbus", "ena", "gve"):
        assert f"/{module}.ko" in contents
    assert "openssi-initrd.img" not in _problems(machine)


def _install_firmware(machine: PackageChroot, kernel: qualified_kernels.QualifiedKernel) -> None:
    _make_init_node(machine, kernel)
    (machine.tree / "etc/mkinitrd/modules").write_text("e1000\nr8169\n")
    _apt_get(machine, "install", "/more/firmware-realtek.deb")


def test_firmware_that_is_installed_later_gets_into_the_image(
    machine: PackageChroot, kernel: qualified_kernels.QualifiedKernel
) -> None:
    _install_firmware(machine, kernel)
    contents = machine.session.output(["mkinitrd", "--list", f"/boot/openssi-initrd.img-{kernel.abi}"]).decode()
    assert "rtl_nic/rtl8168d-1.fw" in contents


@pytest.mark.exhaustive
def test_whatever_a_package_brings_dpkg_ends_well_and_images_are_right_or_the_old_ones(
    machine: PackageChroot, kernel: qualified_kernels.QualifiedKernel
) -> None:
    image = machine.tree / f"boot/openssi-initrd.img-{kernel.abi}"
    lists = machine.tree / "etc/mkinitrd"

    apt_get, problems = partial(_apt_get, machine), partial(_problems, machine)

    def contents() -> str:
        return machine.session.output(["mkinitrd", "--list", f"/boot/{image.name}"]).decode()

    _install_firmware(machine, kernel)
    assert "rtl_nic/rtl8168d-1.fw" in contents()

    # other flavours beside the chosen kernel, of which one lacks a driver of the list
    flavours = sorted(
        path.stem for path in (machine.tree / "more").glob("linux-image-*") if kernel.abi not in path.name
    )
    rt = flavours[1].removeprefix("linux-image-")
    output = apt_get("install", *(f"/more/{flavour}.deb" for flavour in flavours))
    assert "has no module 'e1000'" in output
    assert "has no module 'e1000'" in problems()
    assert image.name not in problems()
    listing = [line.split() for line in machine.session.output(["ssi-kernel"]).decode().splitlines()]
    assert [rt] in listing
    assert [kernel.abi, "all", "nodes"] in listing
    apt_get("purge", *flavours)
    assert "openssi-initrd.img" not in problems()
    assert not list(machine.tree.glob(f"boot/*{rt}*"))

    # microcode, first with a full /boot
    (machine.tree / "cluster/node3/processor").write_text("cpu family : 6\nmodel : 143\nstepping : 8\n")
    before = image.read_bytes()
    microcode = [f"/more/{name}.deb" for name in OTHERS[1:]]
    assert f"/boot/{image.name}: No space left on device (free some space)" in apt_get(
        "install", *microcode, before=FULL
    )
    assert image.read_bytes() == before
    assert f"{image.name}: out of date (kernel" in problems()
    apt_get("install", "--reinstall", *microcode)
    assert "GenuineIntel.bin" in contents()
    assert "openssi-initrd.img" not in problems()
    apt_get("remove", "intel-microcode")
    assert "GenuineIntel.bin" not in contents()

    # busybox: the same one again, so that only a missing image shows the trigger
    image.unlink()
    apt_get("install", "--reinstall", "/more/busybox-static.deb")
    assert "bin/busybox" in contents()

    # a broken list
    (lists / "modules.d/old").mkdir()
    before = image.read_bytes()
    assert "/etc/mkinitrd/modules.d/old: Is a directory" in apt_get("purge", "firmware-realtek")
    assert image.read_bytes() == before
    (lists / "modules.d/old").rmdir()

    # a module as DKMS builds it; Debian's tools tell ours
    modules = machine.tree / "usr/lib/modules" / kernel.abi
    (modules / "updates").mkdir(exist_ok=True)
    shutil.copy(next(modules.glob("kernel/**/e1000.ko.xz")), modules / "updates/e1000.ko.xz")
    machine.session.run(["depmod", kernel.abi])
    machine.session.run(["update-initramfs", "-u"])
    assert "updates/e1000.ko.xz" in contents()
    assert "rtl_nic" not in contents()
    # The nodes boot this kernel: it stays until another is chosen.
    code, output = machine.apt("purge", kernel.debs[0].name.partition("_")[0])
    assert code != 0
    assert f"kernel {kernel.abi} is chosen for" in output
    assert image.exists()
