"""The .buildinfo of a build, deb-buildinfo(5): what is needed to make the same packages again."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import format_datetime
from pathlib import Path
from posixpath import normpath

from debian.deb822 import BuildInfo

from openssi.core.errors import Error
from openssi_build.packages.building import TOP

SUFFIX = ".buildinfo"
_SHOWN = 5  # packages of other versions that are named
# Of the variables that dpkg records (Dpkg::BuildInfo), those that choose and set the tools of a build; the others, such as
# LD_LIBRARY_PATH and DPKG_ADMINDIR, lead any program to other files.
_HARMLESS = re.compile(
    "CC|CPP|CXX|OBJC|OBJCXX|PC|FC|M2C|AS|LD|AR|RANLIB|MAKE|AWK|LEX|YACC|[A-Z]+FLAGS"
    "|LANG|LC_[A-Z]+|DEB_BUILD_OPTIONS|DEB_BUILD_PROFILES|DEB_VENDOR|SOURCE_DATE_EPOCH"
)
_JOBS = re.compile(r" ?\bparallel=[0-9]+")


@dataclass(frozen=True)
class BuildRecord:
    """The build environment recorded in a .buildinfo, which may be an attacker's."""

    directory: str  # of the unpacked source; empty if it was outside of TOP
    environment: dict[str, str]  # only variables that are known to be harmless
    dependencies: dict[str, str]  # versions by package, of everything that the build could use


def parse_buildinfo(text: str, where: str) -> BuildRecord:
    """Parse the content of a .buildinfo; raises Error, which begins with ``where``, if it is damaged."""
    try:
        parsed = BuildInfo(text)
        dependencies = {
            group[0]["name"]: group[0]["version"][1] for group in parsed.relations["installed-build-depends"] or []
        }
        environment = {name: value for name, value in parsed.get_environment().items() if _HARMLESS.fullmatch(name)}
    except (ValueError, KeyError, TypeError) as problem:
        raise Error(f"{where}: damaged: {problem}") from None
    if not dependencies:
        raise Error(f"{where}: no Installed-Build-Depends")
    path = str(parsed.get("Build-Path", ""))
    inside = path.startswith(f"{TOP}/") and path == normpath(path) and path.isprintable()
    return BuildRecord(path if inside else "", environment, dependencies)


def describe_other_versions(present: Mapping[str, str], recorded: Mapping[str, str]) -> str:
    """Return in words the packages whose ``present`` version is not the ``recorded`` one; nothing if there are none."""
    others = [
        f"{name} {present.get(name, 'missing')} instead of {version}"
        for name, version in recorded.items()
        if present.get(name) != version
    ]
    more = f" and {len(others) - _SHOWN} more" if len(others) > _SHOWN else ""
    return ", ".join(others[:_SHOWN]) + more


def settle_buildinfo(path: Path) -> None:
    """Remove from the .buildinfo ``path`` the fields that differ between two equal builds: the time of day and the number of processors.

    The .changes beside it follow.
    """
    before = path.read_bytes()
    text = before.decode()
    date = datetime.fromtimestamp(int(parse_buildinfo(text, str(path)).environment["SOURCE_DATE_EPOCH"]), UTC)
    text = re.sub(r"^Build-Date: .*$", f"Build-Date: {format_datetime(date)}", text, flags=re.MULTILINE)
    text = re.sub(
        r'^ DEB_BUILD_OPTIONS="(.*)"$',
        lambda match: f' DEB_BUILD_OPTIONS="{_JOBS.sub("", match[1]).strip()}"',
        text,
        flags=re.MULTILINE,
    )
    after = text.encode()
    path.write_bytes(after)
    for changes in path.parent.glob("*.changes"):
        changes_text = changes.read_text("utf-8")
        for name in ("md5", "sha1", "sha256"):
            old, new = (f"{hashlib.new(name, content).hexdigest()} {len(content)} " for content in (before, after))
            changes_text = changes_text.replace(old, new)
        changes.write_text(changes_text, "utf-8")
