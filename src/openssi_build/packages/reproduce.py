"""`inv reproduce`: build the tree twice and name the differences between the packages, down to the file and the line."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from pathlib import Path

from openssi.core.compression import decompress_bytes
from openssi.core.errors import Error
from openssi_build.packages import source_package
from openssi_build.packages.source_package import Surroundings
from openssi_build.project import Project
from openssi_build.repository.formats.deb import decompress_pieces, find_members

# The other place, time, umask, locale, time zone, user and number of jobs. Turkish writes numbers with a comma, and its
# small and capital I are not ours.
ELSEWHERE = Surroundings(
    directory="/srv/elsewhere/tree",
    umask="077",
    locale="tr_TR.UTF-8",
    timezone="XYZ-14",
    user=4242,
    jobs=1,
    clock="+400 days",
)
_SHOWN = 60  # characters of a line that differs
_ATTRIBUTES = ("type", "mode", "uid", "gid", "uname", "gname", "mtime", "linkname", "size")


def compare_builds(one: Sequence[Path], other: Sequence[Path]) -> list[str]:
    """Return the differences between two builds, one a line; files are matched by name."""
    lines = []
    left, right = ({path.name: path for path in build} for build in (one, other))
    for name in sorted(left.keys() | right.keys()):
        if name in left and name in right:
            lines += [f"{name}: {line}" for line in compare_files(left[name], right[name])]
        else:
            lines.append(f"{name}: only in the {'first' if name in left else 'second'} build")
    return lines


def compare_files(one: Path, other: Path) -> list[str]:
    """Return the differences between two files of one name; empty if their bytes are equal."""
    left, right = one.read_bytes(), other.read_bytes()
    if left == right:
        return []
    if one.suffix == ".deb":
        return _debs(left, right, one.name)
    if one.name.endswith(".tar.xz"):
        lines = list(_tars(*(decompress_bytes(content, "xz", one.name) for content in (left, right))))
        return lines or ["the same entries, packed or compressed in another way"]
    return [_content(left, right)]


def _debs(left: bytes, right: bytes, where: str) -> list[str]:
    lines = []
    spans = zip(("control.tar", "data.tar"), find_members(left, where), find_members(right, where), strict=True)
    for name, one, other in spans:
        lines += [f"{name}: {line}" for line in _tars(_unpacked(left, one, where), _unpacked(right, other, where))]
    return lines or ["the same entries, packed or compressed in another way"]


def _unpacked(package: bytes, span: tuple[bytes, int, int], where: str) -> bytes:
    suffix, at, size = span
    return b"".join(decompress_pieces(package[at : at + size], suffix, where))


def _tars(left: bytes, right: bytes) -> Iterator[str]:
    """Yield the differences between two tar archives: entries, their order, attributes and content."""
    with tarfile.open(fileobj=io.BytesIO(left)) as one, tarfile.open(fileobj=io.BytesIO(right)) as other:
        first, second = ({entry.name: entry for entry in tar.getmembers()} for tar in (one, other))
        for name in sorted(first.keys() ^ second.keys()):
            yield f"{name}: only in the {'first' if name in first else 'second'} build"
        common = [name for name in first if name in second]
        if common != [name for name in second if name in first]:
            yield "the entries come in another order"
        for name in common:
            yield from _entries(name, (one, first[name]), (other, second[name]))


def _entries(
    name: str, left: tuple[tarfile.TarFile, tarfile.TarInfo], right: tuple[tarfile.TarFile, tarfile.TarInfo]
) -> Iterator[str]:
    for attribute in _ATTRIBUTES:
        one, other = (getattr(entry, attribute) for _, entry in (left, right))
        if one != other:
            values = [oct(value) if attribute == "mode" else repr(value) for value in (one, other)]
            yield f"{name}: {attribute} {values[0]} or {values[1]}"
    if left[1].isreg() and right[1].isreg():
        one, other = (_read(*side) for side in (left, right))
        if one != other:
            yield f"{name}: {_content(one, other)}"


def _read(tar: tarfile.TarFile, entry: tarfile.TarInfo) -> bytes:
    stream = tar.extractfile(entry)
    assert stream  # a plain file has content
    return stream.read()


def _content(left: bytes, right: bytes) -> str:
    """Return the first difference of two contents: the line of a text, gzip-compressed or not, else the byte."""
    plain = _gunzipped(left), _gunzipped(right)
    if plain[0] and plain[1]:
        if plain[0] == plain[1]:
            return "the same content, compressed in another way"
        left, right = plain
    try:
        lines = zip_longest(left.decode().splitlines(), right.decode().splitlines(), fillvalue="")
        for number, (one, other) in enumerate(lines, 1):
            if one != other:
                at = next((at for at, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), 0)
                start = max(0, at - _SHOWN // 2)
                return f"line {number}: {one[start : start + _SHOWN]!r} or {other[start : start + _SHOWN]!r}"
    except UnicodeDecodeError:
        pass
    at = next((at for at, (a, b) in enumerate(zip(left, right, strict=False)) if a != b), min(len(left), len(right)))
    return f"byte {at}: {left[at : at + 16].hex(' ')} or {right[at : at + 16].hex(' ')}"


def _gunzipped(content: bytes) -> bytes:
    if content[:2] != b"\x1f\x8b":
        return b""
    try:
        return decompress_bytes(content, "gzip", "")
    except Error:
        return b""


def reproduce_packages(project: Project) -> None:
    """Build the checkout twice; see build_twice()."""
    build_twice(project)


def build_twice(project: Project, keys: bytes = b"") -> None:
    """Build the checkout twice, in other surroundings the second time; raises Error if any package differs.

    The differences are printed. A build that the cache has is not made again: it was built at another time.
    ``keys`` make no difference: no built package has any.
    """
    root, log, say = project.sources, project.log, project.say
    tree = source_package.hash_build_inputs(root, {}, "", ELSEWHERE)
    say("built as always")
    one = source_package.build_source_package(project, {}, log / "openssi.log")
    say(f"built again: {describe_surroundings(ELSEWHERE)}")
    other = source_package.build_source_package(project, {}, log / "openssi-elsewhere.log", surroundings=ELSEWHERE)
    if source_package.hash_build_inputs(root, {}, "", ELSEWHERE) != tree:
        raise Error(f"{root}: the tree changed while it was built", hint="inv reproduce again")
    lines = compare_builds(one, other)
    for line in lines:
        say(f"  {line}")
    differing = {line.partition(":")[0] for line in lines}
    if differing:
        raise Error(
            f"{len(differing)} of {len(one)} files differ between the two builds",
            hint="the differences are printed above",
        )
    say(f"{len(one)} files are the same, bit for bit: {', '.join(path.name for path in one)}")


def describe_surroundings(surroundings: Surroundings) -> str:
    """Return the place and settings of a build in words."""
    return (
        f"in {surroundings.directory}, {surroundings.clock or 'now'}, umask {surroundings.umask}, "
        f"LC_ALL={surroundings.locale}, TZ={surroundings.timezone}, user {surroundings.user}, {surroundings.jobs} at a time"
    )
