"""Two runs with one SOURCE_DATE_EPOCH give the same bytes, signatures and all."""

from __future__ import annotations

import os
import time
from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.repositories import DATE, SmallRepository
from support.tools import needs

from openssi.core.errors import Error
from openssi_build.build import build_repository
from openssi_build.project import Project
from openssi_build.repository import web_page
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.settings import RepositorySettings, Settings, SigningSettings
from openssi_build.signing import signers

pytestmark = pytest.mark.integration


def files(top: Path) -> dict[str, tuple[int, bytes]]:
    """Return mode and content of each file, and of each link where it leads to; the lock is ignored."""
    return {
        path.relative_to(top).as_posix(): (
            path.lstat().st_mode,
            os.fsencode(path.readlink()) if path.is_symlink() else path.read_bytes() if path.is_file() else b"",
        )
        for path in top.rglob("*")
        if path.name != ".lock"
    }


def test_the_whole_tree_is_the_same_in_another_place_order_and_umask(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("gpg")
    made = SmallRepository(tmp_path)
    first = [made.deb("one"), made.deb("two", architecture="all"), made.deb("three", "1:2.0~rc1")]
    second = [made.deb("one", "2.0"), made.deb("four")]
    first.append(made.source("three", "2.0~rc1", ["three"]))
    settings = RepositorySettings(compress=("xz", "gz", "zst"), valid_for_days=36500, packages=("*",))
    trees = []
    for number, place in enumerate(("here", "some/where/else")):
        repo, cache = tmp_path / place / "repo", tmp_path / place / "cache"
        umask = os.umask(0o077 if number else 0o022)
        try:
            for date, new in ((DATE, first), (DATE + 86400, second)):
                monkeypatch.setenv("SOURCE_DATE_EPOCH", str(date))
                with signers.open_signer(SigningSettings(), tmp_path) as signer:
                    snapshot = RepositoryWriter(repo, settings, cache, signer).publish(new[:: -1 if number else 1])
                    web_page.write_web_page(repo, snapshot, settings, signer)
                assert snapshot.date == date
        finally:
            os.umask(umask)
        trees.append(files(repo))
    assert {name for name in trees[0] if name.endswith("InRelease")} > {"InRelease", "dists/trixie/InRelease"}
    one, other = trees
    assert sorted(one) == sorted(other)
    assert [name for name in one if one[name][1] != other[name][1]] == []
    assert [(name, oct(one[name][0]), oct(other[name][0])) for name in one if one[name][0] != other[name][0]] == []


@pytest.mark.parametrize(
    ("days", "defect"),
    [
        (-40, "half of them would be over"),
        (-29, "half of them would be over"),
        (2, "clients refuse a Release of the future"),
    ],
)
def test_a_release_has_a_date_that_serves_clients(
    days: int, defect: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = SmallRepository(tmp_path)
    monkeypatch.setattr(time, "time", lambda: DATE)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(DATE + days * 86400))  # CI may set it to the date of the commit
    with pytest.raises(Error, match=rf"^SOURCE_DATE_EPOCH is 2026-.* UTC: .*{defect} \(unset it"):
        RepositoryWriter(made.repo, made.settings, tmp_path / "cache", made.signer).publish([])
    with pytest.raises(Error, match=rf"^--date is 2026-.*{defect}"):
        build_repository(Project(tmp_path, tmp_path / "cache", Settings()), date=DATE + days * 86400)


def test_a_clock_that_is_behind_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made = SmallRepository(tmp_path)
    made.publish(made.deb("one"))
    made.date -= 2 * 86400
    monkeypatch.setattr(time, "time", lambda: made.date)
    lines: list[str] = []
    replace(made.writer, say=lines.append).publish([made.deb("two")])
    (line,) = lines
    assert line.startswith("warning: the public Release is of Mon, 21 Sep 2026 14:13:21 UTC, in the future: clients")
