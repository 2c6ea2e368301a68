"""Changelogs and the manual as published files: real apt finds them, and pull and verify-repo know exactly which there are."""

from __future__ import annotations

import gzip
import random
import re
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.repository.gpg_signer import EphemeralSigner, PlainSigner
from support.repository.publishing import SignedRepository, web_server
from support.tools import exhaustive_except, needs

from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.publish.publisher import PublishResult, publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository import web_page
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.snapshots import read_newest_snapshot, snapshot_numbers
from openssi_build.settings import SuiteSettings
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify.apt_clients import AptClient
from openssi_build.verify.directory_contents import find_content_faults
from openssi_build.verify.extras import find_extra_faults
from openssi_build.verify.published_tree import DirectoryTree

pytestmark = pytest.mark.integration
TOOL = "changelogs/main/t/tool/tool_{}.changelog"


class Site(SignedRepository):
    """A repository with an address and a web page."""

    def __init__(self, base: Path, signer: EphemeralSigner, uri: str) -> None:
        super().__init__(base, signer)
        self.www = base / "www"
        self.date = int(time.time()) - 100
        suites = (SuiteSettings("trixie", components=("main", "extra")), SuiteSettings("testing"))
        self.settings = replace(self.settings, uri=uri, keep=2, suite_tables=suites)

    def package(self, name: str, version: str, source: str = "", **pages: str) -> Path:
        """Return a package whose changelog says what it is, with these pages of the manual."""
        control = (
            f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: A <a@example.org>\nDescription: x\n"
        )
        entry = f"x ({version}) trixie; urgency=low\n\n  * In {name} {version}.\n\n -- A <a@example.org>  Thu, 01 Jan 2026 00:00:00 +0000\n"
        content = {f"usr/share/doc/openssi/html/{page}.html": text.encode() for page, text in pages.items()}
        content[f"usr/share/doc/{name}/changelog.Debian.gz"] = gzip.compress(entry.encode(), mtime=0)
        path = self.base / f"{name}_{version}_all.deb"
        path.write_bytes(package_pool.make_deb(control + (f"Source: {source}\n" if source else ""), content))
        return path

    def add_to(self, place: str, *packages: Path) -> Snapshot:
        self.date += 1
        return replace(self.writer, pages=True).publish((), others={place: packages})

    def upload(self) -> PublishResult:
        return publish_tree(self.repo, DirectoryTarget("www", self.www, wait=60), self.settings)

    def pull(self) -> str:
        copy = self.base / f"pulled-{len(list(self.base.iterdir()))}/repo"
        return pull_repository(copy, DirectoryTarget("www", self.www, wait=60), self.settings, self.keyring)

    def faults(self) -> list[str]:
        keys, newest = self.signer.public_keys(), read_newest_snapshot(self.www)
        assert newest
        extras = find_extra_faults(
            DirectoryTree(self.www),
            self.settings,
            newest,
            snapshot_numbers(self.www),
            self.signer.client_fingerprints,
            keys,
        )
        return [*extras, *find_content_faults(self.www, self.settings, keys, keys)[0]]


@pytest.fixture
def site(tmp_path: Path, signer: EphemeralSigner) -> Iterator[Site]:
    with web_server(tmp_path / "www") as uri:
        yield Site(tmp_path, signer, uri)


@pytest.mark.parametrize("debian", exhaustive_except(["bookworm", "trixie"], "trixie"))
def test_apt_prints_the_changelog_of_each_package(site: Site, debian: str, cache: Path) -> None:
    needs("mmdebstrap")
    library = site.package("libodd1", "1:2.0~rc1+dfsg-1+b1", "libodd (1:2.0~rc1+dfsg-1)")
    site.add_to("trixie/main", site.package("openssi", "3.0-1"), site.package("openssi", "3.1-1"), library)
    site.add_to("trixie/extra", site.package("tool", "1.0"))
    site.add_to("testing/main", site.package("tool", "2.0"))
    site.upload()
    stable = ["libodd1 1:2.0~rc1+dfsg-1+b1", "openssi 3.1-1", "openssi 3.0-1", "tool 1.0"]
    with chroot.Chroot(make_chroot_base(cache, debian)) as session:
        client = AptClient(session, debian=False)
        for suite, entries in (("trixie", stable), ("./", stable), ("testing", ["tool 2.0"])):
            components = "main extra" if suite == "trixie" else "main"
            client.use(site.settings.uri or "", suite, site.signer.public_keys(), component=components)
            assert client.update().complaints == []
            names = dict.fromkeys(entry.split()[0] for entry in entries)
            outcome = client.apt("changelog", *names)
            assert (outcome.code, outcome.complaints) == (0, [])
            assert [entry for entry in re.findall(r"\* In (.*)\.", outcome.text) if entry in entries] == entries


@pytest.mark.parametrize("most", [pytest.param(300, marks=pytest.mark.exhaustive), 1])
def test_the_texts_follow_the_packages_to_the_target(site: Site, most: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_page, "_MOST", most)
    site.add_to("trixie/main", site.package("tool", "1"), site.package("openssi-doc", "9", INSTALL="nine", old="x"))
    site.upload()
    site.add_to("trixie/main", site.package("tool", "2"), site.package("tool", "3"))
    site.add_to("trixie/main", site.package("openssi-doc", "10", INSTALL="ten"))
    site.add_to("testing/main", site.package("openssi-doc", "11", INSTALL="eleven"))
    assert site.upload().deleted == [TOOL.format(1), "openssi-doc/old.html"]
    assert (site.www / "openssi-doc/INSTALL.html").read_text() == "ten"
    assert '<a href="openssi-doc/INSTALL.html">' in (site.www / web_page.PAGE).read_text()
    assert (site.faults(), site.pull()) == ([], "snapshot 4 with 5 packages")
    site.settings = replace(site.settings, uri=None)
    site.add_to("trixie/main")
    site.upload()
    assert not (site.www / "changelogs").exists()
    assert b"Changelogs:" not in (site.www / "InRelease").read_bytes()


def test_a_publish_changes_the_texts_of_its_packages_and_all_are_right(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(web_page, "_MOST", 1)
    site.signer, chance = PlainSigner(), random.Random(1)
    site.add_to("trixie/main", site.package("first", "1"), site.package("openssi-doc", "1", INSTALL="the guide"))
    names = ("liba", "bb", "bb-c")
    for step in range(1, 25):
        name, source = chance.choice(names), chance.choice(names)
        package = site.package(name, f"1.{step}", "" if name == source else f"{source} (1.{step // 4})")
        with monkeypatch.context() as patch:
            patch.setattr(web_page, "render_pages", Mock(side_effect=AssertionError))
            snapshot = site.add_to(chance.choice(("trixie/main", "trixie/extra", "testing/main")), package)
            if step % 5 == 0:
                snapshot = replace(site.writer, pages=True).withdraw(name, f"1.{step}", "broken")
            if step % 7 == 0:
                snapshot = replace(site.writer, pages=True).republish(snapshot.number - 3)
        pages = web_page.render_pages(site.repo, snapshot, site.settings, (), b"")
        paths = (*site.repo.glob("changelogs/**/*.changelog"), *site.repo.glob("openssi-doc/*"))
        written = {str(path.relative_to(site.repo)): path.read_text() for path in paths}
        assert written == {path: text for path, text in pages if "/" in path}


def test_a_text_that_no_signed_package_has_is_a_fault(site: Site) -> None:
    site.add_to("trixie/main", site.package("tool", "1"), site.package("openssi-doc", "1", INSTALL="the guide"))
    site.upload()
    for path in (TOOL.format(1), "openssi-doc/INSTALL.html"):
        (site.www / path).write_text("another")
        assert site.faults() == [f"{path}: not the page of snapshot 1"]
        assert [item.path for item in site.upload().uploads] == [path]
    (site.www / "changelogs/of-the-site.txt").touch()
    for path in (TOOL.format(2), "openssi-doc/more.html"):
        (site.www / path).touch()
        assert site.faults() == [f"{path}: no signed Release names it"]
        with pytest.raises(Error, match=f"{path}: no signed Release names it"):
            site.pull()
        (site.www / path).unlink()
