"""A signer with a key of its own in a temporary home, for tests that need real signatures."""

from __future__ import annotations

import atexit
from collections.abc import Sequence
from pathlib import Path

from openssi.core import run
from openssi_build.signing.gpg import parse_key_listing
from openssi_build.signing.signed_text import SignedText, open_signed_text


class EphemeralSigner:
    """Signs with an ed25519 key that never expires; it is made where ``home`` has none."""

    def __init__(self, home: Path) -> None:
        self.home = home
        home.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._gpg = ["gpg", "--homedir", str(home), "--batch", "--no-tty", "--pinentry-mode", "loopback"]
        self._gpg += ["--passphrase", "", "--digest-algo", "SHA512"]
        if not (home / "pubring.kbx").exists():
            # The agent would go on for minutes.
            atexit.register(run.run_status, ["gpgconf", "--homedir", home, "--kill", "all"])
            born = ["--faked-system-time", "20200101T000000"]  # older than whatever it signs
            run.run([*self._gpg, *born, "--quick-generate-key", "Test <test@example.org>", "ed25519", "sign", "never"])
        listing = run.output([*self._gpg, "--with-colons", "--list-keys"]).decode()
        self.fingerprints: Sequence[str] = [key.fingerprint for key in parse_key_listing(listing)]
        self.client_fingerprints: Sequence[str] = self.fingerprints

    def clearsign(self, data: bytes, date: int) -> bytes:
        return run.output([*self._gpg, "--faked-system-time", f"{date}!", "--clearsign"], input=data)

    def detach(self, data: bytes, date: int) -> bytes:
        argv = [*self._gpg, "--faked-system-time", f"{date}!", "--armor", "--detach-sign"]
        return run.output(argv, input=data)

    def public_keys(self) -> bytes:
        return run.output([*self._gpg, "--export"])

    def revoke(self) -> None:
        """Revoke the key by the certificate that was made with it."""
        (certificate,) = self.home.glob("openpgp-revocs.d/*.rev")
        run.run([*self._gpg, "--import"], input=certificate.read_text().replace(":-----", "-----").encode())


class PlainSigner:
    """Signs nothing, but frames the text as if it did: for tests that look at what would be signed."""

    fingerprints: Sequence[str] = ()
    client_fingerprints: Sequence[str] = ()

    def clearsign(self, data: bytes, date: int) -> bytes:
        head = b"-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA512\n\n"
        return head + data + b"-----BEGIN PGP SIGNATURE-----\n\nbm9uZQ==\n-----END PGP SIGNATURE-----\n"

    def detach(self, data: bytes, date: int) -> bytes:
        return b"signature\n"

    def public_keys(self) -> bytes:
        return b""


def read_signed_file(path: Path, keyring: Path, signature: Path | None = None, *, expired: bool = False) -> SignedText:
    """Open the file ``path`` as open_signed_text() does, by the keyring in a file; ``signature`` is the file of a detached one."""
    armor = signature.read_bytes() if signature else None
    where = str(signature or path)
    return open_signed_text(path.read_bytes(), keyring.read_bytes(), where, signature=armor, expired=expired)
