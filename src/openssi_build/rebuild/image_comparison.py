"""Comparing the boot images of a repository with those that this checkout makes of the same packages."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from openssi.core.errors import Error
from openssi_build.boot import initrd_images, manifest, netboot_images, qualified_kernels
from openssi_build.cache import has_content
from openssi_build.packages import source_package
from openssi_build.packages.buildinfo import describe_other_versions
from openssi_build.project import Project
from openssi_build.rebuild.package_comparison import Verdict, describe_difference
from openssi_build.rebuild.published import ListedVersion, PublishedRepository
from openssi_build.repository.formats import own_stanzas
from openssi_build.signing import gpg, signers
from openssi_build.upstream.debian_packages import parse_package


def compare_images(project: Project, repository: PublishedRepository, directory: Path) -> list[Verdict]:
    """Return the verdict on the current boot images, made again below ``directory``; none if there are none.

    They are made of the kernel that the repository holds and of the versions of Debian's packages that their bill of materials
    names, where the mirror has them.
    """
    images = repository.read_images(project.architecture)
    if images is None:
        return []
    project.say(f"boot images {images.version}: making them again")
    try:
        difference = _compare_with_rebuild(project, repository, images, directory)
    except Error as problem:
        difference = str(problem)
    return [Verdict(f"boot images ({project.architecture})", images.version, difference)]


def _compare_with_rebuild(
    project: Project, repository: PublishedRepository, images: ListedVersion, directory: Path
) -> str:
    """Return the first difference of the published ``images`` from those that this checkout makes, nothing if they are equal."""
    own = source_package.read_source_version(project.sources).version
    if images.version.rpartition(".")[0] != own:
        return f"made by another checkout than this one of {own}: git checkout the commit of that version"
    bill = f"{images.directory}/{manifest.SBOM}"
    recorded = _parse_versions(repository.read_file(bill, images.sums.get(manifest.SBOM, "")), bill)
    again = replace(project, results=directory / "images", debian_versions=recorded)
    _hold_kernels(again, repository, recorded)
    with signers.PublicSigner(gpg.GpgHome(), ()) as signer:  # the signature is not compared
        result = netboot_images.update_netboot_images(again, signer)
    present = _parse_versions((result.directory / manifest.SBOM).read_bytes(), manifest.SBOM)
    if others := describe_other_versions(present, recorded):
        project.say(f"boot images {images.version}: made of other versions than before: {others}")
    ours = manifest.read_sums(result.directory)
    names = images.sums.keys() | ours.keys()
    differing = sorted(name for name in names if images.sums.get(name) != ours.get(name))
    # Page and bill of materials only follow from the others.
    differing.sort(key=lambda name: name in (manifest.PAGE, manifest.SBOM))
    for name in differing:
        if name not in ours or name not in images.sums:
            return f"{name}: only {'published' if name in images.sums else 'made here'}"
        path, digest = f"{images.directory}/{name}", images.sums[name]
        reason = describe_difference(repository, path, digest, result.directory / name, directory / "published")
        return f"{name}: {reason} ({len(differing)} of {len(names)} files differ)"
    return ""


def _parse_versions(content: bytes, where: str) -> dict[str, str]:
    """Return the versions of Debian's packages in a bill of materials."""
    try:
        packages = json.loads(content)["packages"]
        return {str(package["name"]): str(package["versionInfo"]) for package in packages if "checksums" in package}
    except (ValueError, KeyError, TypeError, RecursionError) as problem:
        raise Error(f"{where}: damaged: {problem}") from None


def _hold_kernels(project: Project, repository: PublishedRepository, recorded: Mapping[str, str]) -> None:
    """Hold in ``project`` the kernels that the images were made for, by the ``recorded`` versions; fetch their packages."""
    stanzas = repository.read_stanzas(f"binary-{project.architecture}/Packages")
    for name in initrd_images.list_kernel_names(project):
        description = qualified_kernels.read_description(project.root, name)
        published = _find_kernel(stanzas, description.package, recorded)
        if published is None:
            raise Error(f"{repository.name}: no {description.package} of the kernel that the boot images were made for")
        debs = {}
        for stanza in published:
            path, _, digest = own_stanzas.stanza_files(stanza)[0]
            debs[Path(path).name] = digest
            deb = project.cache.absolute() / "debs" / digest / Path(path).name
            if not has_content(deb, digest, project.say):
                repository.fetch_file(path, digest, deb)
        image, metapackage = (parse_package(stanza.decode()) for stanza in published)
        held_kernel = qualified_kernels.HeldKernel(
            metapackage.name, description.suite, description.architecture, metapackage.version,
            image.name, image.version, debs,
        )  # fmt: skip
        record = qualified_kernels.record_path(project, name)
        record.parent.mkdir(parents=True, exist_ok=True)
        record.write_text(held_kernel.toml())


def _find_kernel(stanzas: Sequence[bytes], name: str, recorded: Mapping[str, str]) -> tuple[bytes, bytes] | None:
    """Return the stanza of a ``recorded`` image package and that of the metapackage ``name`` that depends on it."""
    packages = {own_stanzas.stanza_identity(stanza)[:2]: stanza for stanza in stanzas}
    for (package, _), stanza in packages.items():
        if package.decode() == name:
            depends = own_stanzas.stanza_value(stanza, b"Depends").decode()
            for image, version in recorded.items():
                if f"{image} (= {version})" in depends and (image.encode(), version.encode()) in packages:
                    return packages[image.encode(), version.encode()], stanza
    return None
