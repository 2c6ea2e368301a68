"""Debian's package checker, in a chroot."""

from __future__ import annotations

from pathlib import Path

from openssi_build.project import Project
from openssi_build.upstream import chroot
from support.cluster.package_chroot import checker_base


def run_lintian(project: Project, changes: Path, log: Path, *others: Path) -> None:
    """Run lintian of the project's suite over the packages that the .changes file names, and ``others``.

    Raises CommandError when it reports anything.
    """
    with chroot.Chroot(checker_base(project)) as session:
        for path in (*changes.parent.iterdir(), *others):
            session.copy_in(path, f"/lint/{path.name}")
        log.unlink(missing_ok=True)
        # fmt: off
        session.run([
            "lintian", "--allow-root", "--fail-on=error,warning", "--tag-display-limit=0", "--info",
            *(f"/lint/{path.name}" for path in (changes, *others)),
        ], log_to=log, timeout=600)
        # fmt: on
