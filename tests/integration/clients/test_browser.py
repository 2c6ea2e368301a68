"""The web page of a repository in a real browser: on a phone, in light and dark."""

from __future__ import annotations

from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest
from support.repository.browser import start_browser
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi_build.repository import web_page
from openssi_build.settings import SuiteSettings
from openssi_build.verify import loopback_web

pytestmark = pytest.mark.integration

# Each text whose contrast with what is behind it is less than 4.5 to 1 (WCAG 2.2, 1.4.3: level AA).
FAINT_TEXTS = """
(() => {
    const parts = color => color.match(/[0-9.]+/g).map(Number)
    const linear = part => part <= 10.31475 ? part / 3294.6 : ((part / 255 + 0.055) / 1.055) ** 2.4
    const luminance = ([red, green, blue]) => 0.2126 * linear(red) + 0.7152 * linear(green) + 0.0722 * linear(blue)
    const behind = element => {
        const color = parts(getComputedStyle(element).backgroundColor)
        return color[3] === 0 ? behind(element.parentElement) : color
    }
    const faint = []
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)
    while (texts.nextNode()) {
        const element = texts.currentNode.parentElement
        const pair = [parts(getComputedStyle(element).color), behind(element)].map(luminance).sort((a, b) => b - a)
        const contrast = (pair[0] + 0.05) / (pair[1] + 0.05)
        if (texts.currentNode.data.trim() && !(contrast >= 4.5)) faint.push(`${contrast}: ${texts.currentNode.data}`)
    }
    return faint
})()
"""


@pytest.mark.parametrize("most", [pytest.param(300, marks=pytest.mark.exhaustive), 1])
def test_the_pages_fit_a_phone_and_can_be_read_in_light_and_dark(
    most: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("chromium")
    monkeypatch.setattr(web_page, "_MOST", most)  # with more packages than that they are listed on further pages
    site = SmallRepository(tmp_path, suite_tables=(SuiteSettings("trixie-testing"),))
    name = "linux-image-6.12.122+deb13-cloud-amd64-unsigned-with-a-long-name"
    new = [site.deb(name, changes=f"* {'x' * 200}"), site.deb("same"), site.source("same", "1.0-1", ["same"])]
    site.publish(*new, images=[site.images("6.1")])
    snapshot = replace(site.writer, date=site.date + 1).publish((), others={"trixie-testing/main": new})
    web_page.write_web_page(site.repo, snapshot, site.settings, site.signer)
    pages = sorted(path.name for path in site.repo.glob("*.html"))
    assert len(pages) == (1 if most > 1 else 2)
    with loopback_web.serve_directory(site.repo) as uri, start_browser(tmp_path) as browser:
        backgrounds = set()
        for page, scheme in product(pages, ("light", "dark")):
            browser.open(f"{uri}/{page}", width=390, scheme=scheme)
            browser.evaluate("document.querySelectorAll('details').forEach(details => { details.open = true })")
            browser.save_picture(tmp_path / f"{page}-{scheme}.png")
            assert browser.evaluate("document.documentElement.scrollWidth") == 390
            assert browser.evaluate(FAINT_TEXTS) == []
            backgrounds.add(browser.evaluate("getComputedStyle(document.body).backgroundColor"))
        assert len(backgrounds) == 2
        assert browser.list_complaints() == []
