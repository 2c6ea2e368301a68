"""The part of the HA layer that is common to all clusters, made of Debian's unpacked packages by the code that nodes run."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import zstandard

from openssi.core import files, run
from openssi.core.digests import hash_file
from openssi.initrd import failover_layer
from openssi_build.cache import make_once_checked
from openssi_build.packages import source_package
from openssi_build.packages.depends import read_depends
from openssi_build.project import Project
from openssi_build.sources import HA_DATA
from openssi_build.upstream.debian_packages import DebianPackage

_RECIPE = 1  # part of the key in the cache: raise it when _build() changes its result
_ESSENTIAL = ("base-files", "util-linux")  # no package depends on them; the first has the links /lib and /lib64
_IMAGE, _PACKAGES = "layer.img", "packages"  # in the cache


@dataclass(frozen=True)
class CommonLayer:
    """The archive in the cache, its name among the boot images, and the packages of Debian that have a file in it."""

    path: Path
    name: str
    packages: list[DebianPackage]


def build_common_layer(project: Project) -> CommonLayer:
    """Return the layer of the versions that the mirror has; no program of these packages is run."""
    source = project.apt()
    depends = read_depends(project.sources)
    packages = source.show(source.resolve([*_ESSENTIAL, *sorted(depends["openssi-failover"] - depends.keys())]))
    inputs = repr([_RECIPE, zstandard.ZSTD_VERSION, *(package.sha256 for package in packages.values())])
    key = source_package.hash_build_inputs(project.sources, {}, inputs, source_package.Surroundings())
    directory = make_once_checked(
        project.cache / "failover" / key, partial(_build, project, list(packages)), project.say
    )
    image, used = directory / _IMAGE, (directory / _PACKAGES).read_text().split()
    return CommonLayer(image, f"failover-{hash_file(image)[:16]}.img", [packages[name] for name in used])


def place_common_layer(layer: CommonLayer | None, out: Path) -> list[str]:
    """Make ``layer`` the only one in the directory ``out``; return a line for each change."""
    lines = []
    if layer and files.write_if_changed(out / layer.name, layer.path.read_bytes()):
        lines.append(f"written  {layer.name}")
    for path in sorted(out.glob("failover-*.img")):
        if not layer or path.name != layer.name:
            path.unlink()
            lines.append(f"removed  {path.name}")
    return lines


def _build(project: Project, names: list[str], directory: Path) -> None:
    project.say(f"HA layer: unpacking {len(names)} packages")
    debs = project.apt().download(names)
    # Closed to other users: the packages have setuid programs.
    with tempfile.TemporaryDirectory(dir=directory.parent) as closed:
        tree, ours = Path(closed).resolve() / "debian", Path(closed) / "openssi"
        source_package.export_tree(project.sources, ours, {}, 0)  # the files that our packages have, and no others
        owners = _unpack(debs, tree)
        contents = failover_layer.read_common_files(tree, ours / HA_DATA, project.platform)
        relative = (name.lstrip("/") for name in contents)
        paths = {(tree / name).resolve() for name in relative if not (ours / HA_DATA / "layer" / name).exists()}
    directory.mkdir()
    files.write_file(directory / _IMAGE, failover_layer.pack_files(contents))
    files.write_file(directory / _PACKAGES, "\n".join(sorted({owners[path] for path in paths & owners.keys()})))


def _unpack(debs: Mapping[str, Path], tree: Path) -> dict[Path, str]:
    """Unpack ``debs`` into ``tree``; return the name of each file's package."""
    owners: dict[Path, str] = {}
    for name, deb in debs.items():
        listing = run.output(["dpkg-deb", "--vextract", deb, tree], timeout=300)
        owners |= {tree / os.fsdecode(line): name for line in listing.splitlines()}
    return owners
