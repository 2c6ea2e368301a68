"""The format of a snapshot's record."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from openssi.core.errors import Error
from openssi_build.repository.snapshot_records import Snapshot, format_snapshot, parse_snapshot

SNAPSHOT = Snapshot(1, 100, 200, "", "", ("dists/trixie/", ""), {}, 0, 0, "0" * 64)


def parse_changed(*without: str, **values: object) -> Snapshot:
    document = {key: value for key, value in json.loads(format_snapshot(SNAPSHOT)).items() if key not in without}
    return parse_snapshot(json.dumps(document | values).encode(), 1, "record")


def test_a_record_without_a_number_that_names_its_changes_has_format_2() -> None:
    assert parse_changed("format", "toolchain") == replace(SNAPSHOT, format=2, toolchain="")


def test_only_another_release_may_add_keys_within_a_format() -> None:
    assert parse_changed(toolchain="99.0", novel=True) == replace(SNAPSHOT, toolchain="99.0")
    with pytest.raises(Error, match=r"^record: damaged: .*novel"):
        parse_changed(novel=True)


@pytest.mark.parametrize("number", [1, 0, "3", 2.0, True, None])
def test_a_format_that_no_release_writes_is_damage(number: object) -> None:
    with pytest.raises(Error, match=r"^record: damaged: format: expected 2"):
        parse_changed(format=number)


def test_a_record_that_has_lost_its_changes_is_not_taken_for_format_1() -> None:
    with pytest.raises(Error, match=r"^record: damaged: .*changes"):
        parse_changed("format", "toolchain", "changes")
