"""Boot images in the repository: ``dists/SUITE/COMPONENT/netboot-ARCH/VERSION/images/`` with ``current``, the layout of
Debian's installer images. The signed Release lists each SHA256SUMS, which lists every file."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, cmp_to_key
from hashlib import sha256
from pathlib import Path

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi_build.repository.formats import release
from openssi_build.repository.formats.own_release import OwnText
from openssi_build.repository.formats.release import ListedFile
from openssi_build.settings import RepositorySettings
from openssi_build.signing.signed_text import SignedText

SUMS = "SHA256SUMS"
CURRENT = "current"
ARCHITECTURE = "images"  # of boot images in the changes of a snapshot
_SUM = re.compile("([0-9a-f]{64})  (.+)")
_LISTED = re.compile(rf"(dists/.+/netboot-[^/]+)/([^/]+)/images/{SUMS}")

# By directory below the repository: the SHA256 of SHA256SUMS by version, and under CURRENT the name of a version.
ListedImages = dict[str, dict[str, str]]


def parse_sums(sums: str) -> Iterator[tuple[str, str]]:
    """Yield name and SHA256 of each line of a SHA256SUMS; raises Error for any other text.

    It is signed by the key that signs Releases, so that no text may pass for both.
    """
    names = set()
    for line in sums.removesuffix("\n").split("\n") if sums else ():
        match = _SUM.fullmatch(line)
        if not match or not line.isprintable() or match[2] in names:
            raise Error(f"{SUMS}: expected a SHA256 and a name, once: {line[:80]!r}")
        names.add(match[2])
        yield match[2], match[1]


def images_directory(settings: RepositorySettings, architecture: str) -> str:
    """Return the directory of the images of ``architecture`` below the repository."""
    return f"dists/{settings.suite}/{settings.component}/netboot-{architecture}"


@dataclass(frozen=True)
class PublishedImages:
    """Boot images to publish: files ``names`` below ``source``, with SHA256SUMS, as ``version`` of ``architecture``."""

    source: Path
    names: tuple[str, ...]
    architecture: str
    version: str

    @cached_property
    def digest(self) -> str:
        """The SHA256 of SHA256SUMS."""
        return sha256((self.source / SUMS).read_bytes()).hexdigest()

    def place(self, top: Path) -> None:
        """Copy the files below their version in ``top``, which no Release lists yet; Error when a hash differs from SHA256SUMS."""
        staging = top / f".{self.version}.new"
        for name in self.names:
            copy = staging / "images" / name
            copy.parent.mkdir(parents=True, exist_ok=True)
            with (self.source / name).open("rb") as source, copy.open("wb") as stream:
                shutil.copyfileobj(source, stream, 1 << 20)
                stream.flush()
                os.fchmod(stream.fileno(), 0o644)
                os.fsync(stream.fileno())
        sums = staging / "images" / SUMS
        for name, digest in parse_sums(sums.read_text()):
            if hash_file(staging / "images" / name) != digest:
                raise Error(f"{self.source / name}: its hash is not the one in {SUMS}", hint="make or fetch it again")
        by_hash = staging / "images/by-hash/SHA256"
        by_hash.mkdir(parents=True)
        os.link(sums, by_hash / self.digest)
        for directory, _, _ in os.walk(staging):
            files.sync_directory(Path(directory))
        staging.rename(top / self.version)
        files.sync_directory(top)


@dataclass(frozen=True)
class BootImagePlan:
    """The images that the next Release lists, and those that must be placed first, each with its directory."""

    listed: ListedImages
    new: tuple[tuple[str, PublishedImages], ...] = ()


def name_image_version(release: str, digest: str, signing: Iterable[str]) -> str:
    """Return the version of the images of a ``release`` whose SHA256SUMS has this ``digest`` and is signed by the keys ``signing``."""
    return f"{release}.{sha256(''.join([digest, *sorted(signing)]).encode()).hexdigest()[:12]}"


def plan_images(
    repo: Path,
    settings: RepositorySettings,
    before: ListedImages,
    new_images: Sequence[PublishedImages],
    read_history: Callable[[], Iterable[Mapping[str, str]]],
) -> BootImagePlan:
    """Return the plan that adds ``new_images`` to the images ``before`` and makes them current.

    A published version never changes: Error when one of ``new_images`` is published with other bytes. Of each architecture
    only the newest ``settings.keep`` versions stay listed. ``read_history`` returns the current versions of each snapshot, by
    directory, oldest first.
    """
    places = [images_directory(settings, architecture) for architecture in settings.architectures]
    listed_images = {place: dict(before[place]) for place in places if place in before}
    new = []
    for images in new_images:
        place = images_directory(settings, images.architecture)
        if place not in places:
            raise Error(
                f"{images.source}: architecture {images.architecture}: expected {', '.join(settings.architectures)}"
            )
        versions = listed_images.setdefault(place, {})
        _refuse_other_files(repo / place / images.version, images)
        if not (repo / place / images.version).exists():
            new.append((place, images))
        versions |= {images.version: images.digest, CURRENT: images.version}
    for place, versions in listed_images.items():
        if len(versions) - 1 > settings.keep:
            history = [current.get(place, "") for current in read_history()]
            for version in _surplus_versions(history, versions, settings.keep):
                del versions[version]
    return BootImagePlan(listed_images, tuple(new))


def _refuse_other_files(version: Path, images: PublishedImages) -> None:
    sums = version / "images" / SUMS
    if sums.exists() and sums.read_bytes() != (images.source / SUMS).read_bytes():
        raise Error(f"{sums.parent}: already published with other files", hint="publish them as another version")


def _surplus_versions(history: Sequence[str], versions: Mapping[str, str], keep: int) -> list[str]:
    """Return the versions beyond the newest ``keep``, oldest first; the current one is always kept.

    They are as old as their first place in ``history``; those that are not in it are older, and compared by their numbers.
    """
    from debian.debian_support import version_compare

    others = sorted(versions.keys() - {CURRENT, versions[CURRENT]}, key=cmp_to_key(version_compare))
    others.sort(key=lambda version: history.index(version) if version in history else -1)
    return others[: len(others) - (keep - 1)]


def parse_listed_images(signed: SignedText | OwnText, prefix: str, current: Mapping[str, str]) -> ListedImages:
    """Return the boot images that the Release ``signed`` of the tree below ``prefix`` lists.

    ``current`` is the current version by directory: several versions may have equal SHA256SUMS, signed by different keys.
    """
    listed_images: ListedImages = {}
    for path, index in release.parse_listed_files(signed).items():
        match = _LISTED.fullmatch(prefix + path)
        if match:
            listed_images.setdefault(match[1], {})[match[2]] = index.sha256
    for place, versions in listed_images.items():
        digest = versions.pop(CURRENT, "")
        fitting = [version for version in versions if versions[version] == digest]
        if not fitting:
            raise Error(f"{place}: the Release does not list the current version", hint="inv build-repo --fresh")
        versions[CURRENT] = current[place] if current.get(place) in fitting else fitting[0]
    return listed_images


def list_image_sums(repo: Path, listed: ListedImages) -> dict[str, ListedFile]:
    """Return the SHA256SUMS of ``listed`` for a Release, by path below ``repo``; Error when one is missing or changed."""
    indexes = {}
    for place, versions in listed.items():
        for name in versions:
            version = versions[CURRENT] if name == CURRENT else name
            sums, digest = files.path_below(repo, f"{place}/{version}/images/{SUMS}"), versions[version]
            try:
                text = sums.read_bytes()
            except FileNotFoundError:
                raise Error(f"{sums}: published, but missing", hint="put the images back") from None
            if sha256(text).hexdigest() != digest:
                raise Error(f"{sums}: not the file that was published: SHA256 differs", hint="put the images back")
            indexes[f"{place}/{name}/images/{SUMS}"] = ListedFile(len(text), digest)
    return indexes


def link_sums_by_hash(repo: Path, listed: ListedImages) -> None:
    """Link each version's SHA256SUMS into by-hash of the version to be current: a client may hold an older Release."""
    for place, versions in listed.items():
        by_hash = files.path_below(repo, f"{place}/{versions[CURRENT]}/images/by-hash/SHA256")
        for sums in (repo / place).glob(f"[!.]*/images/{SUMS}"):
            target = by_hash / sha256(sums.read_bytes()).hexdigest()
            if not target.exists():
                os.link(sums, target)
        files.sync_directory(by_hash)


def switch_current(repo: Path, listed: ListedImages) -> None:
    """Point each ``current`` link to the version in ``listed``."""
    for place, versions in listed.items():
        link, version = files.path_below(repo, f"{place}/{CURRENT}"), versions[CURRENT]
        files.path_below(repo, f"{place}/{version}")
        if not link.is_symlink() or str(link.readlink()) != version:
            files.replace_symlink(version, link)
            files.sync_directory(link.parent)


def find_image_directories(repo: Path) -> list[Path]:
    """Return the directories of ``repo`` that hold boot images, one for each architecture."""
    return sorted(repo.glob("dists/*/*/netboot-*"))


def remove_unlisted_images(repo: Path, named: Iterable[ListedImages]) -> None:
    """Remove the versions that none of ``named`` lists, and leftovers of an interrupted writer."""
    releases = list(named)
    for top in find_image_directories(repo):
        place = top.relative_to(repo).as_posix()
        digests = {
            version: digest for listed_images in releases for version, digest in listed_images.get(place, {}).items()
        }
        digests.pop(CURRENT, None)
        if not digests:
            shutil.rmtree(top)
            continue
        public = (top / CURRENT).resolve().name
        for path in top.iterdir():
            if path.name in digests:
                _clean_by_hash(path, set(digests.values()) if path.name == public else {digests[path.name]})
            elif path.is_symlink():
                if path.name != CURRENT:
                    path.unlink()
            else:
                shutil.rmtree(path)


def _clean_by_hash(version: Path, digests: set[str]) -> None:
    for path in (version / "images/by-hash/SHA256").glob("*"):
        if path.name not in digests:
            path.unlink()
