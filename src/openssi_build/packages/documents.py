"""The documents in every form: HTML, PDF, text and manual pages, each from its one Markdown source in docs/."""

from __future__ import annotations

import shutil

from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.upstream import chroot

_TIMEOUT = 600


def make_documents(project: Project) -> None:
    """Make all documents of the checkout in out/docs, whose old content is removed, and print their number.

    The package openssi-doc is built by the same makefile in the same chroot. CommandError names the log.
    """
    destination, log = project.out / "docs", project.log / "docs.log"
    log.unlink(missing_ok=True)
    with chroot.Chroot(source_package.make_build_chroot(project)) as session:
        session.copy_in(project.sources / "docs", "/docs")
        make = ["make", "--directory=/docs", "--jobs=2", "OUT=/made", "all"]
        # The date that documents carry is that of the newest entry of the changelog.
        epoch = str(source_package.read_source_version(project.sources).epoch)
        session.run(make, env={"SOURCE_DATE_EPOCH": epoch}, log_to=log, timeout=_TIMEOUT)
        shutil.rmtree(destination, ignore_errors=True)
        shutil.copytree(session.path / "made", destination)
    project.say(f"out/docs: {sum(path.is_file() for path in destination.rglob('*'))} files")
