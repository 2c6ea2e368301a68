"""A repository with an upgrade of Debian's most used files: the same packages with higher versions, and another kernel."""

from __future__ import annotations

import shutil
from pathlib import Path

from debian.deb822 import Deb822

from openssi.core import run
from openssi_build.project import Project
from support.machines.tour import UPGRADED

PACKAGES = (*UPGRADED, "openssl", "openssh-server", "python3.13-minimal", "linux-image-amd64")
SUFFIX = "+planted1"
PIN = ("Package: *", "Pin: release o=Planted", "Pin-Priority: 1002")


def find_next_kernel(project: Project) -> str:
    """Return the package of the cloud kernel, which plays the next one: the mirror need not have two versions of one kernel."""
    apt = project.apt()
    (image,) = (word for word in apt.depends("linux-image-cloud-amd64").split() if word.startswith("linux-image-"))
    return image


def plant_upgrade(project: Project, directory: Path) -> str:
    """Make ``directory`` a flat repository of PACKAGES, and return the version of its kernel, as uname prints it."""
    apt = project.apt()
    image = find_next_kernel(project)
    debs = apt.download([*PACKAGES, image])
    shutil.copy(debs.pop(image), directory)
    for name, deb in debs.items():
        tree = directory / name
        run.run(["dpkg-deb", "--raw-extract", deb, tree])
        control = Deb822((tree / "DEBIAN/control").read_text())
        # for the packages that need exactly the old version
        control["Provides"] = ", ".join(filter(None, [control.get("Provides"), f"{name} (= {control['Version']})"]))
        control["Version"] += SUFFIX
        if name == "linux-image-amd64":
            control["Depends"] = image
        (tree / "DEBIAN/control").write_text(str(control))
        run.run(["dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, directory / f"{name}.deb"])
        shutil.rmtree(tree)
    (directory / "Packages").write_bytes(run.output(["apt-ftparchive", "packages", "."], cwd=directory))
    release = ["apt-ftparchive", "-o", "APT::FTPArchive::Release::Origin=Planted", "release", "."]
    (directory / "Release").write_bytes(run.output(release, cwd=directory))
    return image.removeprefix("linux-image-")
