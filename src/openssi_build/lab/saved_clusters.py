"""Clusters that are installed once: saved in the cache by what they were made from, resumed, upgraded and pruned."""

from __future__ import annotations

import ast
import hashlib
import inspect
import json
import lzma
import os
import shutil
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

from debian.deb822 import Deb822

from openssi.core import files, qemu, run
from openssi.core.errors import Error
from openssi_build.client_files import KEYRING
from openssi_build.lab import guest_apt, guide, machines, saved_machines, walk
from openssi_build.lab.machines import Lab
from openssi_build.project import Project
from openssi_build.settings import DAY_S

_PACKAGES = "packages.json"
_OF_ONE_NAME = 2  # a change and its undoing
_UNUSED_S = 14 * DAY_S
_BUDGET = 12 * 10**9  # bytes; those of the long tests fit


@dataclass(frozen=True)
class ClusterRecipe:
    """How a cluster is made: ``install`` starts its machines, and ``made_from`` has all that decides it but the repository."""

    name: str
    made_from: Sequence[str]
    install: Callable[[], None]


def describe_code(code: ModuleType | Callable[..., object]) -> str:
    """Return a text that changes with what a module or a function at its top does, not with comments and layout."""
    return ast.dump(ast.parse(inspect.getsource(code)))


def describe_installation(project: Project, disk: Path) -> list[str]:
    """Return what every cluster on a copy of ``disk`` is made from: that very file, qemu, the guide, and the code that types it."""
    return [
        f"{disk} {disk.stat().st_mtime_ns}",
        run.output([project.platform.qemu, "--version"]).decode(),
        repr(qemu.qemu_command("", platform=project.platform)),
        repr(guide.parse_steps((project.sources / "docs/INSTALL.md").read_text())),
        *map(describe_code, (machines, walk)),
    ]


@dataclass(frozen=True)
class SavedClusters:
    """The saved clusters of ``cache``, for ``lab``; ``show`` is given the title of a step, and its seconds under KVM."""

    cache: Path
    lab: Lab
    say: Callable[[str], None] = print
    show: Callable[[str, float], AbstractContextManager[None]] = lambda *_: nullcontext()

    def start(self, recipe: ClusterRecipe, *, fresh: bool = False, upgrade: bool = False) -> None:
        """Let the cluster of ``recipe`` run in the lab: a copy of the saved one, or a ``fresh`` one, which is then saved.

        With ``upgrade`` the last one that differs only in our packages will do, and gets those of the lab's repository.
        One that cannot be resumed is removed, and installed again.
        """
        packages = read_packages(self.lab.repo)
        kernels = {name: digest for name, digest in packages.items() if name.startswith("linux-")}
        keyring = (self.lab.repo / Path(KEYRING).name).read_bytes().hex()
        family = _hash([recipe.made_from, kernels, keyring])
        place = self.cache / "lab/saved" / recipe.name / f"{family}-{_hash(packages)}"
        waiting = f"{recipe.name}: waiting for another process, which installs or copies this cluster"
        with files.lock_file(place.parent / ".lock", waiting=lambda _: self.say(waiting)):
            candidates = [place] if place.exists() or not upgrade else place.parent.glob(f"{family}-*")
            source = None if fresh else next(iter(_newest_first(*candidates)), None)
            if not (source and self._resume(source, packages)):
                recipe.install()
            elif source == place:
                return
            with self.show("saving the cluster", 3):
                self._save(place, packages)
            prune_clusters(place)

    def _resume(self, source: Path, packages: Mapping[str, str]) -> bool:
        """Resume ``source`` and bring it to ``packages``; return False, with an empty lab, if that fails."""
        is_whole = False
        try:
            old = _read_saved_packages(source)
            os.utime(source)
            with self.show("resuming the saved cluster", 2):
                saved_machines.resume_machines(self.lab, source)
            is_whole = True
            if changed := [name for name, digest in packages.items() if old.get(name) != digest]:
                with self.show(f"upgrading {', '.join(changed)}", 20):
                    guest_apt.upgrade_packages(self.lab, changed, self.say)
        except Error as problem:
            self.say(f"warning: {source}: {problem.message}; installing the cluster again")
            self.lab.reset()
            if not is_whole:  # after a broken package it serves for the next one
                shutil.rmtree(source, ignore_errors=True)
            return False
        return True

    def _save(self, place: Path, packages: Mapping[str, str]) -> None:
        draft = place.with_name(".new")
        shutil.rmtree(draft, ignore_errors=True)  # of a process that was killed
        draft.mkdir(mode=0o700)  # it has keys, and maybe the mirror's password
        try:
            saved_machines.save_machines(self.lab, draft)
            files.write_file(draft / _PACKAGES, json.dumps(packages, indent=1))
            shutil.rmtree(place, ignore_errors=True)
            draft.rename(place)
        finally:
            shutil.rmtree(draft, ignore_errors=True)


def read_packages(repo: Path) -> dict[str, str]:
    """Return the SHA256 of each package of the repository ``repo`` by name."""
    index = lzma.decompress((repo / "Packages.xz").read_bytes()).decode()
    return {stanza["Package"]: stanza["SHA256"] for stanza in Deb822.iter_paragraphs(index, use_apt_pkg=False)}


def _read_saved_packages(place: Path) -> dict[str, str]:
    try:
        return dict(json.loads((place / _PACKAGES).read_bytes()))
    except (OSError, ValueError, TypeError) as problem:
        raise Error(f"{_PACKAGES}: damaged: {problem}") from None


def _hash(content: object) -> str:
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:16]


def _newest_first(*places: Path) -> list[Path]:
    """Return those of ``places`` that exist, by their last use."""
    times = {}
    for place in places:
        with suppress(FileNotFoundError):
            times[place] = place.stat().st_mtime_ns
    return sorted(times, key=times.__getitem__, reverse=True)


def prune_clusters(newest: Path, *, budget: int = _BUDGET) -> None:
    """Remove saved clusters but ``newest``: beyond two of one name or ``budget`` bytes in all, or unused for two weeks."""
    others = set(newest.parent.parent.glob("*/[!.]*")) - {newest}
    names: list[str] = []
    total = 0
    for place in [newest, *_newest_first(*others)]:
        with suppress(FileNotFoundError):  # another process prunes, too
            size = sum(path.stat().st_size for path in place.iterdir())
            is_old = time.time() - place.stat().st_mtime > _UNUSED_S
            if place != newest and (is_old or names.count(place.parent.name) >= _OF_ONE_NAME or total + size > budget):
                shutil.rmtree(place)
            else:
                names.append(place.parent.name)
                total += size
