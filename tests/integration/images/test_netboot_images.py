"""The images of inv netboot-images: the same bytes each time, nothing rewritten, signed, and published beside the packages."""

import json
import os
import re
from collections.abc import Iterator
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi.netboot import media
from openssi_build import settings
from openssi_build.boot import manifest, netboot_images
from openssi_build.boot.provenance import Provenance
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.settings import Settings
from openssi_build.signing import gpg, signers
from openssi_build.upstream import apt
from openssi_build.upstream.mirror import find_mirror

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def signer(cache: Path) -> Iterator[signers.GpgSigner]:
    needs("gpg", "mcopy", "xorriso")
    with signers.open_signer(signers.DEVELOPMENT_SIGNING, cache / "trial") as made:
        yield made


@pytest.fixture(scope="module")
def checkout_settings(project: Project) -> Settings:
    return project.settings


@pytest.fixture(scope="module")
def out(
    project: Project,
    root: Path,
    cache: Path,
    checkout_settings: Settings,
    signer: signers.GpgSigner,
    tmp_path_factory: pytest.TempPathFactory,
) -> Path:
    directory = tmp_path_factory.mktemp("netboot")
    netboot_images.update_netboot_images(replace(project, settings=checkout_settings), signer, out=directory)
    return directory


def test_a_second_run_writes_nothing(
    project: Project, root: Path, cache: Path, checkout_settings: Settings, signer: signers.GpgSigner, out: Path
) -> None:
    before = {path: path.lstat().st_mtime_ns for path in out.rglob("[!.]*") if path.is_file()}
    assert (
        netboot_images.update_netboot_images(replace(project, settings=checkout_settings), signer, out=out).changed
        == ()
    )
    assert before == {path: path.lstat().st_mtime_ns for path in out.rglob("[!.]*") if path.is_file()}


def test_a_driver_more_makes_a_new_initrd_beside_the_old_one(
    project: Project, root: Path, cache: Path, checkout_settings: Settings, signer: signers.GpgSigner, tmp_path: Path
) -> None:
    netboot_images.update_netboot_images(replace(project, settings=checkout_settings), signer, out=tmp_path)
    old = (tmp_path / "tftpboot/initrd.img").resolve()
    more = replace(
        checkout_settings, initrd=(replace(checkout_settings.initrd[0], drivers=("e1000", "virtio_net", "vmxnet3")),)
    )
    changed = netboot_images.update_netboot_images(replace(project, settings=more), signer, out=tmp_path).changed
    assert old.exists()
    assert (tmp_path / "tftpboot/initrd.img").resolve() != old
    assert not [line for line in changed if "etherboot" in line]


def test_the_manifest_is_checked_by_the_keyring_alone_and_a_changed_byte_is_found(
    out: Path, signer: signers.GpgSigner, tmp_path: Path
) -> None:
    keyring = tmp_path / "keyring.gpg"
    keyring.write_bytes(signer.public_keys())
    assert manifest.check_manifest(out, keyring.read_bytes()) > 15
    target = out / "tftpboot/ldlinux.c32"
    content = target.read_bytes()
    target.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    try:
        with pytest.raises(Error, match=r"ldlinux\.c32: differs from SHA256SUMS"):
            manifest.check_manifest(out, keyring.read_bytes())
    finally:
        target.write_bytes(content)
    sums = out / manifest.SUMS
    text = sums.read_text()
    # Both agree, but nobody has signed it.
    target.write_bytes(b"other")
    sums.write_text(text.replace(sha256(content).hexdigest(), sha256(b"other").hexdigest()))
    try:
        with pytest.raises(Error, match=r"SHA256SUMS\.gpg: gpgv: the signature is of another text"):
            manifest.check_manifest(out, keyring.read_bytes())
    finally:
        sums.write_text(text)
        target.write_bytes(content)
    keyring.write_bytes(EphemeralSigner(tmp_path / "stranger").public_keys())
    with pytest.raises(Error, match=r"SHA256SUMS\.gpg: gpgv: signed by a key that is not in the keyring"):
        manifest.check_manifest(out, keyring.read_bytes())


def test_images_are_signed_again_once_their_key_signs_no_more(
    project: Project, root: Path, out: Path, tmp_path: Path
) -> None:
    (tmp_path / "linux").write_text("linux")
    described = Provenance(settings.RepositorySettings(), "amd64", source_package.read_source_version(root), {})
    with gpg.GpgHome() as home:
        old, new = (home.generate(f"{name} <{name}@example.org>", expires="1y") for name in ("old", "new"))
        carried = home.export([old])
        manifest.write_manifest(tmp_path, ["linux"], described, signers.GpgSigner(home, [old]))
        assert manifest.write_manifest(tmp_path, ["linux"], described, signers.GpgSigner(home, [old, new])) == []
        left = signers.GpgSigner(home, [new], also={"carried": carried})
        assert manifest.write_manifest(tmp_path, ["linux"], described, left) == [manifest.SIGNATURE]
        manifest.check_manifest(tmp_path, home.export([new]))
    # A published version never changes: other keys make another version.
    made = netboot_images.NetbootResult(out, ("etherboot.dsk",), (), (old,))
    versions = {
        netboot_images.select_images_to_publish(project, replace(made, signers=keys)).version
        for keys in ((old,), (new,))
    }
    assert len(versions) == 2


def test_the_bill_of_materials_names_each_binary_and_its_sources(
    root: Path, cache: Path, checkout_settings: Settings, out: Path
) -> None:
    document = json.loads((out / manifest.SBOM).read_text())
    elements = {element["SPDXID"]: element for element in (*document["packages"], *document["files"])}
    comes_from: dict[str, set[str]] = {}
    for relation in document["relationships"]:
        assert relation["relatedSpdxElement"] in elements
        if relation["relationshipType"] == "GENERATED_FROM":
            comes_from.setdefault(relation["spdxElementId"], set()).add(relation["relatedSpdxElement"])
    purpose = {key: element.get("primaryPackagePurpose") for key, element in elements.items()}
    packages = {element["name"]: key for key, element in elements.items() if "Package-" in key}

    def names(key: str) -> set[str]:
        return {elements[source]["name"] for source in comes_from[key]}

    # Every package comes from sources, and those are what Debian's own fields say.
    assert all(purpose[source] == "SOURCE" for key in packages.values() for source in comes_from[key])
    source = apt.Apt(
        cache, "trixie", mirror=find_mirror(checkout_settings.repository), component="main non-free-firmware"
    )
    source.update(max_age=0)  # the kernel was chosen from other lists, which may be newer
    for name, key in packages.items():
        deb_file = source.download([f"{name}={elements[key]['versionInfo']}"]).popitem()[1]
        fields = run.output(
            ["dpkg-deb", "--show", "--showformat", "${source:Package} ${Built-Using}", deb_file]
        ).decode()
        assert names(key) == set(re.sub(r" \(= \S+\),?", "", fields).split())
    image = next(name for name in packages if name.startswith("linux-image-"))
    expected = {
        image: {"linux", "linux-signed-amd64"},
        "grub-efi-amd64-signed": {"grub-efi-amd64-signed", "grub2"},
        "shim-signed": {"shim", "shim-signed"},
        "busybox-static": {"busybox", "glibc"},
        "pxelinux": {"syslinux"},
    }
    assert {name: names(packages[name]) for name in expected} == expected
    # Every file comes from packages.
    files = {element["fileName"].removeprefix("./"): key for key, element in elements.items() if "fileName" in element}
    assert set(files) == set(manifest.read_sums(out)) - {manifest.SBOM, manifest.PAGE}
    efi = {"ipxe", "shim-signed", "grub-efi-amd64-signed", "openssi"}
    made_of = {
        "tftpboot/pxelinux.0": {"pxelinux"},
        "tftpboot/grubx64.efi": {"grub-efi-amd64-signed"},
        "tftpboot/pxelinux.cfg/default": {"openssi"},
        media.FLOPPY: {"ipxe", "syslinux", "openssi"},
        media.USB: {"syslinux", "syslinux-common", *efi},
        media.ISO: {"isolinux", "syslinux-common", *efi},
        f"tftpboot/{(out / 'tftpboot/vmlinuz').readlink()}": {image},
        f"tftpboot/{(out / 'tftpboot/initrd.img').readlink()}": {
            image, "busybox-static", "openssi", *checkout_settings.initrd[0].firmware,
        },
    }  # fmt: skip
    assert {name: names(files[name]) for name in made_of} == made_of
    assert all(comes_from[key] for key in files.values())


def test_media_are_the_same_bytes_each_time_and_the_floppy_fits(
    project: Project,
    cache: Path,
    checkout_settings: Settings,
    out: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    loaders = netboot_images.fetch_loaders(project)
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    old = os.umask(0o077)
    try:
        made = media.make_boot_media(tmp_path, media.find_medium_parts(loaders.tree))
    finally:
        os.umask(old)
    assert [path.read_bytes() == (out / path.name).read_bytes() for path in made] == [True] * 3
    assert (out / media.FLOPPY).stat().st_size == 1_474_560


def test_images_are_published_under_their_version_and_listed_in_the_signed_release(
    project: Project,
    root: Path,
    cache: Path,
    checkout_settings: Settings,
    signer: signers.GpgSigner,
    out: Path,
    tmp_path: Path,
) -> None:
    repo = tmp_path / "repo"
    made = netboot_images.update_netboot_images(replace(project, settings=checkout_settings), signer, out=out)
    images = netboot_images.select_images_to_publish(project, made)
    rules = checkout_settings.repository

    def publish() -> Snapshot:
        return RepositoryWriter(repo, rules, tmp_path, signer).publish([], [images])

    assert publish().new
    top = repo / "dists" / rules.suite / "main/netboot-amd64"
    assert (top / "current").resolve() == top / images.version
    keyring = tmp_path / "keyring.gpg"
    keyring.write_bytes(signer.public_keys())
    assert manifest.check_manifest(top / "current/images", keyring.read_bytes()) == len(made.paths)
    release = (repo / "dists" / rules.suite / "InRelease").read_text()
    for version in ("current", images.version):
        assert f" main/netboot-amd64/{version}/images/SHA256SUMS\n" in release
    assert not publish().new
