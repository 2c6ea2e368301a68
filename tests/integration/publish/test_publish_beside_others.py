"""`inv publish` to a place where others keep files, too: it touches nothing but its own, whatever they have put in its way."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.published_files import add_with_page, bring, contents, place
from support.repository.publishing import (
    End,
    SignedRepository,
)
from support.tools import exhaustive_except

from openssi.core.errors import Error
from openssi_build.publish import tree
from openssi_build.publish.publisher import OWN, STATE, publish_tree
from openssi_build.publish.targets.base import LARGEST_RECORD, LOCK, Advance, Target
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.publish.tree import TreeItem

pytestmark = pytest.mark.integration
DIRECTORIES = exhaustive_except(["directory", "ssh"], "directory")

FOREIGN = {
    "blog/post.html": b"x",
    "dump.sql": b"x",
    "dists/other/Release": b"x",
    "pool/main/o/other/other_1.0_amd64.deb": b"x",
    "pool/main/p/probe/notes": b"x",
    "snapshots/1/notes": b"x",
    "snapshots/99/InRelease": b"x",
    "dists/trixie/main/binary-amd64/by-hash/SHA256/notes": b"x",
    "dists/trixie/.InRelease.original": b"x",
}
HIDDEN = {".index.html.original": b"x", "blog/.draft": b"x", "pool/main/p/probe/.other.deb.new": b"x"}


def test_files_of_others_are_named_and_left(end: End, site: SignedRepository) -> None:
    site.settings = replace(site.settings, keep=1, by_hash_generations=3, snapshots=1, valid_for_days=1)
    place(end, FOREIGN | HIDDEN)
    empty = {"empty": b"directory"} if end.directory() else {}
    for path in empty:
        (end.directory() / path).mkdir()  # type: ignore[operator]
    add_with_page(site, "probe", "1.0")
    would = bring(site, end, dry_run=True)
    assert would.foreign == sorted(FOREIGN)
    assert contents(end) == FOREIGN | HIDDEN | empty
    first = bring(site, end)
    assert (first.foreign, first.changed) == (sorted(FOREIGN), set())
    add_with_page(site, "probe", "2.0")
    (site.repo / "pool/main/p/probe/probe_1.0_amd64.deb").unlink()
    now = time.time()
    second = bring(site, end, now=lambda: now)
    assert "index.html" in second.changed
    assert "pool/main/p/probe/probe_1.0_amd64.deb" in second.doomed
    last = bring(site, end, now=lambda: now + 40 * 86400)
    assert last.deleted == second.doomed
    after = contents(end)
    assert FOREIGN.items() | HIDDEN.items() | empty.items() <= after.items()
    assert after.keys() - FOREIGN.keys() - HIDDEN.keys() - empty.keys() == tree.read_tree(
        site.repo, links=end.directory() is not None
    ).keys() | {STATE, OWN}


def test_a_date_there_is_printed_without_its_control_characters(end: End, site: SignedRepository) -> None:
    site.add("probe", "1.0")
    place(end, {"InRelease": b"Date: \x1b[31mnow\n"})
    with pytest.raises(Error, match="a repository of an unknown date that"):
        bring(site, end)


@pytest.mark.parametrize("path", ["index.html", "pool", "snapshots/1", "dists/trixie/InRelease"])
def test_a_file_of_others_in_the_way_is_an_error_before_anything_is_written(
    path: str, end: End, site: SignedRepository
) -> None:
    add_with_page(site, "probe", "1.0")
    place(end, {path: b"theirs"})
    if path.endswith("InRelease"):
        with pytest.raises(Error, match="does not descend"):
            bring(site, end)
    elif path != "index.html" and not end.directory():
        bring(site, end)  # object storage has no directories: nothing is in the way
        assert contents(end)[path] == b"theirs"
        return
    else:
        message = rf"not put there by inv publish, and in the way: {path} \(move it away"
        for dry_run in (True, False):
            with pytest.raises(Error, match=message):
                bring(site, end, dry_run=dry_run)
    assert contents(end) == {path: b"theirs"}


@pytest.mark.parametrize("end", DIRECTORIES, indirect=True)
@pytest.mark.parametrize("kind", ["directory", "link", "link to a directory"])
def test_a_directory_or_a_link_of_others_in_the_way_is_an_error_too(
    kind: str, end: End, site: SignedRepository, tmp_path: Path
) -> None:
    add_with_page(site, "probe", "1.0")
    top, victim = end.directory(), tmp_path / "victim"
    assert top
    top.mkdir(exist_ok=True)
    victim.mkdir()
    if kind == "directory":
        (top / "index.html").mkdir()
    else:
        (top / ("index.html" if kind == "link" else "pool")).symlink_to(victim)
    before = contents(end)
    with pytest.raises(Error, match=r"in the way: (index.html|pool) \(move it away"):
        bring(site, end)
    assert contents(end) == before
    assert list(victim.iterdir()) == []


def test_a_file_that_others_put_beside_ours_later_is_theirs(end: End, site: SignedRepository) -> None:
    add_with_page(site, "probe", "1.0")
    bring(site, end)
    add_with_page(site, "probe", "2.0")
    theirs = {"pool/main/p/probe/probe_2.0_amd64.deb": bytes(len(b"x"))}
    place(end, theirs)
    before = contents(end)
    with pytest.raises(Error, match=r"in the way: pool/main/p/probe/probe_2\.0_amd64\.deb"):
        bring(site, end)
    assert contents(end) == before


def test_a_target_of_an_earlier_version_keeps_what_is_not_ours(end: End, site: SignedRepository) -> None:
    site.settings = replace(site.settings, keep=1, by_hash_generations=3, snapshots=5, valid_for_days=1)
    add_with_page(site, "probe", "1.0")
    add_with_page(site, "probe", "2.0")
    bring(site, end)
    gone = "pool/main/p/probe/probe_1.0_amd64.deb"
    place(end, FOREIGN)
    add_with_page(site, "probe", "3.0")
    (site.repo / gone).unlink()
    shutil.rmtree(site.repo / "snapshots/1")
    place(end, {(older := f"by-hash/SHA256/{'0' * 64}"): b"x"})
    with end.open() as target:
        dropped = [gone, older, *(path for path in target.listing() if path.startswith("snapshots/1/"))]
        target.delete([OWN])
        target.write(STATE, json.dumps({"doomed": dict.fromkeys([*FOREIGN, *dropped], 0)}).encode())
    result = bring(site, end)
    assert result.foreign == sorted(FOREIGN)
    assert {"index.html", "dists/trixie/InRelease"} <= result.changed
    assert result.deleted == sorted({*dropped} - FOREIGN.keys())
    after = contents(end)
    assert FOREIGN.items() <= after.items()
    assert after.keys() - FOREIGN.keys() == tree.read_tree(site.repo, links=end.directory() is not None).keys() | {
        STATE,
        OWN,
    }
    again = bring(site, end)
    assert (again.uploads, again.foreign) == ([], sorted(FOREIGN))


class KilledError(Exception):
    """The publisher's end."""


class Mortal:
    """A target that goes on as another one until it has made ``steps`` changes; half of several files is one change."""

    def __init__(self, inner: Target, steps: int) -> None:
        self.inner = inner
        self.steps = steps

    def __getattr__(self, name: str) -> object:
        return getattr(self.inner, name)

    def _step(self) -> None:
        if self.steps == 0:
            raise KilledError
        self.steps -= 1

    def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        for half in (items[: len(items) // 2], items[len(items) // 2 :]):
            self._step()
            self.inner.put(half, advance)

    def replace(self, item: TreeItem, expected: bytes | None) -> None:
        self._step()
        self.inner.replace(item, expected)

    def write(self, path: str, content: bytes) -> None:
        self._step()
        self.inner.write(path, content)

    def delete(self, paths: Iterable[str]) -> None:
        names = list(paths)
        for half in (names[: len(names) // 2], names[len(names) // 2 :]):
            self._step()
            self.inner.delete(half)

    def remove_directories(self, paths: Sequence[str]) -> None:
        self._step()
        self.inner.remove_directories(paths)


@pytest.mark.exhaustive  # test_killed_operations.py kills a publisher at some points
@pytest.mark.parametrize("end", ["directory"], indirect=True)
def test_a_publisher_killed_at_any_point_leaves_no_file_of_its_own_unrecorded(
    end: End, site: SignedRepository, tmp_path: Path
) -> None:
    site.settings = replace(site.settings, keep=1, by_hash_generations=3, snapshots=1, valid_for_days=1)
    top, date = end.directory(), time.time()
    assert top
    place(end, FOREIGN)
    add_with_page(site, "probe", "1.0")
    shutil.copytree(site.repo, tmp_path / "first", symlinks=True)
    add_with_page(site, "probe", "2.0")
    add_with_page(site, "later", "1.0")
    (site.repo / "pool/main/p/probe/probe_1.0_amd64.deb").unlink()
    shutil.copytree(top, tmp_path / "empty")
    final = tree.read_tree(site.repo).keys() | {STATE, OWN}
    kills = 0
    while True:
        shutil.rmtree(top)
        shutil.copytree(tmp_path / "empty", top)
        steps = kills
        try:
            for repo, now in ((tmp_path / "first", date), (site.repo, date), (site.repo, date + 2 * 86400)):
                with end.open() as target:
                    mortal = Mortal(target, steps)
                    publish_tree(repo, mortal, site.settings, now=lambda now=now: now)  # type: ignore[arg-type,misc]
                steps = mortal.steps
        except KilledError:
            recorded = json.loads((top / OWN).read_bytes()) if (top / OWN).exists() else []
            own = contents(end).keys() - FOREIGN.keys() - {STATE, OWN}
            assert own <= set(recorded), f"killed after {kills} changes"
            with end.open() as target:
                for now in (date, date + 2 * 86400):
                    result = publish_tree(site.repo, target, site.settings, now=lambda now=now: now)  # type: ignore[misc]
                assert result.foreign == sorted(FOREIGN)
            assert contents(end).keys() - FOREIGN.keys() == final, f"killed after {kills} changes"
            kills += 1
        else:
            break
    assert kills > 30
    assert FOREIGN.items() <= contents(end).items()


@pytest.mark.parametrize("end", DIRECTORIES, indirect=True)
def test_a_forged_list_of_files_leads_nowhere_else(end: End, site: SignedRepository, tmp_path: Path) -> None:
    add_with_page(site, "probe", "1.0")
    bring(site, end)
    top, victim = end.directory(), tmp_path / "victim"
    assert top
    (victim / "sub").mkdir(parents=True)
    (victim / "file").write_bytes(b"x")
    (top / "link").symlink_to(victim)
    path = os.path.relpath(victim, top)
    others = {"blog/post.html": b"x", "db.dump": b"x"}
    place(end, others)
    forged = [
        *json.loads((top / OWN).read_bytes()),
        *others,
        "blog/",
        f"{path}/file",
        f"{path}/sub/",
        str(victim / "file"),
        "link/file",
    ]
    (top / OWN).write_text(json.dumps([*forged, "link/sub/", "link/"]))
    (top / STATE).write_text(json.dumps({"doomed": dict.fromkeys(forged, 0)}))
    for _ in range(2):
        assert others.keys() <= {*bring(site, end).foreign}
    assert others.items() <= contents(end).items()
    assert (victim / "file").read_bytes() == b"x"
    assert (victim / "sub").is_dir()
    (top / STATE).write_text('{"doomed": {"x": 1e999}}')
    bring(site, end)
    for damaged in ("{}", "[1]", "[" * 100_000, "x"):
        (top / OWN).write_text(damaged)
        with pytest.raises(Error, match=r"\.publish\.files: damaged \(remove it"):
            bring(site, end)
    os.truncate(top / OWN, LARGEST_RECORD + 1)
    with pytest.raises(Error, match=r"\.publish\.files: expected a file of at most 64 MiB"):
        bring(site, end)


@pytest.mark.parametrize("end", DIRECTORIES, indirect=True)
@pytest.mark.parametrize("name", [LOCK, f"{STATE}.new", f"{OWN}.new", f".{OWN}.publish", ".index.html.publish"])
def test_a_link_at_a_name_of_the_publisher_is_not_followed(
    name: str, end: End, site: SignedRepository, tmp_path: Path
) -> None:
    add_with_page(site, "probe", "1.0")
    top, victim = end.directory(), tmp_path / "victim"
    assert top
    top.mkdir(exist_ok=True)
    victim.write_bytes(b"x")
    (top / name).symlink_to(victim)
    if name == LOCK:
        with pytest.raises(Error, match=r"\.publish\.lock: (expected a file|Too many levels of symbolic links)"):
            bring(site, end)
    else:
        bring(site, end)
    assert victim.read_bytes() == b"x"


@pytest.mark.parametrize("end", DIRECTORIES, indirect=True)
def test_a_directory_that_becomes_a_link_leads_no_deletion_elsewhere(end: End, tmp_path: Path) -> None:
    top, victim = end.directory(), tmp_path / "victim"
    assert top
    place(end, {"file": b"x", "pool/a b/-file": b"x", "pool/a b/kept": b"x"})
    (victim / "sub").mkdir(parents=True)
    (victim / "file").write_bytes(b"x")
    (top / "pool/link").symlink_to(victim)
    (top / "pool/empty").mkdir()
    with end.open() as target:
        with pytest.raises(Error, match="pool/link"):
            target.delete(["pool/link/file"])
        target.remove_directories(["pool/link/sub", "pool/empty", "pool/a b"])
        target.delete(["file", "pool/a b/-file", "pool/absent/file", "absent"])
    assert (victim / "file").exists()
    assert (victim / "sub").is_dir()
    assert contents(end).keys() == {"pool/a b/kept", "pool/link"}
    assert not (top / "pool/empty").exists()


@pytest.mark.parametrize("end", ["ssh"], indirect=True)
def test_a_lock_that_becomes_a_link_while_a_publisher_waits_is_not_followed(end: End, tmp_path: Path) -> None:
    top, victim = end.directory(), tmp_path / "victim"
    assert top
    top.mkdir(exist_ok=True)
    victim.write_bytes(b"x")
    with (top / LOCK).open("w") as holder:
        fcntl.flock(holder, fcntl.LOCK_EX)

        def replace_lock(_: str) -> None:
            (top / LOCK).unlink()
            (top / LOCK).symlink_to(victim)
            fcntl.flock(holder, fcntl.LOCK_UN)

        with end.open() as target, pytest.raises(Error, match="replaced meanwhile"), target.lock(replace_lock):
            pass
    assert victim.read_bytes() == b"x"


@pytest.mark.parametrize("defect", ["missing", "longer", "other bytes"])
def test_a_pool_that_differs_from_its_signed_index_is_not_uploaded(defect: str, tmp_path: Path) -> None:
    site = SignedRepository(tmp_path / "ours")
    site.add("probe", "1.0")
    [package] = site.repo.glob("pool/**/probe_*.deb")
    content = package.read_bytes()
    package.unlink()
    if defect != "missing":
        package.write_bytes(content + b"?" if defect == "longer" else content[::-1])
    with (
        DirectoryTarget("www", tmp_path / "target", wait=60) as target,
        pytest.raises(Error, match=f"^{package}: .*signed"),
    ):
        publish_tree(site.repo, target, site.settings)
    assert not (tmp_path / "target/pool").exists()
