"""Where a service writes on the shared root: instances on several nodes would destroy each other's files there."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.state import unit_files
from openssi.cluster.state.open_files import STATE_TOPS, OpenFile
from openssi.core import run
from openssi.core.files import read_text_or_empty

_DECLARED = {"StateDirectory": "/var/lib", "LogsDirectory": "/var/log", "CacheDirectory": "/var/cache"}
_TRUE = ("1", "yes", "true", "on")
_LINKS = 8  # that are followed
# Many programs, or the cluster as a whole, have their files in these.
_COMMON = {
    "/", "/home", "/media", "/mnt", "/opt", "/root", "/srv", "/var", "/var/backups", "/var/local", "/var/mail", "/var/www",
    *STATE_TOPS, *(f"{top}/private" for top in STATE_TOPS), "/var/lib/misc",
}  # fmt: skip
# Nothing at or below these is one service's state. A service may rewrite its configuration, but the administrator wants one.
_NEVER = (
    "/etc", "/home", "/tmp", "/var/run", "/var/lock", "/var/log/journal", "/var/log/wtmp", "/var/log/btmp", "/var/log/lastlog",  # noqa: S108
    "/var/spool/cron", *(f"{top}/{name}" for top in STATE_TOPS for name in ("apt", "debconf", "dpkg", "openssi")),
)  # fmt: skip


def find_shared_state(root: Path, unit: str, open_files: Iterable[OpenFile] = ()) -> list[Path]:
    """Return the places, absolute and sorted, that ``unit`` writes to and all nodes share; none lies in another.

    They are those that its unit file declares, those of its package, and those of ``open_files``. One that systemd is to create
    need not exist yet.
    """
    service = unit_files.find_service(root, unit)
    settings = unit_files.read_unit_settings(root, service)
    declared = set(_list_declared(settings))
    others = set(_list_writable(root, settings))
    if settings or unit_files.find_unit_file(root, service):
        # Beside the directory of an instance lie those of the others.
        parents = {parent for path in declared if "@" in service for parent in path.parents}
        others |= set(_list_of_package(root, service, settings)) - parents
    others |= {_widen(root, Path(file.path)) for file in open_files if file.unit == service}
    places = {_follow(root, path) for path in declared | {path for path in others if _exists(root, path)}}
    places = {path for path in places if _is_own_place(path) and cdsl.is_shared_path(root, path)}
    return sorted(path for path in places if not any(parent in places for parent in path.parents))


def list_declared_directories(root: Path, unit: str) -> list[Path]:
    """Return the directories that systemd makes for ``unit``, such as its StateDirectory."""
    return list(_list_declared(unit_files.read_unit_settings(root, unit_files.find_service(root, unit))))


def _exists(root: Path, path: Path) -> bool:
    return os.path.lexists(root / path.relative_to("/"))


def _list_declared(settings: dict[str, list[str]]) -> Iterator[Path]:
    is_dynamic = (settings.get("DynamicUser") or [""])[-1].lower() in _TRUE
    for key, top in _DECLARED.items():
        for word in settings.get(key, []):
            # With the name of the node it is the node's own already; systemd ignores an absolute one.
            if "%" not in word and not word.startswith("/"):
                yield Path(top, "private" if is_dynamic else "", word.partition(":")[0])


def _list_writable(root: Path, settings: dict[str, list[str]]) -> Iterator[Path]:
    words = [word.lstrip("-+") for key in ("ReadWritePaths", "ReadWriteDirectories") for word in settings.get(key, [])]
    yield from (Path(os.path.normpath(word)) for word in words if word.startswith("/"))
    accounts = (line.split(":") for line in read_text_or_empty(root / "etc/passwd").splitlines())
    homes = (Path(row[5]) for row in accounts if len(row) > 5 and [row[0]] == settings.get("User", [])[-1:])
    yield from (home for home in homes if any(map(home.is_relative_to, STATE_TOPS)))


def _list_of_package(root: Path, service: str, settings: dict[str, list[str]]) -> Iterator[Path]:
    """Yield the directories that the package of ``service`` ships or may have made, by their usual names."""
    names = {service.partition("@")[0].removesuffix(".service"), *settings.get("User", [])[-1:]}
    file = unit_files.find_unit_file(root, service)
    if file and (root / "var/lib/dpkg/info").is_dir():
        query = ["dpkg-query", f"--admindir={root}/var/lib/dpkg"]
        owners = run.run_status([*query, "--search", f"*/{file.parent.name}/{file.name}"])[1].decode(errors="replace")
        for package in (line.partition(": ")[0] for line in owners.splitlines() if " " not in line.partition(": ")[0]):
            if package.startswith("systemd"):  # its many units have little to do with each other
                continue
            names |= {package.partition(":")[0], run.output([*query, "-Wf", "${source:Package}", package]).decode()}
            shipped = map(Path, os.fsdecode(run.output([*query, "--listfiles", package])).splitlines())
            names |= {path.name for path in shipped if str(path.parent) in STATE_TOPS}
    yield from (Path(top, name) for top in STATE_TOPS for name in names if name)


def _widen(root: Path, path: Path) -> Path:
    """Return the directory of an open file, unless that is common: its writer, or logrotate, makes others beside it."""
    return path if (root / path.relative_to("/")).is_dir() or str(path.parent) in _COMMON else path.parent


def _follow(root: Path, path: Path) -> Path:
    """Return where ``path`` leads if it is a link, such as that of a DynamicUser=; a CDSL leads to /cluster/self."""
    for _ in range(_LINKS):
        if (place := root / path.relative_to("/")).is_symlink():
            path = Path(os.path.normpath(path.parent / place.readlink()))
    return path


def _is_own_place(path: Path) -> bool:
    return str(path) not in _COMMON and not any(map(path.is_relative_to, _NEVER))


def list_collisions(open_files: Iterable[OpenFile]) -> dict[tuple[str, str], list[int]]:
    """Return the nodes by unit and path, for each path that one service writes from several."""
    writers: dict[tuple[str, str], set[int]] = {}
    for file in open_files:
        writers.setdefault((file.unit, file.path), set()).add(file.node)
    return {key: sorted(nodes) for key, nodes in sorted(writers.items()) if len(nodes) > 1}
