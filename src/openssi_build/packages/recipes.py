"""The recipes of packaging/derived: how a source package of Debian becomes ours.

``packaging/derived/<source>/`` holds ``recipe.toml`` (class Recipe), ``patches/`` with a quilt ``series``, and
``debian.patch`` for changes below debian/, which a series may not touch.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from openssi.core import config
from openssi.core.errors import Error
from openssi_build.sources import list_layers


@dataclass(frozen=True)
class Recipe:
    """recipe.toml: how a source package of Debian becomes ours."""

    revision: int  # the version is Debian's with ~openssi<revision>
    change: str  # for debian/changelog: the effect of the patches
    version: str | None = None  # of Debian's source; by default the newest of the suite
    build_profiles: tuple[str, ...] = ()  # nocheck and the like: say why beside it
    build_options: tuple[str, ...] = ()  # more for DEB_BUILD_OPTIONS
    packages: tuple[str, ...] = ()  # binary packages that are not called as the source; ``lib*``: a prefix

    def __post_init__(self) -> None:
        if self.revision < 1:
            raise ValueError(f"key 'revision': expected 1 or more, got {self.revision}")
        if not self.change.strip() or "\n" in self.change.strip():
            raise ValueError("key 'change': expected one line of text")


@dataclass(frozen=True)
class Derivation:
    """One recipe of the tree, read and checked."""

    name: str  # of the source package
    recipe: Recipe
    patches: tuple[Path, ...]  # in the order of the series
    debian: Path | None  # the patch of debian/

    @property
    def every_patch(self) -> list[Path]:
        """The patches of the series and the one of debian/."""
        return [*self.patches, *([self.debian] if self.debian else [])]


def read_derivations(root: Path) -> list[Derivation]:
    """Return our recipes and those of the site ``root``, sorted by name; raises Error naming the file and the defect."""
    layers = list_layers(root, "packaging/derived")
    directories = {path.parent.name: path.parent for layer in layers for path in layer.glob("*/recipe.toml")}
    return [_derivation(directories[name]) for name in sorted(directories)]


def _derivation(directory: Path) -> Derivation:
    recipe = config.read_toml(directory / "recipe.toml", Recipe)
    series = directory / "patches" / "series"
    if not series.is_file():
        raise Error(f"{series}: no such file: it lists the patches, one a line")
    names = [line.split("#")[0].strip() for line in series.read_text().splitlines()]
    patches = tuple(series.parent / name for name in names if name)
    for patch in patches:
        if not patch.is_file():
            raise Error(f"{series}: {patch.name}: no such patch")
    if not patches:
        raise Error(f"{series}: names no patch: Debian's own package would do")
    debian = directory / "debian.patch"
    return Derivation(directory.name, recipe, patches, debian if debian.is_file() else None)


def derived_version(version: str, revision: int) -> str:
    """Return the version of a derived package: it sorts below Debian's ``version``, so that only the pin installs it."""
    return f"{version}~openssi{revision}"
