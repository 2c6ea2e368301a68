"""A machine with a release's kernel on the tree of a chroot, which it does not change: for what needs that kernel, not ours."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from openssi.core.platforms import host_architecture
from openssi.core.qemu import Machine, qemu_command
from openssi.initrd.formats import codecs, cpio
from openssi.kernel.modules import find_kernel_modules
from openssi_build.boot.qualified_kernels import QualifiedKernel
from openssi_build.lab.machines import TCG_ARGUMENTS
from openssi_build.upstream.chroot import Chroot

_READY_S = 600
_DRIVERS = ("9pnet_virtio", "9p", "overlay")
_INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
while read -r file; do insmod "$file"; done </modules
mount -t 9p -o ro,trans=virtio,version=9p2000.L,msize=262144,cache=loose root /lower
mount -t tmpfs tmpfs /upper
mkdir /upper/files /upper/work
mount -t overlay -o lowerdir=/lower,upperdir=/upper/files,workdir=/upper/work root /root
mount -t devtmpfs dev /root/dev
mount -t proc proc /root/proc
mount -t sysfs sys /root/sys
mount -t tmpfs tmpfs /root/run
exec switch_root /root /bin/sh -c 'echo READY; exec setsid --ctty sh </dev/CONSOLE >/dev/CONSOLE 2>&1'
"""


@contextlib.contextmanager
def run_debian_machine(
    kernel: QualifiedKernel,
    session: Chroot,
    directory: Path,
    modules: Sequence[str],
    *,
    memory_mib: int = 768,
    extra: Sequence[str] = (),
) -> Iterator[Machine]:
    """Start the machine and end it with the block; it has a shell of root on its console.

    ``session`` has busybox-static and kmod, and gets ``modules``, which the kernel loads by itself when it needs them.
    ``extra`` are further options of qemu.
    """
    _add_modules(kernel, session, modules)
    image = directory / "machine.img"
    image.write_bytes(_pack_image(kernel, session))
    argv = [
        *qemu_command("machine", memory_mib=memory_mib),
        "-kernel", str(kernel.vmlinuz), "-initrd", str(image),
        "-append", f"console={host_architecture().console} quiet {TCG_ARGUMENTS}",
        "-virtfs", f"local,path={session.path},mount_tag=root,security_model=none,readonly=on",
        *extra,
    ]  # fmt: skip
    with Machine("machine", argv, directory) as machine:
        machine.wait("READY", _READY_S, fail="Kernel panic")
        yield machine


def _add_modules(kernel: QualifiedKernel, session: Chroot, modules: Sequence[str]) -> None:
    own = find_kernel_modules(kernel.tree, kernel.abi)
    target = session.path / "usr/lib/modules" / kernel.abi
    target.mkdir(parents=True, exist_ok=True)
    for name in own.closure([*modules]):
        shutil.copy2(own.path(name), target)
    session.run(["depmod", kernel.abi])


def _pack_image(kernel: QualifiedKernel, session: Chroot) -> bytes:
    own = find_kernel_modules(kernel.tree, kernel.abi)
    order = [own.path(name) for name in own.closure(_DRIVERS)]
    entries = [
        cpio.file_entry("init", _INIT.replace("CONSOLE", host_architecture().console).encode(), 0o755),
        cpio.file_entry("modules", "".join(f"/modules.d/{path.name}\n" for path in order).encode()),
        cpio.file_entry("bin/busybox", (session.path / "usr/bin/busybox").read_bytes(), 0o755),
        *(cpio.file_entry(f"modules.d/{path.name}", path.read_bytes()) for path in order),
        *(cpio.directory_entry(name) for name in ("dev", "lower", "upper", "root")),
    ]
    return codecs.compress_archive(cpio.pack_cpio(cpio.add_directories(entries), 0), "zstd", 1)
