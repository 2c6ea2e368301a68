"""The Debian packages that tasks need on this machine: their list, those that are missing, and their installation."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.sources import SOURCES, read_packed_modes

BUILD_DEPS = SOURCES / "packaging/build-deps"
_INSTALLER = SOURCES / "packaging/install-packages"

# Groups of the list. Debian's mirror is recognised by its signature, hence gpg wherever a package is fetched.
CHROOT_GROUPS = ("gpg", "chroot", "rootless")
KERNEL_GROUPS = ("gpg", "kernel")
IMAGE_GROUPS = (*KERNEL_GROUPS, "media", "git")
BUILD_GROUPS = (*CHROOT_GROUPS, *IMAGE_GROUPS)
LAB_GROUPS = (*BUILD_GROUPS, "lab", "console", "ssh")


@dataclass(frozen=True)
class HostPackage:
    """A line of packaging/build-deps."""

    name: str
    group: str
    reason: str


def read_host_packages(build_deps: Path, groups: Collection[str] | None = None) -> list[HostPackage]:
    """Return the packages of the list ``build_deps`` in its order: those of ``groups``, or all."""
    packages = []
    for line in build_deps.read_text(encoding="utf-8").splitlines():
        words, _, reason = line.partition("#")
        if words.strip():
            name, group, *_ = *words.split(), ""
            packages.append(HostPackage(name, group, reason.strip()))
    return [package for package in packages if groups is None or package.group in groups]


def narrow_groups(groups: Collection[str], sources: Path) -> set[str]:
    """Return ``groups`` without those that root, or a build from the ``sources`` of a wheel, has no use for."""
    idle = {"rootless": os.geteuid() == 0 and "test" not in groups, "git": bool(read_packed_modes(sources))}
    return {group for group in groups if not idle.get(group)}


def find_missing_packages(packages: Sequence[HostPackage]) -> list[HostPackage]:
    """Return those of ``packages`` that are not installed; none without dpkg, where a program is missed when it is called."""
    if not packages or not run.find_program("dpkg-query"):
        return []
    argv = ["dpkg-query", "--show", "--showformat=${Package} ${db:Status-Status}\n"]
    states = run.run_status([*argv, *(package.name for package in packages)])[1].decode().splitlines()
    return [package for package in packages if f"{package.name} installed" not in states]


def missing_packages_error(purpose: str, missing: Sequence[HostPackage]) -> Error:
    """Return the error that names the ``missing`` packages and the line that installs them."""
    names = " ".join(package.name for package in missing)
    return Error(
        f"{purpose}: missing Debian packages: {names}", hint=f"as root: apt-get install --no-install-recommends {names}"
    )


def install_host_packages(purpose: str, missing: Sequence[HostPackage]) -> None:
    """Print the ``missing`` packages with their reasons on stderr and install them, by sudo if need be; no service is started.

    Raises Error if this user cannot become root, or apt fails.
    """
    sudo = [] if os.geteuid() == 0 else ["sudo"]
    if sudo and not shutil.which("sudo"):
        raise missing_packages_error(f"{purpose}: not root and no sudo", missing)
    width = max(len(package.name) for package in missing)
    lines = [f"  {package.name:<{width}}  {package.reason}\n" for package in missing]
    sys.stderr.write(f"Installing Debian packages for {purpose}:\n{''.join(lines)}")
    sys.stderr.flush()
    # stdout may be the JSON of a report. Without exec: after Ctrl-C this shell is killed, and the installer can clean up.
    on_stderr = ["sh", "-c", '"$@" >&2; exit', "sh"]
    argv: run.Argv = [*on_stderr, *sudo, "sh", _INSTALLER, *(package.name for package in missing)]
    if run.run_interactive(argv, has_input=False) != 0:  # stdin is the task's; sudo asks on the terminal
        raise Error(f"{purpose}: apt-get failed", hint="repair it, then run the task again")
