"""r8168-dkms, a driver that is compiled for the installed kernel: nodes' images have it as long as the package is there."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.tools import needs

from openssi_build.boot import qualified_kernels
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.debian_packages import extract_packages

pytestmark = pytest.mark.integration

# Needed by mkinitrd beside the build dependencies.
PACKAGES = ("busybox-static", "python3-cffi-backend", "python3-zstandard")
# All that the image needs; copying the whole kernel takes as long as compiling the driver.
MODULES = ("kernel/drivers/net", "kernel/fs", "kernel/net")


@pytest.fixture
def builder(
    project: Project, root: Path, cache: Path, built_repo: Path, tmp_path: Path
) -> Iterator[tuple[Chroot, str]]:
    """Yield a chroot with a compiler, a kernel with its headers and our files, and the kernel's version."""
    needs("mmdebstrap", "dpkg-deb")
    (tmp_path / "kernels").symlink_to(root / "kernels")
    # Headers are on the mirror for the newest kernel alone.
    kernel = qualified_kernels.fetch_kernel(Project(tmp_path, cache, project.settings))
    headers = f"linux-headers-{kernel.abi}"
    common = headers.replace(f"-{project.architecture}", "-common")
    kbuild = common.replace("linux-headers-", "linux-kbuild-").removesuffix("-common")
    debian = project.apt().download([*PACKAGES, headers, common, kbuild])
    dkms = project.apt(component="main contrib non-free").download(["dkms", "r8168-dkms"])
    ours = [next(built_repo.glob(f"pool/**/{name}_*.deb")) for name in ("openssi-tools", "openssi-mkinitrd")]
    with Chroot(source_package.make_build_chroot(project)) as chroot:
        extract_packages([*debian.values(), *ours], chroot.path)
        installed = Path("usr/lib/modules") / kernel.abi
        chroot.copy_in(kernel.vmlinuz, f"/boot/vmlinuz-{kernel.abi}")
        for name in (*MODULES, *(path.name for path in (kernel.tree / installed).glob("modules.*"))):
            chroot.copy_in(kernel.tree / installed / name, f"/{installed}/{name}")
        for name, deb in dkms.items():
            chroot.copy_in(deb, f"/more/{name}.deb")
        chroot.run(["depmod", kernel.abi])
        yield chroot, kernel.abi


@pytest.mark.exhaustive  # it compiles a driver; test_mkinitrd.py has a package that changes the image
def test_a_driver_of_dkms_is_in_the_image_until_its_package_is_purged(builder: tuple[Chroot, str]) -> None:
    chroot, version = builder
    (chroot.path / "etc/mkinitrd/modules").write_text("r8169\n")

    def dpkg(*words: str) -> str:
        """Run dpkg, which must end well, and return the files of the image."""
        env = {"MAKEFLAGS": "CONFIG_DEBUG_INFO_BTF_MODULES="}  # for which the kernel's own types would be needed
        code, out, err = chroot.status(["dpkg", *words], env=env, timeout=1800)
        assert code == 0, (out + err).decode()
        return chroot.output(["mkinitrd", "--list", f"/boot/openssi-initrd.img-{version}"]).decode()

    files = dpkg("--install", "/more/dkms.deb", "/more/r8168-dkms.deb")
    assert "/updates/dkms/r8168.ko" in files
    files = dpkg("--purge", "r8168-dkms")
    assert "/r8168.ko" not in files
    assert "/r8169.ko" in files
