"""A published repository, read as a client reads it: by the signed Release, and everything else by the hashes that follow from it."""

from __future__ import annotations

import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from openssi.core import files
from openssi.core.compression import CODECS, decompress_bytes
from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.publish.targets import registry
from openssi_build.publish.targets.base import Target
from openssi_build.repository import image_versions, snapshots
from openssi_build.repository.formats import release
from openssi_build.repository.image_versions import CURRENT, SUMS, ListedImages
from openssi_build.repository.index.tables import STANZAS
from openssi_build.settings import RepositorySettings
from openssi_build.signing.signed_text import open_signed_text
from openssi_build.verify import published_tree

ReadFile = Callable[[str], bytes | None]


class ListedVersion(NamedTuple):
    """A version of boot images, with the SHA256 of each file by its name below ``directory``."""

    version: str
    directory: str
    sums: dict[str, str]


class PublishedRepository:
    """The repository that ``read`` reads, by path; None for a file that does not exist.

    Raises Error unless its Release is signed by a key of the binary ``keyring``, and for each file that is not the one that
    follows from it.
    """

    def __init__(self, name: str, read: ReadFile, settings: RepositorySettings, keyring: bytes) -> None:
        self.name = name
        self.settings = settings
        self._read = read
        self._prefix = f"dists/{settings.suite}/"
        path = f"{self._prefix}InRelease"
        content = read(path)
        if content is None:
            raise Error(f"{name}: no repository here: no {path}", hint="check the address")
        self.signed = open_signed_text(content, keyring, f"{name}: {path}")
        self._listed = release.parse_listed_files(self.signed)

    def lines(self) -> list[str]:
        """Return the date of the Release and its signers, and a warning if it has expired."""
        fields = release.parse_release_fields(self.signed)
        lines = [f"{self.name}: of {fields.get('Date', 'an unknown date')}, signed by {', '.join(self.signed.signers)}"]
        until = release.parse_date_field(fields, "Valid-Until")
        if until is not None and until < time.time():
            lines.append(f"warning: {self.name}: its Release has expired: it may be an old copy")
        return lines

    def read_file(self, path: str, digest: str) -> bytes:
        """Return the content of the file at ``path``; raises Error unless its SHA256 is ``digest``."""
        content = self._read(path)
        if content is None:
            raise Error(f"{self.name}: {path}: gone")
        if sha256(content).hexdigest() != digest:
            raise Error(f"{self.name}: {path}: its hash is not the one that the signed Release leads to")
        return content

    def fetch_file(self, path: str, digest: str, target: Path) -> Path:
        """Write the file at ``path`` with the SHA256 ``digest`` to ``target``, and return that."""
        target.parent.mkdir(parents=True, exist_ok=True)
        files.write_file(target, self.read_file(path, digest), durable=False)
        return target

    def read_stanzas(self, index: str) -> Sequence[bytes]:
        """Return the stanzas of ``index``, a path below the component such as ``source/Sources``; none if it is not listed."""
        for suffix, codec in CODECS.items():
            name = f"{self.settings.component}/{index}{suffix}"
            if name in self._listed:
                digest = self._listed[name].sha256
                packed = self.read_file(snapshots.by_hash_path(f"{self._prefix}{name}", digest), digest)
                return STANZAS.split(decompress_bytes(packed, codec, f"{self.name}: {name}"))
        return []

    def read_images(self, architecture: str) -> ListedVersion | None:
        """Return the current boot images, or None if there are none."""
        listed_images: ListedImages = image_versions.parse_listed_images(self.signed, self._prefix, {})
        place = image_versions.images_directory(self.settings, architecture)
        if place not in listed_images:
            return None
        version = listed_images[place][CURRENT]
        directory = f"{place}/{version}/images"
        sums = self.read_file(f"{directory}/{SUMS}", listed_images[place][version])
        return ListedVersion(version, directory, dict(image_versions.parse_sums(sums.decode("utf-8", "replace"))))


@contextlib.contextmanager
def open_place(project: Project, where: str) -> Iterator[ReadFile]:
    """Yield the function that reads a file at ``where``: a URL of http or https, a name of a [[publish]] table, or an address."""
    if where.startswith(("http://", "https://")):
        yield partial(published_tree.read_tree_file, published_tree.open_tree(where))
        return
    table = registry.find_target_settings(project.settings.publish, where, project.root)
    with registry.open_target(table, project.root) as target, tempfile.TemporaryDirectory(prefix="ossi-") as name:
        yield partial(_fetch_content, target, target.listing(), Path(name))


def _fetch_content(target: Target, listing: Mapping[str, int], directory: Path, path: str) -> bytes | None:
    if path not in listing:
        return None
    fetched = files.path_below(directory, path)
    target.fetch(
        {path: listing[path]}, directory, lambda _: None
    )  # read() is for records alone, and a kernel is larger
    content = fetched.read_bytes()
    fetched.unlink()
    return content
