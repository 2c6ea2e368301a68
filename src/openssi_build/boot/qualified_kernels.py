"""The kernels that the cluster is qualified on: Debian's own packages, held at one version, unpacked by content.

The record of the held version, ``kernels/<name>.toml``, is kept in the repository beside the pool that has the packages: it
moves with the repository and lasts when the mirror has moved on.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from debian.debian_support import Version

from openssi.core import config, files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi.core.run import run
from openssi.core.text.unified_diff import text_difference
from openssi_build.cache import has_content, is_private
from openssi_build.project import Project
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.index import tables
from openssi_build.sources import list_kernel_files
from openssi_build.upstream import apt
from openssi_build.upstream.debian_packages import DebianPackage, extract_packages, read_debian_package, unpack_packages

_EXACT = re.compile(r"([a-z0-9][a-z0-9.+-]+) \(= ([^)]+)\)")
_PART = re.compile(r"linux-[a-z]+-[0-9]")  # of one kernel, not a metapackage
_DEB = re.compile(r"[A-Za-z0-9][A-Za-z0-9.+_~%:-]*\.deb")


@dataclass(frozen=True)
class KernelDescription:
    """kernels/<name>.toml: the metapackage and where it comes from, or the file of a kernel's own package."""

    suite: str  # a release, or its backports
    architecture: str
    package: str = ""  # the metapackage
    deb: Path | None = None  # instead of it: a file such as `make bindeb-pkg` makes, below the site or absolute
    version: str | None = None  # that one and no other; by default the newest when first built, then held
    sha256: str | None = None  # of the image package's .deb; another one is refused

    @property
    def release(self) -> str:
        """The Debian release that the kernel is for."""
        return self.suite.removesuffix("-backports")

    def __post_init__(self) -> None:
        if bool(self.package) == bool(self.deb):
            raise ValueError("expected either key 'package' or key 'deb'")
        if self.sha256 is not None and not re.fullmatch("[0-9a-f]{64}", self.sha256):
            raise ValueError("key 'sha256': expected 64 hexadecimal digits")


@dataclass(frozen=True)
class HeldKernel:
    """The record of a held kernel: its packages as the mirror had them."""

    package: str  # the metapackage
    suite: str
    architecture: str
    version: str
    image: str  # the image package, and its version
    image_version: str
    files: dict[str, str]  # SHA256 by file name: the image, other parts of the kernel, the metapackage

    def __post_init__(self) -> None:
        for name, digest in self.files.items():
            if not _DEB.fullmatch(name) or not re.fullmatch("[0-9a-f]{64}", digest):
                raise ValueError(f"files: {name!r}: expected the name of a .deb, and its SHA256")

    def fits(self, description: KernelDescription) -> bool:
        """Return True if ``description`` allows this kernel."""
        same = (self.package, self.suite, self.architecture) == (
            description.package or self.image,  # a package of one's own has no metapackage
            description.suite,
            description.architecture,
        )
        return (
            same
            and description.version in (None, self.version)
            and description.sha256 in (None, next(iter(self.files.values())))
        )

    def toml(self) -> str:
        """Return the record as a file."""
        fields = ("package", "suite", "architecture", "version", "image", "image_version")
        lines = [f'{name.replace("_", "-")} = "{getattr(self, name)}"\n' for name in fields]
        sums = [f'"{name}" = "{digest}"\n' for name, digest in self.files.items()]
        return "# The kernel that this repository holds; `inv qualify` moves it.\n" + "".join(
            [*lines, "\n[files]\n", *sums]
        )


@dataclass(frozen=True)
class QualifiedKernel:
    """A kernel in the cache: ``abi`` is its version as uname prints it, ``tree`` the unpacked image package."""

    name: str
    abi: str
    debs: tuple[Path, ...]  # the image, other parts of the kernel, the metapackage; unmodified
    tree: Path

    @property
    def parts(self) -> tuple[Path, ...]:
        """The packages with the kernel's files, its image first."""
        return find_parts(self.debs)

    @property
    def vmlinuz(self) -> Path:
        """The kernel image."""
        return self.tree / f"boot/vmlinuz-{self.abi}"


def find_parts(debs: Sequence[Path]) -> tuple[Path, ...]:
    """Return the packages of a kernel without its metapackages."""
    return tuple(deb for deb in debs if _PART.match(deb.name))


def read_description(root: Path, name: str) -> KernelDescription:
    """Read kernels/<name>.toml of the site ``root``, or else that of our sources."""
    paths = list_kernel_files(root)
    if name not in paths:
        raise Error(f"{root}/kernels/{name}.toml: no such kernel", hint=f"there are: {', '.join(paths)}")
    return config.read_toml(paths[name], KernelDescription)


def record_path(project: Project, name: str) -> Path:
    """Return the path of the record of the kernel that the project's repository holds."""
    return project.repo / "kernels" / f"{name}.toml"


def read_held_kernel(project: Project, name: str) -> HeldKernel | None:
    """Return the kernel that the project's repository holds, or None before the first build."""
    path = record_path(project, name)
    return config.read_toml(path, HeldKernel) if path.exists() else None


def fetch_kernel(project: Project, name: str = "") -> QualifiedKernel:
    """Return the kernel of kernels/<name>.toml (by default that of the first [[initrd]]), fetched where the cache lacks it.

    Without ``version`` there it is the newest one when this is called for the first time, and the same one from
    then on, until hold_newest_kernel() moves it. Raises Error if a version is neither in the cache nor on the mirror.
    """
    name = name or project.settings.initrd[0].kernel
    description = read_description(project.root, name)
    kernel = read_held_kernel(project, name)
    local = description.deb is not None and (project.root / description.deb).exists()
    if kernel is None or local or not kernel.fits(description):
        kernel = _choose(project, name, description)
        _hold(project, name, kernel)
    return _ready(project, name, kernel)


def hold_newest_kernel(
    project: Project, name: str, *, version: str | None = None, dry_run: bool = False
) -> tuple[HeldKernel | None, HeldKernel]:
    """Hold the newest kernel of the mirror, or ``version``, unless ``dry_run``; return the record before and the record now."""
    description = read_description(project.root, name)
    if description.version and version != description.version:
        raise Error(f"kernels/{name}.toml: version: fixed at {description.version}", hint="change it there")
    before = read_held_kernel(project, name)
    if description.deb is None:
        project.apt(suite=description.suite, architecture=description.architecture).update(max_age=0)
    kernel = _choose(project, name, description, version)
    if not dry_run:
        _hold(project, name, kernel)
        _ready(project, name, kernel)
    return before, kernel


def move_kernel(project: Project, name: str, version: str, *, dry_run: bool = False) -> str:
    """Hold the newest kernel of the mirror, or ``version``; return the report line, with ``dry_run`` the difference of its record."""
    name = name or project.settings.initrd[0].kernel
    before, now = hold_newest_kernel(project, name, version=version or None, dry_run=dry_run)
    if dry_run:
        path = str(record_path(project, name)).lstrip("/")
        return "\n".join(text_difference(path, before.toml() if before else None, now.toml())) or "nothing changes"
    changed = "unchanged" if before == now else f"before: {before.version}" if before else "the first"
    return f"{name}: {now.package} {now.version} with {now.image} ({changed}); inv build-repo publishes it"


def check_published_kernels(project: Project, repo: Path, names: Sequence[str]) -> None:
    """Raise Error if ``repo`` has published a newer kernel than those of kernels/``names``: clients would install it."""
    newest: dict[str, HeldKernel] = {}
    for kernel in filter(None, (read_held_kernel(project, name) for name in names)):
        if kernel.package not in newest or Version(kernel.version) > Version(newest[kernel.package].version):
            newest[kernel.package] = kernel
    repository = project.settings.repository
    suite = repository.find_suite(repository.build_place.partition("/")[0])
    for stanza in chain.from_iterable(tables.read_suite_items(repo, suite, tables.has_stanzas).values()):
        package, version, architecture = (part.decode() for part in own_stanzas.stanza_identity(stanza))
        if architecture != "source" and package in newest and Version(version) > Version(newest[package].version):
            raise Error(
                f"{package} {version} is published, newer than {newest[package].version}, which the boot images are made for: "
                "clients would install it",
                hint="inv qualify moves to the newest; inv rollback goes back to a snapshot without it",
            )


def _hold(project: Project, name: str, kernel: HeldKernel) -> None:
    path = record_path(project, name)
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write_if_changed(path, kernel.toml())


def _choose(project: Project, name: str, description: KernelDescription, version: str | None = None) -> HeldKernel:
    """Return the record of ``version``, of the version that is described, or of the newest on the mirror."""
    if description.deb is not None:
        return _read_file(project, name, description, project.root / description.deb)
    version = version or description.version
    record_path = (
        project.cache.absolute()
        / "kernels"
        / f"{description.package}_{version}_{description.suite}_{description.architecture}.toml"
    )
    if version and is_private(record_path):
        kernel = config.read_toml(record_path, HeldKernel)
    else:
        kernel = _look_up(
            project.apt(suite=description.suite, architecture=description.architecture), name, description, version
        )
        record_path = record_path.with_name(
            f"{description.package}_{kernel.version}_{description.suite}_{description.architecture}.toml"
        )
        record_path.parent.mkdir(parents=True, exist_ok=True)
        files.write_if_changed(record_path, kernel.toml())
    if not kernel.fits(description):
        image, digest = next(iter(kernel.files.items()))
        raise Error(f"kernels/{name}.toml: sha256: {image} of the mirror has {digest}")
    return kernel


def _read_file(project: Project, name: str, description: KernelDescription, deb: Path) -> HeldKernel:
    """Return the record of the kernel package in the file ``deb``, which is copied to the cache."""
    where = f"kernels/{name}.toml: deb: {deb}"
    if not deb.is_file():
        raise Error(f"{where}: no such file", hint="`make bindeb-pkg` in a kernel's source makes one")
    digest = hash_file(deb)
    package = read_debian_package(deb, digest)
    if not re.match("linux-image-[0-9]", package.name) or package.architecture != description.architecture:
        raise Error(
            f"{where}: has {package.name} for {package.architecture}; expected linux-image-VERSION for {description.architecture}"
        )
    filename = package.downloaded_name
    cached = project.cache.absolute() / "debs" / digest / filename
    if not has_content(cached, digest, project.say):
        _copy(deb, cached)
    kernel = HeldKernel(
        package.name, description.suite, package.architecture, package.version,
        package.name, package.version, {filename: digest},
    )  # fmt: skip
    if not kernel.fits(description):
        raise Error(f"{where}: has version {package.version} and SHA256 {digest}; expected those that are described")
    return kernel


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with files.replace_file(target) as stream, source.open("rb") as content:
        shutil.copyfileobj(content, stream, 1 << 20)


def _look_up(source: apt.Apt, name: str, description: KernelDescription, version: str | None) -> HeldKernel:
    versions = [package.version for package in source.versions(description.package)]
    if not versions or (version and version not in versions):
        raise Error(
            f"kernels/{name}.toml: {description.package} {version or ''}".rstrip()
            + f": neither in the cache nor on the mirror of Debian {description.suite}",
            hint=f"the mirror has {', '.join(versions) or 'none'}: set version to one of them, or leave it out",
        )
    word = f"{description.package}={version}" if version else description.package
    packages = _look_up_parts(source, word)
    image, meta = packages[0], packages[-1]
    return HeldKernel(
        description.package, description.suite, description.architecture, meta.version, image.name, image.version,
        {package.filename: package.sha256 for package in packages},
    )  # fmt: skip


def _look_up_parts(source: apt.Apt, meta: str) -> list[DebianPackage]:
    """Return the packages of the kernel that ``meta`` names: its image first, ``meta`` last.

    They depend on each other by their exact version: from Debian 14 on, modules are in a package of their own.
    """
    parts: dict[str, DebianPackage] = {}
    words = [meta]
    while words:
        package = source.show([words[0]])[words[0]]
        if package.name not in parts:
            parts[package.name] = package
            words += [f"{name}={version}" for name, version in _EXACT.findall(source.depends(words[0]))]
        del words[0]
    first, *others = parts.values()
    images = [package for package in others if package.name.startswith("linux-image-")]
    if not images:
        raise Error(f"{meta}: depends on no linux-image package", hint=f"Depends: {source.depends(meta)}")
    others.sort(key=lambda package: (package != images[0], not _PART.match(package.name), package.name))
    return [*others, first]


def _ready(project: Project, name: str, kernel: HeldKernel) -> QualifiedKernel:
    """Return the kernel with its packages from the cache, the repository's pool, or the mirror."""
    debs = []
    for filename, digest in kernel.files.items():
        package, version, _ = filename.split("_")
        word = f"{package}={version.replace('%3a', ':')}"
        path = project.cache.absolute() / "debs" / digest / filename
        if not has_content(path, digest, project.say) and not _from_pool(project.repo, path, digest):
            _download(name, word, path, project.apt(suite=kernel.suite, architecture=kernel.architecture))
        debs.append(path)
    tree = unpack_packages(project.cache / "kernels", find_parts(debs), _extract_kernel)
    return QualifiedKernel(name, kernel_abi(tree), tuple(debs), tree)


def _from_pool(repo: Path, path: Path, digest: str) -> bool:
    """Copy a package that the cache lacks from the pool of ``repo``; return False if it is not there."""
    for deb in sorted((repo / "pool").rglob(path.name)):
        if hash_file(deb) == digest:
            _copy(deb, path)
            return True
    return False


def _download(name: str, word: str, path: Path, source: apt.Apt) -> None:
    missing_error = Error(
        f"{word}: held by kernels/{name}.toml of the repository, but gone from cache, repository and mirror",
        hint="inv qualify moves to the newest",
    )
    try:
        deb = source.download([word])[word]
    except Error:
        raise missing_error from None
    if deb != path:
        raise missing_error


def kernel_abi(tree: Path) -> str:
    """Return the version of the one kernel below ``tree``."""
    names = sorted(path.name.removeprefix("vmlinuz-") for path in (tree / "boot").glob("vmlinuz-*"))
    if len(names) != 1:
        raise Error(f"{tree}/boot: expected one vmlinuz, found {len(names)}")
    return names[0]


def _extract_kernel(debs: Sequence[Path], tree: Path) -> None:
    """Unpack the packages of a kernel and make depmod's tables."""
    extract_packages(debs, tree)
    if not (tree / "lib").exists():
        (tree / "lib").symlink_to("usr/lib")  # where depmod looks
    for kernel in list(tree.glob("usr/lib/modules/*/vmlinuz")):
        # From Debian 14 on, its package copies it to /boot when it is installed.
        (tree / "boot").mkdir(exist_ok=True)
        kernel.rename(tree / f"boot/vmlinuz-{kernel.parent.name}")
    run(["depmod", "--basedir", tree, kernel_abi(tree)], timeout=300)
