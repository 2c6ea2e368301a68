"""The last lines of `inv publish`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.repositories import SmallRepository

from openssi_build.project import Project
from openssi_build.publish.terminal import publish_to_target
from openssi_build.repository.freshness import Allowed
from openssi_build.settings import Settings


@pytest.fixture(autouse=True)
def unsigned(monkeypatch: pytest.MonkeyPatch) -> None:
    """These repositories have no signature that a client could check."""
    monkeypatch.setattr("openssi_build.publish.terminal.check_target_clients", lambda *_: None)


def publish(base: Path, capsys: pytest.CaptureFixture[str], **settings: object) -> list[str]:
    site = SmallRepository(base / "out", **settings)
    replace(site.writer, pages=True).publish([site.deb("one")])
    project = Project(base, base / "cache", Settings(repository=site.settings))
    publish_to_target(project, str(base / "www"), development_key=True, allowed=Allowed(expired=True, future=True))
    return capsys.readouterr().out.partition("; deleted 0\n")[2].splitlines()


def test_the_day_of_expiry_and_a_disabled_source_are_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    disabled, expiry = publish(tmp_path, capsys)
    assert disabled.startswith("warning: the published openssi.sources is disabled")
    assert "set uri in [repository] of openssi.toml, then inv renew" in disabled
    assert expiry.startswith("its Release expires on 2026-10-21 14:13 UTC: before that, inv renew signs it again")


def test_neither_is_named_where_it_is_not_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert publish(tmp_path, capsys, uri="http://www.example.org/ssi", valid_for_days=0) == []
