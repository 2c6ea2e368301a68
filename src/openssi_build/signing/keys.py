"""`inv keys`: list, make, export, rotate and revoke the keys that sign the repository."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Mapping, Sequence
from datetime import date
from pathlib import Path

from rich.table import Table

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.client_files import KEYRING, format_fingerprint
from openssi_build.console import make_console
from openssi_build.project import Project
from openssi_build.settings import DAY_S, Settings, SigningSettings, edit_settings
from openssi_build.signing import gpg, keyrings, policy, signers
from openssi_build.signing.gpg import GpgHome, PublicKey
from openssi_build.signing.signers import GpgSigner

# Accepted by apt's policy for years to come, and supported by gpg.
ALGORITHMS = ("ed25519", "nistp256", "nistp384", "nistp521", "rsa3072", "rsa4096")
_COLUMNS = ("key", "of", "algorithm", "made", "expires", "use", "apt")  # of the list
_HOME = Path("out/keys/gnupg")
_LATER = "when every client has the new openssi-archive-keyring: inv keys rotate --finish"
_RETIRED = (
    "remove the new entry of [signing] retired when no snapshot and no boot image is signed by the old key any more"
)
_SIGNS, _STANDBY = "signs", "standby"
_COPY_BACK = "copy it back from where you keep it"
_PUBLISH = (
    "commit openssi.toml and packaging, then build and publish: clients follow with their next update and upgrade"
)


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
) -> None:
    """Carry out ``action`` (list, make, export, rotate, standby or revoke) and print the result; Error names an unknown one.

    With ``dry_run`` it checks settings and keys, and prints the keys that would be added, ended or changed.
    """
    if as_json and action != "list":
        raise Error(f"inv keys {action}: --json goes with the list alone", hint="inv keys --json")
    if action == "list":
        print_keys(project, as_json=as_json)
    elif action == "make" and dry_run:
        _require_no_keys(project.settings.signing)
        states = {"the development key": "retired"} if _has_development_snapshots(project) else {}
        project.say(_list_changes(states, (_SIGNS, _STANDBY), name, expires, algorithm))
    elif action == "make":
        fingerprint = make_signing_key(project, name=name, expires=expires, algorithm=algorithm)
        project.say(f"{fingerprint} signs from now on (openssi.toml); keep a copy: inv keys export --secret")
    elif action == "export":
        project.say(f"{'+ ' if dry_run else ''}{export_keys(project, output, secret=secret, dry_run=dry_run)}")
    elif action == "rotate":
        project.say(
            rotate_keys(project, finish=finish, name=name, expires=expires, algorithm=algorithm, dry_run=dry_run)
        )
    elif action == "standby":
        project.say(replace_standby_key(project, name=name, algorithm=algorithm, dry_run=dry_run))
    elif action == "revoke":
        project.say(revoke_keys(project, name=name, algorithm=algorithm, dry_run=dry_run))
    else:
        raise Error(
            f"inv keys {action}: expected list, make, export, rotate, standby or revoke", hint="inv --help keys"
        )


def _list_changes(states: Mapping[str, str], uses: Sequence[str], name: str, expires: str, algorithm: str) -> str:
    """Return the lines of a dry run: the next ``states`` of keys by fingerprint, and a new key for each of ``uses``."""
    if uses:
        _check_key(name, expires, algorithm)
    lines = [f"~ {fingerprint}: {state}" for fingerprint, state in states.items()]
    lines += [f"+ a key of {algorithm}, expires {expires if use == _SIGNS else 'never'}: {use}" for use in uses]
    return "\n".join(lines)


def print_keys(project: Project, *, as_json: bool = False) -> None:
    """Print the keys that sign and the further keys of clients, with their expiry and the verdict of apt's policy."""
    settings = project.settings.signing
    with signers.open_signer(settings, project.root) as signer:
        refused = policy.find_refusals(signer, project.with_messages_on_stderr() if as_json else project)
        rows = [_key_row(key, signer, refused) for key in signer.client_keys()]
        warnings = expiry_warnings(signer.signing_keys(), settings.warn_days)
        fingerprint = format_fingerprint(signer.public_keys())
    if signers.signs_with_development_key(settings):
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
    use = _SIGNS if signs else _STANDBY
    values = (key.fingerprint, key.user_id, key.algorithm, gpg.format_day(key.created), expires, use, verdict)
    return dict(zip(_COLUMNS, values, strict=True))


def make_signing_key(project: Project, *, name: str = "", expires: str = "3y", algorithm: str = "ed25519") -> str:
    """Make a signing key and its standby key, set both in ``[signing]`` of openssi.toml and return the fingerprint of the first.

    ``name`` is their user ID, by default that of the repository. Error when keys are set already: they must be rotated.
    """
    settings = project.settings
    _require_no_keys(settings.signing)
    where = settings.signing.home or _HOME
    fingerprint = _generate_key(project, project.root / where.expanduser(), name, expires, algorithm)
    carry = [*settings.signing.carry, _make_standby_key(project, name, algorithm)]
    retired = {}
    if _has_development_snapshots(project):  # its snapshots stay
        with signers.open_unchecked_signer(settings.signing, project.root) as signer:
            retired["retired"] = [
                *settings.signing.retired,
                *_export_retired(project.root, signer, signer.fingerprints),
            ]
    edit_settings(project.root, "signing", {"keys": [fingerprint], "home": str(where), "carry": carry, **retired})
    return fingerprint


def _has_development_snapshots(project: Project) -> bool:
    return project.repo.exists() and (project.root / signers.DEVELOPMENT_KEY).exists()


def _require_no_keys(settings: SigningSettings) -> None:
    if settings.keys:
        raise Error(
            "openssi.toml: [signing] keys: keys are set already", hint="inv keys rotate adds one and retires the old"
        )
    _require_no_variable(settings)


def _require_no_variable(settings: SigningSettings) -> None:
    """Raise Error if the environment variable has keys: they come first, and a new one in the keyring could not sign."""
    if os.environ.get(settings.key_variable):
        raise Error(
            f"${settings.key_variable}: its keys sign, not those of the keyring", hint=f"unset {settings.key_variable}"
        )


def _default_name(settings: Settings) -> str:
    return f"{settings.repository.label} archive key <archive@{settings.repository.label.lower()}.invalid>"


def _passphrase(settings: SigningSettings) -> bytes:
    return os.environ.get(settings.passphrase_variable, "").encode()


def _generate_key(project: Project, directory: Path, name: str, expires: str, algorithm: str) -> str:
    """Make a key in the keyring ``directory`` and return its fingerprint; see _make_key()."""
    _check_key(name, expires, algorithm)
    _make_directory(directory, "set 'home' of [signing] to a directory", mode=0o700)
    with signers.open_keyring(directory, project.root) as home:
        return _make_key(project, home, name, expires, algorithm)


def _check_key(name: str, expires: str, algorithm: str) -> None:
    if algorithm not in ALGORITHMS:
        raise Error(
            f"--algorithm {algorithm}: not one that apt accepts for years", hint=f"one of {', '.join(ALGORITHMS)}"
        )
    if not re.fullmatch(r"0|never|[1-9][0-9]*[dwmy]?", expires) and not _is_future_day(expires):
        raise Error(
            f"--expires {expires}: expected a number of days, 10w, 18m, 3y, a future date as 2039-01-31, or never"
        )
    if not name.isprintable():
        raise Error(f"--name {name!r}: expected one line of text")


def _make_key(project: Project, home: GpgHome, name: str, expires: str, algorithm: str) -> str:
    """Make a key in ``home`` and return its fingerprint; write its public key and revocation certificate into the tree.

    There they last when the secret key is lost.
    """
    _check_key(name, expires, algorithm)
    passphrase = _passphrase(project.settings.signing)
    name = name or _default_name(project.settings)
    fingerprint = home.generate(name, expires=expires, algorithm=algorithm, passphrase=passphrase)
    public = project.root / signers.PUBLIC_KEYS / f"{fingerprint}.gpg"
    public.parent.mkdir(parents=True, exist_ok=True)
    files.write_file(public, home.export([fingerprint]))
    files.write_file(public.with_suffix(".rev"), home.read_revocation(fingerprint))
    return fingerprint


def _is_future_day(text: str) -> bool:
    try:
        return date.fromisoformat(text) > date.today()
    except ValueError:
        return False


def _make_directory(path: Path, hint: str, *, mode: int = 0o777) -> None:
    try:
        path.mkdir(mode=mode, parents=True, exist_ok=True)
    except OSError as problem:
        raise Error(f"{path}: {problem.strerror}", hint=hint) from None


def export_keys(project: Project, output: str = "", *, secret: bool = False, dry_run: bool = False) -> Path:
    """Write the public keys that clients need, or with ``secret`` the secret keys that sign, and return the path.

    Public keys are armored unless the name ends in .gpg or .pgp. Secret keys keep their passphrase; the file has mode 0600.
    Error when the directory of ``output`` does not exist.
    """
    default = "signing-keys.asc" if secret else Path(KEYRING).with_suffix(".asc").name
    path = Path(output) if output else project.out / "keys" / default
    if not output:
        _make_directory(path.parent, "--output is the file to write")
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


def rotate_keys(
    project: Project,
    *,
    finish: bool = False,
    name: str = "",
    expires: str = "3y",
    algorithm: str = "ed25519",
    dry_run: bool = False,
) -> str:
    """Begin a rotation (a new key signs in addition to the old one) or ``finish`` it (the newest signs alone); return the next step.

    During the overlap every client keeps working: apt needs one valid signature, and openssi-archive-keyring installs both
    keys.
    """
    root, settings = project.root, project.settings
    keys = settings.signing.keys
    if not keys and os.environ.get(settings.signing.key_variable):
        return _rotate_variable(project, finish, name, expires, algorithm, dry_run)
    if not keys:
        raise Error(
            "inv keys rotate: the development key cannot be rotated", hint="inv keys make makes a key for publishing"
        )
    _require_no_variable(settings.signing)
    home = signers.find_keyring_home(settings.signing, root)
    if finish:
        if len(keys) < 2:
            raise Error(
                "openssi.toml: [signing] keys: one key signs: no rotation is under way",
                hint="inv keys rotate begins one",
            )
        with signers.open_unchecked_signer(settings.signing, root) as signer:
            if dry_run:
                return _list_changes(dict.fromkeys(keys[:-1], "retired"), (), name, expires, algorithm)
            retired = [*settings.signing.retired, *_export_retired(root, signer, signer.fingerprints[:-1])]
        edit_settings(root, "signing", {"keys": [keys[-1]], "retired": retired})
        return f"from the next publish on {keys[-1]} signs alone; {_RETIRED}"
    if len(keys) > 1:
        raise Error(
            f"openssi.toml: [signing] keys: {len(keys)} keys sign: a rotation is under way",
            hint="inv keys rotate --finish",
        )
    with signers.open_signer(settings.signing, root) as signer:
        user = name or signer.signing_keys()[0].user_id
    if dry_run:
        return _list_changes({}, (_SIGNS,), user, expires, algorithm)
    fingerprint = _generate_key(project, home, user, expires, algorithm)
    edit_settings(root, "signing", {"keys": [*keys, fingerprint]})
    return f"{fingerprint} also signs from the next publish on; {_LATER}"


def _export_retired(root: Path, signer: GpgSigner, fingerprints: Sequence[str]) -> list[str]:
    """Write the public keys ``fingerprints`` below ``root`` and return the files' relative paths.

    Snapshots that only these keys have signed still exist, and are checked when the repository is pulled.
    """
    (root / signers.PUBLIC_KEYS).mkdir(parents=True, exist_ok=True)
    paths = {fingerprint: signers.PUBLIC_KEYS / f"{fingerprint}.gpg" for fingerprint in fingerprints}
    for fingerprint, path in paths.items():
        files.write_if_changed(root / path, signer.public_key(fingerprint))
    return [str(path) for path in paths.values()]


def _rotate_variable(project: Project, finish: bool, name: str, expires: str, algorithm: str, dry_run: bool) -> str:
    """Rotate the keys of the environment variable; the new value of the variable is written to a file."""
    root, settings = project.root, project.settings
    variable = settings.signing.key_variable
    path = project.out / "keys/rotated.asc"
    path.parent.mkdir(parents=True, exist_ok=True)
    with signers.open_unchecked_signer(settings.signing, root) as signer:
        keys = sorted(signer.signing_keys(), key=lambda key: key.created)
        if finish:
            if len(keys) < 2:
                raise Error(f"${variable}: one key signs: no rotation is under way", hint="inv keys rotate begins one")
            old_keys = [key.fingerprint for key in keys[:-1]]
            if dry_run:
                return _list_changes(dict.fromkeys(old_keys, "retired"), (), name, expires, algorithm)
            retired = _export_retired(root, signer, old_keys)
            edit_settings(root, "signing", {"retired": [*settings.signing.retired, *retired]})
            files.write_file(path, signer.secret_keys([keys[-1].fingerprint]), mode=0o600)
            return f"{path}: set ${variable} to its content, then remove it; {keys[-1].fingerprint} signs alone from then on; {_RETIRED}"
        if len(keys) > 1:
            raise Error(f"${variable}: {len(keys)} keys sign: a rotation is under way", hint="inv keys rotate --finish")
        signer.check_keys(int(time.time()))
        if dry_run:
            return _list_changes({}, (_SIGNS,), name, expires, algorithm)
        with GpgHome() as home:
            passphrase = _passphrase(settings.signing)
            fingerprint = _make_key(project, home, name or keys[0].user_id, expires, algorithm)
            files.write_file(
                path, signer.secret_keys() + home.export_secret(fingerprint, passphrase=passphrase), mode=0o600
            )
    return f"{path}: set ${variable} to its content, then remove it; {fingerprint} also signs from then on; {_LATER}"


def _make_standby_key(project: Project, name: str, algorithm: str) -> str:
    """Make a key that never expires, for the day when those that sign are lost; return the entry of [signing] carry.

    The secret key goes into a file of its own, because whoever takes the other keys must not find it.
    """
    with GpgHome() as home:
        fingerprint = _make_key(project, home, name, "never", algorithm)
        path = _standby_path(project, fingerprint)
        path.parent.mkdir(parents=True, exist_ok=True)
        secret = home.export_secret(fingerprint, passphrase=_passphrase(project.settings.signing))
        files.write_file(path, secret, mode=0o600)
    project.say(f"{path}: the standby key: move it to a place away from this machine, for inv keys revoke")
    return str(signers.PUBLIC_KEYS / f"{fingerprint}.gpg")


def _standby_path(project: Project, fingerprint: str) -> Path:
    return project.out / "keys" / f"standby-{fingerprint}.asc"


def _find_standby_keys(project: Project) -> dict[str, str]:
    """Return the entry of [signing] carry by the fingerprint of each key that it names."""
    carry = project.settings.signing.carry
    return {
        fingerprint: name
        for name in carry
        for fingerprint in keyrings.read_fingerprints(signers.read_public_file(project.root, "carry", name), name)
    }


def replace_standby_key(project: Project, *, name: str = "", algorithm: str = "ed25519", dry_run: bool = False) -> str:
    """Make a standby key in place of the present one, which is revoked, and return the next step."""
    _check_key(name, "never", algorithm)
    old_keys = list(_find_standby_keys(project))
    revoked = _revoke(project, old_keys, dry_run)
    if dry_run:
        return _list_changes(dict.fromkeys(old_keys, "revoked"), (_STANDBY,), name, "never", algorithm)
    edit_settings(project.root, "signing", {"carry": [_make_standby_key(project, name, algorithm)], "revoked": revoked})
    return _PUBLISH


def revoke_keys(project: Project, *, name: str = "", algorithm: str = "ed25519", dry_run: bool = False) -> str:
    """Revoke the keys that sign and let the standby key, which clients know already, sign instead; return the next step.

    The secret keys that are revoked may be lost. Error, with nothing changed, when the standby key is not there.
    """
    settings = project.settings.signing
    lost = _find_lost_keys(settings, project.root)
    standby, entry = _take_standby_key(project)
    path = _standby_path(project, standby)
    _check_key(name, "never", algorithm)
    values: dict[str, object] = {"revoked": _revoke(project, lost, dry_run)}
    if dry_run:
        return _list_changes(dict.fromkeys(lost, "revoked") | {standby: _SIGNS}, (_STANDBY,), name, "never", algorithm)
    if settings.keys:
        home = signers.find_keyring_home(settings, project.root)
        _make_directory(home, "set 'home' of [signing] to a directory", mode=0o700)
        with signers.open_keyring(home, project.root) as keyring:
            keyring.receive(path.read_bytes(), str(path))
        values["keys"] = [standby]
    others = [name for name in settings.carry if name != entry]
    values["carry"] = [*others, _make_standby_key(project, name, algorithm)]
    edit_settings(project.root, "signing", values)
    if not settings.keys:
        return f"set ${settings.key_variable} to the content of {path}, then remove it; {standby} signs from then on; {_PUBLISH}"
    path.unlink()  # it is in the keyring now
    return f"{standby} signs from now on; {_PUBLISH}"


def _take_standby_key(project: Project) -> tuple[str, str]:
    """Return the fingerprint of the standby key whose secret key is there, and its entry of [signing] carry; Error when none is."""
    standby_keys = _find_standby_keys(project)
    for fingerprint, entry in standby_keys.items():
        path = _standby_path(project, fingerprint)
        if path.is_file():
            with GpgHome() as home:
                home.receive(path.read_bytes(), str(path))
                signers.check_secret_keys(home, [fingerprint], str(path), _COPY_BACK)
            return fingerprint, entry
    if standby_keys:
        raise Error(
            f"{_standby_path(project, next(iter(standby_keys)))}: the standby key is not there",
            hint=_COPY_BACK,
        )
    raise Error(
        "openssi.toml: [signing] carry: no standby key: clients know no other key",
        hint="inv keys standby makes one, but each client then needs the new keyring as at the first contact",
    )


def _find_lost_keys(settings: SigningSettings, root: Path) -> Sequence[str]:
    """Return the fingerprints of the keys that sign, for a subkey that of its key, which clients trust; Error when none is set."""
    if settings.keys:
        _require_no_variable(settings)
        home = signers.find_keyring_home(settings, root)
        if not home.is_dir():
            return [key.rstrip("!") for key in settings.keys]
        with signers.open_keyring(home, root) as keyring:
            return signers.find_primary_keys(keyring, settings.keys)
    if not os.environ.get(settings.key_variable):
        raise Error("inv keys revoke: the development key signs: no client should trust it", hint="inv keys make")
    with GpgHome() as imported:
        return signers.receive_key_variable(imported, settings)


def _revoke(project: Project, fingerprints: Sequence[str], dry_run: bool) -> list[str]:
    """Write the public keys ``fingerprints`` with their revocations into the tree; return the new value of [signing] revoked.

    Error, with nothing written, when a key or its certificate is missing.
    """
    root, revoked = project.root, dict[Path, bytes]()
    gpg_command = f"gpg --homedir {signers.find_keyring_home(project.settings.signing, root)} --output"
    for fingerprint in fingerprints:
        public = signers.PUBLIC_KEYS / f"{fingerprint}.gpg"
        certificate = public.with_suffix(".rev")
        for path, command in ((root / public, "--export"), (root / certificate, "--generate-revocation")):
            if not path.is_file():
                raise Error(f"{path}: no such file", hint=f"{gpg_command} {path} {command} {fingerprint}")
        with GpgHome() as home:
            home.receive((root / public).read_bytes(), str(public))
            home.revoke((root / certificate).read_bytes())
            revoked[public] = home.export([fingerprint])
    for public, content in () if dry_run else revoked.items():
        files.write_file(root / public, content)
    return [*project.settings.signing.revoked, *map(str, revoked)]
