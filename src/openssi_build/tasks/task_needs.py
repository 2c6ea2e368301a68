"""What each task needs of this machine: groups of packaging/build-deps, tools from PyPI, a checkout."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from openssi.core.errors import Error
from openssi_build.dev import host_packages
from openssi_build.dev.host_packages import BUILD_GROUPS, CHROOT_GROUPS, IMAGE_GROUPS, KERNEL_GROUPS, LAB_GROUPS
from openssi_build.settings import load_settings
from openssi_build.sources import SOURCES, find_sources, has_sources

_LINT = ("git", "lint")
_UNIT = (*BUILD_GROUPS, "ssh", "serve", "ip", "node", "unit")
_TEST = (*LAB_GROUPS, *_UNIT, "rsync", "peers", "test")
# Of Debian's packages, by the name of the task. Those of the lab's other tasks came with the lab that they act on.
GROUPS: Mapping[str, Sequence[str]] = {
    **dict.fromkeys(("build-repo", "rebuild", "doctor"), BUILD_GROUPS),
    **dict.fromkeys(("derived", "docs", "keys", "verify-repo"), CHROOT_GROUPS),
    **dict.fromkeys(("initrd", "qualify", "nics", "nic-drivers"), KERNEL_GROUPS),
    **dict.fromkeys(("netboot-images", "boot-medium"), IMAGE_GROUPS),
    **dict.fromkeys(("sign", "renew", "rollback", "add", "promote", "withdraw", "publish", "pull"), ("gpg",)),
    **dict.fromkeys(("verify-netboot", "firmware-files"), ("gpg",)),
    **dict.fromkeys(("snapshots", "list"), ()),
    "reproduce": (*CHROOT_GROUPS, "git"),
    "serve-netboot": (*IMAGE_GROUPS, "serve", "ip"),
    **dict.fromkeys(("lab", "demo"), LAB_GROUPS),
    "lab-console": ("console",),
    "lint": _LINT,
    "test": (*_LINT, *_TEST),
    "fuzz": _TEST,
    "bench": (*LAB_GROUPS, "serve", "ip", "node", "unit", "test"),
}
_TOOLS = {"lint": ("lint",), "test": ("lint", "test"), "fuzz": ("test",)}
_OF_CHECKOUT = ("lint", "test", "fuzz", "bench", "firmware-files")
_TARGET_FLAGS = {"publish": "to", "pull": "from_", "rebuild": "from_"}


@dataclass(frozen=True)
class TaskNeeds:
    """What one call of a task needs: groups of packaging/build-deps, and dependency groups of pyproject.toml."""

    groups: frozenset[str]
    tools: Sequence[str] = ()


def find_task_needs(root: Path, name: str, flags: Mapping[str, Any]) -> TaskNeeds:
    """Return what the task ``name`` needs with ``flags`` at the site ``root``; Error if that is a checkout, and the site is none."""
    if name in _OF_CHECKOUT and not has_sources(root):
        raise Error(
            f"{name}: needs the sources of openssi, but {root} is a site without them",
            hint=f"run ./inv {name} in a git clone of openssi",
        )
    groups, tools = GROUPS.get(name, ()), _TOOLS.get(name, ())
    if name == "test" and flags.get("only"):  # without the linters
        is_unit = flags["only"].removeprefix("tests/").partition("/")[0] == "unit"
        groups, tools = _UNIT if is_unit else _TEST, ("test",)
    elif name == "bench" and flags.get("part", "repo") == "repo":
        groups = (*CHROOT_GROUPS, "peers")
    elif name == "verify-repo" and flags.get("quick"):
        groups = ("gpg",)
    elif name in _TARGET_FLAGS and _is_over_ssh(root, flags.get(_TARGET_FLAGS[name]) or ""):
        groups = (*groups, "ssh", "rsync")
    return TaskNeeds(frozenset(host_packages.narrow_groups(groups, find_sources(root))), tools)


def _is_over_ssh(root: Path, target: str) -> bool:
    from openssi_build.publish.targets import registry

    settings = load_settings(root)
    return registry.is_ssh_target(settings.publish, settings.name_target(target), root)


def provide_for_tasks(root: Path, calls: Sequence[tuple[str, Mapping[str, Any]]], *, install: bool = False) -> None:
    """Raise Error, with the remedy, if this machine lacks what ``calls`` need; with ``install`` install it instead.

    A call is the name of a task and its flags.
    """
    # doctor reports what is missing.
    needs = [(name, find_task_needs(root, name, flags)) for name, flags in calls if install or name != "doctor"]
    groups = {group for _, need in needs for group in need.groups}
    if missing := host_packages.find_missing_packages(
        host_packages.read_host_packages(host_packages.BUILD_DEPS, groups)
    ):
        lacking = {package.group for package in missing}
        purpose = ", ".join(dict.fromkeys(name for name, need in needs if need.groups & lacking))
        if not install:
            raise host_packages.missing_packages_error(purpose, missing)
        host_packages.install_host_packages(purpose, missing)
    for name, need in needs:
        for group in need.tools:
            from openssi_build.dev import python_tools  # 20 ms that only these tasks pay

            if install:
                python_tools.install_python_tools(SOURCES, group, name)
            python_tools.require_python_tools(SOURCES, group, name)
