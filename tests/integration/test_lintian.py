"""Our packages under lintian."""

from dataclasses import replace
from pathlib import Path

import pytest
from support.lintian import run_lintian
from support.tools import needs

from openssi_build import client_files
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.signing import signers

pytestmark = pytest.mark.integration


def test_lintian_of_the_suite_has_nothing_to_say_of_our_packages(
    project: Project, root: Path, cache: Path, tmp_path: Path
) -> None:
    needs("mmdebstrap", "gpg")
    # As the shared repository of the tests is made, so that nothing is built a second time.
    repository = replace(project.settings.repository, valid_for_days=0)
    with signers.open_signer(signers.DEVELOPMENT_SIGNING, cache / "trial") as signer:
        generated = client_files.render_client_files(repository, signer.public_keys())
    made = source_package.build_source_package(project, generated, tmp_path / "build.log")
    (changes,) = made[0].parent.glob("*.changes")
    log = tmp_path / "lintian.log"
    try:
        run_lintian(project, changes, log)
    finally:
        print(log.read_text() if log.exists() else "")
