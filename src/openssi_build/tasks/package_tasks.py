"""Tasks of the packages: ours, derived ones, documents, the kernel."""

from __future__ import annotations

from pathlib import Path

from openssi_build.project import Project
from openssi_build.settings import ADDRESSES
from openssi_build.tasks.decorator import DRY_RUN_HELP, task


@task(help={"strict": "fail at the first package that cannot be built"})
def derived(project: Project, strict: bool = False) -> None:
    """Build Debian's packages that we patch, in a clean chroot."""
    from openssi_build.packages.derived import make_derived_packages

    make_derived_packages(project, strict=strict)


@task()
def docs(project: Project) -> None:
    """Make the documents in out/docs: HTML, PDF, text, manuals."""
    from openssi_build.packages import documents

    documents.make_documents(project)


@task()
def reproduce(project: Project) -> None:
    """Build the packages twice and compare them (2 minutes).

    The second time in another path, time, umask, locale, time zone, and by another user.
    """
    from openssi_build.packages.reproduce import reproduce_packages

    reproduce_packages(project)


@task(
    help={
        "from_": f"a URL of http or https, the name of a [[publish]] table, or an address: {ADDRESSES}",
        "keyring": "public keys to check the signature by; by default those of [signing]",
        "only": "the name of one source package, or images",
        "json": "the comparison, as JSON",
    }
)
def rebuild(project: Project, from_: str, keyring: Path | None = None, only: str = "", json: bool = False) -> None:
    """Rebuild the published packages, and compare (15 minutes).

    Each package is built from its published source with the versions in its .buildinfo.
    """
    from openssi_build.rebuild.rebuilder import rebuild_repository

    rebuild_repository(project, from_, keyring=keyring, only=only, as_json=json)


@task(help={"name": "of kernels/NAME.toml", "version": "that one instead of the newest", "dry_run": DRY_RUN_HELP})
def qualify(project: Project, name: str = "", version: str = "", dry_run: bool = False) -> None:
    """Move the kernel that is held to the newest of the mirror."""
    from openssi_build.boot import qualified_kernels

    print(qualified_kernels.move_kernel(project, name, version, dry_run=dry_run))
