"""More of Debian's packages for a cluster's apt, which reaches no mirror: a flat repository on this machine."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from openssi.core import run
from openssi.core.digests import hash_file
from openssi_build.lab import machines
from support.machines.tour import Tour
from support.repository.publishing import web_server

_LIST = "/etc/apt/sources.list.d/extra.list"


@contextmanager
def offer_packages(tour: Tour, *names: str, debs: tuple[Path, ...] = ()) -> Iterator[None]:
    """Let apt of the first node install Debian's ``names``, without what they recommend, and ``debs`` during the block."""
    source = tour.project.apt()
    installed = set(tour.ok("dpkg-query -Wf '${Package} '; echo").split())
    lacking = [name for name in source.resolve(names) if name not in installed] if names else []
    with tempfile.TemporaryDirectory() as name, web_server(Path(name)) as uri:
        stanzas = []
        for number, deb in enumerate([*(source.download(lacking).values() if lacking else ()), *debs]):
            Path(name, f"{number}.deb").symlink_to(deb)
            control = run.output(["dpkg-deb", "--field", deb]).decode()
            stanzas.append(f"{control}Filename: {number}.deb\nSize: {deb.stat().st_size}\nSHA256: {hash_file(deb)}\n")
        Path(name, "Packages").write_text("\n".join(stanzas))
        tour.ok(f"echo 'deb [trusted=yes] {uri.replace('127.0.0.1', machines.HOST)} ./' >{_LIST}")
        tour.ok(
            f"apt-get -qq --no-list-cleanup -o Dir::Etc::SourceList={_LIST} -o Dir::Etc::SourceParts=/dev/null update"
        )
        yield
        # A cluster that is resumed takes all lists of this host for those of our repository.
        tour.ok(f"rm {_LIST} /var/lib/apt/lists/{uri.replace('http://127.0.0.1', machines.HOST).rstrip('/')}_*")


def copy_files(tour: Tour, paths: Iterable[Path], directory: str) -> None:
    """Copy files of this machine into a new ``directory`` of the cluster, where everybody may run them."""
    with tempfile.TemporaryDirectory() as name, web_server(Path(name)) as uri:
        words = [word for path in paths for word in (f"--directory={path.parent}", path.name)]
        run.run(["tar", "--create", "--mode=755", f"--file={name}/files.tar", *words])
        url = f"{uri.replace('127.0.0.1', machines.HOST)}/files.tar"
        tour.ok(f"/usr/lib/apt/apt-helper download-file {url} /tmp/files.tar >/dev/null 2>&1")
    tour.ok(f"mkdir {directory} && tar --extract --file /tmp/files.tar --directory {directory} && rm /tmp/files.tar")
