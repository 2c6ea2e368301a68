"""Signing by gpg: clearsigned InRelease and detached Release.gpg, by one key or, while keys rotate, by several.

Secret keys come from a keyring of the user (``[signing] keys``), from armored text in an environment variable (a CI
secret), or from a development key that is made on first use below ``out/keys``. The last two are imported into a
temporary home directory of gpg, in memory where possible, which is removed at the end.
"""

from __future__ import annotations

import base64
import contextlib
import os
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Self

from openssi.core import files
from openssi.core.errors import CommandError, Error
from openssi.core.run import output
from openssi_build.settings import SigningSettings
from openssi_build.signing.gpg import LOOPBACK, TIMEOUT, GpgHome, KeyPart, PublicKey, format_day

_USER_ID = "openssi development key (do not trust) <development@openssi.invalid>"
DEVELOPMENT_KEY = Path("out/keys/development.asc")  # below the checkout
# The settings by which the development key signs, whatever the environment has.
DEVELOPMENT_SIGNING = SigningSettings(key_variable="OPENSSI_NO_SUCH_KEY")
# Before any date that the development key is asked to sign for.
_DEVELOPMENT_DATE = 1735689600  # 2025-01-01
_STANDBY = "inv keys revoke lets the standby key sign instead"
_EXPORTED = "expected the output of gpg --export-secret-keys --armor"
PUBLIC_KEYS = Path("packaging/keys")  # FINGERPRINT.gpg, and the revocation certificate that was made with each
_PUBLIC = "expected a file of public keys, relative to openssi.toml"
# Looks like an armored signature, but holds the text "unsigned".
UNSIGNED = b"-----BEGIN PGP SIGNATURE-----\n\ndW5zaWduZWQ=\n-----END PGP SIGNATURE-----\n"


class GpgSigner:
    """Signs with all of ``keys``, fingerprints as gpg takes them; close(), or the end of a ``with`` block, removes imported ones."""

    def __init__(
        self,
        home: GpgHome,
        keys: Sequence[str],
        *,
        also: Mapping[str, bytes] | None = None,
        passphrase: bytes = b"",
    ) -> None:
        self._home = home
        self._passphrase = passphrase
        self._users = tuple(keys)
        self.fingerprints = find_primary_keys(home, keys)
        # Keys that clients must know though they do not sign: the standby key, which signs once these are lost.
        self.carried = tuple(
            fingerprint
            for where, content in (also or {}).items()
            for fingerprint in home.receive(content, f"openssi.toml: [signing] carry: {where}")
        )

    @property
    def client_fingerprints(self) -> Sequence[str]:
        """The primary keys in public_keys(), sorted: those that sign and those that are carried."""
        return sorted({*self.fingerprints, *self.carried})

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Forget the secret keys."""
        self._home.close()

    def signing_keys(self) -> list[PublicKey]:
        """Return the keys that sign."""
        return [key for key in self._home.list_keys() if key.fingerprint in self.fingerprints]

    def client_keys(self) -> list[PublicKey]:
        """Return the keys that clients get: those that sign and those that are carried."""
        return [key for key in self._home.list_keys() if key.fingerprint in self.client_fingerprints]

    def secret_keys(self, fingerprints: Sequence[str] = ()) -> bytes:
        """Return the secret keys that sign (or those of ``fingerprints``), armored, protected as in their keyring."""
        # A primary key may have the ! as well.
        selected = fingerprints or [key[:-1] if key[:-1] in self.fingerprints else key for key in self._users]
        return b"".join(self._home.export_secret(fingerprint, passphrase=self._passphrase) for fingerprint in selected)

    def public_keys(self, *, armor: bool = False) -> bytes:
        """Return the keyring that clients need: the signing keys and those that are carried."""
        return self._home.export(self.client_fingerprints, armor=armor)

    def public_key(self, fingerprint: str) -> bytes:
        """Return the binary public key ``fingerprint``."""
        return self._home.export([fingerprint])

    def clearsign(self, data: bytes, date: int) -> bytes:
        """Return ``data`` clearsigned at ``date`` (seconds since 1970): an InRelease."""
        return self._sign("--clearsign", data, date)

    def detach(self, data: bytes, date: int) -> bytes:
        """Return the armored detached signature of ``data`` made at ``date``: a Release.gpg."""
        return self._sign("--detach-sign", data, date)

    def _sign(self, how: str, data: bytes, date: int) -> bytes:
        # Signing at the date of Release makes signatures reproducible, for ed25519 and RSA alike.
        with tempfile.TemporaryDirectory(prefix="ossi-") as directory:
            path = Path(directory) / "data"
            path.write_bytes(data)
            users = [word for key in self._users for word in ("--local-user", key)]
            argv = self._home.command(
                *LOOPBACK, "--faked-system-time", f"{date}!", "--digest-algo", "SHA512", "--no-emit-version", "--no-comments",
                *users, "--armor", "--output", "-", how, path,
            )  # fmt: skip
            try:
                return output(argv, input=self._passphrase + b"\n", timeout=TIMEOUT)
            except CommandError as problem:
                self.check_keys(date)
                reason = _last_line(problem).removeprefix(f"{path}: ")
                hint = "set the variable that [signing] passphrase-variable names" if "assphrase" in reason else ""
                raise Error(f"signing with {', '.join(self._users)}: {reason}", hint=hint) from None

    def check_keys(self, date: int) -> None:
        """Raise Error naming a key of clients that is revoked, or one that cannot sign at ``date``."""
        exact_keys = {key.rstrip("!") for key in self._users if key.endswith("!")}
        expired = "inv keys rotate --finish" if len(self.fingerprints) > 1 else _STANDBY
        for key in self.client_keys():
            if (
                key.revoked
            ):  # not every client takes notice of that: gpgv's exit status says that its signatures are good
                raise Error(f"{key.fingerprint}: the key is revoked", hint=_STANDBY)
            if key.fingerprint in self.fingerprints:
                parts = [part for part in key.parts if part.fingerprint in exact_keys] or key.parts
                _check_parts(key, parts, date, expired)


class PublicSigner(GpgSigner):
    """Stands in for the signer where only its public keys are known: each signature is UNSIGNED, until `inv sign` replaces it."""

    def clearsign(self, data: bytes, date: int) -> bytes:
        """Return ``data`` in the form of a clearsigned message."""
        return b"-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA512\n\n" + data + UNSIGNED

    def detach(self, data: bytes, date: int) -> bytes:
        """Return UNSIGNED."""
        return UNSIGNED


def _check_parts(key: PublicKey, parts: Sequence[KeyPart], date: int, expired: str) -> None:
    """Raise Error unless one of ``parts`` of ``key`` can sign at ``date``; ``expired`` is the remedy when they have expired."""
    name = parts[0].fingerprint
    able = [part for part in parts if part.signs and not part.revoked]
    if not able:
        raise Error(
            f"{name}: the key cannot sign"
            + (": its subkeys are revoked" if any(part.revoked for part in parts) else ""),
            hint=f"gpg --quick-add-key {key.fingerprint} ed25519 sign 3y, or another key in [signing] keys",
        )
    ends = [min(filter(None, (part.expires, key.parts[0].expires)), default=None) for part in able]
    last = None if None in ends else max(filter(None, ends))
    if last is not None and last <= date:
        raise Error(f"{name}: the key expired on {format_day(last)}", hint=expired)
    creation = min(part.created for part in able)
    if creation > date:
        moments = [time.strftime("%F %T", time.gmtime(when)) for when in (creation, date)]
        raise Error(
            f"{name}: the key was made on {moments[0]} and is to sign with the date {moments[1]}",
            hint="unset SOURCE_DATE_EPOCH or set it to a later time; if it is not set, check the clock",
        )


def find_primary_keys(home: GpgHome, keys: Sequence[str]) -> tuple[str, ...]:
    """Return the fingerprints of the primary keys of ``keys``, of which those that end in ``!`` may be subkeys."""
    if not any(key.endswith("!") for key in keys):
        return tuple(keys)
    primaries = {part.fingerprint: key.fingerprint for key in home.list_keys() for part in key.parts}
    return tuple(dict.fromkeys(primaries.get(key.rstrip("!"), key.rstrip("!")) for key in keys))


def _last_line(problem: CommandError) -> str:
    lines = [line for line in problem.stderr.splitlines() if line.strip()]
    return lines[-1].removeprefix("gpg: ") if lines else problem.message


def open_signer(settings: SigningSettings, root: Path) -> GpgSigner:
    """Return the signer configured by ``[signing]`` of the tree ``root``; Error when a key is missing or expired.

    They come from the environment variable, else from a keyring, else it is the development key.
    """
    opened = open_unchecked_signer(settings, root)
    try:
        opened.check_keys(int(time.time()))
    except BaseException:
        opened.close()
        raise
    return opened


def open_unchecked_signer(settings: SigningSettings, root: Path) -> GpgSigner:
    """Return the signer as open_signer() does, though its keys may have expired or be revoked."""
    also = {name: read_public_file(root, "carry", name) for name in settings.carry}
    passphrase = os.environ.get(settings.passphrase_variable, "").encode()
    from_variable = bool(os.environ.get(settings.key_variable))
    if settings.keys and not from_variable:
        return _from_keyring(settings, root, also, passphrase)
    home = GpgHome()
    try:
        if from_variable:
            fingerprints = receive_key_variable(home, settings)
            fingerprints = list(settings.keys) or fingerprints
            check_secret_keys(home, fingerprints, f"${settings.key_variable}", _EXPORTED)
        else:
            fingerprints = home.receive(read_development_key(root), "development key")
        return GpgSigner(home, fingerprints, also=also, passphrase=passphrase)
    except BaseException:
        home.close()
        raise


def receive_key_variable(home: GpgHome, settings: SigningSettings) -> list[str]:
    """Import the keys in the variable of CI into ``home`` and return their fingerprints; Error if there are none.

    Secret stores that take one line have line breaks as ``\\n``, or the keys in base64.
    """
    text = os.environ.get(settings.key_variable, "").replace("\\n", "\n")
    keys = text.encode()
    if "-----BEGIN" not in text:
        with contextlib.suppress(ValueError):
            keys = base64.b64decode("".join(text.split()), validate=True)
    return home.receive(keys, f"${settings.key_variable}", _EXPORTED)


def open_public_signer(settings: SigningSettings, root: Path) -> PublicSigner:
    """Return the stand-in for the signer that has the public keys in ``[signing] keyring``; Error when there are none."""
    if settings.keyring is None:
        raise Error(
            "openssi.toml: [signing] keyring: not set: the public keys of the signer are unknown",
            hint="where the key is: inv keys export --output packaging/keys/signing.asc; then set keyring to that file",
        )
    keyring = read_public_file(root, "keyring", str(settings.keyring))
    return _from_public_keys(settings, root, keyring, f"openssi.toml: [signing] keyring: {settings.keyring}")


def _from_public_keys(settings: SigningSettings, root: Path, keyring: bytes, where: str) -> PublicSigner:
    also = {name: read_public_file(root, "carry", name) for name in settings.carry}
    home = GpgHome()
    try:
        fingerprints = home.receive(keyring, where)
        signer = PublicSigner(home, fingerprints, also=also)
        # An exported keyring has the carried keys too.
        signer.fingerprints = find_primary_keys(home, settings.keys) or tuple(
            key for key in fingerprints if key not in signer.carried
        )
        if not signer.fingerprints or not set(signer.fingerprints) <= set(fingerprints):
            raise Error(
                f"{where}: lacks a key that signs", hint=f"inv keys export --output {settings.keyring or 'FILE'}"
            )
        return signer
    except BaseException:
        home.close()
        raise


def open_known_keys(settings: SigningSettings, root: Path, *, secret_first: bool = False) -> GpgSigner:
    """Return a signer with the public keys of ``settings``; it needs no secret key if ``[signing] keyring`` or PUBLIC_KEYS has them.

    With ``secret_first`` it has the secret keys wherever they are at hand.
    """
    if secret_first and not signs_with_development_key(settings):
        with contextlib.suppress(Error):
            open_unchecked_signer(settings, root).close()
            settings = replace(settings, keyring=None)
    if settings.keyring:
        return open_public_signer(settings, root)
    paths = [root / PUBLIC_KEYS / f"{key}.gpg" for key in settings.keys]
    if paths and all(map(Path.is_file, paths)):
        try:
            open_unchecked_signer(settings, root).close()
        except Error:  # the secret key is lost, or with a colleague
            return _from_public_keys(settings, root, b"".join(map(Path.read_bytes, paths)), str(PUBLIC_KEYS))
    return open_signer(settings, root)


def has_development_key(keyring: bytes) -> bool:
    """Return True if a binary keyring has the development key of any checkout."""
    return _USER_ID.encode() in keyring


def signs_with_development_key(settings: SigningSettings) -> bool:
    """Return True if no key is configured, so that the development key signs."""
    return not settings.keys and not os.environ.get(settings.key_variable)


def verifies_with_development_key(settings: SigningSettings) -> bool:
    """Return True if no public key is configured either: a job without the secret key still reads the real repository."""
    return not settings.keyring and signs_with_development_key(settings)


def find_keyring_home(settings: SigningSettings, root: Path) -> Path:
    """Return the GNUPGHOME of ``[signing] home``, relative to ``root``; by default gpg's own."""
    return root / (settings.home or Path(os.environ.get("GNUPGHOME") or Path.home() / ".gnupg")).expanduser()


def open_keyring(directory: Path, root: Path) -> GpgHome:
    """Return the keyring ``directory``. One below out/ is our own, so the agent that gpg starts for it is stopped."""
    return GpgHome(directory, agent=not directory.is_relative_to(root / "out"))


def read_public_file(root: Path, key: str, name: str) -> bytes:
    """Return the content of the file ``name`` that ``key`` of [signing] lists; Error when it cannot be read."""
    try:
        return (root / name).read_bytes()
    except OSError as problem:
        raise Error(f"openssi.toml: [signing] {key}: {root / name}: {problem.strerror}", hint=_PUBLIC) from None


def _from_keyring(settings: SigningSettings, root: Path, also: Mapping[str, bytes], passphrase: bytes) -> GpgSigner:
    directory = find_keyring_home(settings, root)
    if not directory.is_dir():
        raise Error(
            f"openssi.toml: [signing] keys: no keyring at {directory}",
            hint=f"set 'home' to its directory, or ${settings.key_variable} to the keys; "
            "without them: inv build-repo --unsigned, or for a trial inv build-repo --development-key",
        )
    home = open_keyring(directory, root)
    check_secret_keys(
        home,
        settings.keys,
        f"openssi.toml: [signing] keys: {directory}",
        f"gpg --homedir {directory} --list-secret-keys",
    )
    return GpgSigner(home, settings.keys, also=also, passphrase=passphrase)


def check_secret_keys(home: GpgHome, fingerprints: Sequence[str], where: str, hint: str) -> None:
    """Raise Error, naming ``where``, unless ``home`` has the secret keys ``fingerprints``; those of subkeys end in ``!``."""
    primaries = {part.fingerprint: key.fingerprint for key in home.list_keys(secret=True) for part in key.parts}
    for name in fingerprints:
        fingerprint = name.rstrip("!")
        if fingerprint not in primaries:
            raise Error(f"{where}: no secret key {fingerprint}", hint=hint)
        if fingerprint == name and primaries[fingerprint] != fingerprint:
            raise Error(
                f"{where}: {fingerprint} is a subkey",
                hint=f"name its key, {primaries[fingerprint]}, or {fingerprint}! to sign with this subkey alone",
            )


def read_development_key(root: Path) -> bytes:
    """Return the armored secret development key in ``out/keys`` of the tree ``root``; it is made on first use."""
    path = root / DEVELOPMENT_KEY
    with files.lock_file(path.with_name("lock")):
        if not path.exists():
            with GpgHome() as home:
                fingerprint = home.generate(_USER_ID, expires="0", date=_DEVELOPMENT_DATE)
                files.write_file(path, home.export_secret(fingerprint), mode=0o600)
        return path.read_bytes()
