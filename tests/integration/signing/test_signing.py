from __future__ import annotations

import base64
from pathlib import Path

import pytest
from support.repository.gpg_signer import read_signed_file

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.settings import SigningSettings
from openssi_build.signing import gpg, signers

pytestmark = pytest.mark.integration

DATE = 1_800_000_000
RELEASE = b"Origin: OpenSSI\nSuite: trixie\n"


def _armored(home: gpg.GpgHome, name: str) -> tuple[str, bytes]:
    fingerprint = home.generate(f"{name} <{name}@example.org>", expires="0", date=1_700_000_000)
    return fingerprint, home.export_secret(fingerprint)


def test_the_development_key_signs_and_two_runs_give_the_same_bytes(tmp_path: Path) -> None:
    signed = []
    for _ in range(2):
        with signers.open_signer(SigningSettings(), tmp_path) as signer:
            signed.append((signer.clearsign(RELEASE, DATE), signer.detach(RELEASE, DATE), signer.public_keys()))
    assert signed[0] == signed[1]
    for name, content in zip(("InRelease", "Release.gpg", "keyring.gpg"), signed[0], strict=True):
        (tmp_path / name).write_bytes(content)
    (tmp_path / "Release").write_bytes(RELEASE)
    read_signed_file(tmp_path / "InRelease", tmp_path / "keyring.gpg")
    read_signed_file(tmp_path / "Release", tmp_path / "keyring.gpg", tmp_path / "Release.gpg")
    (tmp_path / "Release").write_bytes(RELEASE + b" ")
    with pytest.raises(Error, match="the signature is of another text"):
        read_signed_file(tmp_path / "Release", tmp_path / "keyring.gpg", tmp_path / "Release.gpg")
    assert (tmp_path / "out/keys/development.asc").stat().st_mode & 0o777 == 0o600


def test_keys_of_the_variable_sign_together_and_each_satisfies_its_own_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with gpg.GpgHome() as home:
        old, old_secret = _armored(home, "old")
        new, new_secret = _armored(home, "new")
        (tmp_path / "old.gpg").write_bytes(home.export([old]))
        (tmp_path / "new.gpg").write_bytes(home.export([new]))
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", (old_secret + new_secret).decode())
    with signers.open_signer(SigningSettings(), tmp_path) as signer:
        assert set(signer.fingerprints) == {old, new}
        (tmp_path / "InRelease").write_bytes(signer.clearsign(RELEASE, DATE))
        (tmp_path / "both.gpg").write_bytes(signer.public_keys())
    for keyring in ("both.gpg", "old.gpg", "new.gpg"):
        read_signed_file(tmp_path / "InRelease", tmp_path / keyring)
    with gpg.GpgHome() as home:
        (tmp_path / "other.gpg").write_bytes(home.export([_armored(home, "other")[0]]))
    with pytest.raises(Error, match="InRelease: "):
        read_signed_file(tmp_path / "InRelease", tmp_path / "other.gpg")
    assert not (tmp_path / "out").exists()


def test_a_key_by_fingerprint_signs_from_its_own_keyring(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with gpg.GpgHome() as home:
        fingerprint, _ = _armored(home, "release")
        with signers.open_signer(SigningSettings(keys=(fingerprint,), home=home.path), tmp_path) as signer:
            assert b"BEGIN PGP SIGNED MESSAGE" in signer.clearsign(RELEASE, DATE)
        assert home.path.exists(), "the user's keyring stays"
        missing = "0" * 40
        with pytest.raises(Error, match=f"no secret key {missing}"):
            signers.open_signer(SigningSettings(keys=(missing,), home=home.path), tmp_path)


def test_the_variable_of_ci_has_the_key_that_the_settings_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with gpg.GpgHome() as home:
        fingerprint, secret = _armored(home, "release")
        _, other = _armored(home, "other")
    settings = SigningSettings(keys=(fingerprint,), home=tmp_path / "of-another-machine")
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", (other + secret).decode())
    with signers.open_signer(settings, tmp_path) as signer:
        assert signer.fingerprints == (fingerprint,)
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", other.decode())
    with pytest.raises(Error, match=f"OPENSSI_SIGNING_KEY: no secret key {fingerprint}"):
        signers.open_signer(settings, tmp_path)
    for stored in (secret.decode().replace("\n", "\\n"), base64.encodebytes(secret).decode()):
        monkeypatch.setenv("OPENSSI_SIGNING_KEY", stored)  # as stores of one line have it
        with signers.open_signer(settings, tmp_path) as signer:
            assert signer.fingerprints == (fingerprint,)
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", "nothing")
    with pytest.raises(Error, match=r"OPENSSI_SIGNING_KEY: no OpenPGP key in it: .*gpg --export-secret-keys --armor"):
        signers.open_signer(settings, tmp_path)


def test_an_exported_keyring_says_who_signs_and_who_is_only_carried(tmp_path: Path) -> None:
    with gpg.GpgHome() as home:
        old, new = (_armored(home, name)[0] for name in ("old", "new"))
        (tmp_path / "old.gpg").write_bytes(home.export([old]))
        (tmp_path / "signing.asc").write_bytes(home.export([old, new], armor=True))
    settings = SigningSettings(keyring=Path("signing.asc"), carry=("old.gpg",))
    with signers.open_public_signer(settings, tmp_path) as signer:
        assert (signer.fingerprints, signer.client_fingerprints) == ((new,), sorted([old, new]))
        assert signer.detach(RELEASE, DATE) == signers.UNSIGNED
        assert signer.clearsign(RELEASE, DATE).endswith(RELEASE + signers.UNSIGNED)
    (tmp_path / "signing.asc").write_bytes((tmp_path / "old.gpg").read_bytes())
    with pytest.raises(
        Error, match=r"keyring: signing.asc: lacks a key that signs \(inv keys export --output signing.asc\)"
    ):
        signers.open_public_signer(settings, tmp_path)


def test_a_variable_without_a_key_is_an_error_that_does_not_show_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", "hunter2")
    with pytest.raises(Error, match="OPENSSI_SIGNING_KEY") as caught:
        signers.open_signer(SigningSettings(), tmp_path)
    assert "hunter2" not in str(caught.value)


def test_a_carried_key_reaches_clients_without_signing(tmp_path: Path) -> None:
    with gpg.GpgHome() as home:
        old, _ = _armored(home, "old")
        older, _ = _armored(home, "older")
        (tmp_path / "old.asc").write_bytes(home.export([old], armor=True))
        (tmp_path / "older.gpg").write_bytes(home.export([older]))
    with signers.open_signer(SigningSettings(carry=("old.asc", "older.gpg")), tmp_path) as signer:
        assert signer.carried == (old, older)
        keyring = signer.public_keys()
    with gpg.GpgHome() as home:
        home.receive(keyring, "keyring")
        assert {old, older} < {key.fingerprint for key in home.list_keys()}
    with pytest.raises(Error, match=r"^openssi.toml: \[signing\] carry: .*gone.asc: No such file or directory"):
        signers.open_signer(SigningSettings(carry=("gone.asc",)), tmp_path)


def test_nothing_of_a_short_lived_keyring_is_left_behind() -> None:
    with gpg.GpgHome() as home:
        _armored(home, "x")
        path = home.path
    assert not path.exists()


def add_subkey(home: gpg.GpgHome, fingerprint: str, expires: str = "0") -> str:
    """Add a signing subkey as old as its key, and return its fingerprint."""
    born = ["--faked-system-time", "1700000000!"]
    words = ["--quick-add-key", fingerprint, "ed25519", "sign", expires]
    run.run(home.command(*born, *gpg.LOOPBACK, *words), input=b"\n")
    return next(key.parts[-1].fingerprint for key in home.list_keys() if key.fingerprint == fingerprint)


def test_a_subkey_is_chosen_by_its_fingerprint_with_an_exclamation_mark(tmp_path: Path) -> None:
    with gpg.GpgHome() as home:
        key, _ = _armored(home, "release")
        subkeys = [add_subkey(home, key), add_subkey(home, key)]
        chosen = subkeys[0]
        with pytest.raises(Error, match=rf"{chosen} is a subkey \(name its key, {key}, or {chosen}! to sign with"):
            signers.open_signer(SigningSettings(keys=(chosen,), home=home.path), tmp_path)
        for subkey in subkeys:
            with signers.open_signer(SigningSettings(keys=(f"{subkey}!",), home=home.path), tmp_path) as signer:
                assert (signer.fingerprints, signer.client_fingerprints) == ((key,), [key])
                (tmp_path / "keyring.gpg").write_bytes(signer.public_keys())
                (tmp_path / "InRelease").write_bytes(signer.clearsign(RELEASE, DATE))
            signed = read_signed_file(tmp_path / "InRelease", tmp_path / "keyring.gpg")
            assert signed.signers == (key,)
            packets = run.output(home.command("--list-packets"), input=signed.signature).decode()
            assert f"keyid {subkey[-16:]}" in packets


def test_a_key_that_cannot_sign_is_named_with_the_reason_and_the_remedy(tmp_path: Path) -> None:
    def open_key(fingerprint: str) -> signers.GpgSigner:
        return signers.open_signer(SigningSettings(keys=(fingerprint,), home=home.path), tmp_path)

    with gpg.GpgHome() as home:
        key, _ = _armored(home, "release")
        with open_key(key) as signer, pytest.raises(Error, match=r"made on 2023-11-14 22:13:20 .*SOURCE_DATE_EPOCH"):
            signer.clearsign(RELEASE, 1_600_000_000)
        add_subkey(home, key, "2d")
        with open_key(key) as signer:
            assert signer.clearsign(RELEASE, DATE), "the key itself signs when its subkey has expired"
        home.revoke(home.read_revocation(key))
        with pytest.raises(Error, match=rf"{key}: the key is revoked \(inv keys revoke"):
            open_key(key)
        protected = home.generate("Protected <p@example.org>", expires="0", date=1_700_000_000, passphrase=b"secret")
        with (
            open_key(protected) as signer,
            pytest.raises(Error, match=r"assphrase.* \(set the variable that \[signing\]"),
        ):
            signer.detach(RELEASE, DATE)
        certifies = home.command(*gpg.LOOPBACK, "--quick-generate-key", "C <c@example.org>", "ed25519", "cert", "0")
        run.run(certifies, input=b"\n")
        (other,) = {found.fingerprint for found in home.list_keys()} - {key, protected}
        with pytest.raises(Error, match=rf"{other}: the key cannot sign \(gpg --quick-add-key {other} ed25519 sign 3y"):
            open_key(other)


@pytest.mark.parametrize("length", [86, 87, 88, 95, 200])
def test_a_keyring_with_a_path_too_long_for_its_agent_signs(tmp_path: Path, length: int) -> None:
    directory = tmp_path / ("l" * max(1, length - len(str(tmp_path)) - 1))
    directory.mkdir(mode=0o700)
    with gpg.GpgHome(directory, agent=False) as home:
        key, _ = _armored(home, "release")
    with signers.open_signer(SigningSettings(keys=(key,), home=directory), tmp_path) as signer:
        assert signer.clearsign(RELEASE, DATE)
    assert not home.path.is_symlink()
    assert (directory / "pubring.kbx").is_file()
