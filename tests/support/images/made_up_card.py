"""A network card with a PHY on an MDIO bus and a driver in two parts: modules of ours, built against Debian's kernel headers."""

from __future__ import annotations

import hashlib
import shutil
from functools import partial
from pathlib import Path

from openssi_build.boot.qualified_kernels import QualifiedKernel
from openssi_build.cache import make_once
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.debian_packages import extract_packages
from support.tools import ROOT

_SOURCES = ROOT / "tests/support/programs/made_up_card"
_MODULES = {
    "made_up_card": ("kernel/drivers/net/phy/mdio_devres.ko.xz kernel/drivers/net/phy/libphy.ko.xz",
                     "pci:v00001B36d00000005sv*sd*bc*sc*i*"),
    "made_up_interface": ("", "auxiliary:made_up_card.interface"),
}  # fmt: skip


def add_modules(kernel: QualifiedKernel, project: Project, tree: Path) -> QualifiedKernel:
    """Return ``kernel`` with the card's modules below updates/, in the new directory ``tree``; the modules are built once."""
    content = b"".join(path.read_bytes() for path in sorted(_SOURCES.iterdir()))
    key = hashlib.sha256(content + kernel.abi.encode()).hexdigest()[:16]
    built = make_once(project.cache / "trial" / f"made-up-card-{key}", partial(_build, project, kernel.abi))
    theirs = kernel.tree / "usr/lib/modules" / kernel.abi
    ours = tree / "usr/lib/modules" / kernel.abi
    shutil.copytree(built, ours / "updates")
    (tree / "boot").symlink_to(kernel.tree / "boot")
    (ours / "kernel").symlink_to(theirs / "kernel")
    for table in theirs.glob("modules.*"):
        shutil.copy(table, ours)
    for name, (needed, alias) in _MODULES.items():
        with (ours / "modules.dep").open("a") as stream:
            stream.write(f"updates/{name}.ko: {needed}\n")
        with (ours / "modules.alias").open("a") as stream:
            stream.write(f"alias {alias} {name}\n")
    return QualifiedKernel(kernel.name, kernel.abi, kernel.debs, tree)


def _build(project: Project, abi: str, target: Path) -> None:
    """Build the modules in the chroot that builds our packages, with the kernel's headers put into it."""
    headers = f"linux-headers-{abi}"
    common = headers.replace(f"-{project.architecture}", "-common")
    kbuild = common.replace("linux-headers-", "linux-kbuild-").removesuffix("-common")
    debs = project.apt().download([headers, common, kbuild])
    with Chroot(source_package.make_build_chroot(project)) as chroot:
        extract_packages(debs.values(), chroot.path)
        chroot.copy_in(_SOURCES, "/src")
        chroot.run(
            ["make", "-C", f"/lib/modules/{abi}/build", "M=/src", "CONFIG_DEBUG_INFO_BTF_MODULES=", "modules"],
            timeout=600,
        )
        target.mkdir(parents=True, exist_ok=True)
        for name in _MODULES:
            shutil.copy(chroot.path / f"src/{name}.ko", target)
