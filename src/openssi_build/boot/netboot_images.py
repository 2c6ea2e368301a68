"""`inv netboot-images`: the tftp tree and the boot media, with a signed manifest, below out/netboot."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error
from openssi.core.platforms import Architecture
from openssi.netboot import loaders, media, sync, tftp_tree
from openssi.netboot.kernel_images import BootChoice, name_served_image
from openssi.netboot.network import NetbootNode, Network
from openssi_build.boot import common_layer, initrd_images, manifest, qualified_kernels
from openssi_build.boot.manifest import TREE
from openssi_build.boot.provenance import Provenance
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.repository.image_versions import PublishedImages, name_image_version
from openssi_build.settings import InitrdSettings
from openssi_build.signing import keyrings, signers
from openssi_build.upstream import apt
from openssi_build.upstream.debian_packages import DebianPackage, read_debian_package, unpack_packages


@dataclass(frozen=True)
class LoaderTree:
    """The packages that loaders come from, unpacked into one ``tree``."""

    tree: Path
    packages: tuple[DebianPackage, ...]


@dataclass(frozen=True)
class NetbootResult:
    """The files in ``directory``: the manifest's paths in its order, the changes of this run, the keys that sign."""

    directory: Path
    paths: tuple[str, ...]
    changed: tuple[str, ...]
    signers: tuple[str, ...]


def fetch_loaders(project: Project) -> LoaderTree:
    """Return the loaders of the project's suite and architecture: Debian's packages, checked by apt, unpacked into one tree in the cache."""
    names = sorted({file.package for file in (*project.platform.loaders, *project.platform.media)})
    source = project.apt()
    debs = source.download(names)
    packages = tuple(source.show(names).values())
    return LoaderTree(unpack_packages(project.cache / "loaders", list(debs.values())), packages)


def console_arguments(platform: Architecture) -> str:
    """Return the kernel arguments of both consoles; a shell is offered on the last one, the screen."""
    return f"console={platform.console},115200 console=tty0"


def update_netboot_images(
    project: Project,
    signer: signers.GpgSigner,
    *,
    out: Path | None = None,
    boot_network: Network | None = None,
    nodes: Sequence[NetbootNode] = (),
) -> NetbootResult:
    """Bring ``out`` (out/netboot) up to date: tree, media, page, SBOM, manifest and its signature; old files stay on error.

    Unchanged files are not written. With a network and nodes the tree has their entries too, and the HA layer is left out.
    """
    _check_kernels(project)
    out = out or project.out / "netboot"
    out.mkdir(parents=True, exist_ok=True)
    # A directory for each place, so that runs do not collide.
    directory = project.out / "initrd" if out == project.out / "netboot" else out / ".initrd"
    images = initrd_images.build_initrds(project, out=directory)
    loader_tree = fetch_loaders(project)
    installed = loaders.find_loaders(loader_tree.tree, project.platform)
    plan = tftp_tree.plan_tftp_tree(
        boot_network,
        nodes,
        [image.netboot for image in images],
        installed,
        choices=choose_images(project.settings.initrd, images),
        arguments=console_arguments(project.platform),
        platform=project.platform,
    )
    parts = media.find_medium_parts(loader_tree.tree, project.platform)
    has_layer = project.settings.repository.failover_layer and boot_network is None
    layer = common_layer.build_common_layer(project) if has_layer else None
    layer_packages = {layer.name: layer.packages} if layer else {}
    with files.lock_file(out / ".lock"):
        changed = sync.sync_tftp_tree(out / TREE, plan).lines()
        changed += [f"written  {name}" for name in _media(out, parts)]
        changed += common_layer.place_common_layer(layer, out)
        paths = [f"{TREE}/{name}" for name in (*plan.images, *plan.loaders, *plan.entries)]
        provenance = Provenance(
            project.settings.repository,
            project.architecture,
            source_package.read_source_version(project.sources),
            _made_of(project, loader_tree, images) | layer_packages,
        )
        paths += [*media.media_kinds(parts), *layer_packages]
        written = manifest.write_manifest(out, sorted(paths), provenance, signer)
        changed += [f"written  {name}" for name in written]
    return NetbootResult(out, tuple(manifest.read_sums(out)), tuple(changed), signer.fingerprints)


def choose_images(
    tables: Sequence[InitrdSettings], images: Sequence[initrd_images.InitrdResult]
) -> dict[int, BootChoice]:
    """Return the image of each node that a table of [[initrd]] names, by the node's number."""
    return {
        number: BootChoice(image.netboot.name)
        for table, image in zip(tables, images, strict=True)
        for number in table.nodes
    }


def _check_kernels(project: Project) -> None:
    """Raise Error if a kernel is of another release than the cluster, or of another architecture than the loaders."""
    initrd_images.list_kernel_names(project)
    for settings in project.settings.initrd:
        architecture = qualified_kernels.read_description(project.root, settings.kernel).architecture
        if architecture != project.architecture:
            raise Error(
                f"openssi.toml: initrd '{settings.name}': key 'kernel': {settings.kernel} is for {architecture}, but the loaders "
                f"are for {project.architecture}",
                hint="the first of [repository] architectures decides; make the others with an openssi.toml of their own",
            )


def _made_of(
    project: Project, loader_tree: LoaderTree, images: Sequence[initrd_images.InitrdResult]
) -> dict[str, list[DebianPackage]]:
    """Return the Debian packages that are in each file: loaders, media, kernels, initrds. A file that is missing here contains no Debian files."""
    by_name = {package.name: package for package in loader_tree.packages}
    result = {f"{TREE}/{file.name}": [by_name[file.package]] for file in project.platform.loaders}
    for kind in media.media_kinds([file.name for file in project.platform.media]):
        parts = media.parts_of_medium(kind, project.platform)
        result[kind] = list(dict.fromkeys(by_name[part.package] for part in parts))
    for settings, image in zip(project.settings.initrd, images, strict=True):
        kernel, others = _packages(project, settings, image.packages)
        names = name_served_image(image.netboot)
        result[f"{TREE}/{names.kernel}"] = kernel
        result[f"{TREE}/{names.initrd}"] = [*kernel, *others]
    return result


def _packages(
    project: Project, settings: InitrdSettings, kernel: Sequence[Path]
) -> tuple[list[DebianPackage], list[DebianPackage]]:
    """Return the Debian packages that a boot image is made of: those of the kernel, ``kernel``, and the others."""
    description = qualified_kernels.read_description(project.root, settings.kernel)
    held_kernel = qualified_kernels.read_held_kernel(project, settings.kernel)
    assert held_kernel  # since the image was made
    others = []
    source = project.apt(
        suite=description.release, architecture=description.architecture, component="main non-free-firmware"
    )
    for name in ("busybox-static", *settings.firmware):
        with contextlib.suppress(apt.UnknownPackageError):  # a package that the mirror lacks is not in the image either
            others.append(source.show([name])[name])
    return [read_debian_package(deb, held_kernel.files[deb.name]) for deb in kernel], others


def _media(out: Path, sources: dict[str, Path]) -> list[str]:
    """Make the media unless the present ones were built from the same parts; return the names of those written."""
    stamp, kinds = out / ".media", media.media_kinds(sources)
    before = {kind: hash_file(out / kind) if (out / kind).exists() else "" for kind in kinds}
    key = media.medium_key(sources)
    if stamp.exists() and stamp.read_text() == f"{key} {' '.join(before.values())}\n":
        return []
    media.make_boot_media(out, sources)
    after = {kind: hash_file(out / kind) for kind in kinds}
    files.write_file(stamp, f"{key} {' '.join(after.values())}\n")
    return [kind for kind in kinds if after[kind] != before[kind]]


def select_images_to_publish(project: Project, result: NetbootResult) -> PublishedImages:
    """Return the images to publish: every file of the manifest, under a version that changes with the manifest and its keys."""
    release = source_package.read_source_version(project.sources).version
    version = name_image_version(release, hash_file(result.directory / manifest.SUMS), result.signers)
    return PublishedImages(
        result.directory, (*result.paths, manifest.SUMS, manifest.SIGNATURE), project.architecture, version
    )


def verify_netboot_images(
    project: Project, directory: Path | None = None, keyring: Path | None = None, *, as_json: bool = False
) -> None:
    """Check ``directory`` (by default out/netboot) by the public keys in ``keyring`` (by default those of [signing]).

    The number of files is printed; Error names the first that differs or is not signed.
    """
    where = directory or project.out / "netboot"
    keys = keyrings.read_public_keys(keyring, project.root, project.settings.signing)
    count = manifest.check_manifest(where, keys)
    record = json.dumps({"directory": str(where), "files": count})
    project.say(record if as_json else f"{where}: {count} files as signed, and no others")


def make_netboot_images(project: Project) -> NetbootResult:
    """Make out/netboot and print the changes and a summary."""
    with signers.open_signer(project.settings.signing, project.root) as signer:
        result = update_netboot_images(project, signer)
    for line in result.changed or ("nothing changed",):
        project.say(f"  {line}")
    total = sum((result.directory / name).stat().st_size for name in result.paths)
    project.say(
        f"{result.directory}: {len(result.paths)} files, {total:,} bytes, signed; inv serve-netboot serves them"
    )
    return result
