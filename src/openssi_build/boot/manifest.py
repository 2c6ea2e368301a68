"""The manifest of boot images: SHA256SUMS with its signature, an SPDX bill of materials, a page for people."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi.core.platforms import architecture_named
from openssi.core.source_date import read_source_date
from openssi.core.text.templates import open_templates
from openssi.netboot.media import KINDS
from openssi.netboot.tftp_tree import IMAGES
from openssi_build.boot.provenance import Provenance, sbom_namespace
from openssi_build.client_files import KEYRING
from openssi_build.repository import image_versions
from openssi_build.signing.signed_text import open_signed_text
from openssi_build.signing.signers import GpgSigner
from openssi_build.sources import SOURCES

SUMS = image_versions.SUMS
SIGNATURE, SBOM, PAGE = f"{SUMS}.gpg", "sbom.spdx.json", "index.html"
TREE = "tftpboot"
_TEMPLATES = SOURCES / "packaging/templates"


def read_sums(directory: Path) -> dict[str, str]:
    """Return the SHA256 of each file that SHA256SUMS in ``directory`` names; empty if there is none."""
    path = directory / SUMS
    if not path.exists():
        return {}
    return parse_manifest(path.read_text())


def parse_manifest(text: str) -> dict[str, str]:
    """Return the SHA256 of each file that the SHA256SUMS ``text`` names."""
    return {name.removeprefix("./"): sum_ for name, sum_ in image_versions.parse_sums(text)}


def write_manifest(directory: Path, names: Sequence[str], provenance: Provenance, signer: GpgSigner) -> list[str]:
    """Write page, bill of materials, sums and signature of the files ``names``; return which of them changed."""
    sums = {name: hash_file(directory / name) for name in sorted(names)}
    changed = []
    for name, text in (
        (SBOM, _sbom(directory, sums, provenance)),
        (PAGE, render_netboot_page(directory, names, provenance)),
    ):
        if files.write_if_changed(directory / name, text):
            changed.append(name)
        sums[name] = sha256(text.encode()).hexdigest()
    text = "".join(f"{sums[name]}  {name}\n" for name in sorted(sums))
    if files.write_if_changed(directory / SUMS, text):
        changed.append(SUMS)
    if not _signed(directory, signer):
        date = read_source_date() or int(time.time())
        files.write_file(directory / SIGNATURE, signer.detach(text.encode(), date))
        changed.append(SIGNATURE)
    return changed


def _sbom(directory: Path, sums: Mapping[str, str], provenance: Provenance) -> str:
    """Return the bill of materials: the one that is there, unless it is of other content or not as it was written."""
    path = directory / SBOM
    if path.exists() and hash_file(path) == read_sums(directory).get(SBOM):
        text = path.read_text()
        if json.loads(text)["documentNamespace"] == sbom_namespace(sums, provenance):
            return text
    from openssi_build.boot.sbom import format_sbom  # SPDX's library: 0.2 s, half the time of an unchanged run

    return format_sbom(directory, sums, provenance)


def _signed(directory: Path, signer: GpgSigner) -> bool:
    signature = directory / SIGNATURE
    if not signature.exists():
        return False
    # A key that is only carried does not count: clients lose it one day.
    keyring = b"".join(map(signer.public_key, signer.fingerprints))
    try:
        open_signed_text((directory / SUMS).read_bytes(), keyring, str(signature), signature=signature.read_bytes())
    except Error:
        return False
    return True


def check_manifest(directory: Path, keyring: bytes) -> int:
    """Check the signature by the binary ``keyring``, every file that is signed, and that there is no other; return their number.

    Raises Error naming the first file or link at fault.
    """
    for name in (SUMS, SIGNATURE):
        if not (directory / name).is_file():
            raise Error(f"{directory}: no boot images: no {name}", hint="inv netboot-images makes them")
    signature = (directory / SIGNATURE).read_bytes()
    where = str(directory / SIGNATURE)
    signed_sums = open_signed_text((directory / SUMS).read_bytes(), keyring, where, signature=signature)
    file_sums = parse_manifest(signed_sums.text.decode())
    for name, sum_ in file_sums.items():
        path = files.path_below(directory, name)
        if path.is_symlink() or not path.is_file() or hash_file(path) != sum_:
            raise Error(f"{path}: differs from {SUMS}", hint="make or fetch it again")
    links = _derive_links(directory, file_sums)
    for name, path in _unlisted_files(directory, file_sums):
        if path.is_symlink() and links.get(name) == str(path.readlink()):
            continue
        if not _is_named_by_content(name, path):
            raise Error(f"{directory}: {name!r}: not in {SUMS}", hint="remove it: a machine could boot from it")
    return len(file_sums)


def _derive_links(directory: Path, listed: Mapping[str, str]) -> dict[str, str]:
    """Return the links in the tftp tree with their texts: they lead to the images of its signed default entry."""
    entry = f"{TREE}/ipxe/default.ipxe"
    if entry not in listed:
        return {}
    names = re.findall(rf"{IMAGES}/(?:vmlinuz|initrd)-[A-Za-z0-9.+~_-]+", (directory / entry).read_text())
    return {
        f"{TREE}/{link}": next((name for name in names if name.startswith(f"{IMAGES}/{kind}-")), "")
        for link, kind in (("vmlinuz", "vmlinuz"), ("initrd.img", "initrd"))
    }


def _unlisted_files(directory: Path, listed: Mapping[str, str]) -> Iterator[tuple[str, Path]]:
    """Yield name and path of all else below ``directory``, but for the hidden files at its top, which no machine asks for."""
    for top, directories, names in os.walk(directory):
        for entry in sorted((*names, *(name for name in directories if (Path(top) / name).is_symlink()))):
            path = Path(top) / entry
            name = str(path.relative_to(directory))
            if name not in listed and name not in (SUMS, SIGNATURE) and not name.startswith("."):
                yield name, path


def _is_named_by_content(name: str, path: Path) -> bool:
    """Return True for an older image, kept for machines that are booting, and an older SHA256SUMS of a repository.

    No entry names them: to lead a machine to one, a signed file would have to change.
    """
    match = re.fullmatch(
        rf"{TREE}/{IMAGES}/(?:vmlinuz|initrd)-.+-([0-9a-f]{{16}})|by-hash/SHA256/([0-9a-f]{{64}})", name
    )
    if match is None or path.is_symlink() or not path.is_file():
        return False
    return hash_file(path).startswith(match[1] or match[2])


def render_netboot_page(directory: Path, names: Sequence[str], provenance: Provenance) -> str:
    """Return the page that explains which medium is for which machine, and how to check it."""
    place = f"{image_versions.images_directory(provenance.repository, provenance.architecture)}/VERSION/images/"
    return (
        open_templates(_TEMPLATES, html=True)
        .get_template("netboot.html.j2")
        .render(
            label=provenance.repository.label,
            top="../" * place.count("/"),  # of the repository in which the page is published
            keyring=Path(KEYRING).name,
            suite=provenance.repository.suite,
            architecture=provenance.architecture,
            platform=architecture_named(provenance.architecture),
            kinds=[name for name in names if name in KINDS],
            files=[(name, (directory / name).stat().st_size) for name in names],
            packages=provenance.packages,
        )
    )
