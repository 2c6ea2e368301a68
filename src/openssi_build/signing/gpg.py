"""gpg and its home directory: making, importing, listing and exporting keys."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Self
from urllib.parse import unquote_to_bytes

from openssi.core.errors import Error
from openssi.core.run import output, run_status

TIMEOUT = 120
# The passphrase is passed on stdin, never in argv.
LOOPBACK = ("--pinentry-mode", "loopback", "--passphrase-fd", "0")


# Of the path of the agent's socket. It also listens at that path with ".browser", and takes one byte less than unix(7) allows.
_SOCKET_BYTES = 106 - len(".browser")


@dataclass(frozen=True)
class KeyPart:
    """A primary key or a subkey; times as in PublicKey."""

    fingerprint: str
    signs: bool
    created: int
    expires: int | None
    revoked: bool


@dataclass(frozen=True)
class PublicKey:
    """A public key as gpg lists it; times are seconds since 1970, ``expires`` (None: never) ends its use for signing."""

    fingerprint: str
    user_id: str
    algorithm: str
    created: int
    expires: int | None
    revoked: bool = False
    parts: tuple[KeyPart, ...] = ()  # the primary key, then its subkeys


class GpgHome:
    """A home directory of gpg: the user's, or a temporary one.

    The path of gpg-agent's socket is limited, so a temporary home is in /dev/shm or /tmp under a short name, and a
    lasting one whose path is too long is used by a link there.
    """

    def __init__(self, own: Path | None = None, *, agent: bool = True) -> None:
        self._temporary = own is None
        self._agent = agent  # whether close() leaves the agent of a lasting home running
        shm = Path("/dev/shm")  # noqa: S108 - made by mkdtemp, mode 0700; secrets never reach a disk there
        where = shm if os.access(shm, os.W_OK) else None
        self._link: Path | None = None
        if own and _has_long_socket(own):
            self._link = Path(tempfile.mkdtemp(prefix="ossi-", dir=where)) / "home"
            self._link.symlink_to(own.absolute())
        self.path = self._link or own or Path(tempfile.mkdtemp(prefix="ossi-", dir=where))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Remove a temporary home with its keys and stop its agent; of a lasting home, stop the agent if ``agent`` is False."""
        if self.path.exists() and (self._temporary or self._link or not self._agent):
            run_status(["gpgconf", "--homedir", self.path, "--kill", "all"], timeout=TIMEOUT)
        if self._link:
            shutil.rmtree(self._link.parent, ignore_errors=True)
        if self._temporary:
            shutil.rmtree(self.path, ignore_errors=True)

    def command(self, *words: str | Path) -> list[str | Path]:
        """Return a gpg command on this home that never prompts."""
        return ["gpg", "--homedir", self.path, "--batch", "--no-tty", "--quiet", "--no-greeting", "--yes",
                "--trust-model", "always", *words]  # fmt: skip

    def receive(self, keys: bytes, where: str, expected: str = "expected the output of gpg --export") -> list[str]:
        """Import armored or binary keys and return the fingerprints of their primary keys; Error, naming ``where``, if none."""
        argv = self.command("--status-fd", "1", "--import")
        code, status_lines, err = run_status(argv, input=keys, timeout=TIMEOUT)
        imported = re.findall(rb"^\[GNUPG:\] IMPORT_OK \d+ ([0-9A-F]+)", status_lines, re.MULTILINE)
        if code != 0 or not imported:
            text = err.decode("utf-8", "replace").strip().splitlines()
            reason = f": {text[-1].removeprefix('gpg: ').rstrip('.')}" if text else ""
            raise Error(f"{where}: no OpenPGP key in it{reason}", hint=expected)
        return list(dict.fromkeys(fingerprint.decode() for fingerprint in imported))

    def list_keys(self, *, secret: bool = False) -> list[PublicKey]:
        """Return the keys of this home, sorted by fingerprint."""
        kind = "--list-secret-keys" if secret else "--list-keys"
        listing = output(self.command("--with-colons", "--fixed-list-mode", kind), timeout=TIMEOUT)
        return parse_key_listing(listing.decode("utf-8", "replace"))

    def export(self, fingerprints: Sequence[str], *, armor: bool = False) -> bytes:
        """Return the public keys ``fingerprints``, without signatures by other keys."""
        argv = self.command(
            "--export-options", "export-minimal", *(["--armor"] if armor else []), "--export", *fingerprints
        )
        return output(argv, timeout=TIMEOUT)

    def export_secret(self, fingerprint: str, *, passphrase: bytes = b"") -> bytes:
        """Return the secret key ``fingerprint``, armored, with the protection that it has in this home.

        With ``!`` it is a subkey, which comes without the secret half of its primary key.
        """
        how = "--export-secret-subkeys" if fingerprint.endswith("!") else "--export-secret-keys"
        argv = self.command(*LOOPBACK, "--armor", how, fingerprint)
        return output(argv, input=passphrase + b"\n", timeout=TIMEOUT)

    def read_revocation(self, fingerprint: str) -> bytes:
        """Return the certificate that gpg made with the key ``fingerprint``: importing it revokes the key."""
        path = self.path / "openpgp-revocs.d" / f"{fingerprint}.rev"
        _, begin, certificate = path.read_bytes().partition(b"-----BEGIN ")
        if not begin:
            raise Error(f"{path}: no revocation certificate")
        return begin + certificate

    def revoke(self, certificate: bytes) -> None:
        """Import a revocation certificate for a key of this home."""
        # A revocation changes the web of trust, whose database gpg makes only for this trust model.
        output(self.command("--trust-model", "pgp", "--import"), input=certificate, timeout=TIMEOUT)

    def generate(
        self,
        user_id: str,
        *,
        expires: str,
        date: int | None = None,
        algorithm: str = "ed25519",
        passphrase: bytes = b"",
    ) -> str:
        """Make a signing key and return its fingerprint; ``expires`` as gpg takes it (``3y``, ``0``), no passphrase if empty."""
        faked = ["--faked-system-time", f"{date}!"] if date else []
        argv = self.command(
            *faked, *LOOPBACK, "--status-fd", "1", "--quick-generate-key", user_id, algorithm, "sign", expires
        )
        status_lines = output(argv, input=passphrase + b"\n", timeout=TIMEOUT)
        created = re.search(rb"KEY_CREATED \S ([0-9A-F]+)", status_lines)
        if not created:
            raise Error(f"gpg made no key for {user_id!r}")
        return created[1].decode()


def _has_long_socket(home: Path) -> bool:
    """Return True if gpg cannot reach the agent of ``home``, because the path of its socket is too long."""
    if len(os.fsencode(home.absolute() / "S.gpg-agent")) <= _SOCKET_BYTES:
        return False
    # Where /run/user is, the sockets of all homes are there.
    listing = output(["gpgconf", "--homedir", home, "--list-dirs", "agent-socket"], timeout=TIMEOUT)
    return len(unquote_to_bytes(listing.strip())) > _SOCKET_BYTES


def parse_key_listing(text: str) -> list[PublicKey]:
    """Return the primary keys of gpg's ``--with-colons`` listing (doc/DETAILS of GnuPG), sorted by fingerprint."""
    blocks: list[list[list[str]]] = []
    for line in text.splitlines():
        fields = line.split(":")
        if fields[0] in ("pub", "sec"):
            blocks.append([])
        if blocks:
            blocks[-1].append(fields)
    return sorted(map(_parse_key, blocks), key=lambda key: key.fingerprint)


def _parse_key(records: Sequence[Sequence[str]]) -> PublicKey:
    """Return the key described by a pub or sec record and the records up to the next one."""
    record = records[0]
    user_ids = (fields[9] for fields in records if fields[0] == "uid")
    expiries = [int(record[6])] if record[6] else []
    fingerprints = [fields[9] for fields in records if fields[0] == "fpr"]
    key_records = [fields for fields in records if fields[0] in ("pub", "sec", "sub", "ssb")]
    parts = tuple(map(_parse_part, key_records, fingerprints))
    # While the key itself can sign, it does so when its subkeys no longer can. Of those, the last to expire counts.
    ends = [part.expires for part in parts if part.signs]
    if ends and None not in ends:
        expiries.append(max(filter(None, ends)))
    return PublicKey(
        fingerprint=fingerprints[0],
        user_id=next(user_ids, "").replace("\\x3a", ":"),
        algorithm=_algorithm(record),
        created=int(record[5]),
        expires=min(expiries, default=None),
        revoked=record[1] == "r",
        parts=parts,
    )


def _parse_part(record: Sequence[str], fingerprint: str) -> KeyPart:
    # Field 12: a lower-case ``s`` means that this key itself can sign.
    expires = int(record[6]) if record[6] else None
    return KeyPart(fingerprint, "s" in record[11], int(record[5]), expires, record[1] == "r")


def _algorithm(record: Sequence[str]) -> str:
    """Return ``ed25519``, ``rsa4096`` … from a pub record (public key algorithms: RFC 9580, 9.1)."""
    number, bits = record[3], record[2]
    curve = record[16] if len(record) > 16 else ""
    if curve:
        return curve
    return {"1": "rsa", "17": "dsa", "16": "elg"}.get(number, f"algorithm-{number}-") + bits


def format_day(when: int) -> str:
    """Return the date (YYYY-MM-DD, UTC) of ``when``, seconds since 1970."""
    return time.strftime("%F", time.gmtime(when))
