"""`inv verify-netboot` accepts the files that are signed, and no others: loaders look for more than we write."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.tools import needs

from openssi.core.errors import Error
from openssi.netboot.kernel_images import KernelImage
from openssi.netboot.sync import sync_tftp_tree
from openssi.netboot.tftp_tree import plan_tftp_tree
from openssi_build.boot import manifest
from openssi_build.boot.netboot_images import verify_netboot_images
from openssi_build.project import Project
from openssi_build.settings import Settings

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, bytes]:
    """A tftp tree of two kernels with its manifest, and the keyring that it is signed by."""
    needs("gpg", "gpgv")
    base = tmp_path_factory.mktemp("netboot")
    images = []
    for version in ("6.12", "6.1"):
        kernel, initrd = (base / f"{kind}-{version}" for kind in ("kernel", "initrd"))
        for path in (kernel, initrd):
            path.write_text(path.name)
        images.append(KernelImage(version, kernel, initrd))
    top = base / "out"
    sync_tftp_tree(top / manifest.TREE, plan_tftp_tree(None, [], images, {}))
    signed = sorted(path for path in top.rglob("[!.]*") if path.is_file() and not path.is_symlink())
    sums = "".join(f"{sha256(path.read_bytes()).hexdigest()}  {path.relative_to(top)}\n" for path in signed)
    (top / manifest.SUMS).write_text(sums)
    signer = EphemeralSigner(base / "gpg")
    (top / manifest.SIGNATURE).write_bytes(signer.detach(sums.encode(), 1_790_000_000))
    return top, signer.public_keys()


@pytest.fixture
def tree(made: tuple[Path, bytes], tmp_path: Path) -> Path:
    """A copy of the images to change."""
    return Path(shutil.copytree(made[0], tmp_path / "images", symlinks=True))


def write(name: str, text: str = "#!ipxe\nchain http://elsewhere/\n") -> Callable[[Path], object]:
    return lambda tree: (tree / name).write_text(text)


def link(name: str, text: str) -> Callable[[Path], object]:
    def change(tree: Path) -> None:
        (tree / name).unlink(missing_ok=True)
        (tree / name).symlink_to(text)

    return change


def lead_to_the_older_kernel(tree: Path) -> None:
    [older] = (tree / "tftpboot/boot").glob("vmlinuz-6.1-*")
    link("tftpboot/vmlinuz", f"boot/{older.name}")(tree)


def put_a_pipe(tree: Path) -> None:
    os.mkfifo(tree / "tftpboot/ipxe/pipe")


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        (write("tftpboot/ipxe/01-02-00-00-00-00-01.ipxe"), r"'tftpboot/ipxe/01-02-00-00-00-00-01\.ipxe': not in"),
        (write("tftpboot/autoexec.ipxe"), r"'tftpboot/autoexec\.ipxe': not in"),
        (write("tftpboot/grub/.hidden"), r"'tftpboot/grub/\.hidden': not in"),
        (write("tftpboot/boot/vmlinuz-6.12-0123456789abcdef"), "'tftpboot/boot/vmlinuz-6.12-0123456789abcdef': not in"),
        (write("by-hash"), "'by-hash': not in"),
        (write("new\nline"), r"'new\\nline': not in"),
        (write("tftpboot/ipxe/boot.ipxe"), r"tftpboot/ipxe/boot\.ipxe: differs from"),
        (link("tftpboot/ipxe/boot.ipxe", "default.ipxe"), r"tftpboot/ipxe/boot\.ipxe: differs from"),
        (link("tftpboot/vmlinuz", "/etc/passwd"), "'tftpboot/vmlinuz': not in"),
        (lead_to_the_older_kernel, "'tftpboot/vmlinuz': not in"),
        (link("tftpboot/extra", "boot"), "'tftpboot/extra': not in"),
        (put_a_pipe, "'tftpboot/ipxe/pipe': not in"),
    ],
)
def test_a_file_or_link_that_is_not_signed_is_refused_by_its_name(
    change: Callable[[Path], object], fault: str, tree: Path, made: tuple[Path, bytes]
) -> None:
    count = manifest.check_manifest(tree, made[1])
    assert count == len((tree / manifest.SUMS).read_text().splitlines())
    change(tree)
    with pytest.raises(Error, match=fault) as caught:
        manifest.check_manifest(tree, made[1])
    assert "\n" not in str(caught.value)


def test_an_older_image_may_stay_for_machines_that_are_booting(tree: Path, made: tuple[Path, bytes]) -> None:
    body = b"an older kernel"
    (tree / f"tftpboot/boot/vmlinuz-6.11-{sha256(body).hexdigest()[:16]}").write_bytes(body)
    manifest.check_manifest(tree, made[1])


def test_the_number_of_files_is_printed_for_people_and_programs(made: tuple[Path, bytes], tmp_path: Path) -> None:
    top, keyring = made
    (tmp_path / "keyring.gpg").write_bytes(keyring)
    lines: list[str] = []
    project = Project(tmp_path, tmp_path, Settings(), lines.append)
    for as_json in (False, True):
        verify_netboot_images(project, top, tmp_path / "keyring.gpg", as_json=as_json)
    count = len((top / manifest.SUMS).read_text().splitlines())
    assert lines[0] == f"{top}: {count} files as signed, and no others"
    assert json.loads(lines[1]) == {"directory": str(top), "files": count}
