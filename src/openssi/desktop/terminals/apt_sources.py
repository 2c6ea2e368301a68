"""This machine's apt sources, for an apt that fills another tree."""

from __future__ import annotations

import re
from pathlib import Path

from openssi.core import files, run

# Terminals run Debian's packages alone, and their image must not depend on the cluster's repository being up.
_OURS = "openssi.sources"
_OPTION = re.compile(r"(Acquire::(?!IndexTargets|Languages)|APT::Default-Release)")
# dpkg runs inside the new tree, into which apt copies packages from copy:, not from file:
_DIRECTORY = re.compile(r"(?<=\s)file:")
_DISC = re.compile(r"^\s*deb(-src)?\s.*\bcdrom:.*$", re.MULTILINE)
_PLACES = {"netrc": "auth.conf", "netrcparts": "auth.conf.d", "preferences": "preferences", "preferencesparts": "preferences.d"}  # fmt: skip


def read_apt_options() -> str:
    """Return this machine's options of apt for fetching, such as proxies, as lines of apt.conf(5)."""
    lines = run.output(["apt-config", "dump"], timeout=run.PATIENCE_S).decode(errors="replace").splitlines()
    return "".join(f"{line}\n" for line in lines if _OPTION.match(line) and not line.endswith(' "";'))


def write_apt_configuration(root: Path, directory: Path, options: str) -> Path:
    """Return an apt.conf with ``options`` and the sources, passwords and pins of the tree ``root``, but no discs.

    It lies in the new ``directory``, which root alone can read: any of them may have a password.
    """
    etc = root / "etc/apt"
    directory.mkdir(mode=0o700)
    parts = directory / "sources.list.d"
    parts.mkdir()
    copies = {etc / "sources.list": directory / "sources.list"}
    copies |= {
        path: parts / path.name for path in etc.glob("sources.list.d/*") if path.is_file() and path.name != _OURS
    }
    for source, copy in copies.items():
        text = _DIRECTORY.sub("copy:", _DISC.sub("", files.read_text_or_empty(source)))
        files.write_file(copy, text.encode(errors="surrogateescape"), durable=False)
    places = {"sourcelist": directory / "sources.list", "sourceparts": parts}
    places |= {key: etc / name for key, name in _PLACES.items()}
    lines = "".join(f'Dir::Etc::{key} "{path}";\n' for key, path in places.items())
    files.write_file(directory / "apt.conf", f'Acquire::Retries "3";\n{options}{lines}', durable=False)
    return directory / "apt.conf"
