"""New ssh host keys for all nodes, which share them as they share /etc.

The nodes trust the old and the new keys until every sshd has read the new ones: onnode works all the time.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import parallel_commands
from openssi.core import run
from openssi.core.digests import hash_file

_DIRECTORY = Path("etc/ssh")
_NEW = ".new-"
_RELOAD = ("systemctl", "try-reload-or-restart", "ssh.service")


def list_host_keys(root: Path) -> list[Path]:
    """Return the private host keys of the tree ``root``, as ssh-keygen(1) names them."""
    paths = (root / _DIRECTORY / f"ssh_host_{kind}_key" for kind in ("ecdsa", "ed25519", "rsa"))
    return [path for path in paths if path.exists()]


def replace_host_keys(root: Path, say: Callable[[str], None]) -> bool:
    """Replace each host key by a new one of its kind; the caller holds the cluster's lock.

    Return False, after a line for each of them, if nodes were not reached: they keep the old keys, which stay trusted until
    the next call.
    """
    cluster, present = configuration.load_cluster(root), list_host_keys(root)
    for leftover in (root / _DIRECTORY).glob(f"{_NEW}*"):  # by a call that was killed
        shutil.rmtree(leftover)
    with tempfile.TemporaryDirectory(prefix=_NEW, dir=root / _DIRECTORY) as directory:
        for path in present:
            new_key, kind = Path(directory) / path.name, path.name.split("_")[2]
            run.run(["ssh-keygen", "-q", "-t", kind, "-N", "", "-f", new_key], timeout=run.PATIENCE_S)
            for public in (path.with_suffix(".pub"), new_key.with_suffix(".pub")):
                if public.exists():
                    _trust(root, public)
        derived_files.refresh_derived_files(cluster)
        os.sync()  # the keys are on the disk before their names
        for path in present:
            for name in (path.name, f"{path.name}.pub"):
                (Path(directory) / name).replace(path.with_name(name))
    answers = parallel_commands.run_on_nodes(node_sets.living_nodes(cluster), _RELOAD, timeout=run.PATIENCE_S)
    failed = [answer for answer in answers if answer.status != 0]
    for answer in failed:
        lines = answer.output.decode(errors="replace").strip().splitlines()
        say(f"node {answer.number}: sshd has the old keys: {lines[-1] if lines else f'exit status {answer.status}'}")
    if not failed:
        for path in _trusted(root):
            path.unlink()
        derived_files.refresh_derived_files(cluster)
    return not failed


def _trust(root: Path, public: Path) -> None:
    """Keep a public key where derived_files finds it beside the present ones."""
    name = f"ssh_host_trusted-{hash_file(public)}_key.pub"
    with contextlib.suppress(FileExistsError):
        (root / _DIRECTORY / name).hardlink_to(public)


def _trusted(root: Path) -> list[Path]:
    return sorted((root / _DIRECTORY).glob("ssh_host_trusted-*_key.pub"))
