"""The messages of a publish."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build.settings import SuiteSettings


def test_a_package_older_than_those_kept_is_named_with_the_way_to_have_it(tmp_path: Path) -> None:
    made = SmallRepository(tmp_path, keep=2)
    made.publish(made.deb("one", "1.2"), made.deb("one", "1.3"))
    old = made.deb("one", "1.1")
    for _ in range(2):  # each time: it is still not published
        lines: list[str] = []
        snapshot = replace(made.writer, say=lines.append).publish([old])
        assert not snapshot.new
        assert lines == [
            f"warning: {old}: one 1.1 amd64 is not published: 2 newer versions exist; "
            "raise 'keep' of [repository] in openssi.toml to publish it too"
        ]
    assert sorted(path.name for path in (made.repo / "pool").rglob("one_*.deb")) == [
        "one_1.2_amd64.deb",
        "one_1.3_amd64.deb",
    ]


def test_the_line_on_a_skipped_package_names_the_table_that_decides(tmp_path: Path) -> None:
    made = SmallRepository(tmp_path)
    made.settings = replace(made.settings, suite_tables=(SuiteSettings("testing", keep=1),))
    lines: list[str] = []
    packages = {"testing/main": [made.deb("one"), made.deb("one", "1.1")]}
    replace(made.writer, say=lines.append).publish((), others=packages)
    assert [line.partition("raise ")[2] for line in lines] == [
        "'keep' of [[suite]] testing in openssi.toml to publish it too"
    ]


def test_a_package_whose_name_is_not_known_is_refused_before_anything_is_written(tmp_path: Path) -> None:
    made = SmallRepository(tmp_path)
    made.settings = replace(made.settings, packages=("one",))
    made.publish(made.deb("one"))
    before = sorted(made.repo.rglob("*"))
    with pytest.raises(Error, match=r"bash_9.9_amd64.deb: package bash is not one of ours"):
        made.publish(made.deb("one", "1.1"), made.deb("bash", "9.9"))
    with pytest.raises(Error, match=r"package bash is not one of ours: .*; nor are dash, zsh \(to publish"):
        made.publish(made.deb("bash"), made.deb("dash"), made.deb("zsh"))
    assert sorted(made.repo.rglob("*")) == before


def test_every_package_that_is_refused_is_named(tmp_path: Path) -> None:
    made = SmallRepository(tmp_path)
    bad = [made.deb("Upper"), made.deb("one", architecture="m68k")]
    lines: list[str] = []
    with pytest.raises(Error, match=r"^2 packages are refused \(nothing was published\)$"):
        replace(made.writer, say=lines.append).publish([made.deb("one"), *bad])
    assert [line.split(": ")[:2] for line in lines] == [["refused", str(path)] for path in bad]
    assert not (made.repo / "snapshots").exists()


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        ({"origin": "Other"}, "dists/trixie/Release: Origin would change from 'OpenSSI' to 'Other'"),
        ({"label": "Other"}, "dists/trixie/Release: Label would change from 'OpenSSI' to 'Other'"),
        (
            {"suite_tables": (SuiteSettings("trixie", not_automatic=True),)},
            "NotAutomatic would change from '' to 'yes'",
        ),
    ],
)
def test_a_release_that_apt_refuses_until_its_user_accepts_the_change_needs_a_flag(
    change: dict[str, Any], fault: str, tmp_path: Path
) -> None:
    made = SmallRepository(tmp_path)
    made.publish(made.deb("one"))
    made.settings = replace(made.settings, **change)
    with pytest.raises(Error, match=f"{fault}: apt-get update .*inv renew --allow-releaseinfo-change"):
        made.publish(made.deb("two"))
    assert replace(made.writer, info_change=True).publish([made.deb("two")]).number == 2


def test_suite_and_description_change_without_a_flag(tmp_path: Path) -> None:
    made = SmallRepository(tmp_path)
    made.publish(made.deb("one"))
    made.settings = replace(made.settings, description="Other", suite_tables=(SuiteSettings("trixie", suite="stable"),))
    assert made.publish().number == 2
