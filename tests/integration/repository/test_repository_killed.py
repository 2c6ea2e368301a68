"""A writer killed before each of its steps, one after the other: apt takes what is public, and the next writer goes on."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.repositories import AsApt, missing_images
from support.tools import needs

from openssi.core import run
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import apt_clients, loopback_web, published_tree, verifier

# Every run kills writers at some of their steps: test_killed_operations.py, test_repository_writers.py.
pytestmark = [pytest.mark.integration, pytest.mark.exhaustive]
TRIED = 12  # states that apt looks at


def tree(top: Path, *, hidden: bool = True) -> dict[str, bytes]:
    """Return the files below ``top`` but the lock and, unless ``hidden``, those that no client asks for."""
    contents: dict[str, bytes] = {}
    for directory, directories, names in os.walk(top):
        if (link := Path(directory, "current")).is_symlink() and "current" in directories:
            contents[str(link.relative_to(top))] = bytes(link.readlink())
        for name in names:
            path = Path(directory, name)
            parts = path.relative_to(top).parts
            if name != ".lock" and (hidden or not (parts[0] == "snapshots" or any(part[0] == "." for part in parts))):
                contents["/".join(parts)] = path.read_bytes()
    return contents


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory, root: Path) -> Path:
    """The states that tests/support/programs/killed_writer.py leaves."""
    needs("gpg", "gpgv")
    base = tmp_path_factory.mktemp("killed")
    EphemeralSigner(base / "gpg")
    steps = int(
        run.output([sys.executable, root / "tests/support/programs/killed_writer.py", base, base / "gpg"], timeout=900)
    )
    assert steps > 50
    assert len(list((base / "killed").iterdir())) == steps
    return base


def states(base: Path) -> list[Path]:
    return sorted((base / "killed").iterdir(), key=lambda path: int(path.name))


def test_apt_accepts_what_is_public_between_the_old_and_the_new(base: Path, cache: Path) -> None:
    keys = EphemeralSigner(base / "gpg").public_keys()
    ends = [base / "repo", base / "whole"]
    assert [verifier.check_tree(published_tree.DirectoryTree(end), "trixie", keys).faults for end in ends] == [[], []]
    whole = [tree(end, hidden=False) for end in ends]
    half = [state for state in states(base) if tree(state, hidden=False) not in whole]
    assert len(half) > TRIED
    with (
        chroot.Chroot(make_chroot_base(cache, "trixie")) as session,
        loopback_web.serve_directory(base / "killed") as uri,
    ):
        client = apt_clients.AptClient(session, debian=False)
        for state in half[:: len(half) // TRIED]:
            client.use(f"{uri}/{state.name}", "trixie", keys, deb_src=False)
            updated = client.update()
            assert (updated.code, updated.complaints) == (0, []), f"step {state.name}: {updated.text}"
            fetched = client.apt("install", "--yes", "--download-only", "one", "other")
            assert fetched.code == 0, f"step {state.name}: {fetched.text}"


def test_what_is_public_is_whole_at_every_step(base: Path) -> None:
    keys = EphemeralSigner(base / "gpg").public_keys()
    for state in states(base):
        assert verifier.check_tree(AsApt(state), "trixie", keys).faults == [], state.name
        assert missing_images(state, (state / "dists/trixie/InRelease").read_bytes()) == set(), state.name


def test_the_next_writer_makes_of_each_state_what_was_meant(base: Path) -> None:
    expected = tree(base / "whole")
    for state in states(base):
        made = tree(base / "resumed" / state.name)
        differing = [path for path in sorted(expected.keys() | made.keys()) if expected.get(path) != made.get(path)]
        assert differing == [], state.name
