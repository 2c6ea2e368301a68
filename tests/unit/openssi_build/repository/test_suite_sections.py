"""The suites as the web page shows them."""

from __future__ import annotations

from pathlib import Path

from support.repository.gpg_signer import PlainSigner
from support.repository.repositories import SmallRepository

from openssi_build.bench import package_pool
from openssi_build.repository import web_page
from openssi_build.repository.suite_sections import ListedPackage, read_section


def read_packages(site: SmallRepository, *new: Path) -> dict[str, ListedPackage]:
    section = read_section(site.repo, site.publish(*new), site.settings.suites[0], site.settings)
    return {package.name: package for package in section.list_packages()}


def test_packages_have_their_versions_newest_first(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    packages = read_packages(site, site.deb("two", "1.9"), site.deb("two", "1.10"), site.deb("one", architecture="all"))
    assert list(packages) == ["one", "two"]
    assert [(file.version, file.architecture) for file in packages["two"].files] == [
        ("1.10", "amd64"),
        ("1.9", "amd64"),
    ]
    assert all((site.repo / file.path).is_file() for package in packages.values() for file in package.files)


def test_the_changes_of_a_version_come_with_it_and_go_with_it(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1)
    first = read_packages(site, site.deb("one", changes="* First"), site.deb("same", changes="* First"))
    assert "* First" in first["one"].changes
    assert "* Old" not in first["one"].changes
    assert (first["same"].changes, first["same"].same_changes) == ("", "one")
    second = read_packages(site, site.deb("one", "2.0", changes="* Second"), site.deb("none"))
    assert "* Second" in second["one"].changes
    assert "* First" in second["same"].changes
    assert (second["none"].changes, second["none"].same_changes) == ("", "")
    site.rollback(1)
    assert "* First" in read_packages(site)["one"].changes
    assert "* Second" not in site.plain("dists/trixie/main/Changelogs")
    site.date += 1
    site.writer.withdraw("one", "", "not wanted")
    assert list(read_packages(site)) == ["same"]
    assert site.plain("dists/trixie/main/Changelogs").count("Package: ") == 1


def test_what_a_package_says_of_itself_is_text(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    evil = "\"'><script>alert(1)</script>"
    deb = tmp_path / "one_1_all.deb"
    control = f"Package: one\nVersion: 1\nArchitecture: all\nMaintainer: A\nDescription: {evil}\n"
    deb.write_bytes(package_pool.make_deb(control, {"one": b"1"}))
    source = site.source("two", "1.0-1", ["two"])
    source.write_text(source.read_text().rstrip("\n") + "\nBuild-Depends-Arch: tool <!script>\n")
    snapshot = site.publish(deb, site.deb("two", changes=evil), source)
    web_page.write_web_page(site.repo, snapshot, site.settings, PlainSigner())
    text = (site.repo / web_page.PAGE).read_text()
    assert "<script" not in text
    assert "<!script" not in text
    assert text.count("&lt;script&gt;alert(1)&lt;/script&gt;") == 2
    assert "tool &lt;!script&gt;" in text
