"""The .buildinfo of a build is published beside its source: signed, kept and dropped with it."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.repository.repositories import DATE, SmallRepository

pytestmark = pytest.mark.integration
PATH = "pool/main/s/src/src_{}_amd64.buildinfo"


@pytest.fixture
def site(tmp_path: Path) -> SmallRepository:
    return SmallRepository(tmp_path, keep=1, snapshots=1, valid_for_days=1)


def test_the_signed_index_of_sources_names_it(site: SmallRepository) -> None:
    site.publish(site.source("src", "1.0-1", ["one"]))
    assert (site.repo / PATH.format("1.0-1")).read_text().endswith("\nVersion: 1.0-1\nBuild: 1\n")
    assert " src_1.0-1_amd64.buildinfo\n" in site.plain("dists/trixie/main/source/Sources")


def test_the_one_that_was_published_first_stays(site: SmallRepository) -> None:
    site.publish(site.deb("one"))
    first = site.publish(site.source("src", "1.0-1", ["one"]))
    assert site.publish(site.source("src", "1.0-1", ["one"])).number == first.number
    site.rollback(1)
    # The source is added again, by a machine whose compiler is newer.
    again = site.publish(site.source("src", "1.0-1", ["one"]))
    assert again.sources == 1
    assert (site.repo / PATH.format("1.0-1")).read_text().endswith("\nBuild: 1\n")


def test_it_goes_with_its_source(site: SmallRepository) -> None:
    for number in range(4):
        site.date = DATE + 40 * 86400 * number
        site.publish(site.source("src", f"{number}.0-1", ["one"]))
    assert [path.name for path in site.repo.glob("pool/**/*.buildinfo")] == ["src_3.0-1_amd64.buildinfo"]
