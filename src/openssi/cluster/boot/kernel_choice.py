"""The kernels that nodes boot: /cluster/etc/kernels.toml, which ssi-kernel writes.

A kernel stays chosen until an administrator chooses another, or until the Debian package that was chosen installs its
successor: linux-image-amd64 names one kernel of one flavour. No kernel is booted because its version sorts high.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from openssi.cluster.config.configuration import Cluster, check_kernel_arguments
from openssi.cluster.etc.changes import Change, FileChange
from openssi.core import config, run
from openssi.core.errors import Error
from openssi.netboot.kernel_images import BootChoice, KernelImage, put_image_first

KERNELS = "cluster/etc/kernels.toml"
# apt's autoremove keeps the newest kernels and the running one; the nodes' may be neither.
APT = "etc/apt/apt.conf.d/50openssi-kernels"
_BOOTED = "cluster/node*/kernel"  # what each node has booted last, written by its initrd
_ON_DEVICES = "cluster/node*/grub.cfg"  # what each boot device starts, written by localboot
_ENTRY = re.compile(r"^ *linux /vmlinuz-(\S+)", re.MULTILINE)
_NOTICE = "# The kernels that nodes boot, written by ssi-kernel; see ssi-kernel(8).\n"
_WORD = re.compile(r"[A-Za-z0-9.+~_@-]*")
_STATUS = "var/lib/dpkg/status"
_IMAGE = re.compile(r"\blinux-image-([0-9][^\s,|(]*)")


@dataclass(frozen=True)
class KernelChoice(BootChoice):
    """A table of kernels.toml."""

    def __post_init__(self) -> None:
        """Raise ValueError for values that can't be in a boot menu."""
        check_kernel_arguments(self.arguments)
        for word in (self.kernel, self.package):
            if not _WORD.fullmatch(word):
                raise ValueError(f"'{word}': expected the name of a kernel or a package")


@dataclass(frozen=True)
class KernelChoices:
    """The default kernel, and the exceptions by node number."""

    all: KernelChoice = KernelChoice()
    node: dict[str, KernelChoice] = field(default_factory=dict)

    def of(self, number: int) -> KernelChoice:
        """Return the choice for node ``number``: its own kernel, or that of all, and the arguments of both."""
        own = self.node.get(str(number), KernelChoice())
        arguments = f"{self.all.arguments} {own.arguments}".strip()
        return replace(own if own.kernel else self.all, arguments=arguments)

    def tables(self, prefix: str = "") -> Iterator[tuple[str, KernelChoice]]:
        """Yield each table's name in kernels.toml and its content."""
        yield f"{prefix}all", self.all
        for number, choice in sorted(self.node.items(), key=lambda item: int(item[0])):
            yield f"{prefix}node.{number}", choice


@dataclass(frozen=True)
class KernelSettings(KernelChoices):
    """The whole file: the choices, and those ``before`` them, to go back to."""

    before: KernelChoices | None = None

    @property
    def text(self) -> str:
        """The settings as the text of kernels.toml."""
        tables = [*self.tables(), *(self.before.tables("before.") if self.before else ())]
        return _NOTICE + "".join(_table_text(name, choice) for name, choice in tables)

    def changed(self, choices: KernelChoices) -> KernelSettings:
        """Return the settings with ``choices``; the present ones are kept in ``before``."""
        before = KernelChoices(self.all, self.node)
        if KernelChoices(choices.all, choices.node) == before:
            return self
        return KernelSettings(choices.all, choices.node, before if self.all.kernel else None)


def _table_text(name: str, choice: KernelChoice) -> str:
    values = {"kernel": choice.kernel, "package": choice.package, "arguments": choice.arguments}
    return f"\n[{name}]\n" + "".join(f'{key} = "{value}"\n' for key, value in values.items() if value)


def read_kernel_settings(root: Path) -> KernelSettings:
    """Return the settings of the tree ``root``, empty before the first kernel was served; raises Error for a faulty file."""
    path = root / KERNELS
    if not path.exists():
        return KernelSettings()
    settings = config.read_toml(path, KernelSettings)
    for number in (*settings.node, *(settings.before.node if settings.before else ())):
        if not number.isdecimal():
            raise Error(f"{path}: node.{number}: expected the number of a node")
    return settings


def settings_changes(root: Path, settings: KernelSettings) -> list[Change]:
    """Return the changes that write kernels.toml, and keep apt from removing its kernels, and those that nodes use, unasked."""
    used = [path.read_text().strip() for path in root.glob(_BOOTED)]
    used += [read_default_entry(path) for path in root.glob(_ON_DEVICES)]
    versions = sorted({version for version in (*_versions(settings), *used) if version and _WORD.fullmatch(version)})
    patterns = [re.sub(r"([.+])", r"\\\1", version) for version in versions]
    lines = [f'APT::NeverAutoRemove:: "^linux-.*-{pattern}$";\n' for pattern in patterns]
    text = "// Written by ssi-kernel: the kernels that nodes boot or run; changes are lost.\n" + "".join(lines)
    return [FileChange(KERNELS, settings.text), FileChange(APT, text)]


def read_default_entry(path: Path) -> str:
    """Return the kernel that GRUB's configuration of a boot device starts; empty if there is none."""
    entry = _ENTRY.search(path.read_text()) if path.exists() else None
    return entry[1] if entry else ""


def _versions(settings: KernelSettings) -> Iterator[str]:
    for choices in filter(None, (settings, settings.before)):
        for _, choice in choices.tables():
            yield choice.version


def read_package_kernels(root: Path) -> dict[str, str]:
    """Return the kernel version that each installed package such as linux-image-amd64 names, by package."""
    if not (root / _STATUS).exists():
        return {}
    # Not the file itself: during an installation dpkg has the newest records in a journal beside it.
    words = ["--showformat", "${db:Status-Want} ${Package} ${Depends}\\n", "--show", "linux-image-*"]
    _, listing, _ = run.run_status(
        ["dpkg-query", "--admindir", root / _STATUS.rpartition("/")[0], *words], timeout=run.PATIENCE_S
    )
    kernels = {}
    for line in listing.decode(errors="replace").splitlines():
        want, package, depends = line.split(" ", 2)
        match = _IMAGE.search(depends)
        if want in ("install", "hold") and match:
            kernels[package] = match[1]
    return kernels


def current_settings(cluster: Cluster, images: Sequence[KernelImage]) -> KernelSettings:
    """Return the updated settings; nothing is written.

    The kernel of each chosen package is the one that it has installed, once that has an image. Nodes that left the
    cluster are dropped. Without settings, the package with the shortest name is chosen, Debian's plain kernel, else the
    newest image. An image of a chosen kernel may be gone.
    """
    settings = read_kernel_settings(cluster.root)
    packages = read_package_kernels(cluster.root)
    names = {image.name for image in images}
    served = {package: kernel for package, kernel in packages.items() if kernel in names}
    if settings.all.kernel:
        common = _followed(settings.all, served)
    else:
        package = min(served, key=lambda name: (len(name), name), default="")
        common = replace(settings.all, kernel=served.get(package, images[0].name), package=package)
    numbers = {str(node.number) for node in cluster.nodes}
    present = {number: choice for number, choice in settings.node.items() if number in numbers}
    own = {number: _followed(choice, served) for number, choice in present.items()}
    return replace(settings, node=present).changed(KernelChoices(common, own))


def _followed(choice: KernelChoice, served: Mapping[str, str]) -> KernelChoice:
    return replace(choice, kernel=served.get(choice.package, choice.kernel))


def parse_kernel_choice(text: str, images: Sequence[KernelImage], packages: Mapping[str, str]) -> KernelChoice:
    """Return the choice of an image by its name, or of a package and the kernel that it names; Error if there is neither."""
    if text in packages:
        put_image_first(images, packages[text])
        return KernelChoice(packages[text], text)
    choices = [*(image.name for image in images), *sorted(packages)]
    if text not in choices:
        raise Error(f"kernel {text}: expected one of {', '.join(choices)}", hint="mkinitrd makes the image of another")
    return KernelChoice(text)


def without_trials(choices: KernelChoices) -> KernelChoices:
    """Return ``choices`` without the kernels of single nodes that all nodes boot now: they follow the others again."""
    own = {
        number: replace(choice, kernel="", package="") if choice.kernel == choices.all.kernel else choice
        for number, choice in choices.node.items()
    }
    return KernelChoices(choices.all, {number: choice for number, choice in own.items() if choice != KernelChoice()})


def go_back(settings: KernelSettings, packages: Mapping[str, str]) -> KernelChoices:
    """Return the choices before the present ones; a kernel that its package has left stays until it is chosen again."""
    if settings.before is None:
        raise Error("no kernel to go back to: the choice was never changed", hint="ssi-kernel lists the kernels")
    before = settings.before
    return KernelChoices(
        _held(before.all, packages), {number: _held(choice, packages) for number, choice in before.node.items()}
    )


def _held(choice: KernelChoice, packages: Mapping[str, str]) -> KernelChoice:
    return choice if packages.get(choice.package) == choice.kernel else replace(choice, package="")


def choice_lines(before: KernelChoices, now: KernelChoices) -> list[str]:
    """Return a line for each kernel that nodes boot from now on and did not before."""
    common = (before.all.kernel, now.all.kernel)
    if not common[0]:
        return []  # the first choice is not a change
    moved = [("nodes boot", *common)] if common[0] != common[1] else []
    for number in sorted({*before.node, *now.node}, key=int):
        old, new = before.of(int(number)).kernel, now.of(int(number)).kernel
        if old != new and (old, new) != common:
            moved.append((f"node {number} boots", old, new))
    return [f"{who} Linux {new} from now on (before: {old}; ssi-kernel back)" for who, old, new in moved]
