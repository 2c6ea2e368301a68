"""Repositories of small made-up packages, for the tests of the writer."""

from __future__ import annotations

import gzip
import lzma
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from typing import IO

from openssi_build.bench import package_pool
from openssi_build.repository.formats import release
from openssi_build.repository.formats.own_release import OwnText
from openssi_build.repository.image_versions import PublishedImages
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.settings import RepositorySettings
from openssi_build.signing.signed_text import split_clearsigned
from openssi_build.verify import published_tree
from support.repository.gpg_signer import PlainSigner

DATE = 1_790_000_000


def list_pool(directory: Path) -> list[Path]:
    """Return all .deb and .dsc files below ``directory``, sorted."""
    return sorted(path for path in directory.rglob("*") if path.suffix in (".deb", ".dsc"))


class SmallRepository:
    """A repository in a temporary directory, at a time of its own; with a signer that signs nothing by default."""

    def __init__(self, base: Path, signer: release.ReleaseSigner | None = None, **settings: object) -> None:
        self.base = base
        self.repo = base / "repo"
        self.settings = RepositorySettings(architectures=("amd64", "arm64"), packages=("*",), **settings)  # type: ignore[arg-type]
        self.signer = signer or PlainSigner()
        self.date = DATE
        self._builds = 0

    @property
    def writer(self) -> RepositoryWriter:
        """The writer of the repository, at its present date."""
        return RepositoryWriter(self.repo, self.settings, self.base / "cache", self.signer, date=self.date)

    def publish(self, *new: Path, images: Sequence[PublishedImages] = ()) -> Snapshot:
        self.date += 1
        return self.writer.publish(new, images)

    def rollback(self, number: int) -> Snapshot:
        self.date += 1
        return self.writer.republish(number)

    def images(self, version: str, body: bytes = b"") -> PublishedImages:
        """Return boot images of ``version``: a kernel, a tree with a file, and their checksums."""
        source = self.base / "images" / version
        (source / "tree").mkdir(parents=True, exist_ok=True)
        sums = ""
        for name, content in {"linux": version.encode() + body, "tree/boot.ipxe": b"#!ipxe\n"}.items():
            (source / name).write_bytes(content)
            sums += f"{sha256(content).hexdigest()}  {name}\n"
        (source / "SHA256SUMS").write_text(sums)
        (source / "SHA256SUMS.gpg").write_bytes(self.signer.detach(sums.encode(), self.date))
        return PublishedImages(source, ("linux", "tree/boot.ipxe", "SHA256SUMS", "SHA256SUMS.gpg"), "amd64", version)

    def deb(
        self, name: str, version: str = "1.0", architecture: str = "amd64", body: bytes = b"x", changes: str = ""
    ) -> Path:
        """Return a package; with ``changes`` it has a changelog, whose newest entry says that."""
        directory = self.base / "new" / version
        directory.mkdir(parents=True, exist_ok=True)
        path = directory / f"{name}_{version}_{architecture}.deb"
        control = (
            f"Package: {name}\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: A <a@example.org>\n"
            f"Section: misc\nDescription: {name} {version}\n In long words.\n"
        )
        content = {f"usr/share/{name}/data": body, f"usr/share/{name}/{version}": b""}
        if changes:
            entries = (
                f"one ({number}) trixie; urgency=low\n\n  {text}\n\n -- A <a@example.org>  Thu, 01 Jan 2026 00:00:00 +0000\n\n"
                for number, text in ((version, changes), ("0", "* Old"))
            )
            content[f"usr/share/doc/{name}/changelog.Debian.gz"] = gzip.compress("".join(entries).encode(), mtime=0)
        path.write_bytes(package_pool.make_deb(control, content))
        return path

    def source(self, name: str, version: str, binaries: list[str]) -> Path:
        """Return the .dsc of a source package; the .buildinfo beside it changes with each call, as it does between machines."""
        self._builds += 1
        directory = self.base / "source" / str(self._builds)
        directory.mkdir(parents=True)
        record = (
            f"Format: 1.0\nSource: {name}\nArchitecture: all amd64 source\nVersion: {version}\nBuild: {self._builds}\n"
        )
        (directory / f"{name}_{version}_amd64.buildinfo").write_text(record)
        return package_pool.write_dsc(name, version, binaries, directory)

    def plain(self, path: str) -> str:
        return lzma.decompress((self.repo / f"{path}.xz").read_bytes()).decode()


class AsApt(published_tree.DirectoryTree):
    """The files that apt reads of a repository: InRelease, and every index by its hash; boot images under the version it names.

    The other names of an index change one after another before InRelease does; the next writer ends what was cut off there.
    """

    def open(self, path: str) -> IO[bytes] | None:
        apt_reads = path.endswith("InRelease") or "by-hash/" in path or path.startswith("pool/")
        if "/netboot-" in path and "by-hash/" not in path:
            place, _, rest = path.partition("/current/")
            if rest:
                sums = listed_files((self.top / "dists/trixie/InRelease").read_bytes())
                digest = sums[f"{place.removeprefix('dists/trixie/')}/current/images/SHA256SUMS"]
                (path,) = {
                    f"dists/trixie/{name.removesuffix('images/SHA256SUMS')}{rest}"
                    for name, index in sums.items()
                    if "/netboot-" in name and "/current/" not in name and index == digest
                }
            apt_reads = True
        return super().open(path) if apt_reads else None


def listed_files(inrelease: bytes) -> dict[str, release.ListedFile]:
    """Return the files that an InRelease of our own lists, by path."""
    return release.parse_listed_files(OwnText(split_clearsigned(inrelease)[0]))


def missing_images(repo: Path, signed: bytes) -> set[str]:
    """Return the boot image files that a client with the Release ``signed`` requests and that are missing."""
    lacking = set()
    for path, index in listed_files(signed).items():
        if "/netboot-" not in path:
            continue
        hashed = repo / "dists/trixie" / Path(path).parent / "by-hash/SHA256" / index.sha256
        if not hashed.is_file() or sha256(hashed.read_bytes()).hexdigest() != index.sha256:
            lacking.add(f"{path} by its hash")
            continue
        images = repo / "dists/trixie" / Path(path).parent
        if "/current/" not in path:
            listed = (line.split("  ") for line in hashed.read_text().splitlines())
            lacking |= {
                f"{path}: {name}"
                for digest, name in listed
                if not (images / name).is_file() or sha256((images / name).read_bytes()).hexdigest() != digest
            }
    return lacking
