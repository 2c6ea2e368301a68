"""The releases that tests/releases/named.toml names: their trees from git, and the repositories that their toolchains make."""

from __future__ import annotations

import hashlib
import os
import shutil
import sys
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from openssi.core import run
from openssi_build.cache import make_once
from openssi_build.packages.source_package import list_checkout_files, list_shipped_files, read_source_version
from openssi_build.signing.signers import read_development_key
from support.tools import ROOT

RECORDS = ROOT / "tests/releases"
NAMED = RECORDS / "named.toml"
_BUILD_S = 3 * 3600


@dataclass(frozen=True)
class NamedRelease:
    """A commit that sites may run; ``sources`` is what describe_sources() returned for it."""

    name: str  # its tag, or the commit's abbreviation
    commit: str
    sources: Mapping[str, Sequence[str]]


def read_named_releases() -> dict[str, NamedRelease]:
    """Return the releases by name, oldest first."""
    return {name: NamedRelease(name, **table) for name, table in tomllib.loads(NAMED.read_text()).items()}


def describe_sources(tree: Path) -> dict[str, tuple[str, str]]:
    """Return the version of each source package of ``tree``, for a derived one its revision, and a hash of its files."""
    sources = {"openssi": (read_source_version(tree).version, _hash_files(tree, list_shipped_files(tree)))}
    for recipe in sorted(tree.glob("packaging/derived/*/recipe.toml")):
        names = list_checkout_files(tree, "--cached", str(recipe.parent.relative_to(tree) / "*patch*"))
        sources[recipe.parent.name] = (str(tomllib.loads(recipe.read_text())["revision"]), _hash_files(tree, names))
    return sources


def _hash_files(tree: Path, names: Sequence[str]) -> str:
    digest = hashlib.sha256()
    for name in names:
        path = tree / name
        content = os.fsencode(path.readlink()) if path.is_symlink() else path.read_bytes()
        digest.update(f"{name}\0{path.lstat().st_mode & 0o170100}\0{len(content)}\0".encode() + content)
    return digest.hexdigest()[:32]


def export_commit(commit: str, tree: Path) -> None:
    """Make ``tree`` hold the files of ``commit``, with an index of git: a toolchain ships what that lists."""
    tree.mkdir()
    archive = run.output(["git", "archive", commit], cwd=ROOT)
    run.run(["tar", "--extract", "--no-same-owner", "--no-same-permissions", "--directory", tree], input=archive)
    for words in (["init", "--quiet"], ["add", "--all", "--force"]):
        run.run(["git", *words], cwd=tree)


def export_release(release: NamedRelease, cache: Path) -> Path:
    """Return the tree of ``release`` in ``cache``; skip the calling test if this clone lacks the commit, in CI fail."""
    tree = cache / "releases" / release.commit / "tree"
    if not tree.exists() and run.run_status(["git", "cat-file", "-e", release.commit], cwd=ROOT)[0] != 0:
        reason = f"this clone lacks the commit of release {release.name}: git fetch --unshallow"
        (pytest.fail if os.environ.get("CI") else pytest.skip)(reason)
    return make_once(tree, lambda draft: export_commit(release.commit, draft))


def build_release(release: NamedRelease, cache: Path) -> Path:
    """Return the repository that the toolchain of ``release`` makes of its own tree, signed by the key of ``built_repo``.

    It has a cache of its own: ten minutes and 1.5 GB the first time, then seconds.
    """
    tree = export_release(release, cache)
    own = tree.parent / "cache"
    read_development_key(cache / "trial")
    shutil.copytree(cache / "trial", own / "trial", dirs_exist_ok=True)
    argv: list[str | Path] = [sys.executable, "-B", ROOT / "tests/support/programs/release_repository.py", tree, own]
    printed = run.output(argv, cwd=tree, env={"PYTHONPATH": str(tree / "src")}, timeout=_BUILD_S)
    return Path(printed.decode().splitlines()[-1])
