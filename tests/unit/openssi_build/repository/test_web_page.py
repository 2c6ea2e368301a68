"""The page for people."""

from __future__ import annotations

import html.parser
import random
import re
import shutil
import urllib.parse
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.repository.gpg_signer import PlainSigner
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build import client_files
from openssi_build.repository import web_page
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.snapshots import snapshot_numbers
from openssi_build.repository.writer import RepositoryWriter


class Elements(html.parser.HTMLParser):
    """The elements of a page, each with its attributes."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.found: list[tuple[str, dict[str, str | None]]] = []
        self.feed(text)
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.found.append((tag, dict(attrs)))


@pytest.fixture
def published(tmp_path: Path) -> SmallRepository:
    made = SmallRepository(tmp_path)
    made.publish(made.deb("two", "1.9"), made.deb("two", "1.10"), made.deb("one", architecture="all"))
    return made


def render(site: SmallRepository, *new: Path) -> str:
    return dict(web_page.render_pages(site.repo, site.publish(*new), site.settings, (), b""))[web_page.PAGE]


def test_the_page_says_how_to_take_sources(published: SmallRepository) -> None:
    text = render(published, published.source("two", "1.10-1", ["two"]))
    assert 'href="pool/main/t/two/two_1.10-1.dsc"' in text
    assert "2 packages, 1 source." in text
    assert "deb-src [signed-by=/usr/share/keyrings/openssi-archive-keyring.gpg] ADDRESS trixie main</pre>" in text
    assert '<a href="#trixie-source-two">two</a>' in text
    assert "one, not in this repository" in text


def test_the_page_links_to_the_boot_images(published: SmallRepository) -> None:
    images = published.images("6.1")
    (images.source / "etherboot.usb").write_bytes(b"usb")
    with (images.source / "SHA256SUMS").open("a") as sums:
        sums.write(f"{sha256(b'usb').hexdigest()}  etherboot.usb\n")
    snapshot = published.publish(images=[replace(images, names=(*images.names, "etherboot.usb"))])
    web_page.write_web_page(published.repo, snapshot, published.settings, PlainSigner())
    elements = Elements((published.repo / web_page.PAGE).read_text()).found
    links = [attributes["href"] or "" for tag, attributes in elements if tag == "a"]
    media = [link for link in links if "/netboot-amd64/current/images/" in link]
    assert [link.rpartition("/")[2] for link in media] == ["SHA256SUMS", "etherboot.usb"]
    assert all((published.repo / link).is_file() for link in media)


def test_the_files_of_the_page_are_beside_it_and_written_once(published: SmallRepository) -> None:
    snapshot = published.publish()
    settings = replace(published.settings, uri="http://cluster.example.org/ssi/", description="<b>Ours</b>")
    web_page.write_web_page(published.repo, snapshot, settings, PlainSigner())
    text = (published.repo / web_page.PAGE).read_text()
    for name in (web_page.SOURCES, web_page.PREFERENCES, "openssi-archive-keyring.gpg"):
        assert f'href="{name}"' in text
        assert (published.repo / name).exists()
    for name, place in (
        (web_page.SOURCES, "/etc/apt/sources.list.d/openssi.sources"),
        ("openssi-archive-keyring.gpg", "/usr/share/keyrings/openssi-archive-keyring.gpg"),
    ):
        fingerprint = sha256((published.repo / name).read_bytes()).hexdigest()
        assert f"download-file http://cluster.example.org/ssi/{name} {place} SHA256:{fingerprint}\n" in text
    assert "&lt;b&gt;Ours" in text
    assert "<script" not in text
    before = (published.repo / web_page.PAGE).stat()
    web_page.write_web_page(published.repo, snapshot, settings, PlainSigner())
    assert (published.repo / web_page.PAGE).stat().st_ino == before.st_ino


def with_pages(site: SmallRepository) -> RepositoryWriter:
    site.date += 1
    return replace(site.writer, pages=True)


def test_the_page_is_made_again_only_for_a_reason(published: SmallRepository, monkeypatch: pytest.MonkeyPatch) -> None:
    render_pages = Mock(side_effect=web_page.render_pages)
    monkeypatch.setattr(web_page, "render_pages", render_pages)
    with_pages(published).publish([])
    with_pages(published).publish([])
    assert render_pages.call_count == 1
    published.publish(published.deb("three"))  # and then it was interrupted
    with_pages(published).publish([])
    assert render_pages.call_count == 2
    (published.repo / "openssi-archive-keyring.gpg").write_bytes(b"as it was before a key was renewed")
    with_pages(published).publish([])
    with_pages(published).publish([published.deb("four")])
    assert [call.args[1].number for call in render_pages.call_args_list] == [1, 2, 2, 3]


def test_pages_with_an_old_key_are_made_again_after_an_interruption(
    published: SmallRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    published.writer.write_pages()
    page = published.repo / web_page.PAGE
    old = page.read_text()
    monkeypatch.setattr(published.signer, "public_keys", lambda: b"a renewed key")
    with monkeypatch.context() as interrupted:
        interrupted.setattr(web_page, "render_pages", Mock(side_effect=KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            with_pages(published).publish([])
    with_pages(published).publish([])
    assert page.read_text() != old


def test_the_error_of_a_page_that_cannot_be_written_says_that_the_packages_are_published(
    published: SmallRepository,
) -> None:
    (published.repo / web_page.PAGE).mkdir()
    with pytest.raises(Error, match=r"index\.html.*snapshot 2 is published, but not its web page"):
        with_pages(published).publish([published.deb("three")])


def test_without_an_address_the_page_says_what_to_put(published: SmallRepository) -> None:
    assert "built without its public address" in render(published)


def broken_links(repo: Path) -> list[str]:
    """Return the links of all pages that lead to no file, or to no place in it."""
    pages = {path.name: Elements(path.read_text()).found for path in repo.glob("*.html")}
    places = {name: {attributes.get("id") for _, attributes in found} for name, found in pages.items()}
    broken = []
    for name, found in pages.items():
        for tag, attributes in found:
            if tag == "a":
                path, _, place = urllib.parse.unquote(attributes["href"] or "").partition("#")
                if not (repo / (path or name)).is_file() or (place and place not in places[path or name]):
                    broken.append(f"{name}: {attributes['href']}")
    return broken


def test_every_link_leads_to_a_file_and_nothing_comes_from_elsewhere(published: SmallRepository) -> None:
    snapshot = published.publish(published.deb("three", "1:2.0~rc1+b1"), published.source("one", "1.0-1", ["one"]))
    settings = replace(published.settings, mirror="http://mirror.example.net/debian")
    web_page.write_web_page(published.repo, snapshot, settings, PlainSigner())
    text = (published.repo / web_page.PAGE).read_text()
    elements = Elements(text).found
    links = [urllib.parse.unquote(attributes["href"] or "") for tag, attributes in elements if tag == "a"]
    assert broken_links(published.repo) == []
    offered = {path.relative_to(published.repo).as_posix() for path in published.repo.glob("pool/**/*.deb")}
    assert offered <= set(links)
    assert not {"script", "img", "iframe", "object"} & {tag for tag, _ in elements}
    assert [attributes["href"] for tag, attributes in elements if tag == "link"] == ["data:,", "snapshots.atom"]
    assert "mirror.example.net" not in text


@pytest.fixture
def many(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SmallRepository:
    """A repository with pages of about four packages."""
    monkeypatch.setattr(web_page, "_MOST", 3)
    monkeypatch.setattr(web_page, "_MEAN", 4)
    site = SmallRepository(tmp_path, keep=2)
    new = [site.deb(f"p{number:02}", changes="* Same") for number in range(20, 80, 2)]
    with_pages(site).publish([*new, site.source("p20", "1.0-1", ["p20"])])
    return site


def read_pages(repo: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in (*repo.glob("*.html"), *repo.glob("*.atom"))}


def render_all(site: SmallRepository, snapshot: Snapshot) -> dict[str, str]:
    keys = site.signer.client_fingerprints, site.signer.public_keys()
    return dict(web_page.render_pages(site.repo, snapshot, site.settings, *keys))


def test_many_packages_are_listed_on_pages_of_their_own(many: SmallRepository, monkeypatch: pytest.MonkeyPatch) -> None:
    pages = read_pages(many.repo)
    lists = re.findall(r'href="(packages-[^"]*)"', pages[web_page.PAGE])
    assert len(lists) > 3
    listed = [name for page in lists for name in re.findall(r'<dl id="trixie-(p\d+)"', pages[page])]
    assert listed == [f"p{number}" for number in range(20, 80, 2)]
    assert broken_links(many.repo) == []
    assert ".deb" not in pages[web_page.PAGE]
    assert 'href="#trixie-source-p20"' in pages[lists[0]]
    assert all(pages[page].count("* Same") == 1 for page in lists)
    monkeypatch.undo()
    many.writer.write_pages()
    assert [path.name for path in many.repo.glob("*.html")] == [web_page.PAGE]


def test_a_publish_makes_the_lists_of_its_packages_alone_and_all_are_right(
    many: SmallRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    chance = random.Random(1)
    for step in range(12):
        name = f"p{chance.randrange(100):02}"
        with monkeypatch.context() as patch:
            patch.setattr(web_page, "render_pages", Mock(side_effect=AssertionError))
            if step % 6 == 5:
                snapshot = with_pages(many).republish(snapshot_numbers(many.repo)[-3])
            else:
                new = many.deb(name, f"2.{step}", chance.choice(("all", "amd64", "arm64")), changes="* New")
                snapshot = with_pages(many).publish([new if step % 4 else many.source(name, f"2.{step}-1", [name])])
        assert read_pages(many.repo) == render_all(many, snapshot)


def test_a_list_that_somebody_else_has_written_is_made_again(many: SmallRepository) -> None:
    max(many.repo.glob("packages-*.html"), key=lambda path: path.stat().st_size).write_text("by other settings")
    snapshot = with_pages(many).publish([many.deb("p99")])
    assert read_pages(many.repo) == render_all(many, snapshot)


def test_all_lists_follow_a_change_of_the_templates(
    many: SmallRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rows = shutil.copytree(client_files.TEMPLATES, tmp_path / "templates") / "package_rows.html.j2"
    rows.write_text(rows.read_text().replace("<dt>Changes", "<dt>News"))
    monkeypatch.setattr(client_files, "TEMPLATES", rows.parent)
    snapshot = with_pages(many).publish([many.deb("p99")])
    assert read_pages(many.repo) == render_all(many, snapshot)


@pytest.mark.parametrize("kind", ["published", "many"])
def test_the_page_says_to_install_only_what_the_repository_has(kind: str, request: pytest.FixtureRequest) -> None:
    site: SmallRepository = request.getfixturevalue(kind)
    with_pages(site).publish([site.deb("p98")])
    text = read_pages(site.repo)[web_page.PAGE]
    assert "apt install" not in text
    assert "guide" not in text
    fingerprint = sha256((site.repo / web_page.PREFERENCES).read_bytes()).hexdigest()
    assert f"/etc/apt/preferences.d/openssi.pref SHA256:{fingerprint} &amp;&amp; apt update<" in text
    with_pages(site).publish([site.deb("openssi"), site.deb("openssi-archive-keyring")])
    with_pages(site).publish([site.deb("p99")])
    text = read_pages(site.repo)[web_page.PAGE]
    assert re.findall("apt install ([^<]*)", text) == ["openssi-archive-keyring", "openssi"]
