"""mkinitrd: the difference between two images, and the files of one as JSON."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from openssi.commands import mkinitrd
from openssi.initrd import report
from openssi.initrd.formats import cpio


def image(**contents: bytes) -> bytes:
    return cpio.pack_cpio([cpio.file_entry(name, content) for name, content in contents.items()], date=0)


def test_a_new_image_adds_all() -> None:
    assert report.compare_image_files(b"", image(a=b"1", b=b"2"), "x") == ["+ a", "+ b"]


def test_files_that_differ_are_named_with_a_sign() -> None:
    old = image(kept=b"x", changed=b"old", removed=b"y")
    lines = report.compare_image_files(old, image(kept=b"x", changed=b"new", added=b"z"), "x")
    assert lines == ["+ added", "~ changed", "- removed"]
    assert report.compare_image_files(old, old, "x") == []


def test_the_later_of_two_files_with_one_name_counts() -> None:
    assert report.compare_image_files(image(a=b"first") + image(a=b"second"), image(a=b"second"), "x") == []


def test_the_list_of_an_image_can_be_json(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "some.img"
    path.write_bytes(image(a=b"12"))
    assert mkinitrd.main(["--list", str(path), "--json"]) == 0
    (archive,) = json.loads(capsys.readouterr().out)
    assert archive["entries"] == [{"name": "a", "mode": "-rw-r--r--", "size": 2}]
