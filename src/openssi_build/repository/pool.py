"""Files for the pool: reading and checking packages, and copying them to their places."""

from __future__ import annotations

import contextlib
import errno
import gc
import mmap
import os
import shutil
import stat
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from hashlib import md5, sha256
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.repository.file_notes import FileNote, note_file
from openssi_build.repository.formats import changelog, control, control_files, deb, dsc, own_stanzas
from openssi_build.repository.workers import map_in_workers

if TYPE_CHECKING:
    from openssi_build.settings import RepositorySettings

_MAPPED = 32 << 20  # bigger files are mapped instead of read
_LONGEST_NAME = 240  # bytes of a file's name: NAME_MAX, less what its temporary names add
_AT_ONCE = 5000  # packages whose entries are in memory: about 40 MiB

# By SUITE/COMPONENT. Strings are for thousands: a Path takes longer to make than the check that its file is published.
NewFiles = Mapping[str, Sequence[str | Path]]


class IncomingFile(NamedTuple):
    """A file for the pool: its origin, its path below the repository, and the note taken when it was read."""

    origin: str
    path: str  # below the repository
    note: FileNote


class IncomingPackage(NamedTuple):
    """A .deb, or a .dsc with the files that it names, and its index entries."""

    identity: tuple[bytes, bytes, bytes]  # package, version, architecture or ``source``
    stanza: bytes
    translation: bytes
    changelog: bytes
    section: bytes
    paths: list[bytes]  # of the files that it installs
    incoming: tuple[IncomingFile, ...]  # the .deb, or the .dsc first

    def without_entries(self) -> IncomingPackage:
        """Return the package with its identity and its files alone."""
        return IncomingPackage(self.identity, b"", b"", b"", b"", [], self.incoming)


def split_by_name(new: NewFiles) -> Sequence[NewFiles]:
    """Divide the files ``new``, by SUITE/COMPONENT, into parts of about _AT_ONCE; up to twice as many are one part.

    Files called NAME_… are in one part for each NAME, and the parts have the order of the indexes.
    """
    if sum(map(len, new.values())) <= 2 * _AT_ONCE:  # adding to tables takes longer than building them
        return [new]
    counts = Counter(_file_key(path) for paths in new.values() for path in paths)
    parts: list[dict[str, list[str | Path]]] = []
    numbers: dict[str, int] = {}
    room = 0
    for key in sorted(counts):
        if room <= 0:
            parts.append({place: [] for place in new})
            room = _AT_ONCE
        numbers[key] = len(parts) - 1
        room -= counts[key]
    for place, paths in new.items():
        for path in paths:
            parts[numbers[_file_key(path)]][place].append(path)
    return parts


def _file_key(path: str | Path) -> str:
    return os.fspath(path).rpartition("/")[2].partition("_")[0]


@contextlib.contextmanager
def without_garbage_collection() -> Iterator[None]:
    """Switch Python's cyclic garbage collector off: indexing makes no cycles, and searching for them takes 5 % of the time."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


def _open_file(path: str | Path) -> tuple[int, os.stat_result]:
    """Return a descriptor and the stat() of the regular file ``path``; Error for anything else.

    A link that came with the packages of others could lead to any file of this machine, and that would be published.
    """
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)  # a pipe would wait for a writer
    except OSError as problem:
        defect = "a symbolic link: expected a regular file" if problem.errno == errno.ELOOP else problem.strerror
        raise Error(f"{path}: {defect}") from None
    status = os.fstat(fd)
    if stat.S_ISREG(status.st_mode):
        return fd, status
    os.close(fd)
    raise Error(f"{path}: expected a regular file")


def load_file(path: str | Path) -> tuple[bytes | mmap.mmap, os.stat_result]:
    """Return the bytes of the regular file ``path`` (mapped if large) and its stat(); Error when it cannot be read, or is a link."""
    fd, status = _open_file(path)
    try:
        if status.st_size > _MAPPED:
            return mmap.mmap(fd, 0, access=mmap.ACCESS_READ), status
        data = os.read(fd, status.st_size + 1)
        while len(data) < status.st_size and (more := os.read(fd, status.st_size)):
            data += more
        return data, status
    except OSError as problem:
        raise Error(f"{path}: {problem.strerror}") from None
    finally:
        os.close(fd)


def pool_directory(component: str, source: str) -> str:
    """Return the pool directory of a source package, as Debian lays it out: ``pool/main/libx/libxyz``."""
    return f"pool/{component}/{source[:4] if source.startswith('lib') else source[0]}/{source}"


def _in_pool(origin: str, repository: str) -> str:
    """Return the path below the repository of a file that is in its pool already and stays there, else nothing.

    Raises Error for a name that an index cannot hold.
    """
    if not origin.startswith(f"{repository}pool/"):
        return ""
    path = origin[len(repository) :]
    if not own_stanzas.is_pool_path(path):
        raise Error(f"{origin!r}: expected a name of printable ASCII without spaces")
    return path


def find_pool_file(repository: Path, path: str) -> Path:
    """Return the file ``path`` of the pool; Error when the path could lead out of the pool."""
    if not own_stanzas.is_pool_path(path):
        raise Error(f"{repository}: {path!r}: expected a path below pool/")
    return files.path_below(repository, path)


def load_published_file(path: str | Path, digest: str) -> tuple[bytes | mmap.mmap, os.stat_result]:
    """Return content and stat() of a file of the pool, like load_file(); raises Error unless its SHA256 is ``digest``."""
    content, status = load_file(path)
    if sha256(content).hexdigest() != digest:
        raise Error(f"{path}: not the file that was published: SHA256 differs", hint="put the file back")
    return content, status


def read_deb(
    origin: str, repository: str, component: str, *, contents: bool = True, accepted: Collection[str] = ()
) -> IncomingPackage:
    """Read a .deb and return its index entry. Raises Error naming the file and the defect.

    ``repository`` is the absolute path of the repository with a slash at the end. Without ``contents`` the paths that
    the package installs and its changelog are not read, which saves nearly all the work. ``accepted``: see parse_deb_control().
    """
    archive, status = load_file(origin)
    digest = sha256(archive).hexdigest()
    control_span, data_span = deb.find_members(archive, origin)
    parsed = deb.read_control_files(archive, control_span, origin) if contents else {}
    text = parsed[b"control"] if contents else deb.read_control(archive, control_span, origin)
    entry = control.parse_deb_control(text, origin, accepted)
    paths: list[bytes] = []
    changes = b""
    if contents:
        places = changelog.find_places(entry.package)
        paths, texts = deb.read_installed_files(archive, data_span, origin, places)
        control_files.check_control_files(parsed, paths, origin)
        changes = changelog.format_entry(
            entry.package, entry.version, [texts[place] for place in places if place in texts]
        )
    path = _in_pool(origin, repository)
    if not path:
        name = b"%s_%s_%s.deb" % (entry.package, entry.version.rpartition(b":")[2], entry.architecture)
        path = f"{pool_directory(component, entry.source.decode())}/{name.decode()}"
    return IncomingPackage(
        (entry.package, entry.version, entry.architecture),
        control.format_packages_stanza(entry, path, status.st_size, digest),
        entry.translation,
        changes,
        entry.section,
        paths,
        (IncomingFile(origin, path, note_file(status, digest)),),
    )


def read_dsc(origin: str, repository: str, component: str, architectures: Sequence[str] = ()) -> IncomingPackage:
    """Read a .dsc, the files that it names and the .buildinfo of its builds, and return its index entry.

    They lie beside it, or in the pool already. Raises Error when a file differs from the .dsc.
    """
    text, status = load_file(origin)
    entry = dsc.parse_dsc(bytes(text), origin)
    digest = sha256(text).hexdigest()
    upstream = entry.version.rpartition(b":")[2].decode()
    proper = pool_directory(component, entry.package.decode())
    path = _in_pool(origin, repository) or f"{proper}/{entry.package.decode()}_{upstream}.dsc"
    incoming = [IncomingFile(origin, path, note_file(status, digest))]
    directory, _, name = path.rpartition("/")
    source_files = [dsc.SourceFile(name, len(text), digest, _md5(text))]
    parts = [(_find_part(origin, repository, proper, file.name), file) for file in entry.files]
    parts += _find_buildinfos(origin, f"{repository}{proper}", entry, architectures)
    for part, file in parts:
        data, status = load_file(part)
        if len(data) != file.size or sha256(data).hexdigest() != file.sha256:
            raise Error(f"{part}: size or SHA256 differs from {Path(origin).name}")
        incoming.append(IncomingFile(part, f"{directory}/{file.name}", note_file(status, file.sha256)))
        source_files.append(file._replace(md5=_md5(data)))
    stanza = dsc.format_sources_stanza(entry._replace(files=tuple(source_files)), directory, origin)
    return IncomingPackage((entry.package, entry.version, b"source"), stanza, b"", b"", b"", [], tuple(incoming))


def _find_part(origin: str, repository: str, proper: str, name: str) -> str:
    """Return the file ``name`` of a source: beside its .dsc ``origin``, or the upstream tarball of an earlier revision in the pool.

    That is in the directory ``proper``, or in the one of another component. Raises Error if there is none.
    """
    beside = str(Path(origin).with_name(name))
    if os.path.exists(beside):  # noqa: PTH110 - strings all over
        # uscan(1) makes the upstream tarball a link to a file beside it; load_file() refuses any other link.
        target = Path(beside).resolve()
        return str(target) if target.parent == Path(origin).parent.resolve() else beside
    _, _, place = proper.split("/", 2)
    published = [Path(repository, proper, name), *sorted(Path(repository).glob(f"pool/*/{place}/{name}"))]
    for path in filter(Path.exists, published):
        return str(path)
    raise Error(f"{beside}: No such file or directory", hint=f"put it beside {Path(origin).name}, which names it")


def _md5(data: bytes | mmap.mmap) -> str:
    return md5(data, usedforsecurity=False).hexdigest()


def _find_buildinfos(
    origin: str, published: str, source: dsc.SourceEntry, architectures: Sequence[str]
) -> Iterator[tuple[str, dsc.SourceFile]]:
    """Yield the .buildinfo of the build of the .dsc ``origin``, whose entry is ``source``, on each architecture, by dpkg's name for it.

    The one that was ``published`` first stays: equal packages may be built with other versions of their tools. Raises Error for a
    new one that is not of that build.
    """
    upstream = source.version.rpartition(b":")[2].decode()
    for architecture in (*architectures, "all"):
        name = f"{source.package.decode()}_{upstream}_{architecture}.buildinfo"
        for directory in (published, origin.rpartition("/")[0]):
            path = f"{directory}/{name}"
            if os.path.lexists(path):
                content, _ = load_file(path)
                if directory != published:
                    dsc.check_buildinfo(bytes(content), path, source, architecture)
                yield path, dsc.SourceFile(name, len(content), sha256(content).hexdigest())
                break


def read_incoming_package(
    origin: str, repository: str, component: str, architectures: Sequence[str], accepted: Collection[str] = ()
) -> IncomingPackage:
    """Read a .deb or a .dsc and return its index entry; Error for other files and other architectures.

    ``accepted``: see control.parse_deb_control().
    """
    if origin.endswith(".dsc"):
        return _check_paths(read_dsc(origin, repository, component, architectures))
    if not origin.endswith((".deb", ".ddeb", ".udeb")):  # the control file tells which of them it is
        raise Error(f"{origin}: expected a .deb or a .dsc")
    package = read_deb(origin, repository, component, accepted=accepted)
    architecture = package.identity[2].decode()
    if architecture != "all" and architecture not in architectures:
        raise Error(
            f"{origin}: architecture {architecture}: expected all or {', '.join(architectures)}",
            hint=f"add '{architecture}' at the end of 'architectures' of [repository], or of its [[suite]], in openssi.toml",
        )
    return _check_paths(package)


def _check_paths(package: IncomingPackage) -> IncomingPackage:
    """Return ``package``; Error if one of its files cannot have its path in the pool."""
    for file in package.incoming:
        if len(file.path) > _LONGEST_NAME and (size := max(map(len, file.path.split("/")))) > _LONGEST_NAME:
            raise Error(
                f"{file.origin}: {size} bytes in the pool: too many for a file name, our limit is {_LONGEST_NAME}"
            )
    return package


def read_incoming_packages(
    origins: Sequence[str], repository: str, settings: RepositorySettings
) -> tuple[list[IncomingPackage], list[Error]]:
    """Read ``origins`` by read_incoming_package(); return the packages and the errors, each in order; ``settings`` are of their component."""

    def read(origin: str) -> IncomingPackage | Error:
        try:
            return read_incoming_package(
                origin, repository, settings.component, settings.architectures, settings.accepted
            )
        except Error as problem:
            return problem

    results = map_in_workers(read, origins)
    faults = [result for result in results if isinstance(result, Error)]
    return [result for result in results if not isinstance(result, Error)], faults


def temporary_path(target: Path) -> Path:
    """Return the name under which copy_into_pool() writes ``target`` before it renames it."""
    return target.with_name(f".{target.name}.new")


def copy_into_pool(repository: Path, file: IncomingFile) -> FileNote:
    """Copy a file to its place in the pool, durably and atomically, and return the note on the copy."""
    target = find_pool_file(repository, file.path)
    target.parent.mkdir(parents=True, exist_ok=True)
    new = temporary_path(target)
    try:
        new.unlink(missing_ok=True)
        with os.fdopen(_open_file(file.origin)[0], "rb") as source, new.open("xb") as copy:
            shutil.copyfileobj(source, copy, 1 << 20)
            copy.flush()
            os.fchmod(copy.fileno(), 0o644)
            os.fsync(copy.fileno())
        data, status = load_file(new)
        if sha256(data).hexdigest() != file.note.sha256:
            raise Error(f"{file.origin}: changed while it was read")
        new.replace(target)
        files.sync_directory(target.parent)
    finally:
        new.unlink(missing_ok=True)
    return note_file(status, file.note.sha256)
