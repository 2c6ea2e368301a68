"""The apt of a trial cluster: it reaches Debian as this machine's apt does, and takes our packages again when they change."""

from __future__ import annotations

import io
import os
import re
import tarfile
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi_build.lab import ssh_access
from openssi_build.lab.machines import HOST, Lab, guest_address
from openssi_build.lab.walk import BOOT_S
from openssi_build.project import Project
from openssi_build.upstream.chroot_apt import configure_chroot

_SOURCES = "etc/apt/sources.list.d/debian.sources"
# Without Debian's lists, which an emulated machine takes half a minute to read.
_APT = "apt-get -qq -o Dir::Etc::SourceParts=/dev/null -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache="


def collect_apt_files(project: Project) -> dict[str, tuple[int, bytes]]:
    """Return the files, mode and content by path, by which a guest's apt reaches the project's mirror."""
    proxies = {scheme: os.environ.get(f"{scheme}_proxy") for scheme in ("http", "https")}
    texts = {
        _SOURCES: project.mirror.sources(project.suite),
        "etc/apt/apt.conf.d/05proxy": "".join(f'Acquire::{s}::Proxy "{url}";\n' for s, url in proxies.items() if url),
        "etc/resolv.conf": "nameserver 10.0.2.3\n",  # qemu asks this machine's
    }
    with tempfile.TemporaryDirectory(prefix="ossi-") as name:
        tree = Path(name, "root")
        for path, text in texts.items():
            (tree / path).parent.mkdir(parents=True, exist_ok=True)
            (tree / path).write_text(text)
            (tree / path).chmod(0o600 if "@" in text else 0o644)
        configure_chroot(tree)
        return {
            str(path.relative_to(tree)): (
                path.stat().st_mode & 0o777,
                os.fsencode(guest_address(os.fsdecode(path.read_bytes()))),
            )
            for path in sorted(tree.rglob("*"))
            if path.is_file()
        }


def connect_mirror(first: Machine, apt_files: Mapping[str, tuple[int, bytes]], say: Callable[[str], None]) -> None:
    """Give the first node ``apt_files`` by ssh, and fetch Debian's lists; where that fails, ``say`` warns."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for path, (mode, content) in apt_files.items():
            entry = tarfile.TarInfo(path)
            entry.mode, entry.size = mode, len(content)
            tar.addfile(entry, io.BytesIO(content))
    ssh: list[str | Path] = ["ssh", "-F", ssh_access.write_ssh_config(first), "-S", "none", "node1"]
    run.run([*ssh, "tar --extract --touch --directory /"], input=archive.getvalue(), timeout=BOOT_S)
    try:
        first.output("apt-get -qq --error-on=any -o Acquire::Languages=none update", BOOT_S)
    except Error as problem:
        say(f"warning: Debian's mirror is not reached: {problem.message} (see /{_SOURCES} there; then apt update)")


def upgrade_packages(lab: Lab, names: Sequence[str], say: Callable[[str], None]) -> None:
    """Install those of the packages ``names`` again that the first node has: their version need not have changed.

    ``say`` repeats what our packages warn of.
    """
    first = lab.machines[1]
    # apt would keep a list that is newer than the repository's, and a package of the same size.
    first.output(f"rm -f /var/lib/apt/lists/{HOST}:*_._* /var/cache/apt/archives/*.deb", BOOT_S)
    first.output(f"{_APT} --error-on=any --no-list-cleanup update", BOOT_S)
    states = first.output(f"dpkg-query -Wf '${{Package}}=${{db:Status-Status}} ' {' '.join(names)}; echo", BOOT_S)
    if installed := [name for name in names if f"{name}=installed" in states.split()]:
        install = f"install --yes --reinstall --allow-downgrades -o Dpkg::Use-Pty=0 {' '.join(installed)}"
        output = first.output(f"DEBIAN_FRONTEND=noninteractive {_APT} {install} </dev/null", BOOT_S)
        for line in re.findall(r"(?m)^(?:openssi[a-z-]*|onall): .*", output):
            say(f"warning: {line}")
