"""`inv doctor` where the machine really lacks something."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.tools import needs

from openssi_build import settings
from openssi_build.dev import doctor
from openssi_build.project import Project
from openssi_build.signing import gpg, signers

pytestmark = pytest.mark.integration


def test_an_unreachable_mirror_is_a_problem_with_its_address(tmp_path: Path) -> None:
    unreachable = settings.Settings(repository=settings.RepositorySettings(mirror="http://127.0.0.1:9/debian"))
    (finding,) = doctor.check_mirror(Project(tmp_path, tmp_path, unreachable))
    assert (finding.check, finding.state) == ("mirror", "problem")
    assert finding.text.startswith("http://127.0.0.1:9/debian trixie InRelease: ")  # a proxy has words of its own


def test_a_signing_key_that_is_not_there_is_a_problem(tmp_path: Path, root: Path) -> None:
    needs("gpg")
    signing = replace(settings.SigningSettings(), keys=("0" * 40,), home=tmp_path)
    finding = doctor.check_signing_key(Project(root, tmp_path, settings.Settings(signing=signing)))
    assert (finding.state, finding.text) == (
        "problem",
        f"openssi.toml: [signing] keys: {tmp_path}: no secret key {'0' * 40}",
    )
    assert doctor.check_signing_key(Project(root, tmp_path, settings.Settings())).state == "ok"


def test_this_machine_is_fit_for_chroots() -> None:
    needs("unshare")
    assert doctor.check_namespaces().state == "ok"


def test_a_checkout_with_the_public_key_alone_is_no_problem(tmp_path: Path) -> None:
    needs("gpg")
    (tmp_path / signers.PUBLIC_KEYS).mkdir(parents=True)
    with gpg.GpgHome() as home:
        key = home.generate("Other <other@example.org>", expires="1y")
        (tmp_path / signers.PUBLIC_KEYS / f"{key}.gpg").write_bytes(home.export([key]))
    signing = settings.SigningSettings(keys=(key,), home=tmp_path / "elsewhere")
    finding = doctor.check_signing_key(Project(tmp_path, tmp_path, settings.Settings(signing=signing)))
    assert (finding.state, "no secret key here" in finding.text) == ("ok", True)
