"""Our packages under lintian."""

from pathlib import Path

import pytest
from support.toolchain.lintian import run_lintian
from support.tools import needs

from openssi_build.packages import source_package
from openssi_build.packages.archive_keyring import describe_keyring_package
from openssi_build.project import Project
from openssi_build.signing import signers

pytestmark = pytest.mark.integration


def test_lintian_of_the_suite_has_nothing_to_say_of_our_packages(
    project: Project, root: Path, cache: Path, tmp_path: Path
) -> None:
    needs("mmdebstrap", "gpg")
    with signers.open_signer(signers.DEVELOPMENT_SIGNING, cache / "trial") as signer:
        keyring = describe_keyring_package(project, signer).provide(tmp_path / "repo", tmp_path)
    made = source_package.build_source_package(project, {}, tmp_path / "build.log")
    (changes,) = made[0].parent.glob("*.changes")
    log = tmp_path / "lintian.log"
    try:
        run_lintian(project, changes, log, keyring)
    finally:
        print(log.read_text() if log.exists() else "")
