"""Changes of the keys that sign the repository: each is checked and planned, and then printed or applied."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.settings import SigningSettings, edit_settings
from openssi_build.signing import keyrings, new_keys, signers
from openssi_build.signing.gpg import GpgHome
from openssi_build.signing.new_keys import KeyRequest

SIGNS, STANDBY = "signs", "standby"  # the uses of a key
_HOME = Path("out/keys/gnupg")
_PUBLISHED = Path("packaging/published.toml")
_KEEP = "commit openssi.toml and packaging, and keep a new copy: inv keys export --secret"
_LATER = "when every client has the new openssi-archive-keyring: inv keys rotate --finish"
_RETIRED = (
    "remove the new entry of [signing] retired when no snapshot and no boot image is signed by the old key any more"
)
_COPY_BACK = "copy it back from where you keep it"
_PUBLISH = "commit openssi.toml and packaging, then inv renew and inv publish: clients follow with their next update and upgrade"


@dataclass(frozen=True)
class KeyChange:
    """The next ``states`` of keys by their names, and the ``uses`` of the new keys.

    ``apply`` carries the change out and returns the user's next step.
    """

    states: Mapping[str, str]
    uses: Sequence[str]
    apply: Callable[[], str]
    successors: Sequence[str] = ()  # primary keys that are to sign in place of those that clients get signatures of now

    def describe(self, request: KeyRequest) -> str:
        """Return a line for each key that changes or is new."""
        lines = [f"~ {fingerprint}: {state}" for fingerprint, state in self.states.items()]
        for use in self.uses:
            lines.append(
                f"+ a key of {request.algorithm}, expires {request.expires if use == SIGNS else 'never'}: {use}"
            )
        return "\n".join(lines)


def plan_first_keys(project: Project, request: KeyRequest) -> KeyChange:
    """Plan a signing key and its standby key, both set in ``[signing]`` of openssi.toml; Error when keys are set already."""
    settings = project.settings.signing
    if settings.keys:
        raise Error(
            "openssi.toml: [signing] keys: keys are set already", hint="inv keys rotate adds one and retires the old"
        )
    _require_no_variable(settings)
    home = settings.home or _HOME
    new_keys.check_keyring_directory(project.root / home.expanduser())
    # Snapshots that the development key has signed stay only where a target has got them.
    development = all(path.exists() for path in (project.root / _PUBLISHED, project.root / signers.DEVELOPMENT_KEY))

    def apply() -> str:
        fingerprint = new_keys.make_keyring_key(project, project.root / home.expanduser(), request)
        carry = [*settings.carry, new_keys.make_standby_key(project, request)]
        retired = {"retired": _retire(project)} if development else {}
        edit_settings(project.root, "signing", {"keys": [fingerprint], "home": str(home), "carry": carry, **retired})
        return f"{fingerprint} signs from now on (openssi.toml); keep a copy: inv keys export --secret"

    return KeyChange({"the development key": "retired"} if development else {}, (SIGNS, STANDBY), apply)


def plan_rotation(project: Project, request: KeyRequest) -> KeyChange:
    """Plan a new key that signs in addition to the old one; Error when a rotation is under way.

    During the overlap every client keeps working: apt needs one valid signature, and openssi-archive-keyring installs both
    keys.
    """
    settings = project.settings.signing
    keys = _list_signing_keys(project)
    if (count := len(settings.keys or keys)) > 1:
        raise Error(
            f"{_name_source(settings)}: {count} keys sign: a rotation is under way", hint="inv keys rotate --finish"
        )
    with signers.open_signer(settings, project.root) as signer:
        named = replace(request, name=request.name or signer.signing_keys()[0].user_id)

    def add_to_keyring() -> str:
        fingerprint = new_keys.make_keyring_key(project, signers.find_keyring_home(settings, project.root), named)
        edit_settings(project.root, "signing", {"keys": [*settings.keys, fingerprint]})
        return f"{fingerprint} also signs from the next snapshot on (inv renew publish); {_KEEP}; {_LATER}"

    def add_to_variable() -> str:
        fingerprint, secret = new_keys.make_exported_key(project, named)
        return f"{_write_variable(project, keys, secret)}; {fingerprint} also signs from then on; {_LATER}"

    return KeyChange({}, (SIGNS,), add_to_keyring if settings.keys else add_to_variable)


def plan_end_of_rotation(project: Project) -> KeyChange:
    """Plan that the newest key signs alone; the others may have expired. Error when no rotation is under way."""
    settings = project.settings.signing
    *old_keys, newest = _list_signing_keys(project)
    if not old_keys and len(settings.keys) < 2:  # two entries may be subkeys of one key
        raise Error(
            f"{_name_source(settings)}: one key signs: no rotation is under way", hint="inv keys rotate begins one"
        )

    def end_in_keyring() -> str:
        edit_settings(project.root, "signing", {"keys": [settings.keys[-1]], "retired": _retire(project, newest)})
        return f"{settings.keys[-1]} signs alone from the next snapshot on (inv renew publish); commit openssi.toml; {_RETIRED}"

    def end_in_variable() -> str:
        next_step = _write_variable(project, [newest])
        edit_settings(project.root, "signing", {"retired": _retire(project, newest)})
        return f"{next_step}; {newest} signs alone from then on; {_RETIRED}"

    return KeyChange(
        dict.fromkeys(settings.keys[:-1] or old_keys, "retired"),
        (),
        end_in_keyring if settings.keys else end_in_variable,
        (newest,),
    )


def _list_signing_keys(project: Project) -> Sequence[str]:
    """Return the primary keys that sign, in the order of [signing] keys or else of their age; Error when one is missing, or the development key signs."""
    settings = project.settings.signing
    if signers.signs_with_development_key(settings):
        raise Error(
            "inv keys rotate: the development key cannot be rotated", hint="inv keys make makes a key for publishing"
        )
    if settings.keys:
        _require_no_variable(settings)
    with signers.open_unchecked_signer(settings, project.root) as signer:
        if settings.keys:
            return signer.fingerprints
        # Keys of the same second keep their order in the variable.
        dates = {key.fingerprint: key.created for key in signer.signing_keys()}
        return sorted(signer.fingerprints, key=dates.__getitem__)


def _name_source(settings: SigningSettings) -> str:
    return "openssi.toml: [signing] keys" if settings.keys else f"${settings.key_variable}"


def _retire(project: Project, newest: str = "") -> list[str]:
    """Write the public keys that sign, except the primary key ``newest``, into the tree; return the new value of [signing] retired.

    Snapshots that only these keys have signed still exist, and are checked when the repository is pulled.
    """
    settings = project.settings.signing
    (project.root / signers.PUBLIC_KEYS).mkdir(parents=True, exist_ok=True)
    retired = list(settings.retired)
    with signers.open_unchecked_signer(settings, project.root) as signer:
        for fingerprint in [key for key in signer.fingerprints if key != newest]:
            path = signers.PUBLIC_KEYS / f"{fingerprint}.gpg"
            files.write_if_changed(project.root / path, signer.public_key(fingerprint))
            retired.append(str(path))
    return retired


def _write_variable(project: Project, keys: Sequence[str], new_key: bytes = b"") -> str:
    """Write the variable's next value, its secret ``keys`` and ``new_key``, to a file; return what to do with it."""
    settings = project.settings.signing
    path = project.out / "keys/rotated.asc"
    path.parent.mkdir(parents=True, exist_ok=True)
    with signers.open_unchecked_signer(settings, project.root) as signer:
        files.write_file(path, signer.secret_keys(keys) + new_key, mode=0o600)
    return f"{path}: set ${settings.key_variable} to its content, then remove it"


def plan_standby_key(project: Project, request: KeyRequest) -> KeyChange:
    """Plan a standby key in place of the present one, which is revoked.

    A carried key without a revocation certificate is retired instead: the first release carried those that a rotation had replaced.
    """
    carried = _find_standby_keys(project)
    replaced = [key for key in carried if not (project.root / signers.PUBLIC_KEYS / f"{key}.rev").exists()]
    revocations = _read_revocations(project, [key for key in carried if key not in replaced])

    def apply() -> str:
        revoked = _write_revocations(project, revocations)
        carry = [new_keys.make_standby_key(project, request)]
        retired = [*project.settings.signing.retired, *dict.fromkeys(carried[key] for key in replaced)]
        edit_settings(project.root, "signing", {"carry": carry, "revoked": revoked, "retired": retired})
        return _PUBLISH

    return KeyChange(dict.fromkeys(revocations, "revoked") | dict.fromkeys(replaced, "retired"), (STANDBY,), apply)


def plan_revocation(project: Project, request: KeyRequest) -> KeyChange:
    """Plan that the keys that sign are revoked, and that the standby key, which clients know already, signs instead.

    The secret keys that are revoked may be lost. Error when that of the standby key is not there.
    """
    settings = project.settings.signing
    lost = _find_lost_keys(settings, project.root)
    home = signers.find_keyring_home(settings, project.root)
    if settings.keys:
        new_keys.check_keyring_directory(home)
    standby, entry = _take_standby_key(project)
    path = new_keys.standby_path(project, standby)
    revocations = _read_revocations(project, lost)

    def apply() -> str:
        values = {"revoked": _write_revocations(project, revocations)}
        if settings.keys:
            new_keys.make_keyring_directory(home)
            with signers.open_keyring(home, project.root) as keyring:
                keyring.receive(path.read_bytes(), str(path))
            values["keys"] = [standby]
        others = [name for name in settings.carry if name != entry]
        values["carry"] = [*others, new_keys.make_standby_key(project, request)]
        edit_settings(project.root, "signing", values)
        if not settings.keys:
            return f"set ${settings.key_variable} to the content of {path}, then remove it; {standby} signs from then on; {_PUBLISH}"
        path.unlink()  # it is in the keyring now
        return f"{standby} signs from now on; keep a new copy: inv keys export --secret; {_PUBLISH}"

    return KeyChange(dict.fromkeys(lost, "revoked") | {standby: SIGNS}, (STANDBY,), apply, (standby,))


def plan_new_keys(project: Project, request: KeyRequest) -> KeyChange:
    """Plan, for the day when the standby key is lost too, that all keys are revoked and new ones made, which no client knows."""
    settings = project.settings.signing
    lost = [*_find_lost_keys(settings, project.root), *_find_standby_keys(project)]
    home = signers.find_keyring_home(settings, project.root)
    new_keys.check_keyring_directory(home)
    revocations = _read_revocations(project, lost)

    def apply() -> str:
        fingerprint = new_keys.make_keyring_key(project, home, request)
        carry, revoked = [new_keys.make_standby_key(project, request)], _write_revocations(project, revocations)
        edit_settings(project.root, "signing", {"keys": [fingerprint], "carry": carry, "revoked": revoked})
        return (
            f"{fingerprint} signs from now on; {_KEEP}; then inv renew and inv publish, each with --reinstall-keyring"
        )

    return KeyChange(dict.fromkeys(revocations, "revoked"), (SIGNS, STANDBY), apply)


def has_standby_key(project: Project) -> bool:
    """Return True if the secret key of a standby key is where plan_revocation() takes it."""
    return any(new_keys.standby_path(project, fingerprint).is_file() for fingerprint in _find_standby_keys(project))


def _require_no_variable(settings: SigningSettings) -> None:
    """Raise Error if the environment variable has keys: they come first, and a new one in the keyring could not sign."""
    if os.environ.get(settings.key_variable):
        raise Error(
            f"${settings.key_variable}: its keys sign, not those of the keyring", hint=f"unset {settings.key_variable}"
        )


def _find_standby_keys(project: Project) -> dict[str, str]:
    """Return the entry of [signing] carry by the fingerprint of each key that it names."""
    carry = project.settings.signing.carry
    return {
        fingerprint: name
        for name in carry
        for fingerprint in keyrings.read_fingerprints(signers.read_public_file(project.root, "carry", name), name)
    }


def _take_standby_key(project: Project) -> tuple[str, str]:
    """Return the fingerprint of the standby key whose secret key is there, and its entry of [signing] carry; Error when none is."""
    standby_keys = _find_standby_keys(project)
    for fingerprint, entry in standby_keys.items():
        path = new_keys.standby_path(project, fingerprint)
        if path.is_file():
            with GpgHome() as home:
                home.receive(path.read_bytes(), str(path))
                signers.check_secret_keys(home, [fingerprint], str(path), _COPY_BACK)
            return fingerprint, entry
    if standby_keys:
        raise Error(
            f"{new_keys.standby_path(project, next(iter(standby_keys)))}: the standby key is not there",
            hint=f"{_COPY_BACK}; if it is lost, too: --reinstall-keyring",
        )
    raise Error(
        "openssi.toml: [signing] carry: no standby key: clients know no other key",
        hint="if the key still signs: inv keys standby, inv renew publish, and let clients upgrade; else --reinstall-keyring",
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


def _read_revocations(project: Project, fingerprints: Sequence[str]) -> dict[str, bytes]:
    """Return the public keys ``fingerprints`` with their revocations; Error when a key or its certificate is missing."""
    root, revocations = project.root, {}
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
            revocations[fingerprint] = home.export([fingerprint])
    return revocations


def _write_revocations(project: Project, revocations: Mapping[str, bytes]) -> list[str]:
    """Write the revoked public keys into the tree; return the new value of [signing] revoked."""
    revoked = list(project.settings.signing.revoked)
    for fingerprint, content in revocations.items():
        path = signers.PUBLIC_KEYS / f"{fingerprint}.gpg"
        files.write_file(project.root / path, content)
        revoked.append(str(path))
    return revoked
