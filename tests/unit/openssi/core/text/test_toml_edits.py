"""Commands change the values of a TOML file, and leave the administrator's comments."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

from openssi.core.text.toml_edits import keep_comments

WEB = "\n[[ports]]  # web\nfirst = 80\n"
MAIL = "\n[[ports]]\nfirst = 25  # mail\n"
FILE = f"# ask Ann\ndrained = [2]  # its fan\non = true\n{WEB}{MAIL}"


def rules(*ports: int) -> str:
    return "".join(f"\n[[ports]]\nfirst = {port}\n" for port in ports)


@pytest.mark.parametrize(
    ("text", "comments"),
    [
        (f"on = true\ndrained = [2]\n{rules(80, 25)}", ["ask Ann", "its fan", "web", "mail"]),
        (f"on = false\ndrained = [2, 3]\n{rules(80, 25)}", ["ask Ann", "its fan", "web", "mail"]),
        (f"on = true\nnew = 1  # ours\n{rules(80, 25)}", ["ask Ann", "ours", "web", "mail"]),
        (f"on = true\n{rules(25, 22)}", ["ask Ann", "mail"]),
        (f"on = true\n{rules(25, 80)}", ["ask Ann", "mail", "web"]),
        ("on = true\n", ["ask Ann"]),
    ],
)
def test_comments_stay_with_their_keys_and_tables(text: str, comments: list[str], tmp_path: Path) -> None:
    (tmp_path / "file").write_text(FILE)
    result = keep_comments(tmp_path / "file", text)
    assert tomllib.loads(result) == tomllib.loads(text)
    assert [line.partition("# ")[2] for line in result.splitlines() if "#" in line] == comments


@pytest.mark.parametrize("old", ["# ask Ann", "# ask Ann\nports = [{first = 1}]", "# ask Ann\n[[ports]]\nfirst = 80"])
def test_a_file_in_another_layout_and_without_its_last_newline_keeps_them_too(old: str, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(old)
    text = f"drained = [2]\n{rules(80, 25)}"
    result = keep_comments(tmp_path / "file", text)
    assert tomllib.loads(result) == tomllib.loads(text)
    assert "# ask Ann\n" in result


@pytest.mark.parametrize("content", [None, b"on = ", b"\xff", FILE.replace("true", "1").encode()])
def test_a_missing_or_damaged_file_is_written_whole(content: bytes | None, tmp_path: Path) -> None:
    if content is not None:
        (tmp_path / "file").write_bytes(content)
    assert keep_comments(tmp_path / "file", FILE) == FILE
