"""`inv keys`: making, exporting, rotating and revoking keys that apt takes, and refusing those that it does not."""

from __future__ import annotations

import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from support.cluster.machine_tree import Picture, picture
from support.repository.gpg_signer import read_signed_file
from support.repository.odd_repositories import Keys
from support.toolchain.checkout import read_shipped_settings
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.client_files import REMOVED_KEYS
from openssi_build.packages.archive_keyring import describe_keyring_package
from openssi_build.project import Project
from openssi_build.repository.keyring_package import read_package_files
from openssi_build.settings import Settings, SigningSettings, edit_settings, load_settings
from openssi_build.signing import gpg, keyrings, keys, policy, signers

pytestmark = pytest.mark.integration
RELEASE = b"Origin: OpenSSI\nSuite: trixie\n"


@pytest.fixture
def tree(root: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A checkout with the settings as they are shipped, under a path that gpg-agent's socket fits into."""
    needs("gpg")
    for name in ("OPENSSI_SIGNING_KEY", "OPENSSI_SIGNING_PASSPHRASE"):
        monkeypatch.delenv(name, raising=False)
    with gpg.GpgHome() as home:
        tree = home.path / "t"
        tree.mkdir()
        (tree / "openssi.toml").write_text(read_shipped_settings(root))
        yield tree


def read(tree: Path) -> Project:
    return Project(tree, tree / "cache", load_settings(tree))


def change_keys(tree: Path, action: str, **options: Any) -> str:
    """Run `inv keys` and return its last line, the next step."""
    lines: list[str] = []
    keys.manage_keys(replace(read(tree), say=lines.append), action, **options)
    return lines[-1]


def make_key(tree: Path, **options: str) -> str:
    change_keys(tree, "make", **options)
    return read(tree).settings.signing.keys[0]


def signing_keys_of(tree: Path) -> tuple[str, ...]:
    with signers.open_signer(read(tree).settings.signing, tree) as signer:
        (tree / "InRelease").write_bytes(signer.clearsign(RELEASE, int(time.time())))
        (tree / "keyring.gpg").write_bytes(signer.public_keys())
        return signer.fingerprints


def test_a_rotation_names_the_copies_of_the_keys_that_ci_has(tree: Path) -> None:
    make_key(tree)
    edit_settings(tree, "signing", {"keyring": "signing.asc"})
    lines: list[str] = []
    keys.manage_keys(replace(read(tree), say=lines.append), "rotate")
    public = "before the next build: inv keys export --output signing.asc, and commit it"
    assert lines[1:] == [public, "a job that signs needs the new key in $OPENSSI_SIGNING_KEY: inv keys export --secret"]
    assert change_keys(tree, "rotate", finish=True) == public


def test_a_dry_run_names_the_keys_that_change_and_changes_none(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def dry_run(action: str, *, finish: bool = False, output: str = "") -> list[str]:
        def own_files() -> Picture:  # gpg's agent has sockets and locks in the keyring
            return picture(tree / "packaging") | {
                path.name: ("file", 0, path.read_bytes())
                for path in (
                    tree / "openssi.toml",
                    *tree.glob("*.asc"),
                    *tree.glob("out/keys/*.asc"),
                    *tree.rglob("*.key"),
                )
            }

        lines: list[str] = []
        before = own_files()
        keys.manage_keys(replace(read(tree), say=lines.append), action, finish=finish, output=output, dry_run=True)
        assert own_files() == before
        return "\n".join(lines).splitlines()

    (tree / "packaging").mkdir()
    signs, standby = "+ a key of ed25519, expires 3y: signs", "+ a key of ed25519, expires never: standby"
    assert dry_run("make") == [signs, standby]
    old = make_key(tree)
    second = Path(read(tree).settings.signing.carry[0]).stem
    with pytest.raises(Error, match="keys are set already"):
        dry_run("make")
    assert dry_run("export", output=f"{tree}/keys.asc") == [f"+ {tree}/keys.asc"]
    assert dry_run("standby") == [f"~ {second}: revoked", standby]
    assert dry_run("revoke") == [f"~ {old}: revoked", f"~ {second}: signs", standby]
    assert dry_run("rotate") == [signs]
    change_keys(tree, "rotate")
    assert dry_run("rotate", finish=True) == [f"~ {old}: retired"]
    (tree / "out/keys/gnupg").rename(tree / "away")
    for action in ("export", "rotate"):
        with pytest.raises(Error, match="no keyring at"):
            dry_run(action, finish=True)
    (tree / "away").rename(tree / "out/keys/gnupg")
    # The same with the keys in the variable of a CI job.
    with signers.open_signer(read(tree).settings.signing, tree) as signer:
        one, both = signer.secret_keys([old]), signer.secret_keys()
    edit_settings(tree, "signing", {"keys": []})
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", one.decode())
    assert dry_run("rotate") == [signs]
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", both.decode())
    assert dry_run("rotate", finish=True) == [f"~ {old}: retired"]


def test_a_rotation_goes_from_the_old_key_by_both_to_the_new(tree: Path) -> None:
    before = (tree / "openssi.toml").read_text()
    old = make_key(tree, expires="5y")
    assert signing_keys_of(tree) == (old,)
    next_step = change_keys(tree, "rotate", algorithm="rsa3072", expires="never")
    assert "inv keys rotate --finish" in next_step
    assert len(signing_keys_of(tree)) == 2
    assert signing_keys_of(tree)[0] == old
    (tree / "both").write_bytes((tree / "InRelease").read_bytes())
    with pytest.raises(Error, match="a rotation is under way"):
        change_keys(tree, "rotate")
    change_keys(tree, "rotate", finish=True)
    (new,) = signing_keys_of(tree)
    assert new != old
    # The old key signs no more, and clients trust it no more; `inv pull` still knows it.
    settings = read(tree).settings.signing
    assert settings.retired == (f"packaging/keys/{old}.gpg",)
    assert old in keyrings.read_fingerprints(keyrings.read_former_keys(settings, tree), "retired")
    assert old not in keyrings.read_fingerprints((tree / "keyring.gpg").read_bytes(), "keyring")
    for name in ("InRelease", "both"):
        read_signed_file(tree / name, tree / "keyring.gpg")
    with pytest.raises(Error, match="InRelease: "):
        read_signed_file(tree / "InRelease", tree / f"packaging/keys/{old}.gpg")
    read_signed_file(tree / "both", tree / f"packaging/keys/{old}.gpg")
    with pytest.raises(Error, match="no rotation is under way"):
        change_keys(tree, "rotate", finish=True)
    with pytest.raises(Error, match="keys are set already"):
        make_key(tree)
    # Nothing but four lines of the table has changed.
    lines = zip(before.splitlines(), (tree / "openssi.toml").read_text().splitlines(), strict=True)
    assert [one.split()[:2] for one, other in lines if one != other] == [
        ["keys", "="], ["#", "home"], ["carry", "="], ["retired", "="]
    ]  # fmt: skip
    assert (tree / "out/keys/gnupg").stat().st_mode & 0o777 == 0o700


def test_the_keys_of_a_ci_secret_are_rotated_by_a_file(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with gpg.GpgHome() as home:
        old = home.generate("CI <ci@example.org>", expires="0", date=1_700_000_000)
        monkeypatch.setenv("OPENSSI_SIGNING_KEY", home.export_secret(old).decode())
    next_step = change_keys(tree, "rotate")
    secret = tree / "out/keys/rotated.asc"
    assert str(secret) in next_step
    assert secret.stat().st_mode & 0o777 == 0o600
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret.read_text())
    both = signing_keys_of(tree)
    assert len(both) == 2
    assert old in both
    change_keys(tree, "rotate", finish=True)
    assert read(tree).settings.signing == SigningSettings(retired=(f"packaging/keys/{old}.gpg",))
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret.read_text())
    assert set(signing_keys_of(tree)) == set(both) - {old}
    assert not (tree / "out/keys/gnupg").exists()


def test_the_standby_key_signs_once_the_others_are_revoked(tree: Path) -> None:
    made = make_key(tree)
    signing_keys_of(tree)
    clients = (tree / "keyring.gpg").read_bytes()  # as it was before the bad day
    (standby,) = set(keyrings.read_fingerprints(clients, "clients")) - {made}
    secret = tree / f"out/keys/standby-{standby}.asc"
    assert secret.stat().st_mode & 0o777 == 0o600
    moved = secret.rename(tree / "stick")
    before = (tree / "openssi.toml").read_bytes()
    with pytest.raises(Error, match=rf"{secret}: the standby key is not there \(copy it back from where you keep it; "):
        change_keys(tree, "revoke")
    assert (tree / "openssi.toml").read_bytes() == before
    moved.rename(secret)
    shutil.rmtree(tree / "out/keys/gnupg")  # lost with its machine: only its public half and its certificate are left
    assert f"{standby} signs from now on" in change_keys(tree, "revoke")
    assert signing_keys_of(tree) == (standby,)
    (tree / "clients.gpg").write_bytes(clients)
    read_signed_file(tree / "InRelease", tree / "clients.gpg")
    # The exit status of gpgv takes no notice of a revocation, so the clients' keyring lacks the key; another file has both.
    now = keyrings.read_fingerprints((tree / "keyring.gpg").read_bytes(), "keyring")
    assert standby in now
    assert made not in now
    assert len(now) == 2, "there is a standby key again"
    with gpg.GpgHome() as home:
        home.receive(keyrings.read_revoked_keys(read(tree).settings.signing, tree), "revoked")
        assert [(key.fingerprint, key.revoked) for key in home.list_keys()] == [(made, True)]
    # Nobody hands it to clients by mistake.
    edit_settings(tree, "signing", {"carry": [f"packaging/keys/{made}.gpg"]})
    with pytest.raises(Error, match=f"{made}: the key is revoked"):
        signing_keys_of(tree)


def sign_with_subkey(tree: Path) -> str:
    """Make a key and let a subkey sign in its place; return the fingerprint of the key."""
    made = make_key(tree)
    with gpg.GpgHome(tree / "out/keys/gnupg") as home:
        words = ("--quick-add-key", made, "ed25519", "sign", "3y")
        run.run(home.command(*gpg.LOOPBACK, *words), input=b"\n", timeout=gpg.TIMEOUT)
        subkey = next(key for key in home.list_keys() if key.fingerprint == made).parts[-1].fingerprint
    edit_settings(tree, "signing", {"keys": [f"{subkey}!"]})
    assert signing_keys_of(tree) == (made,)
    return made


def test_ci_gets_a_subkey_that_signs_without_its_primary_key(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made = sign_with_subkey(tree)
    secret = keys.export_keys(read(tree), secret=True).read_text()
    with gpg.GpgHome() as home:
        home.receive(secret.encode(), "secret")
        listing = run.output(home.command("--with-colons", "--list-secret-keys"), timeout=gpg.TIMEOUT).decode()
    records = (line.split(":") for line in listing.splitlines())
    halves = {fields[0]: fields[14] for fields in records if fields[0] in ("sec", "ssb")}
    assert halves == {"sec": "#", "ssb": "+"}, "gpg's marks for a key without and with its secret half"
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret)
    assert signing_keys_of(tree) == (made,)


def test_a_subkey_that_signs_is_revoked_with_its_key(tree: Path) -> None:
    made = sign_with_subkey(tree)
    certificate = tree / f"packaging/keys/{made}.rev"
    elsewhere = certificate.rename(tree / "certificate")
    command = f"gpg --homedir {tree}/out/keys/gnupg --output {certificate} --generate-revocation {made}"
    with pytest.raises(Error, match=re.escape(f"{certificate}: no such file ({command})")):
        change_keys(tree, "revoke")
    elsewhere.rename(certificate)
    change_keys(tree, "revoke")
    assert made not in signing_keys_of(tree)
    assert read(tree).settings.signing.revoked == (f"packaging/keys/{made}.gpg",)


def test_nothing_is_revoked_while_another_key_is_in_the_place_of_the_standby_key(tree: Path) -> None:
    make_key(tree)
    (standby,) = (tree / "out/keys").glob("standby-*.asc")
    with gpg.GpgHome() as home:
        standby.write_bytes(home.export_secret(home.generate("Other <other@example.org>", expires="0")))
    before = picture(tree)
    with pytest.raises(Error, match=rf"{standby}: no secret key \w+ \(copy it back from where you keep it\)"):
        change_keys(tree, "revoke")
    assert picture(tree) == before


def test_a_lost_standby_key_is_replaced(tree: Path) -> None:
    made = make_key(tree)
    (lost,) = (tree / "out/keys").glob("standby-*.asc")
    change_keys(tree, "standby")
    assert signing_keys_of(tree) == (made,)
    (carried,) = read(tree).settings.signing.carry
    assert Path(carried).stem not in lost.name
    (revoked,) = read(tree).settings.signing.revoked
    assert Path(revoked).stem in lost.name


def test_a_key_that_the_first_release_carried_after_a_rotation_gives_way_to_a_standby_key(tree: Path) -> None:
    make_key(tree)
    with gpg.GpgHome() as home:
        (tree / "old.gpg").write_bytes(home.export([home.generate("Old <old@example.org>", expires="0")]))
    edit_settings(tree, "signing", {"carry": ["old.gpg"]})
    change_keys(tree, "standby")
    assert read(tree).settings.signing.retired == ("old.gpg",)
    assert "signs from now on" in change_keys(tree, "revoke")


def test_the_keyring_package_has_the_revoked_keys_with_their_revocations(tree: Path) -> None:
    make_key(tree)
    change_keys(tree, "standby")
    with signers.open_signer(read(tree).settings.signing, tree) as signer:
        package = describe_keyring_package(read(tree), signer).provide(tree / "repo", tree)
    with gpg.GpgHome() as home:
        home.receive(read_package_files(package)[REMOVED_KEYS.lstrip("/")], "removed keys")
        (revoked,) = read(tree).settings.signing.revoked
        assert [(key.fingerprint, key.revoked) for key in home.list_keys()] == [(Path(revoked).stem, True)]


def test_the_keys_of_a_ci_secret_are_revoked_without_a_keyring(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made = make_key(tree)
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", keys.export_keys(read(tree), secret=True).read_text())
    edit_settings(tree, "signing", {"keys": []})
    next_step = change_keys(tree, "revoke")
    (name,) = re.findall(r"set \$OPENSSI_SIGNING_KEY to the content of (\S+),", next_step)
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", Path(name).read_text())
    assert made not in signing_keys_of(tree)
    assert read(tree).settings.signing.revoked == (f"packaging/keys/{made}.gpg",)


def test_the_keyring_is_left_alone_while_the_keys_of_a_variable_sign(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refused = pytest.raises(Error, match=r"\$OPENSSI_SIGNING_KEY: its keys sign, .* \(unset OPENSSI_SIGNING_KEY\)")
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", "a key")
    with refused:
        make_key(tree)
    edit_settings(tree, "signing", {"keys": ["A" * 40]})
    before = picture(tree)
    for action in ("rotate", "revoke"):
        with refused:
            change_keys(tree, action)
    assert picture(tree) == before


def test_keys_are_exported_public_for_clients_and_secret_for_ci(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made = make_key(tree)
    armored = keys.export_keys(read(tree))
    binary = keys.export_keys(read(tree), str(tree / "some.gpg"))
    secret = keys.export_keys(read(tree), secret=True)
    assert armored.read_bytes().startswith(b"-----BEGIN PGP PUBLIC KEY BLOCK-----")
    assert secret.stat().st_mode & 0o777 == 0o600
    with gpg.GpgHome() as home:
        exported = home.receive(armored.read_bytes(), "armored")
        assert exported == home.receive(binary.read_bytes(), "binary")
        assert made in exported
        assert home.list_keys(secret=True) == []
    (tree / "openssi.toml").write_text("")
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret.read_text())
    assert signing_keys_of(tree) == (made,)


def test_a_secret_key_is_exported_into_no_directory_that_is_not_there_and_is_closed_from_its_first_byte(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_key(tree)
    with pytest.raises(Error, match=r"none/such: no such directory \(--output"):
        keys.export_keys(read(tree), str(tree / "none/such/key.asc"), secret=True)
    assert not (tree / "none").exists()
    modes = []
    change_mode = os.fchmod

    def note_mode(fd: int, mode: int) -> None:
        modes.append(os.fstat(fd).st_mode & 0o777)
        change_mode(fd, mode)

    monkeypatch.setattr(os, "fchmod", note_mode)
    secret = keys.export_keys(read(tree), str(tree / "key.asc"), secret=True)
    assert modes == [0o600]
    assert secret.stat().st_mode & 0o777 == 0o600


def test_a_passphrase_protects_what_is_made_and_exported(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENSSI_SIGNING_PASSPHRASE", "correct horse")
    made = make_key(tree)
    assert signing_keys_of(tree) == (made,)
    secret = keys.export_keys(read(tree), secret=True).read_text()
    (tree / "openssi.toml").write_text("")
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret)
    assert signing_keys_of(tree) == (made,)
    monkeypatch.setenv("OPENSSI_SIGNING_PASSPHRASE", "wrong horse")
    with pytest.raises(Error, match=made) as caught:
        signing_keys_of(tree)
    assert "horse" not in str(caught.value)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ({"algorithm": "dsa2048"}, "dsa2048: not one that apt accepts for years"),
        ({"algorithm": "rsa1024"}, "rsa1024: not one that apt accepts for years"),
        ({"expires": "soon"}, "--expires soon: expected"),
    ],
)
def test_a_key_that_would_not_last_is_not_made(tree: Path, words: dict[str, str], error: str) -> None:
    with pytest.raises(Error, match=error):
        make_key(tree, **words)
    assert not (tree / "out").exists()


def test_an_expired_key_signs_no_more_even_for_the_past(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with gpg.GpgHome() as home:
        made = home.generate("Old <old@example.org>", expires="10d", date=1_700_000_000)
        monkeypatch.setenv("OPENSSI_SIGNING_KEY", home.export_secret(made).decode())
        (tree / "keyring.gpg").write_bytes(home.export([made]))
        signer = signers.GpgSigner(home, [made])
        (tree / "InRelease").write_bytes(signer.clearsign(RELEASE, 1_700_000_100))
    with pytest.raises(Error, match=rf"{made}: the key expired on 2023-11-24 \(inv keys revoke lets the standby"):
        signing_keys_of(tree)
    # Its old signatures still count: old snapshots are not discarded for it.
    with pytest.raises(Error, match="InRelease"):
        read_signed_file(tree / "InRelease", tree / "keyring.gpg")
    read_signed_file(tree / "InRelease", tree / "keyring.gpg", expired=True)


def test_a_rotation_ends_though_the_old_key_has_expired_meanwhile(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    new = make_key(tree)
    with gpg.GpgHome(tree / "out/keys/gnupg") as home:
        old = home.generate("Old <old@example.org>", expires="10d", date=1_700_000_000)
        both = (home.export_secret(old) + home.export_secret(new)).decode()
    edit_settings(tree, "signing", {"keys": [old, new]})
    with pytest.raises(Error, match=rf"{old}: the key expired on 2023-11-24 \(inv keys rotate --finish\)"):
        signing_keys_of(tree)
    change_keys(tree, "rotate", finish=True)
    assert signing_keys_of(tree) == (new,)
    # the keys of a CI secret
    edit_settings(tree, "signing", {"keys": [], "retired": []})
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", both)
    change_keys(tree, "rotate", finish=True)
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", (tree / "out/keys/rotated.asc").read_text())
    assert signing_keys_of(tree) == (new,)


def test_apt_of_trixie_is_asked_which_keys_it_takes(cache: Path, tmp_path: Path) -> None:
    needs("gpg", "mmdebstrap")
    # The chroots are the cache's; the answers are not to come from an earlier run.
    fresh = tmp_path / "cache"
    fresh.mkdir()
    (fresh / "chroots").symlink_to(cache / "chroots")
    project = Project(tmp_path, fresh, Settings())
    with gpg.GpgHome() as home:
        made = Keys(home)
        good, bad = ("ed25519", "rsa4096", "subkey"), {"sha1-bound": "SHA1", "rsa1024": "RSA1024", "dsa2048": "DSA2048"}
        signer = signers.GpgSigner(home, [made(kind) for kind in (*good, *bad)])
        refusals = policy.find_refusals(signer, project)
        assert set(refusals) == {made(kind) for kind in bad}
        for kind, why in bad.items():
            assert refusals[made(kind)].startswith(f"apt refuses it now: {why} is not considered secure since")
        assert policy.find_refusals(signer, project) == refusals
        with pytest.raises(Error, match=r"apt refuses it now: .* \(inv keys make"):
            keys.check_signing_keys(signer, project)
        assert keys.check_signing_keys(signers.GpgSigner(home, [made("ed25519")]), project) == []


def test_the_list_says_who_signs_until_when_and_what_apt_thinks(
    tree: Path, cache: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    needs("mmdebstrap")
    made = make_key(tree, name="Us <us@example.org>", expires="60d")
    lines: list[str] = []
    keys.print_keys(replace(read(tree), cache=cache, say=lines.append))
    (row,) = (line for line in capsys.readouterr().out.splitlines() if made in line)
    assert row.split()[-2:] == ["signs", "accepted"]
    assert "<us@example.org>" in row
    fingerprint, warning = lines
    assert re.fullmatch("clients check the keyring at the first contact by SHA256:[0-9a-f]{64}", fingerprint)
    assert warning.startswith(f"warning: {made} expires on ")
    keys.print_keys(replace(read(tree), cache=cache, say=lines.append), as_json=True)
    record = json.loads(lines[-1])
    assert {key["use"] for key in record["keys"]} == {"signs", "standby"}
    assert f"warning: {record['warnings'][0]}" == warning
    assert fingerprint.endswith(record["keyring"])


def test_nothing_secret_is_in_the_arguments_of_gpg(
    tree: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("OPENSSI_SIGNING_PASSPHRASE", "correct horse")
    caplog.set_level("DEBUG", logger=run.log.name)
    make_key(tree)
    signing_keys_of(tree)
    keys.export_keys(read(tree), secret=True)
    assert "gpg" in caplog.text
    assert "horse" not in caplog.text
    assert "correct horse" not in run.closed_environment().values()
