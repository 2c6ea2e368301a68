"""The PDF of the guide, as its reader copies from it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.tools import needs

from openssi.core import run
from openssi_build.packages.source_package import make_build_chroot
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration
_FENCED = re.compile(r"^ *```.*\n((?s:.*?))^ *```$", re.MULTILINE)


@pytest.fixture(scope="module")
def pdf(project: Project, tmp_path_factory: pytest.TempPathFactory) -> Path:
    needs("mmdebstrap", "pdftotext")
    path = tmp_path_factory.mktemp("pdf") / "INSTALL.pdf"
    with Chroot(make_build_chroot(project)) as session:
        session.copy_in(project.sources / "docs", "/docs")
        session.run(
            ["make", "--directory=/docs", "documents=INSTALL", "OUT=/made", "/made/pdf/INSTALL.pdf"], timeout=3000
        )
        path.write_bytes((session.path / "made/pdf/INSTALL.pdf").read_bytes())
    return path


def test_each_line_of_a_block_is_pasted_as_it_is_written(pdf: Path, root: Path) -> None:
    text = run.output(["pdftotext", "-layout", pdf, "-"]).decode()
    pasted = [line.split() for line in text.replace("\\\n", "").splitlines()]  # as a shell joins them
    lines = [line for block in _FENCED.findall((root / "docs/INSTALL.md").read_text()) for line in block.splitlines()]
    assert max(map(len, lines)) > 150
    assert [line for line in lines if line.split() not in pasted] == []
    assert re.findall(r"^ *deb.*\\$", text, re.MULTILINE) == []  # apt joins none


def test_no_command_in_a_sentence_is_broken_inside_a_word(pdf: Path, root: Path) -> None:
    text = " ".join(run.output(["pdftotext", "-layout", pdf, "-"]).decode().split())
    prose = _FENCED.sub("", (root / "docs/INSTALL.md").read_text())
    words = [word for code in re.findall("`([^`]+)`", prose) for word in code.split()]
    assert len(words) > 100
    assert [word for word in set(words) if text.count(word) < words.count(word)] == []
    assert re.findall(r"\b(?:ssi|openssi|apt)- \w+", text) == []


def test_nothing_reaches_into_the_margin(pdf: Path) -> None:
    boxes = run.output(["pdftotext", "-bbox", pdf, "-"]).decode()
    assert max(map(float, re.findall('xMax="([0-9.]+)"', boxes))) < (210 - 18) / 25.4 * 72 + 1
