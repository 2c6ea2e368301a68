"""The page of the boot images, as its reader uses it in a published repository."""

from __future__ import annotations

import html
import re
from dataclasses import replace
from pathlib import Path
from urllib.parse import unquote, urljoin
from urllib.request import urlopen

import pytest
from support.repository.publishing import SignedRepository, web_server

from openssi.core import run
from openssi_build.boot import manifest
from openssi_build.boot.provenance import Provenance
from openssi_build.packages.source_package import SourceVersion
from openssi_build.repository.image_versions import PublishedImages

pytestmark = pytest.mark.integration


def test_every_link_leads_to_a_file_and_the_check_works_as_it_is_typed(site: SignedRepository, tmp_path: Path) -> None:
    images, downloads = tmp_path / "images", tmp_path / "downloads"
    names = ["etherboot.usb", "tftpboot/vmlinuz-6.12+deb13"]
    for name in names:
        (images / name).parent.mkdir(parents=True, exist_ok=True)
        (images / name).write_text(name)
    provenance = Provenance(site.settings, "amd64", SourceVersion("openssi", "1", "1", 0), {})
    manifest.write_manifest(images, names, provenance, site.signer)  # type: ignore[arg-type]
    published = PublishedImages(images, (*manifest.read_sums(images), manifest.SUMS, manifest.SIGNATURE), "amd64", "1")
    replace(site.writer, pages=True).publish([], [published])
    downloads.mkdir()
    with web_server(site.repo) as uri:
        address = f"{uri}/dists/trixie/main/netboot-amd64/current/images/index.html"
        page = (images / manifest.PAGE).read_text()
        for link, download in re.findall(r'<a href="([^"#]+)"( download)?', page):
            with urlopen(urljoin(address, link), timeout=600) as answer:
                if download or link == "etherboot.usb":
                    (downloads / Path(unquote(link)).name).write_bytes(answer.read())
    (line,) = re.findall("<pre><code>(.*)</code></pre>", page)
    typed = ["sh", "-c", html.unescape(line)]
    status, printed, complaints = run.run_status(typed, cwd=downloads, env={"HOME": str(downloads)})
    assert (status, printed, b"Good signature" in complaints) == (0, b"etherboot.usb: OK\n", True)
    for name in ("etherboot.usb", manifest.SUMS):
        content = (downloads / name).read_bytes()
        (downloads / name).write_bytes(content + b"\n")
        assert run.run_status(typed, cwd=downloads, env={"HOME": str(downloads)})[0] == 1
        (downloads / name).write_bytes(content)
    style = re.compile("<style>.*</style>", re.DOTALL)
    assert style.findall(page) == style.findall((site.repo / "index.html").read_text())
