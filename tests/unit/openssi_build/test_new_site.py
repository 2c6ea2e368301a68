"""`openssi-build init`."""

from __future__ import annotations

import errno
import tomllib
from pathlib import Path

import pytest

from openssi.core import files
from openssi.core.errors import Error
from openssi_build import new_site
from openssi_build.settings import Settings, load_settings


def test_a_new_site_has_the_default_settings(tmp_path: Path) -> None:
    new_site.make_site(tmp_path, print)
    assert (load_settings(tmp_path).signing, load_settings(tmp_path).publish) == (Settings().signing, ())
    assert "/out/" in (tmp_path / ".gitignore").read_text().splitlines()


def test_it_gets_no_key_target_or_address_of_who_built_the_wheel(tmp_path: Path) -> None:
    text = '[repository]\nuri = "http://x"\nkeep = 5\n[signing]\nkeys = ["A"]\nhome = "/x"\n[[publish]]\nname = "x"\n'
    (tmp_path / "openssi.toml").write_text(text)
    assert tomllib.loads(new_site.read_default_settings(tmp_path)) == {
        "repository": {"keep": 5},
        "signing": {"keys": []},
    }


@pytest.mark.parametrize("name", ["openssi.toml", "tasks.py"])
def test_a_file_in_the_way_is_refused_with_nothing_written(name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text("mine")
    with pytest.raises(Error, match=f"{name}: exists, and init overwrites nothing"):
        new_site.make_site(tmp_path, print)
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


@pytest.mark.parametrize(("content", "warns"), [(b"*.o\n# out/\nlayout/\n", True), (b"*.o\r\nout/\r\n", False)])
def test_a_gitignore_stays_and_is_named_if_it_lets_the_keys_in(content: bytes, warns: bool, tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_bytes(content)
    lines: list[str] = []
    new_site.make_site(tmp_path, lines.append)
    assert (tmp_path / ".gitignore").read_bytes() == content
    assert lines[0].startswith("warning: ") == warns


def test_a_full_disk_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def write_file(path: Path, text: str) -> None:
        if path.name == "openssi.toml":
            raise OSError(errno.ENOSPC, "No space left on device")
        path.write_text(text)

    monkeypatch.setattr(files, "write_file", write_file)
    with pytest.raises(OSError, match="No space"):
        new_site.make_site(tmp_path, print)
    assert list(tmp_path.iterdir()) == []
