"""`inv keys`: list, make, export, rotate and revoke the keys that sign the repository."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from rich.table import Table

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.client_files import KEYRING, format_fingerprint
from openssi_build.console import make_console
from openssi_build.project import Project
from openssi_build.settings import DAY_S
from openssi_build.signing import gpg, key_changes, policy, signers
from openssi_build.signing.gpg import PublicKey
from openssi_build.signing.key_changes import KeyChange
from openssi_build.signing.new_keys import KeyRequest
from openssi_build.signing.signers import GpgSigner

_COLUMNS = ("key", "of", "algorithm", "made", "expires", "use", "apt")  # of the list
_PLANS = {
    "make": key_changes.plan_first_keys,
    "rotate": key_changes.plan_rotation,
    "standby": key_changes.plan_standby_key,
    "revoke": key_changes.plan_revocation,
}


def expiry_warnings(keys: Sequence[PublicKey], warn_days: int, now: float | None = None) -> list[str]:
    """Return a warning for each key that expires within ``warn_days``."""
    now = time.time() if now is None else now
    return [
        f"{key.fingerprint} expires on {gpg.format_day(key.expires)}, in {(key.expires - now) / DAY_S:.0f} days: inv keys rotate"
        for key in keys
        if key.expires is not None and key.expires < now + warn_days * DAY_S
    ]


def check_signing_keys(signer: GpgSigner, project: Project) -> list[str]:
    """Return warnings about keys of ``signer`` that expire soon; Error when apt refuses one, now or within a year."""
    for fingerprint, reason in policy.find_refusals(signer, project).items():
        raise Error(f"{fingerprint}: {reason}", hint="inv keys make, or inv keys rotate, makes a key that apt accepts")
    return expiry_warnings(signer.signing_keys(), project.settings.signing.warn_days)


def manage_keys(
    project: Project,
    action: str,
    *,
    name: str = "",
    expires: str = "3y",
    algorithm: str = "ed25519",
    finish: bool = False,
    output: str = "",
    secret: bool = False,
    dry_run: bool = False,
    as_json: bool = False,
    check_successors: Callable[[Sequence[str]], None] | None = None,
    reinstall_keyring: bool = False,
) -> None:
    """Carry out ``action`` (list, make, export, rotate, standby or revoke) and print the result; Error names an unknown one.

    With ``dry_run`` it checks settings and keys, and prints the keys that would be added, ended or changed.
    ``check_successors`` is given the keys that are to sign in place of the present ones, and may refuse them by an Error.
    With ``reinstall_keyring`` it is not asked, and revoke needs no standby key.
    """
    if as_json and action != "list":
        raise Error(f"inv keys {action}: --json goes with the list alone", hint="inv keys --json")
    if action == "list":
        print_keys(project, as_json=as_json)
    elif action == "export":
        project.say(f"{'+ ' if dry_run else ''}{export_keys(project, output, secret=secret, dry_run=dry_run)}")
    elif action in _PLANS:
        request = KeyRequest(name, expires, algorithm)
        ends = finish and action == "rotate"
        plan = _PLANS[action]
        if action == "revoke" and reinstall_keyring and not key_changes.has_standby_key(project):
            plan = key_changes.plan_new_keys
        change = key_changes.plan_end_of_rotation(project) if ends else plan(project, request)
        if check_successors and change.successors and not reinstall_keyring:
            check_successors(change.successors)
        project.say(change.describe(request) if dry_run else change.apply())
        if not dry_run:
            _name_stale_copies(project, change)
    else:
        raise Error(
            f"inv keys {action}: expected list, make, export, rotate, standby or revoke", hint="inv --help keys"
        )


def _name_stale_copies(project: Project, change: KeyChange) -> None:
    """Say which copies of the keys, by which CI builds and signs, ``change`` has made old."""
    settings = project.settings.signing
    if settings.keyring is None:
        return
    project.say(f"before the next build: inv keys export --output {settings.keyring}, and commit it")
    if settings.keys and key_changes.SIGNS in (*change.uses, *change.states.values()):
        project.say(f"a job that signs needs the new key in ${settings.key_variable}: inv keys export --secret")


def print_keys(project: Project, *, as_json: bool = False) -> None:
    """Print the keys that sign and the further keys of clients, with their expiry and the verdict of apt's policy."""
    settings = project.settings.signing
    with signers.open_known_keys(settings, project.root, secret_first=True) as signer:
        if isinstance(signer, signers.PublicSigner):
            refused = dict.fromkeys(signer.fingerprints, "not asked: no secret key here")
        else:
            refused = policy.find_refusals(signer, project.with_messages_on_stderr() if as_json else project)
        rows = [_key_row(key, signer, refused) for key in signer.client_keys()]
        warnings = expiry_warnings(signer.signing_keys(), settings.warn_days)
        fingerprint = format_fingerprint(signer.public_keys())
    if signers.verifies_with_development_key(settings):
        warnings.append("this is the development key of this checkout; inv keys make makes one for publishing")
    if as_json:
        project.say(json.dumps({"keys": rows, "keyring": fingerprint, "warnings": warnings}, indent=2))
        return
    table = Table(*_COLUMNS, box=None, pad_edge=False, header_style="bold")
    table.columns[0].no_wrap = True
    for row in rows:
        table.add_row(*row.values())
    make_console(max(make_console().width, 140)).print(table)
    project.say(f"clients check the keyring at the first contact by {fingerprint}")
    for warning in warnings:
        project.say(f"warning: {warning}")


def _key_row(key: PublicKey, signer: GpgSigner, refused: Mapping[str, str]) -> dict[str, str]:
    signs = key.fingerprint in signer.fingerprints
    expires = gpg.format_day(key.expires) if key.expires else "never"
    verdict = refused.get(key.fingerprint, "accepted") if signs else ""
    use = key_changes.SIGNS if signs else key_changes.STANDBY
    values = (key.fingerprint, key.user_id, key.algorithm, gpg.format_day(key.created), expires, use, verdict)
    return dict(zip(_COLUMNS, values, strict=True))


def export_keys(project: Project, output: str = "", *, secret: bool = False, dry_run: bool = False) -> Path:
    """Write the public keys that clients need, or with ``secret`` the secret keys that sign, and return the path.

    Public keys are armored unless the name ends in .gpg or .pgp. Secret keys keep their passphrase; the file has mode 0600.
    Error when the directory of ``output`` does not exist.
    """
    default = "signing-keys.asc" if secret else Path(KEYRING).with_suffix(".asc").name
    path = Path(output) if output else project.out / "keys" / default
    if not output:
        path.parent.mkdir(parents=True, exist_ok=True)
    elif not path.parent.is_dir():
        reason = "not a directory" if path.parent.exists() else "no such directory"
        raise Error(f"{path.parent}: {reason}", hint="--output is the file to write")
    if path.is_dir():
        raise Error(f"{path}: Is a directory", hint="--output is the file to write")
    with signers.open_signer(project.settings.signing, project.root) as signer:
        if dry_run:
            return path
        if secret:
            files.write_file(path, signer.secret_keys(), mode=0o600)
        else:
            files.write_file(path, signer.public_keys(armor=path.suffix not in (".gpg", ".pgp")))
    return path
