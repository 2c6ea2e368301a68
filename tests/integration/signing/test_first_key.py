"""From the development key to the first real one, after a trial that a target has got."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.repositories import SmallRepository
from support.toolchain.checkout import copy_package_sources
from support.tools import needs

from openssi.core.errors import Error
from openssi_build import build
from openssi_build.project import Project
from openssi_build.publish import terminal
from openssi_build.repository.snapshots import snapshot_numbers
from openssi_build.settings import load_settings
from openssi_build.signing import keys, signers

pytestmark = pytest.mark.integration


def test_a_checkout_without_secrets_pulls_a_repository_that_began_as_a_trial(
    root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("gpg", "gpgv")
    monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
    copy_package_sources(root, tmp_path)
    (tmp_path / "openssi.toml").write_text('[repository]\npackages = ["one"]\n[[publish]]\nname = "site"\nto = "www"\n')
    package, site = SmallRepository(tmp_path / "own").deb("one"), "site"

    def add_package(made: build.Build) -> str:
        made.packages.append(package)
        return "made"

    publish = next(step for step in build.STEPS if step.name == "publish")
    monkeypatch.setattr(build, "STEPS", [build.BuildStep("packages", "1 s", add_package), publish])
    project = Project(tmp_path, tmp_path / "cache", load_settings(tmp_path))
    build.build_repository(project)
    terminal.publish_to_target(project, site, development_key=True)
    keys.manage_keys(project, "make")
    project = replace(project, settings=load_settings(tmp_path))
    (fingerprint,) = project.settings.signing.keys
    build.build_repository(project)
    set_by_hand = replace(project.settings, signing=replace(project.settings.signing, retired=()))
    with pytest.raises(Error, match=r"snapshots/1/InRelease: signed by the development key: no other checkout"):
        terminal.publish_to_target(replace(project, settings=set_by_hand), site)
    terminal.publish_to_target(project, site)
    project.out.rename(tmp_path / "lost")
    terminal.pull_from_target(project, site)
    assert snapshot_numbers(project.repo) == [1, 2]
    # A keyring that is there knows more than the committed public key.
    (tmp_path / "lost/keys").rename(project.out / "keys")
    with signers.open_keyring(project.out / "keys/gnupg", tmp_path) as home:
        home.revoke((tmp_path / signers.PUBLIC_KEYS / f"{fingerprint}.rev").read_bytes())
    with pytest.raises(Error, match="revoked"):
        terminal.pull_from_target(project, site)
