"""What LTSP's own commands publish of a cluster when they are run on a node: its keys, its accounts, its root filesystem."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from openssi.cluster.etc import derived_files
from openssi.cluster.state.open_files import printable
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.initrd.formats import cpio

_SECRETS = "cluster/etc"
_DIRECTORIES = {"BASE_DIR": "/srv/ltsp", "TFTP_DIR": "/srv/tftp"}  # ltsp.conf(5)
_OUTSIDE = "cluster/etc/exports"
_PAGE = "README.ltsp"


def list_ltsp_leaks(root: Path) -> Iterator[tuple[str, str]]:
    """Yield text and remedy for each LTSP image and NFS export of the tree ``root`` that offers the cluster's secrets."""
    settings = files.read_text_or_empty(root / "etc/ltsp/ltsp.conf")
    chosen = dict(re.findall(r"^([A-Z_]+) *= *[\"']?(/[^\"'\s]*)", settings, re.MULTILINE))
    base, tftp = (Path(chosen.get(name, usual)) for name, usual in _DIRECTORIES.items())
    for path in sorted(_inside(root, base).glob("images/*.img*")):
        if path.is_file():
            yield from _check_image(path, printable(f"/{path.relative_to(root)}"))
    if _has_accounts(_inside(root, tftp / "ltsp/ltsp.img")):
        yield f"{tftp}/ltsp/ltsp.img lists the cluster's accounts, for every machine that boots", f"remove it: {_PAGE}"
    yield from _check_exports(root, (base, tftp))


def _inside(root: Path, path: Path) -> Path:
    return root / path.relative_to(path.anchor)


def _check_image(path: Path, name: str) -> Iterator[tuple[str, str]]:
    if run.find_program("unsquashfs") is None:
        yield f"{name} may have the cluster's keys: not checked", "apt install squashfs-tools"
    # It reads the image's directories alone.
    elif f"/{_SECRETS}/".encode() in run.run_status(["unsquashfs", "-ls", path, _SECRETS], timeout=run.PATIENCE_S)[1]:
        yield f"{name} has /{_SECRETS}, with the cluster's keys", f"remove it, then ssi-rotate-keys: {_PAGE}"


def _has_accounts(archive: Path) -> bool:
    try:
        entries, _ = cpio.unpack_cpio(archive.read_bytes(), str(archive))
    except (FileNotFoundError, Error):
        return False
    return any(entry.name == "etc/ltsp/passwd" and entry.content for entry in entries)


def _check_exports(root: Path, ltsp: tuple[Path, ...]) -> Iterator[tuple[str, str]]:
    tables = {root / "etc/exports", *root.glob("etc/exports.d/*.exports"), root / _OUTSIDE}
    for table in sorted(tables - {root / derived_files.EXPORTS}):
        lines = files.read_text_or_empty(table).replace("\\\n", " ").splitlines()
        for directory, *clients in filter(None, (line.partition("#")[0].split() for line in lines)):
            place, where = Path(directory.strip('"')), printable(f"{directory} in /{table.relative_to(root)}")
            if Path("/", _SECRETS).is_relative_to(place):
                yield f"{where} exports the cluster's keys", "remove the line, then ssi-rotate-keys"
            # openssi-nfs.service refuses such a line by itself.
            elif (
                table != root / _OUTSIDE and any(map(place.is_relative_to, ltsp)) and _opens_root(root, place, clients)
            ):
                text = (
                    f"{where} opens the root filesystem, with the cluster's keys, to a client that guesses file handles"
                )
                yield text, f"remove the line, then exportfs -ra: {_PAGE}"


def _opens_root(root: Path, directory: Path, clients: list[str]) -> bool:
    """Return True if ``directory`` is on the root filesystem, and a client of it is not kept below it (exports(5))."""
    place = _inside(root, directory)
    is_kept = clients and all(re.search(r"[(,]subtree_check", client) for client in clients)
    return not is_kept and place.exists() and place.stat().st_dev == root.stat().st_dev
