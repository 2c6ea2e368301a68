"""New keys to sign the repository with: a user ID, an expiry and an algorithm that apt accepts."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, replace
from datetime import date
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.signing import signers
from openssi_build.signing.gpg import GpgHome

# Accepted by apt's policy for years to come, and supported by gpg.
_ALGORITHMS = ("ed25519", "nistp256", "nistp384", "nistp521", "rsa3072", "rsa4096")
_SET_HOME = "set 'home' of [signing] to a directory"


@dataclass(frozen=True)
class KeyRequest:
    """The options of a new key; Error names a wrong one. ``name`` is the user ID, by default that of the repository."""

    name: str = ""
    expires: str = "3y"
    algorithm: str = "ed25519"

    def __post_init__(self) -> None:
        if self.algorithm not in _ALGORITHMS:
            raise Error(
                f"--algorithm {self.algorithm}: not one that apt accepts for years",
                hint=f"one of {', '.join(_ALGORITHMS)}",
            )
        if not re.fullmatch(r"0|never|[1-9][0-9]*[dwmy]?", self.expires) and not _is_future_day(self.expires):
            raise Error(
                f"--expires {self.expires}: expected a number of days, 10w, 18m, 3y, a future date as 2039-01-31, or never"
            )
        if not self.name.isprintable():
            raise Error(f"--name {self.name!r}: expected one line of text")


def _is_future_day(text: str) -> bool:
    try:
        return date.fromisoformat(text) > date.today()
    except ValueError:
        return False


def make_keyring_key(project: Project, directory: Path, request: KeyRequest) -> str:
    """Make a key in the keyring ``directory`` and return its fingerprint; Error when the directory cannot be made."""
    make_keyring_directory(directory)
    with signers.open_keyring(directory, project.root) as home:
        return _make_key(project, home, request)


def check_keyring_directory(directory: Path) -> None:
    """Raise Error if a file is in the place of the keyring ``directory``, or of a directory above it."""
    existing = next(path for path in (directory, *directory.parents) if path.exists())
    if not existing.is_dir():
        raise Error(f"{existing}: not a directory", hint=_SET_HOME)


def make_keyring_directory(directory: Path) -> None:
    """Make the directory of a keyring for its owner alone, unless it is there; Error when that fails."""
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as problem:
        raise Error(f"{directory}: {problem.strerror}", hint=_SET_HOME) from None


def make_exported_key(project: Project, request: KeyRequest) -> tuple[str, bytes]:
    """Make a key in no keyring; return its fingerprint and the armored secret key."""
    with GpgHome() as home:
        fingerprint = _make_key(project, home, request)
        return fingerprint, home.export_secret(fingerprint, passphrase=_passphrase(project))


def make_standby_key(project: Project, request: KeyRequest) -> str:
    """Make a key that never expires, for the day when those that sign are lost; return the entry of [signing] carry.

    The secret key goes into a file of its own, because whoever takes the other keys must not find it.
    """
    fingerprint, secret = make_exported_key(project, replace(request, expires="never"))
    path = standby_path(project, fingerprint)
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write_file(path, secret, mode=0o600)
    project.say(f"{path}: the standby key: move it to a place away from this machine, for inv keys revoke")
    return str(signers.PUBLIC_KEYS / f"{fingerprint}.gpg")


def standby_path(project: Project, fingerprint: str) -> Path:
    """Return the file of a standby key's secret key."""
    return project.out / "keys" / f"standby-{fingerprint}.asc"


def _make_key(project: Project, home: GpgHome, request: KeyRequest) -> str:
    """Make a key in ``home`` and return its fingerprint; write its public key and revocation certificate into the tree.

    There they last when the secret key is lost.
    """
    label = project.settings.repository.label
    name = request.name or f"{label} archive key <archive@{label.lower()}.invalid>"
    fingerprint = home.generate(
        name, expires=request.expires, algorithm=request.algorithm, passphrase=_passphrase(project)
    )
    public = project.root / signers.PUBLIC_KEYS / f"{fingerprint}.gpg"
    public.parent.mkdir(parents=True, exist_ok=True)
    files.write_file(public, home.export([fingerprint]))
    files.write_file(public.with_suffix(".rev"), home.read_revocation(fingerprint))
    return fingerprint


def _passphrase(project: Project) -> bytes:
    return os.environ.get(project.settings.signing.passphrase_variable, "").encode()
