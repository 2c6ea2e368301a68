"""The HTML manual as the repository publishes it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.repository.browser import start_browser
from support.tools import ROOT, needs

from openssi_build.verify import loopback_web

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def pages(built_repo: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in (built_repo / "openssi-doc").iterdir()}


def test_every_page_leads_to_every_other(pages):
    sources = [*ROOT.glob("docs/*.md"), *ROOT.glob("docs/man/*.md")]
    assert pages.keys() == {f"{path.stem}.html" for path in sources}
    for name, text in pages.items():
        assert set(re.findall(r'href="([^"]+)"', text.partition('<nav id="manual"')[2])) == pages.keys(), name


def test_every_link_leads_to_a_page_and_its_heading(pages):
    links = {
        (name, page or name, anchor)
        for name, text in pages.items()
        for page, anchor in re.findall(r'href="([^"#:]*)#?([^":]*)"', text)
    }
    assert any(anchor and page != name for name, page, anchor in links)
    assert [
        link for link in links if link[1] not in pages or (link[2] and f'id="{link[2]}"' not in pages[link[1]])
    ] == []


def test_the_pages_fit_a_phone_and_the_navigation_marks_the_page(built_repo, tmp_path):
    needs("chromium")
    with loopback_web.serve_directory(built_repo) as uri, start_browser(tmp_path) as browser:
        for page in ("INSTALL.html", "support-matrix.html", "failover.toml.5.html"):
            browser.open(f"{uri}/openssi-doc/{page}", width=390, scheme="light")
            assert browser.evaluate("document.documentElement.scrollWidth") == 390, page
            assert browser.evaluate("document.querySelector('[open] [aria-current]').getAttribute('href')") == page
        assert browser.list_complaints() == []
