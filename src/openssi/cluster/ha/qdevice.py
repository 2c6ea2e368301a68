"""The keys by which the members and the witness outside of the cluster know each other.

They are an NSS database with the names that corosync-qdevice-net-certutil(8) uses. That script is not called: it works only in
the final directory, and ignores failures.
"""

from __future__ import annotations

import re
import secrets
import tempfile
from collections.abc import Callable
from pathlib import Path

from openssi.core import files, run
from openssi.core.errors import CommandError, Error

WITNESS_KEYS = "etc/corosync/qdevice/net/nssdb"
_AUTHORITY, _OWN = "QNet CA", "Cluster Cert"
_SUBJECT = "CN=openssi"  # the witness compares it with cluster_name of corosync.conf
# The authority comes even if nothing is signed: it shows whether the present keys are valid.
_ON_WITNESS = "cat /etc/corosync/qnetd/nssdb/qnetd-cacert.crt; openssi-witness sign"
_SSH_FAILED, _NOT_FOUND = 255, 127


def fetch_witness_keys(root: Path, address: str, warn: Callable[[str], None], *, dry: bool) -> str:
    """Have a new key signed by the witness in one ssh login, unless it has signed the present one; return a report line.

    Raises Error, with the present keys unchanged. If there are some, a failed login is only a warning.
    """
    if not (root / "usr/sbin/corosync-qdevice").exists():
        raise run.missing_program("corosync-qdevice")
    if dry:
        return f"! witness {address}: log in as root by ssh, and have the cluster's key signed if it is not"
    keys = root / WITNESS_KEYS
    known_authority = _read_authority(keys)
    keys.parent.mkdir(parents=True, exist_ok=True)
    with run.interrupted_by_signals(), tempfile.TemporaryDirectory(prefix=".nssdb.", dir=keys.parent) as scratch:
        new_keys = Path(scratch, "new")
        status, answer, errors = run.run_prompting(_login_command(address), input=_make_request(new_keys))
        certificates = _find_certificates(answer)
        if known_authority in certificates:
            return f"witness {address}: has signed the cluster's key already"
        if status != 0 or len(certificates) != 2:
            problem = _explain_failure(address, status, errors)
            if status != _SSH_FAILED or known_authority is None:
                raise problem
            warn(str(problem))
            return f"witness {address}: not checked: it votes only if it has signed the cluster's present key"
        _import_certificates(new_keys, address, *certificates)
        # Two renames: a member's root is NFS, which cannot exchange names.
        if keys.exists():
            keys.rename(Path(scratch, "old"))
        new_keys.rename(keys)
        files.sync_directory(keys.parent)
    return f"witness {address}: has signed a new key for the cluster"


def _login_command(address: str) -> list[str]:
    # No terminal, agent or display for the other machine, whatever ssh_config says.
    return ["ssh", "-T", "-a", "-x", "-o", "ConnectTimeout=30", f"root@{address}", _ON_WITNESS]


def _certutil(keys: Path, *words: str | Path, input: bytes | None = None) -> bytes:
    return run.output(["certutil", "-d", f"sql:{keys}", *words], input=input, timeout=run.PATIENCE_S)


def _find_certificates(text: bytes) -> list[bytes]:
    return re.findall(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n", text.replace(b"\r", b""))


def _verify_keys(keys: Path) -> None:
    _certutil(keys, "-V", "-e", "-u", "C", "-n", _OWN)


def _read_authority(keys: Path) -> bytes | None:
    """Return the certificate of the witness that has signed ``keys``; None if they are missing or unfinished."""
    try:
        _verify_keys(keys)
        return _find_certificates(_certutil(keys, "-L", "-a", "-n", _AUTHORITY))[0]
    except CommandError:
        return None


def _make_request(keys: Path) -> bytes:
    """Make the database ``keys`` with a private key; return the request to sign its public key."""
    keys.mkdir(mode=0o700)
    noise = keys.with_name("noise")  # without it certutil asks for keystrokes
    noise.write_bytes(secrets.token_bytes(64))
    _certutil(keys, "-N", "--empty-password")
    return _certutil(keys, "-R", "-a", "-s", _SUBJECT, "-z", noise)


def _import_certificates(keys: Path, address: str, authority: bytes, own: bytes) -> None:
    try:
        _certutil(keys, "-A", "-a", "-n", _AUTHORITY, "-t", "CT,c,c", input=authority)
        _certutil(keys, "-A", "-a", "-n", _OWN, "-t", "u,u,u", input=own)
        _verify_keys(keys)
    except CommandError as problem:
        raise Error(
            f"witness {address}: its certificates are not valid here: {problem}",
            hint="set the clocks of both machines; for new keys there see openssi-witness(8)",
        ) from None


def _explain_failure(address: str, status: int, errors: bytes) -> Error:
    lines = errors.decode(errors="replace").strip().splitlines() or ["expected two certificates from it"]
    reason, hint = lines[-1].removeprefix("openssi-witness: error: "), ""
    if status == _NOT_FOUND:
        reason, hint = (
            "openssi-witness: not found",
            "install the package openssi-witness there: see ha-quorum-device in the manual",
        )
    elif b"IDENTIFICATION HAS CHANGED" in errors and status == _SSH_FAILED:
        hint = f"if the machine was replaced: ssh-keygen -R {address}"
    elif reason == lines[-1]:  # an error of openssi-witness has its own remedy
        hint = f"ssh root@{address} openssi-witness must work: see ha-quorum-device in the manual"
    return Error(f"witness {address}: {reason}", hint=hint)
