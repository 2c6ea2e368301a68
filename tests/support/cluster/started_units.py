"""The units that systemd starts without being enabled on an installed Debian, by the files of its packages."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from support.tools import ROOT
from support.waiting import PATIENCE_S

# openssi-node.target is a node's default.target; the others are reached before it.
_TARGETS = (
    "default",
    "sysinit",
    "local-fs",
    "local-fs-pre",
    "swap",
    "cryptsetup",
    "integritysetup",
    "veritysetup",
    "network-online",
)
UNSTARTED_TARGETS = ("basic", "remote-fs", "timers")  # by any node


def started_by_itself(tree: Path) -> set[str]:
    """Return the units, and the generators, that systemd starts in ``tree`` without being enabled."""
    return {*list_wanted(tree, _TARGETS), *_activated(tree), *list_generators(tree)}


def list_generators(tree: Path) -> set[str]:
    """Return the generators in ``tree``."""
    return {path.name for path in tree.glob("usr/lib/systemd/system-generators/*")}


def list_wanted(tree: Path, targets: Sequence[str]) -> Iterator[str]:
    """Yield the units that ``targets`` want in ``tree``."""
    for target in targets:
        for link in tree.glob(f"*/**/systemd/system/{target}.target.*/*"):
            if link.suffix != ".target":
                yield link.name


def _activated(tree: Path) -> Iterator[str]:
    for service in tree.glob("usr/share/dbus-1/system-services/*.service"):
        for alias in re.findall(r"(?m)^SystemdService=(\S+)$", service.read_text()):
            for directory in ("etc", "usr/lib"):
                unit = tree / directory / "systemd/system" / alias
                if unit.is_symlink() or unit.exists():
                    yield unit.readlink().name if unit.is_symlink() else alias
                    break


def list_removed_paths(tree: Path) -> Iterator[str]:
    """Yield the path of each line of tmpfiles.d(5) in ``tree`` that removes or replaces something, but for those in memory."""
    for file in (*tree.glob("usr/lib/tmpfiles.d/*.conf"), *tree.glob("etc/tmpfiles.d/*.conf")):
        for line in re.findall(r"(?m)^[A-Za-z].*", file.read_text()):
            kind, path, _, _, _, age, *_ = f"{line} - - - -".split()
            removes = re.match(r"[rRDFw]|[fLCpcb].*\+", kind) or age != "-"
            if removes and not re.match(r"/(run|dev|sys|proc|tmp)(/|$)", path):
                yield path


def list_undocumented(tree: Path) -> set[str]:
    """Return the units, generators and removed paths of ``tree`` for which README.services names no node."""
    found = {*started_by_itself(tree), *list_wanted(tree, UNSTARTED_TARGETS), *list_removed_paths(tree)}
    assert found > {"systemd-udevd.service", "fstrim.timer", "/etc/passwd.lock"}
    return found - documented().keys()


def documented() -> dict[str, str]:
    """Return the nodes on which each unit and generator runs, and which remove each path, by the tables in README.services."""
    rows = re.findall(r"(?m)^\| (`.*`) \| ([a-z ]+) \|", (ROOT / "docs/README.services.md").read_text())
    return {name: whom for names, whom in rows for name in re.findall(r"`([^`]+)`", names)}


def masked_on_a_node(tree: Path, directory: Path) -> set[str]:
    """Return the units that openssi-generator masks on node 2, with the policy of the packages; ``directory`` is for its output."""
    for path in ("run/ssi", "usr/lib/openssi"):
        (tree / path).mkdir(parents=True, exist_ok=True)
    for name in ("services", "every-node", "service-rules"):
        (tree / "usr/lib/openssi" / name).write_text((ROOT / "node/tools/usr/lib/openssi" / name).read_text())
    (tree / "run/ssi/nodenum").write_text("2\n")
    (tree / "run/ssi/role").write_text("node\n")
    out = [directory / name for name in ("normal", "early", "late")]
    for place in out:
        place.mkdir()
    generator = ROOT / "node/tools/usr/lib/systemd/system-generators/openssi-generator"
    subprocess.run(
        [generator, *out], env={"OPENSSI_ROOT": str(tree), "PATH": "/usr/bin:/bin"}, check=True, timeout=PATIENCE_S
    )
    return {link.name for link in out[1].iterdir()}
