"""Text whose signature has been verified, as a type: a function that takes a SignedText cannot be given unsigned bytes."""

from __future__ import annotations

import enum
import re
import tempfile
from collections.abc import Sequence
from dataclasses import InitVar, dataclass
from pathlib import Path
from typing import final

from openssi.core.errors import Error
from openssi.core.run import run_status

_TIMEOUT = 120
_BEGIN = b"-----BEGIN PGP SIGNED MESSAGE-----\n"
_MARK = b"-----BEGIN PGP SIGNATURE-----\n"
_ARMOR = re.compile(
    rb"-----BEGIN PGP SIGNATURE-----\n(?:[A-Za-z]+: [ -~]*\n)*\n"
    rb"(?:[A-Za-z0-9+/]+={0,2}\n)+(?:=[A-Za-z0-9+/]{4}\n)?-----END PGP SIGNATURE-----\n?"
)
_CONTROL = re.compile(rb"[\x00-\x08\x0b-\x1f\x7f]")
# Hash algorithms that apt accepts (RFC 9580, section 9.5): SHA256, SHA384, SHA512, SHA224.
_DIGESTS = ("8", "9", "10", "11")
# Status lines of gpgv (doc/DETAILS of GnuPG), the most specific first.
_PROBLEMS = {
    "BADSIG": "the signature is of another text",
    "EXPKEYSIG": "the key has expired",
    "EXPSIG": "the signature has expired",
    "REVKEYSIG": "the key is revoked",
    "NO_PUBKEY": "signed by a key that is not in the keyring",
    "ERRSIG": "the signature cannot be checked",
}


class RevokedKeyError(Error):
    """Only revoked keys have signed: the signature may be a thief's, whatever its date."""


class UnknownKeyError(Error):
    """No key of the keyring has signed."""


class _Seal(enum.Enum):
    SEAL = enum.auto()


@final
@dataclass(frozen=True)
class SignedText:
    """A text whose signature is good; only open_signed_text() makes one."""

    text: bytes  # the signed bytes, without the frame of a clearsigned message
    seal: InitVar[_Seal]
    signature: bytes  # armored
    signers: tuple[str, ...]  # fingerprints of the primary keys whose signatures are good
    date: int  # of the newest good signature, seconds since 1970

    def __post_init__(self, seal: _Seal) -> None:
        if seal is not _Seal.SEAL:
            raise TypeError("SignedText is made by open_signed_text()")


def open_signed_text(
    data: bytes,
    keyring: bytes,
    where: str,
    *,
    signature: bytes | None = None,
    expired: bool = False,
) -> SignedText:
    """Verify ``data``, a clearsigned message or a text with a detached ``signature``, and return its text.

    The primary key of a good signature must be in the binary ``keyring``; as for apt, one good signature is enough. With
    ``expired`` the key may have expired since it signed. The bytes that are verified are those that are returned. Raises Error,
    which begins with ``where``; RevokedKeyError if the key of each signature is revoked.
    """
    try:
        if signature is None:
            text, armor = split_clearsigned(data)
        else:
            text, armor = data, signature
        if not _ARMOR.fullmatch(armor):
            raise Error("gpgv: no signature: expected one in armor and nothing else")
        signers, date = _verify(text, armor, keyring, expired)
        return SignedText(text, _Seal.SEAL, armor, signers, date)
    except Error as problem:
        kind = type(problem) if isinstance(problem, RevokedKeyError | UnknownKeyError) else Error
        raise kind(f"{where}: {problem.message}", hint=problem.hint) from None


def split_clearsigned(message: bytes) -> tuple[bytes, bytes]:
    """Return the signed text and the armored signature of a clearsigned message; Error when it is not exactly that.

    Nothing may stand before, between or after its parts (a reader that skips it may take it for signed: CVE-2013-1051),
    and no carriage return or control character in it (readers disagree on where lines end). The text is what the signature
    covers (RFC 9580, section 7): without dash escapes, blanks at the ends of lines, and the last line end.
    """
    if not message.startswith(_BEGIN):
        raise Error("does not begin with a signed message")
    if _CONTROL.search(message):
        raise Error("has a control character")
    head, gap, rest = message.partition(b"\n\n")
    if any(not line.startswith(b"Hash: ") for line in head.splitlines()[1:]):
        raise Error("there is an unknown header before the signed text")
    # The armor's first line cannot occur in the text, where it would be escaped.
    text, mark, armor = rest.partition(b"\n" + _MARK)
    if not gap or not mark or b"-----END PGP SIGNATURE-----" not in armor:
        raise Error("the signature is cut off")
    if armor.partition(b"-----END PGP SIGNATURE-----")[2] not in (b"", b"\n"):
        raise Error("there is text after the signature")
    if not _ARMOR.fullmatch(_MARK + armor):
        raise Error("there is text inside of the signature")
    return b"\n".join(map(_unescape, text.split(b"\n"))), _MARK + armor


def _unescape(line: bytes) -> bytes:
    if line.startswith(b"- "):
        line = line[2:]
    elif line.startswith(b"-"):
        raise Error("a line of the signed text begins with an unescaped dash")
    return line.rstrip(b" \t")


def _verify(text: bytes, armor: bytes, keyring: bytes, expired: bool) -> tuple[tuple[str, ...], int]:
    """Return the primary keys of the good signatures, and the date of the newest; Error when there is none."""
    with tempfile.TemporaryDirectory(prefix="ossi-") as name:
        directory = Path(name)
        (directory / "data").write_bytes(text)
        (directory / "signature").write_bytes(armor)
        (directory / "keyring.gpg").write_bytes(keyring)
        argv: list[str | Path] = [
            "gpgv",
            "--homedir",
            directory,
            "--status-fd",
            "1",
            "--keyring",
            directory / "keyring.gpg",
        ]
        _, report, _ = run_status([*argv, directory / "signature", directory / "data"], timeout=_TIMEOUT)
    return read_verdict(report.decode("utf-8", "replace"), expired)


def read_verdict(report: str, expired: bool) -> tuple[tuple[str, ...], int]:
    """Return signers and newest date of a good verdict in the status lines of gpgv; Error with the reason of a bad one."""
    words = [line.split()[1:] for line in report.splitlines() if line.startswith("[GNUPG:] ")]
    groups: list[list[Sequence[str]]] = []  # the lines of each signature
    for line in words:
        if line[0] == "NEWSIG":
            groups.append([])
        if groups:
            groups[-1].append(line)
    good = ("GOODSIG", "EXPKEYSIG") if expired else ("GOODSIG",)
    valid = []
    for group in groups:
        lines = [line for line in group if line[0] == "VALIDSIG"]
        if lines and lines[0][8] not in _DIGESTS:
            raise Error("gpgv: the signature has a weak digest (MD5, SHA1 or RIPEMD-160)")
        if any(line[0] in good for line in group):
            valid += lines
    kinds = {line[0] for line in words}
    if not valid or "BADSIG" in kinds:
        kind = next((kind for kind in _PROBLEMS if kind in kinds), "")
        problem = {"REVKEYSIG": RevokedKeyError, "NO_PUBKEY": UnknownKeyError}.get(kind, Error)
        raise problem(f"gpgv: {_PROBLEMS.get(kind, 'no signature')}")
    return tuple(line[10] for line in valid), max(int(line[3]) for line in valid)
