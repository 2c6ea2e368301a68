"""Boot images: one for each [[initrd]] of openssi.toml, beside its kernel and a manifest, by the code that nodes run."""

from __future__ import annotations

import json
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi.core.source_date import read_source_date
from openssi.initrd import assembly, drivers, report
from openssi.kernel.firmware import firmware_directories
from openssi.kernel.modules import Modules, find_kernel_modules
from openssi.netboot.kernel_images import KernelImage
from openssi_build.boot import qualified_kernels
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.upstream import apt
from openssi_build.upstream.debian_packages import unpack_packages

_BUSYBOX = "busybox-static"
_DEFAULT = InitrdSettings().name


@dataclass(frozen=True)
class InitrdResult:
    """One boot image below out/initrd/NAME."""

    name: str
    version: str  # the kernel's, as uname prints it
    kernel: Path
    initrd: Path
    manifest: Path
    packages: tuple[Path, ...]  # Debian's of the kernel
    notes: tuple[str, ...]  # renamed and built-in drivers, missing firmware

    @property
    def netboot(self) -> KernelImage:
        """The image as the tftp tree needs it; its name distinguishes it from others of the same kernel."""
        return KernelImage(self.version, self.kernel, self.initrd, "" if self.name == _DEFAULT else self.name)

    def lines(self, root: Path) -> list[str]:
        """Return the report: the notes, then the image with its size."""
        size = self.initrd.stat().st_size
        return [
            *(f"  {note}" for note in self.notes),
            f"{self.initrd.relative_to(root)}: {size:,} bytes, Linux {self.version}",
        ]


def build_initrds(project: Project, *, out: Path | None = None) -> list[InitrdResult]:
    """Make every [[initrd]] of openssi.toml below ``out`` (out/initrd by default) and return them in the file's order.

    Raises Error if a driver is unknown or, with ``strict``, firmware is missing.
    """
    return [_make(project, settings, out or project.out / "initrd") for settings in project.settings.initrd]


def make_initrds(project: Project) -> None:
    """Make every [[initrd]] in out/initrd, and print its notes and its size."""
    for image in build_initrds(project):
        for line in image.lines(project.root):
            project.say(line)


def list_kernel_names(project: Project) -> list[str]:
    """Return the names in kernels/ of the kernels that the boot images are made for: those that the repository carries.

    Raises Error if one is of another release or architecture than the repository: clients could not run it.
    """
    repository = project.settings.repository
    for settings in project.settings.initrd:
        kernel = qualified_kernels.read_description(project.root, settings.kernel)
        where = f"openssi.toml: initrd '{settings.name}': key 'kernel': {settings.kernel} is"
        if kernel.release != repository.suite:
            raise Error(f"{where} of Debian {kernel.suite}, but [repository] suite is {repository.suite}")
        if kernel.architecture not in repository.architectures:
            choices = ", ".join(repository.architectures)
            raise Error(f"{where} for {kernel.architecture}, but [repository] architectures are {choices}")
    return list(dict.fromkeys(settings.kernel for settings in project.settings.initrd))


def _make(project: Project, settings: InitrdSettings, out: Path) -> InitrdResult:
    kernel = qualified_kernels.fetch_kernel(project, settings.kernel)
    inputs, problems = fetch_initrd_inputs(project, settings, kernel)
    content = assembly.plan_initrd(inputs)
    lacking = list(report.missing_firmware_lines(content.missing))
    if settings.strict and (problems or lacking):
        raise Error(f"openssi.toml: initrd '{settings.name}': strict: " + "; ".join([*problems, *lacking]))
    for line in (*drivers.list_network_warnings(inputs.chosen, inputs.kernel, "drivers"), *problems, *lacking):
        project.say(f"warning: initrd '{settings.name}': {line}")
    directory = out / settings.name
    directory.mkdir(parents=True, exist_ok=True)
    result = InitrdResult(
        settings.name, kernel.abi, directory / f"vmlinuz-{kernel.abi}",
        directory / f"initrd.img-{kernel.abi}", directory / "manifest.json",
        kernel.parts, (*inputs.chosen.notes, *lacking),
    )  # fmt: skip
    image = assembly.pack_initrd(inputs, content)
    if not result.kernel.exists() or hash_file(result.kernel) != hash_file(kernel.vmlinuz):
        with files.replace_file(result.kernel) as stream, kernel.vmlinuz.open("rb") as source:
            shutil.copyfileobj(source, stream, 1 << 20)
    files.write_if_changed(result.initrd, image)
    files.write_if_changed(result.manifest, _manifest(result, kernel, settings, content, len(image)))
    for stray in set(directory.iterdir()) - {result.kernel, result.initrd, result.manifest}:
        if stray.is_file():
            stray.unlink()  # left by an earlier kernel
    return result


def fetch_initrd_inputs(
    project: Project, settings: InitrdSettings, kernel: qualified_kernels.QualifiedKernel
) -> tuple[assembly.InitrdInputs, list[str]]:
    """Return the inputs of the image, downloaded unless cached, and a line for each unavailable firmware package."""
    root, cache = project.root, project.cache
    microcode = _archives(root, settings, "microcode", settings.microcode)
    overlays = _archives(root, settings, "overlays", settings.overlays)
    description = qualified_kernels.read_description(root, kernel.name)
    suite, architecture = description.release, description.architecture
    own = find_kernel_modules(kernel.tree, kernel.abi)
    trees, problems = _firmware(cache, settings.firmware, project.apt(
        suite=suite, architecture=architecture, component="main non-free-firmware",
    ))  # fmt: skip
    busybox = project.apt(suite=suite, architecture=architecture).download([_BUSYBOX])[_BUSYBOX]
    inputs = assembly.InitrdInputs(
        kernel=own,
        chosen=drivers.choose_drivers(_driver_requests(project.sources, settings), own),
        busybox=assembly.find_busybox(unpack_packages(cache / "unpacked", [busybox])),
        parts=project.sources / "initrd",
        firmware=tuple(path for tree in trees for path in firmware_directories(tree, own.version)),
        microcode=microcode,
        overlays=overlays,
        codec=settings.compress,
        date=_date(project.sources, kernel),
        cache=cache / "initrd",
    )
    return inputs, problems


def _archives(root: Path, settings: InitrdSettings, key: str, paths: Sequence[Path]) -> tuple[Path, ...]:
    """Return the files that ``key`` names below ``root``; raises Error if one is not a file."""
    for path in paths:
        if not (root / path).is_file():
            problem = "not a file" if (root / path).exists() else "no such file"
            raise Error(f"openssi.toml: initrd '{settings.name}': key '{key}': {path}: {problem}")
    return tuple(root / path for path in paths)


def _date(root: Path, kernel: qualified_kernels.QualifiedKernel) -> int | None:
    """Return the image's date: that of the kernel or of our own newest version, never of the checkout's files."""
    if read_source_date() is not None:
        return None
    return max(source_package.read_source_version(root).epoch, int(kernel.vmlinuz.stat().st_mtime))


def _driver_requests(root: Path, settings: InitrdSettings) -> list[drivers.DriverRequest]:
    if settings.drivers is None:
        return drivers.read_driver_list(root / "initrd/modules.default")
    return drivers.parse_driver_list("\n".join(settings.drivers), f"openssi.toml: initrd '{settings.name}': drivers")


def _firmware(cache: Path, packages: Sequence[str], source: apt.Apt) -> tuple[list[Path], list[str]]:
    """Return the trees of the firmware ``packages`` and a line for each that Debian does not have, without the default ones.

    Not every release has these; firmware that a driver lacks is reported with the image.
    """
    trees, problems = [], []
    for package in packages:
        try:
            trees.append(unpack_packages(cache / "unpacked", [source.download([package])[package]]))
        except apt.UnknownPackageError as problem:
            if package not in InitrdSettings().firmware:
                problems.append(f"no firmware from {package}: {problem.message} (see key 'firmware' in openssi.toml)")
    return trees, problems


def _manifest(
    result: InitrdResult,
    kernel: qualified_kernels.QualifiedKernel,
    settings: InitrdSettings,
    content: assembly.InitrdContent,
    size: int,
) -> str:
    """Return manifest.json: digests of kernel and image, and every file, module and firmware in the image."""
    described = {
        "name": result.name,
        "kernel": {
            "version": kernel.abi,
            "package": kernel.debs[0].name,
            "file": result.kernel.name,
            "sha256": hash_file(result.kernel),
            "size": result.kernel.stat().st_size,
        },
        "initrd": {
            "file": result.initrd.name,
            "sha256": hash_file(result.initrd),
            "compress": settings.compress,
            "date": content.date,
        },
        "content": report.summarize_initrd(content, size),
    }
    return json.dumps(described, indent=2, ensure_ascii=False) + "\n"


def fetch_kernel_modules(project: Project, name: str = "") -> Modules:
    """Return the modules of kernels/NAME.toml (by default of the first [[initrd]]), fetched where the cache lacks it."""
    kernel = qualified_kernels.fetch_kernel(project, name)
    return find_kernel_modules(kernel.tree, kernel.abi)
