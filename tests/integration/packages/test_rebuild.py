"""`inv rebuild`: packages and boot images of a published repository are made again in another checkout, and compared."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from rich.console import Console
from support.repository.gpg_signer import EphemeralSigner
from support.repository.repositories import SmallRepository
from support.toolchain import checkout
from support.tools import needs

from openssi.core.errors import Error
from openssi_build import client_files
from openssi_build.packages.source_rebuild import install_versions
from openssi_build.project import Project
from openssi_build.rebuild import package_comparison
from openssi_build.rebuild.published import PublishedRepository
from openssi_build.rebuild.rebuilder import rebuild_repository
from openssi_build.settings import load_settings
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import loopback_web

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def second(root: Path, cache: Path, tmp_path_factory: pytest.TempPathFactory) -> Project:
    """Another checkout of the tree, with a cache that has nothing but chroots of Debian's packages."""
    base = tmp_path_factory.mktemp("second")
    (base / "cache").mkdir()
    (base / "cache/chroots").symlink_to(cache / "chroots")
    tree = checkout.clone(root, base / "openssi")
    return Project(tree, base / "cache", load_settings(tree), lambda _: None)


@pytest.fixture(scope="module")
def uri(built_repo: Path) -> Iterator[str]:
    with loopback_web.serve_directory(built_repo) as uri:
        yield uri


@pytest.mark.parametrize(
    ("only", "some"),
    [
        pytest.param("openssi", "openssi-tools", marks=pytest.mark.exhaustive),  # test_reproduce.py compares two builds
        ("images", "boot images (amd64)"),
    ],
)
def test_what_is_published_is_made_again_bit_for_bit(
    second: Project, built_repo: Path, uri: str, only: str, some: str
) -> None:
    lines: list[str] = []
    keyring = built_repo / Path(client_files.KEYRING).name
    verdicts = rebuild_repository(
        replace(second, say=lines.append), uri, keyring=keyring, only=only, console=Console(quiet=True)
    )
    assert some in [verdict.package for verdict in verdicts]
    assert {verdict.difference for verdict in verdicts} == {""}
    assert lines[-1] == f"{uri}: all {len(verdicts)} are bit-identical"


@pytest.fixture
def site(tmp_path: Path) -> SmallRepository:
    needs("gpg")
    site = SmallRepository(tmp_path, EphemeralSigner(tmp_path / "keys"))
    (tmp_path / "keyring.gpg").write_bytes(site.signer.public_keys())
    return site


def rebuild(site: SmallRepository, project: Project, lines: list[str], *, as_json: bool = False) -> None:
    project = replace(project, results=site.base / "out", say=lines.append)
    keyring = site.base / "keyring.gpg"
    with (site.base / "table").open("w") as table:
        console = Console(file=table, width=200)
        rebuild_repository(project, str(site.repo), keyring=keyring, console=console, as_json=as_json)


def test_a_package_that_is_made_otherwise_is_named_with_the_first_difference(
    site: SmallRepository, project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.publish(site.deb("one", "1.0-1", body=b"evil"), site.source("one", "1.0-1", ["one"]))
    honest = site.deb("one", "1.0-1", body=b"good")
    monkeypatch.setattr(package_comparison, "rebuild_source", lambda *_: [honest])
    with pytest.raises(Error, match="1 of 1 not shown to be bit-identical"):
        rebuild(site, project, [])
    difference = "data.tar: ./usr/share/one/data: line 1: 'evil' or 'good'"
    assert difference in (site.base / "table").read_text()
    lines: list[str] = []
    with pytest.raises(Error, match="1 of 1 not shown to be bit-identical"):
        rebuild(site, project, lines, as_json=True)
    assert json.loads(lines[0]) == [{"package": "one", "version": "1.0-1", "difference": difference}]


def test_a_name_that_leads_out_of_the_checkout_is_refused(
    site: SmallRepository, project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.publish(site.deb("one", "1.0-1"), site.source("one", "1.0-1", ["one"]))
    read = PublishedRepository.read_stanzas

    def read_hostile(repository: PublishedRepository, index: str) -> list[bytes]:
        end = b"\nDirectory: "
        return [stanza.replace(end, b"\npackage: ../../one" + end) for stanza in read(repository, index)]

    monkeypatch.setattr(PublishedRepository, "read_stanzas", read_hostile)
    with pytest.raises(Error, match="1 of 1 not shown to be bit-identical"):
        rebuild(site, project, [])
    assert "'../../one': expected a path below" in (site.base / "table").read_text()


def test_a_package_without_source_must_be_that_of_debian(site: SmallRepository, project: Project) -> None:
    version = project.apt().versions("base-files")[0].version
    site.publish(site.deb("base-files", version), site.deb("linux-image-amd64", "99.0"))
    lines: list[str] = []
    with pytest.raises(Error, match="2 of 2 not shown to be bit-identical"):
        rebuild(site, project, lines)
    assert lines[1:] == [f"warning: {site.repo}: its Release has expired: it may be an old copy"]
    table = (site.base / "table").read_text()
    assert "not the file that Debian has of this version" in table
    assert "no source is published, and Debian's mirror does not have this version" in table


def test_build_dependencies_get_the_recorded_versions_that_the_mirror_has(site: SmallRepository, cache: Path) -> None:
    site.publish(*(site.deb(name, version) for name in ("one", "two") for version in ("1.0", "2.0")))
    with Chroot(make_chroot_base(cache, "trixie")) as chroot:
        chroot.copy_in(site.repo, "srv/mirror")
        for path in (chroot.path / "etc/apt/sources.list.d").iterdir():
            path.unlink()
        (chroot.path / "etc/apt/sources.list").write_text(
            "deb [trusted=yes check-valid-until=no] file:/srv/mirror trixie main\n"
        )
        chroot.run(["apt-get", "update"])
        chroot.run(["apt-get", "install", "--yes", "one", "two"])
        recorded = {"one": "1.0", "two": "1.5"}
        assert install_versions(chroot, recorded, site.base / "log") == "two 2.0 instead of 1.5"
        assert b"1.0" in chroot.output(["dpkg-query", "--show", "one"])


def test_nothing_is_built_of_what_is_not_signed(site: SmallRepository, project: Project) -> None:
    site.publish(site.deb("one", "1.0-1"), site.source("one", "1.0-1", ["one"]))
    (info,) = site.repo.glob("pool/**/*.buildinfo")
    info.write_text("Environment:\n PATH=/evil\n")
    with pytest.raises(Error):
        rebuild(site, project, [])
    assert "its hash is not the one that the signed Release leads to" in (site.base / "table").read_text()
    (site.base / "keyring.gpg").write_bytes(EphemeralSigner(site.base / "others").public_keys())
    with pytest.raises(Error, match="InRelease: gpgv: signed by a key that is not in the keyring"):
        rebuild(site, project, [])
