"""Resolving the dependencies of a repository's packages by apt, in Debian's suite and in the repository itself."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from openssi.core.run import output
from openssi_build.upstream.apt import Apt


def find_unmet_dependencies(
    apt: Apt, packages: Mapping[tuple[str, str, str], bytes], architectures: Collection[str]
) -> list[str]:
    """Return the unmet Depends and Pre-Depends of those ``packages`` (stanzas by name, version and architecture) that are for ``architectures``.

    Dependencies are looked up in the lists of ``apt`` and in ``packages``.
    """
    apt.update()
    with tempfile.TemporaryDirectory(prefix="ossi-") as name:
        index = Path(name) / "Packages"
        index.write_bytes(b"".join(stanza.strip(b"\n") + b"\n\n" for stanza in packages.values()))
        argv: list[str | Path] = ["apt-cache", "unmet", "--important", "--with-source", index]
        # No shared cache: the one beside the lists does not include this source.
        env = {"APT_CONFIG": str(apt.root / "apt.conf")}
        options = ["-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache="]
        report = output([*argv, *options], env=env, timeout=300).decode("utf-8", "replace")
    return list(_unmet_lines(report, {(key[0], key[1]) for key in packages if key[2] in architectures}))


def _unmet_lines(report: str, packages: Iterable[tuple[str, str]]) -> Iterable[str]:
    """Yield a line for each unmet dependency of ``packages`` (names and versions) in the output of `apt-cache unmet`."""
    candidates = set(packages)
    for block in re.split(r"^Package ", report, flags=re.M)[1:]:
        head, _, body = block.partition("\n")
        match = re.fullmatch(r"(\S+?)(?::\S+)? version (\S+) has an unmet dep:", head)
        if match and (match[1], match[2]) in candidates:
            for line in body.splitlines():
                if line.strip():
                    yield f"{match[1]} {match[2]}: {line.strip()}: not in Debian and not in the repository"
