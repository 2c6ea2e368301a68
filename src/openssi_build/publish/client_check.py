"""Before a publish: the clients that a target has now can follow to what it is about to get."""

from __future__ import annotations

from pathlib import Path

from openssi_build.client_files import KEYRING
from openssi_build.publish.targets.base import Target
from openssi_build.repository import retired, snapshots
from openssi_build.repository.installed_clients import check_installed_clients
from openssi_build.signing.signed_text import open_signed_text


def check_target_clients(repo: Path, target: Target) -> None:
    """Raise Error if the newest snapshot of ``repo`` strands the clients of the one on ``target``, or its own.

    Each snapshot suits the clients of the one before it, but the target may never have got that one.
    """
    keyring = repo / Path(KEYRING).name
    records = snapshots.read_snapshots(repo)
    if not records or not keyring.exists() or not keyring.stat().st_size:
        return
    newest, public = records[-1], target.read("InRelease")
    matches = [one for one in records if (repo / one.directory / "InRelease").read_bytes() == public]
    if matches and matches[-1].identity == newest.identity:  # the same keys and settings
        return
    path = repo / newest.directory / "InRelease"
    signing = open_signed_text(path.read_bytes(), keyring.read_bytes(), str(path), expired=True).signers
    suites = {
        suite.codename: suite
        for prefix, suite in retired.read_suites(repo, newest).items()
        if any(index.startswith(prefix) for index in newest.indexes)  # else it is retired
    }
    for snapshot, where in (*((one, target.name) for one in matches), (newest, str(repo))):
        check_installed_clients(repo, snapshot, where, signing, suites)
