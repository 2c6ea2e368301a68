"""`inv bench initrd`: mkinitrd compared with mkinitramfs and dracut, in one chroot, with one list of drivers and one firmware."""

from __future__ import annotations

import re
import shutil
import statistics
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from openssi.core import files
from openssi.core.platforms import host_architecture
from openssi.core.qemu import GUEST_ARGUMENTS, Machine, find_accelerator, qemu_command
from openssi.kernel.modules import Modules, find_kernel_modules
from openssi_build.bench.measure import (
    PATIENCE_S,
    BenchRow,
    Sample,
    measure_interleaved,
    measure_once,
    median_cpu,
    print_rows,
)
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.upstream.chroot import Chroot

# The list with which the peers were measured first.
DRIVERS = ("e1000", "e1000e", "igb", "ixgbe", "r8169", "tg3", "bnx2", "virtio_net")
_NFS = ("nfs", "nfsv4")
PEER_PACKAGES = (
    "busybox-static", "dracut-core", "dracut-network", "initramfs-tools", "iproute2", "isc-dhcp-client", "kmod",
    "nfs-common", "python3", "python3-zstandard", "udev", "zstd",
)  # fmt: skip
_SCRATCH = "srv/bench"
# Drivers to add one after the other: a list that changes.
_MORE = ("atlantic", "vmxnet3", "pcnet32", "e100", "8139cp", "sky2", "skge", "forcedeth", "via_rhine", "sis900")
_FIFTY = """
import sys, time
from pathlib import Path
from openssi.initrd import assembly, drivers
from openssi.kernel.firmware import firmware_directories
from openssi.kernel.modules import find_kernel_modules
root, version, names = Path("/"), sys.argv[1], sys.argv[2:]
kernel = find_kernel_modules(root, version)
firmware = tuple(firmware_directories(root, version))
for number in range(50):
    text = "\\n".join([*names[:8], names[8 + number]])
    chosen = drivers.choose_drivers(drivers.parse_driver_list(text, "list"), kernel)
    busybox = assembly.find_busybox(root)
    inputs = assembly.InitrdInputs(kernel, chosen, busybox, Path("/usr/share/openssi/initrd"), firmware,
                                   cache=Path("/srv/bench/fifty"))
    image = assembly.pack_initrd(inputs, assembly.plan_initrd(inputs))
    Path(f"/srv/bench/fifty-{number}.img").write_bytes(image)
"""
_MEMORY = """
import runpy, sys
sys.argv = ["mkinitrd", *sys.argv[1:]]
try:
    runpy.run_path("/usr/sbin/mkinitrd", run_name="__main__")
except SystemExit as end:
    assert not end.code, end
print(open("/proc/self/status").read())
"""
_CLOSURE = """
import sys
from pathlib import Path
from openssi.kernel.modules import find_kernel_modules
kernel = find_kernel_modules(Path("/"), sys.argv[1])
for name in kernel.dependencies:
    kernel.closure([name])
"""
_IDS = """
import sys, time
from pathlib import Path
from openssi.kernel.modules import find_kernel_modules
begin = time.process_time()
kernel = find_kernel_modules(Path("/"), sys.argv[1])
assert kernel.of_device(0x8086, 0x100e) == ("e1000",)
print(time.process_time() - begin)
"""


@dataclass(frozen=True)
class _Peers:
    """The chroot with all three programs, and the version of its kernel."""

    chroot: Chroot
    version: str

    def cost(self, *argv: str) -> Sample:
        """Return the cost of ``argv`` in the chroot."""
        return measure_once(self.chroot.command(argv))

    def ours(self, directory: str, *, warm: bool = False) -> Sample:
        """Return the cost of mkinitrd with the list in ``directory``, with its cache or without."""
        if not warm:
            shutil.rmtree(self.chroot.path / "var/cache/openssi/initrd", ignore_errors=True)
            (self.chroot.path / "var/cache/openssi/initrd").mkdir(parents=True)
        return self.cost(
            "mkinitrd", "-q", "-d", f"/{_SCRATCH}/{directory}", "-o", f"/{_SCRATCH}/ours.img", self.version
        )

    def size(self, image: str) -> int:
        """Return the bytes of an image."""
        return (self.chroot.path / _SCRATCH / image).stat().st_size


def bench_initrd(project: Project, *, times: int = 3) -> bool:
    """Measure, print the table and return True; raises Error if a program or a boot fails."""
    kernel = qualified_kernels.fetch_kernel(project)
    with (
        Chroot(project.chroot_base(PEER_PACKAGES)) as chroot,
        tempfile.TemporaryDirectory(prefix="openssi-bench-") as scratch,
    ):
        peers = _Peers(chroot, kernel.abi)
        _furnish(project, chroot, kernel)
        rows = [*_builds(peers, times), *_boots(peers, kernel, Path(scratch), times)]
    print_rows("initrd: processor seconds (without entering the chroot), bytes, MiB", rows)
    return True


def _furnish(project: Project, chroot: Chroot, kernel: qualified_kernels.QualifiedKernel) -> None:
    """Put the kernel, firmware, our mkinitrd and the configuration of all three into the chroot."""
    root = project.root
    inputs, _ = initrd_images.fetch_initrd_inputs(project, InitrdSettings(), kernel)
    chroot.copy_in(kernel.tree / "boot", "/boot")
    chroot.copy_in(inputs.kernel.directory, f"/usr/lib/modules/{kernel.abi}")
    for firmware in inputs.firmware:
        chroot.copy_in(firmware, "/usr/lib/firmware")
    chroot.copy_in(root / "src/openssi", "/usr/lib/python3/dist-packages/openssi")
    chroot.copy_in(root / "node/mkinitrd/usr/sbin/mkinitrd", "/usr/sbin/mkinitrd")
    chroot.copy_in(root / "initrd", "/usr/share/openssi/initrd")
    chroot.run(["python3", "-m", "compileall", "-q", "/usr/lib/python3/dist-packages/openssi"])
    scratch = chroot.path / _SCRATCH
    for name, more in (("list", ()), *((f"more-{driver}", (driver,)) for driver in _MORE)):
        (scratch / name).mkdir(parents=True)
        files.write_file(scratch / name / "modules", "".join(f"{driver}\n" for driver in (*DRIVERS, *more)))
    shutil.copytree(chroot.path / "etc/initramfs-tools", scratch / "mkinitramfs", symlinks=True)
    files.write_file(scratch / "mkinitramfs/initramfs.conf", "MODULES=list\nCOMPRESS=zstd\nBUSYBOX=auto\nBOOT=local\n")
    files.write_file(scratch / "mkinitramfs/modules", "".join(f"{driver}\n" for driver in (*DRIVERS, *_NFS)))


def _dracut(peers: _Peers, kernel: Modules, image: str, *, generic: bool) -> Callable[[], Sample]:
    argv = ["dracut", "--force", "--quiet", "--no-hostonly", "--kver", peers.version, "--add", "network nfs"]
    if not generic:
        included = kernel.closure([*DRIVERS, *_NFS])
        other_drivers = " ".join(sorted(set(kernel.dependencies) - set(included)))
        argv += [
            "--omit",
            "kernel-modules",
            "--omit-drivers",
            other_drivers,
            "--add-drivers",
            " ".join([*DRIVERS, *_NFS]),
        ]
    return lambda: peers.cost(*argv, f"/{_SCRATCH}/{image}")


def _builds(peers: _Peers, times: int) -> list[BenchRow]:
    kernel = find_kernel_modules(peers.chroot.path, peers.version)
    conf, image = f"/{_SCRATCH}/mkinitramfs", f"/{_SCRATCH}/mkinitramfs.img"
    runs: dict[str, Callable[[], Sample]] = {
        "nothing": lambda: peers.cost("true"),
        "cold": lambda: peers.ours("list"),
        "mkinitramfs": lambda: peers.cost("mkinitramfs", "-d", conf, "-o", image, peers.version),
    }
    cpu = {name: median_cpu(samples) for name, samples in measure_interleaved(runs, times=times).items()}
    peers.ours("list")
    changed = [peers.ours(f"more-{name}", warm=True) for name in _MORE]
    dracut = {
        name: _dracut(peers, kernel, f"{name}.img", generic=name == "generic")().cpu_s for name in ("same", "generic")
    }
    free = cpu["nothing"]
    peers.ours("list")
    others = sorted(name for name in kernel.dependencies if "drivers/net/ethernet/" in kernel.dependencies[name][0])[
        :50
    ]
    fifty = peers.cost("python3", "-c", _FIFTY, peers.version, *DRIVERS, *others).cpu_s
    closure = peers.cost("python3", "-c", _CLOSURE, peers.version).cpu_s
    first_id = float(peers.chroot.output(["python3", "-c", _IDS, peers.version], timeout=PATIENCE_S))
    cold, warm = cpu["cold"] - free, median_cpu(changed) - free
    theirs = cpu["mkinitramfs"] - free
    return [
        BenchRow("cold build", cold, "mkinitramfs list, zstd", theirs, "s"),
        BenchRow("cold build", cold, "dracut, same list", dracut["same"] - free, "s"),
        BenchRow("cold build", cold, "dracut, generic", dracut["generic"] - free, "s"),
        BenchRow("list changed, warm", warm, "mkinitramfs list, zstd", theirs, "s"),
        BenchRow.alone("50 lists, one process", fifty - free, "s"),
        BenchRow.alone("closure of all modules", closure - free, "s"),
        BenchRow.alone("first PCI id to its module", first_id, "s"),
        BenchRow("image", peers.size("ours.img") / 1e6, "mkinitramfs list, zstd", peers.size("mkinitramfs.img") / 1e6, "MB"),
        BenchRow("image", peers.size("ours.img") / 1e6, "dracut, same list", peers.size("same.img") / 1e6, "MB"),
        BenchRow.alone("peak memory, cold", _peak(peers), "MiB"),
    ]  # fmt: skip


def _peak(peers: _Peers) -> float:
    """Return the largest resident size of a cold build, as the process itself reads it, in MiB."""
    shutil.rmtree(peers.chroot.path / "var/cache/openssi/initrd")
    argv = ["python3", "-c", _MEMORY, "-q", "-d", f"/{_SCRATCH}/list", "-o", f"/{_SCRATCH}/ours.img", peers.version]
    status = peers.chroot.output(argv, timeout=PATIENCE_S).decode()
    match = re.search(r"VmHWM:\s*(\d+) kB", status)
    assert match, status
    return int(match[1]) / 1024


def _boots(peers: _Peers, kernel: qualified_kernels.QualifiedKernel, directory: Path, times: int) -> list[BenchRow]:
    """Boot both images by iPXE over TFTP to a lease; the processor time of qemu from iPXE's hand-over on."""
    shutil.copy(kernel.vmlinuz, directory / "vmlinuz")
    ours = "ssi.node=1 ssi.server=192.0.2.1"
    theirs = "boot=nfs ip=dhcp root=/dev/nfs nfsroot=192.0.2.1:/"
    sides = [("ours.img", ours, r"interconnect up: \S+"), ("mkinitramfs.img", theirs, r"IP-Config: \S+ complete")]
    costs = [_boot(peers, directory, *side) for side in sides * times]
    our_cost, their_cost = (statistics.median(costs[turn::2]) for turn in (0, 1))
    return [
        BenchRow("iPXE to DHCP lease", our_cost, "mkinitramfs list, zstd", their_cost, "s"),
        BenchRow.alone("four cards, cable in the last", _four_cards(peers, directory), "s"),
    ]


def _four_cards(peers: _Peers, directory: Path) -> float:
    """Return the seconds, by the clock of the machine, from the start of our image to the lease on the last of four cards.

    An emulated machine counts 4 ns for each instruction, as on a processor of 250 MIPS: by the host's clock, a busy host would be measured.
    """
    clock = ["-icount", "shift=2"] if find_accelerator() == "tcg" else []
    argv = [
        *qemu_command("cards", memory_mib=768, graphics=False), *clock, "-S",
        "-kernel", str(directory / "vmlinuz"), "-initrd", str(peers.chroot.path / _SCRATCH / "ours.img"),
        "-append", f"console={host_architecture().console} {GUEST_ARGUMENTS} ssi.node=1",
    ]  # fmt: skip
    for number in range(3):
        argv += ["-device", f"e1000,id=card{number},romfile="]
    argv += ["-netdev", "user,id=net,restrict=on", "-device", "virtio-net-pci,netdev=net,romfile="]
    with Machine("cards", argv, directory) as machine:
        for number in range(3):
            machine.monitor("set_link", name=f"card{number}", up=False)
        machine.monitor("cont")
        begin = machine.wait(r"\[ *([\d.]+)\] ssi: openssi initrd", PATIENCE_S, fail="Kernel panic")
        end = machine.wait(r"\[ *([\d.]+)\] ssi: interconnect up", PATIENCE_S, fail="Kernel panic")
        return float(end[1]) - float(begin[1])


def _boot(peers: _Peers, directory: Path, image: str, arguments: str, lease: str) -> float:
    shutil.copy(peers.chroot.path / _SCRATCH / image, directory / "initrd.img")
    files.write_file(
        directory / "boot.ipxe",
        "#!ipxe\n"
        f"kernel vmlinuz initrd=initrd.img console={host_architecture().console} {GUEST_ARGUMENTS} {arguments}\n"
        "initrd initrd.img\necho HANDING OVER\nboot\n",
        durable=False,
    )
    argv = [
        *qemu_command("bench", memory_mib=768, graphics=False),
        "-netdev", f"user,id=net,restrict=on,tftp={directory},bootfile=boot.ipxe",
        "-device", "virtio-net-pci,netdev=net,bootindex=1", "-boot", "n",
    ]  # fmt: skip
    with Machine("bench", argv, directory) as machine:
        machine.wait("HANDING OVER", PATIENCE_S)
        begin = machine.cpu_seconds()
        machine.wait(lease, PATIENCE_S, fail="Kernel panic")
        return machine.cpu_seconds() - begin
