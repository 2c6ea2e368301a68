"""`inv pull` where there is nothing to pull, and over a repository that is damaged."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.repository.published_files import bring
from support.repository.publishing import End, SignedRepository

from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.publish.terminal import pull_from_target
from openssi_build.repository.snapshots import read_snapshots
from openssi_build.settings import PublishSettings, Settings, SigningSettings

pytestmark = pytest.mark.integration


def open_checkout(site: SignedRepository, *targets: PublishSettings) -> Project:
    """Return a checkout that has the public key of ``site``, and no repository."""
    settings = Settings(site.settings, SigningSettings(keyring=site.keyring), publish=targets)
    return Project(site.base / "checkout", site.base / "cache", settings)


def test_a_mistyped_directory_is_an_error_and_is_not_made(site: SignedRepository, tmp_path: Path) -> None:
    with pytest.raises(Error, match=r"/wwww/openssi: no such directory \(check the address"):
        pull_from_target(open_checkout(site), f"{tmp_path}/wwww/openssi")
    assert not (tmp_path / "wwww").exists()
    assert not (tmp_path / "checkout").exists()


def test_an_empty_directory_is_a_target_before_its_first_publish(
    site: SignedRepository, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "empty").mkdir()
    (tmp_path / "link").symlink_to("empty")
    for name in ("link", "empty"):
        pull_from_target(open_checkout(site), str(tmp_path / name))
        assert capsys.readouterr().out.endswith(f"{name}: nothing is published there yet\n")


def test_a_configured_target_need_not_exist_before_its_first_publish(
    site: SignedRepository, end: End, capsys: pytest.CaptureFixture[str]
) -> None:
    if top := end.directory():
        top.rmdir()
    pull_from_target(open_checkout(site, end.table), end.table.name)
    assert "nothing is published there yet" in capsys.readouterr().out
    assert not (top and top.exists())


@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize("end", ["directory"], indirect=True)
def test_a_damaged_record_is_restored_as_its_error_says(site: SignedRepository, end: End, number: int) -> None:
    site.add("probe", "1.0")
    site.add("probe", "2.0")
    bring(site, end)
    project = open_checkout(site)
    pull_from_target(project, end.table.to)
    (project.repo / f"snapshots/{number}/snapshot.json").write_text("{")
    with pytest.raises(Error, match=r"damaged: .* by inv pull"):
        read_snapshots(project.repo)
    pull_from_target(project, end.table.to)
    assert read_snapshots(project.repo) == read_snapshots(site.repo)
