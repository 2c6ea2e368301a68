"""openssi-archive-keyring: the package that brings keys, source and pin to clients. Each suite has the current one, and no other.

It is no part of a build: a change of keys must reach every suite at once, also one that waits for its packages to be promoted.
"""

from __future__ import annotations

import gzip
import io
import os
import re
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cmp_to_key
from hashlib import md5
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.client_files import KEYRING
from openssi_build.repository import plan, pool
from openssi_build.repository.formats import deb
from openssi_build.repository.formats.release import format_date

KEYRING_PACKAGE = Path(KEYRING).stem
_CONTROL = "DEBIAN/control"
_APART_SINCE = "3.1.0"  # an older openssi depends on the keyring package of its own version
_REVISION = re.compile(r"(.*?)(?:\+k([0-9]+))?")


@dataclass(frozen=True)
class KeyringPackage:
    """The content that clients are to have. Files are by path in the package, those of control.tar below ``DEBIAN/``."""

    own_files: Mapping[str, bytes]  # of the toolchain: scripts, and control without a version
    site_files: Mapping[str, bytes]  # keys, source and pin
    version: str  # the least one
    epoch: int  # the date of that version
    is_build: bool = False  # else other ``own_files`` alone make no new package: they may not be released yet

    def provide(self, repo: Path, directory: Path) -> Path:
        """Return the .deb with this content: the newest one in the pool of ``repo``, or the next version, made in ``directory``."""
        published = _list_versions(repo, KEYRING_PACKAGE)
        older = [name for name in _list_versions(repo, "openssi") if plan.compare_versions(name, _APART_SINCE) < 0]
        version, epoch = self.version, self.epoch
        for newest, path in list(published.items())[-1:]:
            if self._fits(read_package_files(path), older):
                return path
            if plan.compare_versions(newest, version) >= 0:
                base, number = _REVISION.fullmatch(newest).groups("0")  # type: ignore[union-attr]
                version, epoch = f"{base}+k{int(number) + 1}", epoch + int(number) + 1
        return self.write(directory, version, epoch, older)

    def _fits(self, packed: Mapping[str, bytes], provided: Sequence[str]) -> bool:
        expected = {**self.own_files, **self.site_files} if self.is_build else self.site_files
        is_same = all(packed.get(path) == content for path, content in expected.items() if path != _CONTROL)
        return is_same and set(provided) <= set(list_provided_versions(packed))

    def write(self, directory: Path, version: str, epoch: int, provided: Sequence[str]) -> Path:
        """Make the .deb in ``directory``, bit for bit the same each time; it stands in for its ``provided`` versions."""
        content = {**self.own_files, **self.site_files}
        control = content[_CONTROL].decode()
        (maintainer,) = re.findall(r"(?m)^Maintainer: (.*)", control)
        entry = (
            f"{KEYRING_PACKAGE} ({version}) stable; urgency=medium\n\n"
            "  * The present keys and apt configuration of the repository.\n\n"
            f" -- {maintainer}  {format_date(epoch).replace('UTC', '+0000')}\n"
        )
        packed = gzip.compress(entry.encode(), 9, mtime=0)  # as Debian's policy asks; Python 3.15's default is 6
        content[f"usr/share/doc/{KEYRING_PACKAGE}/changelog.gz"] = packed[:9] + b"\x03" + packed[10:]  # made on Unix
        installed = {path: content[path] for path in sorted(content) if not path.startswith("DEBIAN/")}
        size = sum(-(-len(text) // 1024) for text in installed.values())
        control += f"Version: {version}\nInstalled-Size: {size}\n"
        if provided:
            control += f"Provides: {', '.join(f'{KEYRING_PACKAGE} (= {other})' for other in provided)}\n"
        content[_CONTROL] = control.encode()
        content["DEBIAN/conffiles"] = "".join(f"/{path}\n" for path in installed if path.startswith("etc/")).encode()
        content["DEBIAN/md5sums"] = "".join(
            f"{md5(text, usedforsecurity=False).hexdigest()}  {path}\n"
            for path, text in installed.items()
            if not path.startswith("etc/")
        ).encode()
        return _pack(content, directory / f"{KEYRING_PACKAGE}_{version}_all.deb", epoch)


def _list_versions(repo: Path, name: str) -> dict[str, Path]:
    """Return the files of our package ``name`` in the pool by version, oldest first; also those that only old snapshots have."""
    paths = {path.name.split("_")[1]: path for path in sorted(repo.glob(f"pool/*/o/openssi*/{name}_*_all.deb"))}
    return {version: paths[version] for version in sorted(paths, key=cmp_to_key(plan.compare_versions))}


def _pack(content: Mapping[str, bytes], package: Path, epoch: int) -> Path:
    tree = package.with_suffix("")
    for name, text in content.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_bytes(text)
    for path in (tree, *tree.rglob("*")):
        path.chmod(0o755 if path.is_dir() or path.read_bytes().startswith(b"#!") else 0o644)
        os.utime(path, (epoch, epoch))
    argv: list[str | Path] = ["dpkg-deb", "--root-owner-group", "-Zgzip", "--build", tree, package]
    run.output(argv, env={"SOURCE_DATE_EPOCH": str(epoch)}, timeout=120)
    return package


def read_package_files(package: Path) -> dict[str, bytes]:
    """Return the files of a small .deb as KeyringPackage has them; Error if it is damaged."""
    archive = bytes(pool.load_file(package)[0])
    content: dict[str, bytes] = {}
    for prefix, (suffix, at, size) in zip(("DEBIAN/", ""), deb.find_members(archive, str(package)), strict=True):
        plain = b"".join(deb.decompress_pieces(archive[at : at + size], suffix, str(package)))
        try:
            with tarfile.open(fileobj=io.BytesIO(plain)) as tar:
                streams = {entry.name: tar.extractfile(entry) for entry in tar if entry.isfile()}
                content |= {prefix + name.removeprefix("./"): text.read() for name, text in streams.items() if text}
        except tarfile.TarError as problem:
            raise Error(f"{package}: damaged: {problem}", hint="put the file back") from None
    return content


def list_provided_versions(packed: Mapping[str, bytes]) -> list[str]:
    """Return the versions for which the keyring package with the files ``packed`` stands in."""
    return re.findall(rf"{KEYRING_PACKAGE} \(= (\S+)\)", packed.get(_CONTROL, b"").decode(errors="replace"))
