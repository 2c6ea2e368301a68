"""Tasks of the repository: build, check, publish, go back."""

from __future__ import annotations

from pathlib import Path

from openssi_build.project import Project
from openssi_build.settings import ADDRESSES
from openssi_build.tasks.decorator import DRY_RUN_HELP, REINSTALL_HELP, task

_TARGET = f"name of a [[publish]] table, by default the only one, or an address: {ADDRESSES}"
_INFO_CHANGE = "change what apt-get update takes only with this flag on each client: origin, label, priority"
_OLDER = "change a repository that is older than the last published state"
_EXPIRED = "change a repository whose Release has expired: it may be an old copy"
_FUTURE = "change a repository whose Release is dated in the future, and date the next one by this clock"


@task(
    help={
        "strict": "fail when a derived package cannot be built or Debian's mirror does not answer, instead of going on",
        "fresh": "discard the snapshots in out/repo; refused unless the development key has signed it",
        "no_cache": "build everything from nothing, as for publishing, in a cache of this run alone: 10 minutes",
        "older": "build on a repository that is older than the last published state, or on none",
        "expired": "build on a repository whose Release has expired: it may be an old copy",
        "future": "build on a repository whose Release is dated in the future, and date the next one by this clock",
        "unsigned": "without the secret key: leave out/repo alone and make out/unsigned, for inv sign",
        "development_key": "sign with this checkout's development key, whatever keys are set: a repository to try",
        "date": "of the new Release, in seconds since 1970; by default now",
        "allow_releaseinfo_change": _INFO_CHANGE,
        "reinstall_keyring": REINSTALL_HELP,
    }
)
def build_repo(
    project: Project,
    strict: bool = False,
    fresh: bool = False,
    no_cache: bool = False,
    older: bool = False,
    expired: bool = False,
    future: bool = False,
    unsigned: bool = False,
    development_key: bool = False,
    date: int = 0,
    allow_releaseinfo_change: bool = False,
    reinstall_keyring: bool = False,
) -> None:
    """Build all packages and publish them, signed, in out/repo.

    10 minutes the first time; seconds when nothing changed.
    """
    from openssi_build.build import build_repository
    from openssi_build.repository.freshness import Allowed

    build_repository(
        project,
        strict=strict,
        fresh=fresh,
        no_cache=no_cache,
        allowed=Allowed(older, expired, future, reinstall_keyring),
        without_key=unsigned,
        development_key=development_key,
        date=date or None,
        info_change=allow_releaseinfo_change,
    )


@task(
    help={
        "older": _OLDER,
        "expired": _EXPIRED,
        "future": _FUTURE,
        "unsigned": "without the secret key: leave out/repo alone and make out/unsigned, for inv sign",
        "date": "of the new Release, in seconds since 1970; by default now",
        "reinstall_keyring": REINSTALL_HELP,
        "allow_releaseinfo_change": _INFO_CHANGE,
    }
)
def renew(
    project: Project,
    older: bool = False,
    expired: bool = False,
    future: bool = False,
    unsigned: bool = False,
    date: int = 0,
    reinstall_keyring: bool = False,
    allow_releaseinfo_change: bool = False,
) -> None:
    """Sign out/repo again before it expires, without a build.

    It also brings changed keys and settings to every suite. inv publish uploads the result.
    """
    from openssi_build.renewal import renew_repository
    from openssi_build.repository.freshness import Allowed

    allowed = Allowed(older, expired, future, reinstall_keyring)
    renew_repository(
        project, allowed=allowed, without_key=unsigned, date=date or None, info_change=allow_releaseinfo_change
    )


@task(
    help={
        "second": "the list out/unsigned.sums of a second build, made elsewhere: refuse if a file differs",
        "older": "sign a build on a repository that is older than the last published state",
    }
)
def sign(project: Project, second: Path | None = None, older: bool = False) -> None:
    """Sign what build-repo --unsigned has made in out/unsigned.

    Every file is compared with its Release first. The result replaces out/repo.
    """
    from openssi_build.unsigned import sign_repository

    sign_repository(project.root, project.settings, project.say, second=second, older=older)


@task(
    word="repo",
    help={
        "repo": "a directory, a URL, or the name of a [[publish]] table; by default out/repo",
        "keyring": "public keys to check by; by default those of [signing]",
        "quick": "by the rules only, without apt in chroots",
        "json": "the checks and the faults, as JSON",
    },
)
def verify_repo(
    project: Project, repo: str = "", keyring: Path | None = None, quick: bool = False, json: bool = False
) -> None:
    """Check a repository by apt's rules, then by real apt.

    The apt of each Debian release that has clients runs in a chroot: half a minute.
    """
    from openssi_build.verify import verifier
    from openssi_build.verify.target_address import find_public_address

    verifier.verify_repository(
        project, find_public_address(project, repo), keyring=keyring, with_clients=not quick, as_json=json
    )


@task(help={"json": "as JSON, with all changes"})
def snapshots(project: Project, json: bool = False) -> None:
    """List every publish of out/repo with its changes."""
    from openssi_build import history

    history.print_snapshots(project.repo, as_json=json)


@task(
    name="list",
    word="words",
    several=True,
    help={
        "words": "parts of the name or the short description; with '*' the whole name",
        "suite": "this one alone",
        "json": "as JSON",
    },
)
def list_packages(project: Project, words: list[str] | None = None, suite: str = "", json: bool = False) -> None:
    """List or search the packages of out/repo (list kernel)."""
    from openssi_build.package_list import print_packages

    print_packages(project, words or [], suite=suite, as_json=json)


@task(
    word="number",
    help={
        "number": "of the snapshot (inv snapshots); by default the one before",
        "suite": "go back in this suite alone",
        "older": _OLDER,
        "expired": _EXPIRED,
        "future": _FUTURE,
        "dry_run": DRY_RUN_HELP,
    },
)
def rollback(
    project: Project,
    number: int = 0,
    suite: str = "",
    older: bool = False,
    expired: bool = False,
    future: bool = False,
    dry_run: bool = False,
) -> None:
    """Publish an older snapshot again (rollback 3).

    That is a new snapshot of out/repo: apt refuses a Release that is older than the one it has.
    """
    from openssi_build import history
    from openssi_build.repository.freshness import Allowed

    history.roll_back(project, number, suite, allowed=Allowed(older, expired, future), dry_run=dry_run)


@task(
    word="files",
    several=True,
    help={
        "files": "packages, .changes files, or directories of them",
        "from_": "a .sources file of apt: all packages of that repository",
        "suite": "that gets them; by default the one of builds",
        "component": "of that suite; by default that of [repository]",
        "older": _OLDER,
        "expired": _EXPIRED,
        "future": _FUTURE,
        "dry_run": DRY_RUN_HELP,
    },
)
def add(
    project: Project,
    files: list[str] | None = None,
    from_: str = "",
    suite: str = "",
    component: str = "",
    older: bool = False,
    expired: bool = False,
    future: bool = False,
    dry_run: bool = False,
) -> None:
    """Add packages that were built elsewhere (add tool.deb).

    It needs no build before. Their names must be in packages of [repository]. An [[include]] table adds them in each build.
    """
    from openssi_build import history
    from openssi_build.repository.freshness import Allowed

    history.add_packages(
        project,
        files or [],
        sources=from_,
        suite=suite,
        component=component,
        allowed=Allowed(older, expired, future),
        dry_run=dry_run,
    )


@task(
    word="names",
    several=True,
    help={
        "names": "NAME for the newest version, or NAME=VERSION; '*' stands for any characters",
        "from_": "the suite that has them",
        "to": "the suite that gets them, too",
        "dry_run": DRY_RUN_HELP,
        "older": _OLDER,
        "expired": _EXPIRED,
        "future": _FUTURE,
    },
)
def promote(
    project: Project,
    from_: str,
    to: str,
    names: list[str] | None = None,
    dry_run: bool = False,
    older: bool = False,
    expired: bool = False,
    future: bool = False,
) -> None:
    """Publish packages of one suite in another one (promote tool).

    The same files, with all packages that were built from the same source.
    """
    from openssi_build import history
    from openssi_build.repository.freshness import Allowed

    history.promote_packages(project, names or [], from_, to, dry_run=dry_run, allowed=Allowed(older, expired, future))


@task(
    word="package",
    help={
        "package": "NAME=VERSION, or NAME if there is one version",
        "why": "the reason; it is public: the web page and its feed show it",
        "older": _OLDER,
        "expired": _EXPIRED,
        "future": _FUTURE,
        "dry_run": DRY_RUN_HELP,
    },
)
def withdraw(
    project: Project,
    package: str,
    why: str,
    older: bool = False,
    expired: bool = False,
    future: bool = False,
    dry_run: bool = False,
) -> None:
    """Take a package out of out/repo at once (withdraw tool=1.0).

    Its files are removed, and this version is never published again.
    """
    from openssi_build import history
    from openssi_build.repository.freshness import Allowed

    history.withdraw_from_repository(project, package, why, allowed=Allowed(older, expired, future), dry_run=dry_run)


@task(
    word="to",
    help={
        "to": _TARGET,
        "dry_run": DRY_RUN_HELP,
        "rollback": "first make the packages and boot images of this snapshot the public ones again",
        "development_key": "publish, for a trial, a repository signed by the development key of this checkout",
        "older": "publish a repository that does not descend from the last published state",
        "expired": "publish a Release that has expired, which clients refuse",
        "future": "publish a Release of the future, or one older than that of the target, which was of the future",
        "reinstall_keyring": REINSTALL_HELP,
    },
)
def publish(
    project: Project,
    to: str = "",
    dry_run: bool = False,
    rollback: int = 0,
    development_key: bool = False,
    older: bool = False,
    expired: bool = False,
    future: bool = False,
    reinstall_keyring: bool = False,
) -> None:
    """Bring the changes of out/repo to where clients fetch it.

    Files there that no earlier publish wrote are left alone; one in the way is an error.
    """
    from openssi_build.publish import terminal
    from openssi_build.repository.freshness import Allowed

    terminal.publish_to_target(
        project,
        project.settings.name_target(to),
        dry_run=dry_run,
        rollback=rollback,
        development_key=development_key,
        allowed=Allowed(older, expired, future, reinstall_keyring),
    )


@task(
    word="from",
    help={
        "from_": _TARGET,
        "older": "take a repository that is older than the last published state, or none",
        "expired": "take a repository whose Release has expired: it may be an old copy",
        "future": "take a repository whose Release is dated in the future: the clock of its publisher was wrong",
    },
)
def pull(project: Project, from_: str = "", older: bool = False, expired: bool = False, future: bool = False) -> None:
    """Download the published repository into out/repo.

    The next build adds to it. A CI job, which has no repository of its own, begins with this.
    """
    from openssi_build.publish import terminal
    from openssi_build.repository.freshness import Allowed

    terminal.pull_from_target(project, project.settings.name_target(from_), Allowed(older, expired, future))
