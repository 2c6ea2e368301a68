"""The files that configure a client's apt."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest
from debian.deb822 import Deb822
from support.repository.gpg_signer import EphemeralSigner

from openssi.core import run
from openssi_build.client_files import KEYRING, render_client_files, render_sources
from openssi_build.settings import RepositorySettings


def test_the_source_is_that_of_the_settings() -> None:
    settings = RepositorySettings(uri="http://cluster.example.org/ssi", suite="trixie", component="contrib")
    assert dict(Deb822(render_sources(settings))) == {
        "Types": "deb deb-src",
        "URIs": "http://cluster.example.org/ssi",
        "Suites": "trixie",
        "Components": "contrib",
        "Architectures": "amd64",
        "Signed-By": KEYRING,
    }


def test_without_an_address_the_source_is_disabled() -> None:
    assert Deb822(render_sources(RepositorySettings()))["Enabled"] == "no"


_ARMOR = b"-----BEGIN PGP SIGNED MESSAGE-----\n"


@pytest.fixture(scope="module")
def signers(tmp_path_factory: pytest.TempPathFactory) -> dict[str, EphemeralSigner]:
    """The key that was lost, the standby key, and that of another repository."""
    home = tmp_path_factory.mktemp("keys")
    return {name: EphemeralSigner(home / name) for name in ("lost", "standby", "stranger")}


@pytest.mark.parametrize(
    ("signer", "made_for", "armor", "keyring"),
    [
        ("lost", ["lost", "standby"], "", b"all"),
        ("lost", ["lost", "standby"], "standby", b"all"),  # unsigned: the web server can write it
        ("stranger", ["standby"], "", b"all"),
        ("standby", ["lost", "standby"], "", b"all"),
        ("standby", ["standby"], "", b"standby"),
    ],
)
def test_lost_keys_leave_the_keyring_when_the_standby_key_has_signed_a_release_for_none_of_them(
    root: Path,
    tmp_path: Path,
    signers: Mapping[str, EphemeralSigner],
    signer: str,
    made_for: Sequence[str],
    armor: str,
    keyring: bytes,
) -> None:
    key = {name: each.fingerprints[0] for name, each in signers.items()}
    standby = signers["standby"].public_keys()
    made = render_client_files(RepositorySettings(), b"all", signing=[key["lost"]], standby=standby)
    for name, content in made.items():
        path = tmp_path / name.removeprefix("debian/archive/")
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
    release = signers[signer].clearsign(
        f"Origin: x\nSigned-By: {','.join(key[name] for name in made_for)}\n".encode(), 1_700_000_000
    )
    if armor:
        release = release.replace(_ARMOR, _ARMOR + f"Signed-By: {key[armor]}\n".encode())
    (tmp_path / "lists").mkdir()
    (tmp_path / "lists/site_InRelease").write_bytes(release)
    (tmp_path / "apt.conf").write_text(f'Dir::State::Lists "{tmp_path}/lists";\n')
    script = (root / "packaging/keyring/forget-lost-keys").read_text()
    for place, other in ((KEYRING, Path(KEYRING).name), ("/usr/share/openssi-archive-keyring/keys", "keys")):
        assert f"={place}\n" in script
        script = script.replace(f"={place}\n", f"={tmp_path}/{other}\n")
    expected = b"all" if keyring == b"all" else standby
    for printed in (keyring != b"all", False):
        out = run.output(["sh", "-c", script], env={"APT_CONFIG": str(tmp_path / "apt.conf"), "PATH": run.PATH})
        assert bool(out) == printed
        assert (tmp_path / Path(KEYRING).name).read_bytes() == expected
