"""`inv bench netboot`: the same boot over the network with our image and with Debian's, and each way to our image."""

from __future__ import annotations

import shutil
import statistics
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.core import files
from openssi.core.platforms import host_architecture
from openssi.core.qemu import GUEST_ARGUMENTS, qemu_command
from openssi.netboot import loaders, sync, tftp_tree
from openssi.netboot.kernel_images import KernelImage
from openssi.netboot.network import derive_network
from openssi_build.bench import rack_leases
from openssi_build.bench.measure import PATIENCE_S, BenchRow, Sample, measure_interleaved, print_rows
from openssi_build.boot import initrd_images, netboot_images, qualified_kernels
from openssi_build.lab.isolated_server import TAP, BootServer, netdev_words
from openssi_build.lab.machines import uefi_words
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

_PACKAGES = ("busybox-static", "initramfs-tools", "kmod", "nfs-common", "udev", "zstd")
_STARTING = "BdsDxe: starting"  # OVMF, with the loader in its memory
_INIT = "Run /init as init process"
_LEASE = r"ssi: interconnect up: \S+"
_MEMORY_MIB = 1024


@dataclass(frozen=True)
class _MeasuredNode:
    number: int = 2
    ip: str = "10.9.0.2"
    mac: str = "52:54:00:09:00:02"
    protocol: str = "P"


@dataclass(frozen=True)
class _Way:
    """One way to boot: the loader that BIOS machines get, the line that it prints when it has started, the machine."""

    name: str
    starts: str
    bios: str = ""  # by default the platform's
    ipxe: bool = False
    uefi: str = ""  # "tftp" or "http"


WAYS = (
    _Way("pxelinux, TFTP", "PXELINUX"),
    _Way("lpxelinux, HTTP", "PXELINUX", bios=host_architecture().bios_http),
    _Way("iPXE, HTTP", r"boot\.ipxe", ipxe=True),
    _Way("UEFI, shim and GRUB, TFTP", _STARTING, uefi="tftp"),
    _Way("UEFI, shim and GRUB, HTTP", _STARTING, uefi="http"),
)


def bench_netboot(project: Project, *, times: int = 3) -> bool:
    """Measure, print the table and return True; raises Error if a program or a boot fails."""
    kernel = qualified_kernels.fetch_kernel(project)
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        work = Path(name)
        initrd = initrd_images.build_initrds(replace(project, say=lambda _: None), out=work / "initrd")[0]
        loader_tree = netboot_images.fetch_loaders(project)
        ours = _serve(work / "ours", initrd.netboot, loader_tree.tree)
        debian = _serve(work / "debian", _debian(project, kernel, work), loader_tree.tree)
        to_init = {
            "ours": lambda: _boot(work / "ours", ours, WAYS[0], "", _INIT),
            "debian": lambda: _boot(work / "debian", debian, WAYS[0], "", _INIT),
        }
        samples = measure_interleaved(to_init, times=times)
        cost = {way.name: _boot(work / "ours", ours, way, way.starts, _LEASE) for way in WAYS}
    rows = _rows("processor", lambda sample: sample.cpu_s, samples, cost)
    rows += _rows("wall", lambda sample: sample.wall_s, samples, cost)
    print_rows("netboot", [*rows, *rack_leases.measure_rack(times)])
    return True


def _rows(
    clock: str,
    seconds: Callable[[Sample], float],
    to_init: Mapping[str, list[Sample]],
    cost: Mapping[str, Sample],
) -> list[BenchRow]:
    ours, theirs = (statistics.median(seconds(sample) for sample in to_init[name]) for name in ("ours", "debian"))
    first = WAYS[0].name
    ways = [
        BenchRow(f"{way}: loader to lease, {clock}", seconds(sample), first, seconds(cost[first]), "s")
        for way, sample in cost.items()
    ]
    return [BenchRow(f"power on to init, PXE, {clock}", ours, "mkinitramfs MODULES=netboot", theirs, "s"), *ways]


def _debian(project: Project, kernel: qualified_kernels.QualifiedKernel, work: Path) -> KernelImage:
    """Return the kernel with the image that Debian's mkinitramfs makes for machines without a disk."""
    with Chroot(project.chroot_base(_PACKAGES)) as chroot:
        chroot.copy_in(kernel.tree / "boot", "/boot")
        chroot.copy_in(kernel.tree / "usr/lib/modules" / kernel.abi, f"/usr/lib/modules/{kernel.abi}")
        directory = chroot.path / "srv/conf"
        shutil.copytree(chroot.path / "etc/initramfs-tools", directory, symlinks=True)
        files.write_file(directory / "initramfs.conf", "MODULES=netboot\nCOMPRESS=zstd\nBUSYBOX=auto\nBOOT=nfs\n")
        chroot.run(["mkinitramfs", "-d", "/srv/conf", "-o", "/srv/initrd", kernel.abi])
        initrd = work / "debian.img"
        shutil.copyfile(chroot.path / "srv/initrd", initrd)
    return KernelImage(kernel.abi, kernel.vmlinuz, initrd)


def _serve(directory: Path, image: KernelImage, packages: Path) -> BootServer:
    on = derive_network(TAP, "10.9.0.1/24", arguments=f"console={host_architecture().console},115200 {GUEST_ARGUMENTS}")
    plan = tftp_tree.plan_tftp_tree(on, [_MeasuredNode()], [image], loaders.find_loaders(packages))
    sync.sync_tftp_tree(directory / "tree", plan)
    return BootServer(on, directory / "tree", directory / "server")


def _boot(work: Path, server: BootServer, way: _Way, begin: str, end: str) -> Sample:
    """Return the cost of qemu between the lines ``begin`` (empty: power on) and ``end``."""
    server.prepare([_MeasuredNode()], bios=way.bios, ipxe=way.ipxe)
    if way.uefi:
        words = [*uefi_words(work / "variables.fd"), "-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=n"]
        if way.uefi == "http":
            words += ["-fw_cfg", "name=opt/org.tianocore/IPv4PXESupport,string=n"]
    else:
        words = ["-boot", "n"]
    card = f"virtio-net-pci,netdev=net,mac={_MeasuredNode.mac},bootindex=0" + (",romfile=" if way.uefi else "")
    qemu = qemu_command("bench", memory_mib=_MEMORY_MIB, graphics=bool(way.uefi))
    argv = [*qemu, *words, *netdev_words(), "-device", card]
    start = time.monotonic()
    with server.machine("bench", argv) as machine:
        before = 0.0
        if begin:
            machine.wait(begin, PATIENCE_S)
            start, before = time.monotonic(), machine.cpu_seconds()
        machine.wait(end, PATIENCE_S, fail="Kernel panic")
        return Sample(machine.cpu_seconds() - before, time.monotonic() - start, _MEMORY_MIB)
