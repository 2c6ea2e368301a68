"""`inv build-repo`: from the tree to the signed repository, as one list of steps."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path

from rich.console import Console
from rich.progress import Progress, SpinnerColumn, TextColumn, TimeElapsedColumn
from rich.table import Table

from openssi.core import files
from openssi.core.errors import Error, redact_passwords
from openssi_build import unsigned
from openssi_build.boot import initrd_images, netboot_images, qualified_kernels
from openssi_build.cache import make_temporary_cache
from openssi_build.console import make_console
from openssi_build.next_snapshot import check_published_state, end_trial
from openssi_build.packages import derived, prebuilt, source_package
from openssi_build.packages.archive_keyring import describe_keyring_package
from openssi_build.packages.names import list_own_names
from openssi_build.project import Project
from openssi_build.repository.freshness import NOTHING, Allowed
from openssi_build.repository.image_versions import PublishedImages
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.suite_sections import format_size
from openssi_build.repository.writer import RepositoryWriter, choose_date, remove_published
from openssi_build.settings import DAY_S, SigningSettings
from openssi_build.signing import keys, signers
from openssi_build.signing.signed_text import open_signed_text
from openssi_build.upstream.chroot import wait_for_removals


@dataclass
class Build:
    """One run: its inputs, and the results of the steps so far."""

    project: Project
    repo: Path  # where the repository is published
    signer: signers.GpgSigner
    strict: bool = False
    fresh: bool = False  # forget the published repository
    packages: list[Path] = field(default_factory=list)  # .deb and .dsc files to be published
    others: dict[str, list[Path]] = field(default_factory=dict)  # those that were built elsewhere, by SUITE/COMPONENT
    problems: list[str] = field(default_factory=list)
    netboot: Path | None = None  # where boot images are made; by default out/netboot
    images: list[PublishedImages] = field(default_factory=list)  # boot images to be published
    snapshot: Snapshot | None = None
    date: int | None = None  # of the new Release, seconds since 1970; by default now
    info_change: bool = False  # see RepositoryWriter
    reinstall_keyring: bool = False  # likewise


@dataclass(frozen=True)
class BuildStep:
    """One step: ``act`` carries it out and returns the result in a few words."""

    name: str
    usual: str  # how long it takes on two cores when nothing is cached
    act: Callable[[Build], str]


def _environment(build: Build) -> str:
    """Make the chroot that the packages are built in."""
    mirror = build.project.mirror
    if options := mirror.find_unsigned_options(build.project.suite):
        build.problems.append(
            f"{redact_passwords(mirror.archive)}: taken without a valid signature, for this machine's apt sets {', '.join(options)}: "
            "whoever owns this mirror owns the packages"
        )
    if not mirror.security:
        build.problems.append(
            "no security updates of Debian: name a source for them in /etc/apt, or by repository security-mirror in openssi.toml"
        )
    tarball = source_package.make_build_chroot(build.project)
    return f"Debian {build.project.suite}, {format_size(tarball.stat().st_size)}"


def _keys(build: Build) -> str:
    """Check the keys that sign against apt's signature policy, which takes a signature."""
    if isinstance(build.signer, signers.PublicSigner):
        warn_days = build.project.settings.signing.warn_days
        build.problems.extend(keys.expiry_warnings(build.signer.signing_keys(), warn_days))
        return f"{len(build.signer.fingerprints)} will sign: inv sign"
    build.problems.extend(keys.check_signing_keys(build.signer, build.project))
    count = len(build.signer.fingerprints)
    return f"{count} sign{'s' if count == 1 else ''}; apt takes {'it' if count == 1 else 'them'} for a year to come"


def _own(build: Build) -> str:
    """Build our own source package."""
    project = build.project
    return _take(build, source_package.build_source_package(project, {}, project.log / "openssi.log"))


def _derived(build: Build) -> str:
    """Build Debian's packages that we patch."""
    result = derived.build_derived_packages(build.project, strict=build.strict)
    build.problems.extend(result.problems)
    return _take(build, result.files)


def _included(build: Build) -> str:
    """Find the packages of the [[include]] tables."""
    build.others = prebuilt.list_included_packages(build.project)
    return _count([*chain.from_iterable(build.others.values())])


def _kernel(build: Build) -> str:
    """Fetch from Debian the kernels that the boot images are made for."""
    names = initrd_images.list_kernel_names(build.project)
    held_kernels = [qualified_kernels.fetch_kernel(build.project, name) for name in names]
    if not build.fresh:
        qualified_kernels.check_published_kernels(build.project, build.repo, names)
    _take(build, list(dict.fromkeys(deb for kernel in held_kernels for deb in kernel.debs)))
    return ", ".join(dict.fromkeys(kernel.abi for kernel in held_kernels))


def _netboot(build: Build) -> str:
    """Make the tftp tree and the boot media."""
    result = netboot_images.update_netboot_images(build.project, build.signer, out=build.netboot)
    build.images.append(netboot_images.select_images_to_publish(build.project, result))
    return f"{len(result.paths)} files"


def _publish(build: Build) -> str:
    """Index, sign and publish everything."""
    project = build.project
    settings = project.settings.repository
    if build.fresh:
        remove_published(build.repo, say=project.say)
    writer = RepositoryWriter(
        build.repo, settings, project.cache, build.signer,
        date=build.date, say=project.say, info_change=build.info_change, own_names=list_own_names(project.root),
        keyring=describe_keyring_package(project, build.signer, is_build=True), reinstall_keyring=build.reinstall_keyring,
    )  # fmt: skip
    snapshot = writer.publish(build.packages, build.images, build.others)
    build.snapshot = snapshot
    writer.write_pages()
    return f"snapshot {snapshot.number}" + ("" if snapshot.new else ", unchanged")


STEPS = (
    BuildStep("build environment", "2 min", _environment),
    BuildStep("signing keys", "30 s", _keys),
    BuildStep("openssi packages", "1 min", _own),
    BuildStep("derived packages", "6 min", _derived),
    BuildStep("included packages", "1 s", _included),
    BuildStep("qualified kernels", "1 min", _kernel),
    BuildStep("network boot images", "20 s", _netboot),
    BuildStep("publish", "10 s", _publish),
)


def run_steps(build: Build, steps: Sequence[BuildStep], console: Console) -> None:
    """Run ``steps`` in order, showing each with its time; the first Error ends the run."""
    build.project = replace(build.project, say=lambda line: console.print(f"      {line}"))
    for number, step in enumerate(steps, 1):
        label = f"[{number}/{len(steps)}] {step.name}"
        start = time.monotonic()
        with _shown(f"{label} (about {step.usual} when nothing is cached)", console):
            result = step.act(build)
        took = time.monotonic() - start
        console.print(f"{label}: {result}" + (f" ({took:.0f} s)" if took >= 1 else ""))


def _shown(text: str, console: Console) -> Progress:
    """Return a progress line with a clock, removed when the step ends; it shows nothing without a terminal."""
    columns = (SpinnerColumn(), TextColumn("{task.description}", markup=False), TimeElapsedColumn())
    progress = Progress(*columns, console=console, transient=True, disable=not console.is_terminal)
    progress.add_task(text)
    return progress


def build_repository(
    project: Project,
    *,
    strict: bool = False,
    fresh: bool = False,
    no_cache: bool = False,
    allowed: Allowed = NOTHING,
    without_key: bool = False,
    development_key: bool = False,
    date: int | None = None,
    info_change: bool = False,
) -> None:
    """Build and publish everything into ``out/repo`` and print a summary and how to use it.

    With ``strict`` a derived package that can't be built is an Error, and so are old package lists of Debian; else it is left out
    and named at the end, and they are used with a warning until they expire. With
    ``fresh`` the published repository is forgotten; raises Error, with nothing built, unless the development key has signed it. With
    ``no_cache`` everything is built from nothing, in a cache of this run alone. Raises Error if ``out/repo`` is not the newest state,
    or was published and has expired, unless ``allowed`` says otherwise; for the development key, which publishes nothing, all that is
    allowed. With ``development_key`` that one signs, whatever [signing] has; Error if another key has signed ``out/repo``.
    ``without_key`` leaves out/repo as it is: the next snapshot waits in out/unsigned for its signatures. ``date`` (seconds since
    1970; by default now) is that of the new Release. ``info_change``: see RepositoryWriter.
    """
    console = make_console()
    if development_key:
        project = replace(project, settings=replace(project.settings, signing=signers.DEVELOPMENT_SIGNING))
    settings = project.settings.signing
    trial_option = "--fresh" if fresh else "--development-key" if development_key else ""
    if trial_option and without_key:
        raise Error(
            f"{trial_option}: not with --unsigned",
            hint="clients may know the versions of a repository that is signed elsewhere",
        )
    if date is not None:
        choose_date(project.settings.repository, date)
    if without_key or not signers.signs_with_development_key(settings):
        check_published_state(project, allowed)
    project = replace(project, strict=strict)
    initrd_images.list_kernel_names(project)  # a kernel that cannot be served is refused before anything is built
    with contextlib.ExitStack() as stack:
        if no_cache:
            project = replace(project, cache=stack.enter_context(make_temporary_cache(project.out)))
            stack.callback(wait_for_removals)  # of chroots in that cache
        open_signer = signers.open_public_signer if without_key else signers.open_signer
        signer = stack.enter_context(open_signer(settings, project.root))
        if trial_option:
            _check_without_clients(trial_option, project.repo, settings, signer)
        end_trial(project, signer)
        if without_key:
            project = unsigned.begin_unsigned(project, signer)
        build = Build(
            project, project.repo, signer, strict, fresh,
            date=date, info_change=info_change, reinstall_keyring=allowed.reinstall_keyring,
        )  # fmt: skip
        run_steps(build, STEPS, console)
        _summary(build, console)
        if without_key:
            unsigned.write_sums(project.root)


def _check_without_clients(option: str, repo: Path, settings: SigningSettings, signer: signers.GpgSigner) -> None:
    """Raise Error for ``option`` unless the development key, which no client trusts, signs ``repo`` and signed its present state."""
    hint = "clients may know its versions; " + ("raise them instead" if option == "--fresh" else "use another checkout")
    if not signers.signs_with_development_key(settings):
        raise Error(f"{option}: the keys of [signing] sign {repo}", hint=hint)
    for inrelease in (repo / "InRelease", *repo.glob("dists/*/InRelease")):
        if not inrelease.exists():
            continue
        try:
            open_signed_text(inrelease.read_bytes(), signer.public_keys(), str(inrelease))
        except Error:
            raise Error(f"{option}: {inrelease}: not signed by the development key", hint=hint) from None


def make_repository_by_content(project: Project, console: Console | None = None) -> Path:
    """Return a repository of everything that the checkout makes, in the cache under the name of its content.

    For tests and trial clusters: it is signed by a key of the cache and never expires. Safe for processes side by side.
    The steps are shown on ``console``.
    """
    unlimited = replace(project.settings.repository, valid_for_days=0)
    include = tuple(replace(table, suite="", component="") for table in project.settings.include)
    settings = replace(
        project.settings, repository=unlimited, signing=SigningSettings(), suite=(), include=include
    )  # a trial has one suite
    cache = project.cache
    with signers.open_signer(signers.DEVELOPMENT_SIGNING, cache / "trial") as signer:
        build = Build(replace(project, settings=settings), Path(), signer, strict=True)
        console = console or Console(quiet=True)
        run_steps(build, [step for step in STEPS if step.act not in (_publish, _netboot)], console)
        # Every build is cached by the hash of its content.
        packages = sorted(map(str, chain(build.packages, *build.others.values())))
        content = json.dumps([packages, repr(settings), signer.fingerprints])
        key = hashlib.sha256(content.encode()).hexdigest()[:16]
        build.repo = cache / "repositories" / key
        with (
            files.lock_file(cache / "repositories" / f"{key}.lock"),
            tempfile.TemporaryDirectory(prefix="ossi-") as name,
        ):
            build.netboot = Path(name)
            has_images = any(build.repo.glob("dists/*/*/netboot-*/current"))
            run_steps(
                build,
                [step for step in STEPS if step.act is _publish or (step.act is _netboot and not has_images)],
                console,
            )
            _forget(build.repo.parent, build.repo)
    return build.repo


def _forget(directory: Path, used: Path) -> None:
    """Remove the repositories in ``directory`` that nobody has used for two days."""
    os.utime(used)
    for repo in directory.iterdir():
        if repo.is_dir() and time.time() - repo.stat().st_mtime > 2 * DAY_S:
            shutil.rmtree(repo, ignore_errors=True)


def _take(build: Build, built_files: Sequence[Path]) -> str:
    packages = [path for path in built_files if path.suffix in prebuilt.PACKAGES]
    build.packages.extend(packages)
    return _count(packages)


def _count(packages: Sequence[Path]) -> str:
    binaries = sum(path.suffix != ".dsc" for path in packages)
    return f"{binaries} packages, {len(packages) - binaries} source"


def _summary(build: Build, console: Console) -> None:
    table = Table(box=None, pad_edge=False, header_style="bold")
    table.add_column("package")
    table.add_column("version")
    table.add_column("size", justify="right")
    for path in sorted([*build.packages, *chain.from_iterable(build.others.values())], key=lambda path: path.name):
        if path.suffix != ".dsc":
            name, _, rest = path.stem.partition("_")  # one that was built elsewhere may have any name
            version = rest.rpartition("_")[0]
            table.add_row(name, version.replace("%3a", ":"), format_size(path.stat().st_size))
    console.print()
    console.print(table)
    assert build.snapshot
    signing_keys = build.signer.signing_keys()
    lines = [
        "",
        f"repository  {build.repo} (snapshot {build.snapshot.number}, {build.snapshot.packages} packages)",
        *(f"key         {key.fingerprint} {key.user_id}" for key in signing_keys),
    ]
    if isinstance(build.signer, signers.PublicSigner):
        lines.append("unsigned    inv sign signs it, where the key is, and puts it into out/repo")
    else:
        lines += _use_lines(build.project)
    lines += [f"warning: {problem}" for problem in build.problems]
    for line in lines:
        console.print(line, soft_wrap=True)


def _use_lines(project: Project) -> list[str]:
    """Return how to use out/repo."""
    lines = [
        f"address     {project.settings.repository.uri or 'none yet: set repository uri in openssi.toml'}",
        "next        inv publish"
        if project.settings.publish
        else "serve it    python3 -m http.server --directory out/repo 8000",
        f"client      {'' if project.sources == project.root else f'{project.sources}/'}docs/apt-clients.md",
    ]
    if signers.signs_with_development_key(project.settings.signing):
        lines.append("warning: signed by the development key of this checkout: see [signing] in openssi.toml")
    return lines
