"""Checking published boot images: SHA256SUMS as Release lists it, its signature, and the hash of every file."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.boot import manifest
from openssi_build.repository.image_versions import CURRENT, ListedImages
from openssi_build.signing.signed_text import open_signed_text
from openssi_build.verify import published_tree, signatures
from openssi_build.verify.index_files import Digests, find_file_fault
from openssi_build.verify.published_tree import PublishedTree

_SUMS = re.compile(rf"dists/.+/netboot-[^/]+/([^/]+)/images/{manifest.SUMS}")


def find_image_faults(tree: PublishedTree, listed: Iterable[str], keyring: bytes, digests: Digests) -> list[str]:
    """Return the faults of the boot images among the paths ``listed`` by a Release, whose own hashes are checked already.

    Current images must be signed by a key of ``keyring``; the key of older ones may have been retired.
    """
    faults = []
    for path in sorted(listed):
        match = _SUMS.fullmatch(path)
        if not match:
            continue
        text = published_tree.read_tree_file(tree, path)
        if text is None:
            faults.append(f"{path}: gone")
            continue
        name = str(Path(path).with_name(manifest.SIGNATURE))
        signature = published_tree.read_tree_file(tree, name)
        if signature is None:
            faults.append(f"{name}: gone")
        elif match[1] == CURRENT:
            faults += _find_signature_faults(text, signature, keyring, name)
        for image, expected in list_sums_files(tree, path):
            if problem := find_file_fault(tree, image, expected, digests):
                faults.append(f"{image}: {problem}, but {manifest.SUMS} names it")
    return faults


def _find_signature_faults(text: bytes, signature: bytes, keyring: bytes, name: str) -> list[str]:
    try:
        signed_sums = open_signed_text(text, keyring, name, signature=signature)
    except Error as problem:
        return [str(problem)]
    return [f"{name}: {reason}" for reason in signatures.find_sqv_refusals(signed_sums, keyring)]


def list_sums_files(tree: PublishedTree, path: str) -> Iterator[tuple[str, str]]:
    """Yield path and SHA256 of each file that the SHA256SUMS at ``path`` names."""
    text = (published_tree.read_tree_file(tree, path) or b"").decode("utf-8", "replace")
    for name, expected in manifest.parse_manifest(text).items():
        yield path.removesuffix(manifest.SUMS) + name, expected


def list_requested_images(tree: PublishedTree, listed: ListedImages) -> Iterator[tuple[str, str]]:
    """Yield path and SHA256 of each file that a client requests by a Release that lists ``listed``."""
    for place, versions in listed.items():
        digest = versions[versions[CURRENT]]
        yield f"{place}/{CURRENT}/images/by-hash/SHA256/{digest}", digest
        for version in versions.keys() - {CURRENT}:
            sums = f"{place}/{version}/images/{manifest.SUMS}"
            yield sums, versions[version]
            yield from list_sums_files(tree, sums)
