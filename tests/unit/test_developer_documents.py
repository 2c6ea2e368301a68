"""The documents for developers: everything that they name exists, and a release has one version."""

from __future__ import annotations

import re
import subprocess
import tomllib
from pathlib import Path

import pytest
from support.toolchain import named_things

import openssi
from openssi_build.packages import source_package

DOCUMENTS = ("README.md", "CONTRIBUTING.md", "RELEASING.md", "NEWS.md")


def test_everything_that_they_name_exists(root: Path) -> None:
    documents = [*(root / name for name in DOCUMENTS), *sorted((root / "docs/dev").glob("*.md"))]
    faults = {path.name: named_things.faults(root, path.read_text()) for path in documents}
    assert {name: names for name, names in faults.items() if names} == {}


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("see `src/openssi/core/nothing.py`", "src/openssi/core/nothing.py"),
        ("a row in kernels/NAME.yaml", "kernels/NAME.yaml"),
        ("[there](docs/nowhere.md)", "docs/nowhere.md"),
        ("`openssi.core.nothing` has it", "openssi.core.nothing"),
        ("`nothing()` in `src/openssi/core/run.py`", "nothing() in src/openssi/core/run.py"),
        ("`./inv build-nothing`", "inv build-nothing"),
        ("    ./inv build-repo --strict --nothing", "inv build-repo --nothing"),
        ("type ssi-nothing there", "ssi-nothing"),
        ("`python -m pytest tests/conftest.py -k nothing`", "tests/conftest.py -k nothing"),
    ],
)
def test_a_name_without_a_thing_is_found(root: Path, text: str, fault: str) -> None:
    assert fault in named_things.faults(root, text)


def test_names_with_a_thing_pass(root: Path) -> None:
    text = """`src/openssi/core`, `kernels/NAME.toml`, out/log/x, `openssi.core.run`, `openssi.toml`, ssi-addnode,
    `format_command()` in `src/openssi/core/run.py`, `./inv build-repo --strict  # --why`, ssi-fstab(5), [it](docs/INSTALL.md)"""
    assert named_things.faults(root, text) == []


def test_a_release_has_one_version(root: Path) -> None:
    version = source_package.read_source_version(root).upstream
    assert tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"] == version
    assert re.findall(r"^## (\S+)", (root / "NEWS.md").read_text(), re.MULTILINE)[0] == version
    assert openssi.__version__ == version
    printed = subprocess.run(
        [root / "node/tools/usr/bin/onnode", "--version"], capture_output=True, text=True, check=True
    )
    assert printed.stdout == f"onnode (OpenSSI) {version}\n"


def test_the_tests_that_the_security_document_names_are_there(root: Path) -> None:
    named = re.findall(r"`(test_\w+\.py)::(test_\w+)`", (root / "docs/README.security.md").read_text())
    assert named
    for file, test in named:
        texts = [path.read_text() for path in (root / "tests").rglob(file)]
        assert any(f"def {test}(" in text for text in texts), f"{file}::{test}"
