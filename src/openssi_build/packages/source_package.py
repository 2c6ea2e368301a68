"""The source package openssi and its binary packages, built in a clean chroot from the files that git tracks."""

from __future__ import annotations

import email.utils
import hashlib
import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from debian.changelog import Changelog
from debian.deb822 import Deb822

from openssi.core.errors import CommandError, Error
from openssi.core.run import output
from openssi_build.cache import make_once_checked
from openssi_build.packages import buildinfo
from openssi_build.packages.building import BUILD_ID, BUILD_TOOLS, find_unused_id, parse_build_dependencies
from openssi_build.packages.copyright import check_copyright
from openssi_build.project import Project
from openssi_build.sources import read_packed_modes
from openssi_build.upstream import chroot

# Part of the key of every cached build: raise it when build_source_package() makes something else of the same tree.
_RECIPE = 3
_BUILD_TIMEOUT = 1800
# Not part of the source package: the toolchain, its documents and its tests. Names that start with a dot are left out too.
_NOT_SHIPPED = (
    "kernels/", "packaging/", "src/openssi_build/", "tests/",
    "CONTRIBUTING.md", "RELEASING.md", "docs/dev/", "inv", "openssi.toml", "pyproject.toml", "requirements.lock", "tasks.py",
)  # fmt: skip
_MAKE_STOPS = re.compile(r"make(?:\[\d+\])?: \*\*\* ")


@dataclass(frozen=True)
class SourceVersion:
    """The newest entry of debian/changelog: ``upstream`` is the version without the revision, ``epoch`` its date."""

    source: str
    version: str
    upstream: str
    epoch: int


@dataclass(frozen=True)
class Surroundings:
    """The place, user, time and settings of a build; none of them may show in the packages."""

    directory: str = "/build"
    umask: str = "022"
    locale: str = "C.UTF-8"
    timezone: str = "UTC"
    user: int = BUILD_ID  # or the next lower number that is unused on this machine
    jobs: int = 2
    clock: str = ""  # for faketime, such as "+400 days"; empty: the time it is


def read_source_version(root: Path) -> SourceVersion:
    """Return the version of the newest entry of ``debian/changelog`` below ``root``; raises Error if it has no date."""
    with (root / "debian/changelog").open(encoding="utf-8") as stream:
        entry = Changelog(stream, max_blocks=1)
    date = email.utils.parsedate_tz(entry.date)
    if date is None:
        raise Error(f"{root}/debian/changelog: the newest entry has no date", hint="end it as the others; see date -R")
    return SourceVersion(entry.package, str(entry.version), entry.upstream_version, email.utils.mktime_tz(date))


def make_build_chroot(project: Project) -> Path:
    """Return the tarball of the chroot that has the build dependencies of the checkout."""
    with (project.sources / "debian/control").open(encoding="utf-8") as stream:
        relations = str(Deb822(stream)["Build-Depends"])
    return project.chroot_base([*BUILD_TOOLS, *parse_build_dependencies(relations, project.architecture)])


def list_checkout_files(root: Path, *options: str) -> list[str]:
    """Return the files below ``root`` that ``git ls-files`` lists with ``options``; raises Error outside a checkout."""
    try:
        listing = output(["git", "ls-files", "-z", *options], cwd=root)
    except CommandError as problem:
        raise Error(f"{root}: not a git checkout: {problem}", hint="git clone makes one") from None
    return [os.fsdecode(name) for name in listing.split(b"\0") if name]


def list_shipped_files(root: Path) -> list[str]:
    """Return the tracked files below ``root`` that go into the source package, sorted."""
    names = read_packed_modes(root) or list_checkout_files(root, "--cached")
    return sorted(name for name in names if not name.startswith((".", *_NOT_SHIPPED)) and os.path.lexists(root / name))


def _read_shipped_files(root: Path) -> Iterator[tuple[str, str, bytes]]:
    """Yield name, mode in the source package (``l`` for a link) and content of each of its files."""
    packed = read_packed_modes(root)
    for name in list_shipped_files(root):
        path = root / name
        if path.is_symlink():
            yield name, "l", os.fsencode(path.readlink())
        else:
            yield name, packed.get(name) or ("755" if path.stat().st_mode & 0o100 else "644"), path.read_bytes()


def hash_build_inputs(root: Path, generated: Mapping[str, bytes], base: str, surroundings: Surroundings) -> str:
    """Return the cache key of a build: equal for equal files and an equal chroot."""
    digest = hashlib.sha256(json.dumps([_RECIPE, base, surroundings.__dict__]).encode())
    entries = _read_shipped_files(root)
    for name, mode, content in [*entries, *((name, "644", content) for name, content in sorted(generated.items()))]:
        digest.update(f"{name}\0{mode}\0{len(content)}\0".encode())
        digest.update(content)
    return digest.hexdigest()[:24]


def export_tree(root: Path, directory: Path, generated: Mapping[str, bytes], epoch: int) -> None:
    """Write the tree of the source package to ``directory``, which must not exist: modes 755 and 644, times ``epoch``."""
    for name, mode, content in _read_shipped_files(root):
        _put(directory / name, mode, content)
    for name, content in generated.items():
        _put(directory / name, "644", content)
    for path in [directory, *directory.rglob("*")]:
        if path.is_dir() and not path.is_symlink():
            path.chmod(0o755)
        os.utime(path, (epoch, epoch), follow_symlinks=False)


def _put(path: Path, mode: str, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    if mode == "l":
        path.symlink_to(os.fsdecode(content))
    else:
        path.write_bytes(content)
        path.chmod(int(mode, 8))


def build_source_package(
    project: Project, generated: Mapping[str, bytes], log: Path, *, surroundings: Surroundings | None = None
) -> list[Path]:
    """Return the source package's files and the .debs of the checkout, sorted, in the cache.

    ``generated`` holds the files that are not in git, by path. An unchanged tree is not built again.
    Raises Error naming the failure and ``log``, or the fault of debian/copyright.
    """
    surroundings = surroundings or Surroundings()
    root, base = project.sources, make_build_chroot(project)
    results = project.cache / "builds" / f"openssi-{hash_build_inputs(root, generated, base.name, surroundings)}"
    make_once_checked(
        results, lambda directory: _build(root, base, generated, surroundings, log, directory), project.say
    )
    return sorted(path for path in results.iterdir() if path.suffix in (".deb", ".dsc", ".xz"))


def _build(
    root: Path, base: Path, generated: Mapping[str, bytes], surroundings: Surroundings, log: Path, results: Path
) -> None:
    check_copyright(root, [*list_shipped_files(root), *generated])
    version = read_source_version(root)
    top = f"{version.source}-{version.upstream}"
    log.parent.mkdir(parents=True, exist_ok=True)
    log.unlink(missing_ok=True)
    results.mkdir()
    with chroot.Chroot(base) as session:
        place = session.path / surroundings.directory.lstrip("/")
        export_tree(root, place / top, generated, version.epoch)
        user = find_unused_id(surroundings.user)
        owner = f"{user}:{user}"
        session.run(["chown", "--recursive", "--no-dereference", owner, surroundings.directory])
        argv, env = build_command(version, surroundings)
        _make_locale(session, surroundings.locale)
        try:
            session.run(argv, cwd=surroundings.directory, env=env, user=owner, log_to=log, timeout=_BUILD_TIMEOUT)
        except CommandError as problem:
            raise Error(
                f"{version.source} {version.version}: does not build: {find_failure_reason(log)}", hint=f"see {log}"
            ) from problem
        for path in sorted(place.iterdir()):
            if path.is_file():
                session.copy_out(f"{surroundings.directory}/{path.name}", results)
    for path in results.glob(f"*{buildinfo.SUFFIX}"):
        buildinfo.settle_buildinfo(path)


def _make_locale(session: chroot.Chroot, locale: str) -> None:
    """Make ``locale`` in the chroot: a name that the C library does not know is silently taken for C."""
    language, _, charmap = locale.partition(".")
    if language != "C":
        session.run(["localedef", f"--inputfile={language}", f"--charmap={charmap}", locale], timeout=300)
    env = {"LC_ALL": locale}
    if session.output(["locale", "charmap"], env=env).decode().strip() != charmap:
        raise Error(f"{locale}: the chroot has no such locale")


def find_failure_reason(log: Path) -> str:
    """Return the line of a build log that explains the failure: the first error, or the last lines before make stopped."""
    lines = [line.strip() for line in log.read_text("utf-8", "replace").splitlines()] or ["no output"]
    stop = next((at for at, line in enumerate(lines) if _MAKE_STOPS.match(line)), len(lines) - 1)
    errors = [line for line in lines[:stop] if "error:" in line.lower()]
    return errors[0] if errors else "; ".join(lines[max(0, stop - 1) : stop + 1])


def build_command(version: SourceVersion, surroundings: Surroundings) -> tuple[Sequence[str], dict[str, str]]:
    """Return the command, run in the directory that holds the exported tree, and its environment.

    The first tarball is packed there too, by the suite's own tar and xz, so that it does not depend on the host.
    """
    top = f"{version.source}-{version.upstream}"
    script = f"""set -eu
umask {surroundings.umask}
tar --create --sort=name --format=gnu --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX \\
    --mtime=@{version.epoch} --exclude={top}/debian {top} | xz >{version.source}_{version.upstream}.orig.tar.xz
cd {top}
exec dpkg-buildpackage --build=full --no-sign
"""
    clock = ["faketime", "-f", surroundings.clock] if surroundings.clock else []
    environment = {
        "HOME": surroundings.directory,
        "LC_ALL": surroundings.locale,
        "TZ": surroundings.timezone,
        "SOURCE_DATE_EPOCH": str(version.epoch),
        "DEB_BUILD_OPTIONS": f"parallel={surroundings.jobs}",
        "NO_FAKE_STAT": "1",  # to faketime: a wrong clock does not change when a package's files were made
    }
    return [*clock, "sh", "-c", script], environment
