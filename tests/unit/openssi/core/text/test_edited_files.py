from dataclasses import dataclass
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import spellings

from openssi.core import config
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.core.text.toml_edits import keep_comments


@dataclass(frozen=True)
class Example:
    name: str = ""
    nodes: tuple[int, ...] = ()


@given(spellings.edit("a b\nc\n"))
def test_the_words_are_those_of_the_clean_file(content: bytes) -> None:
    lines = edited_files.split_lines(edited_files.decode_text(content, "list"))
    assert [words for _, words in lines] == [["a", "b"], ["c"]]


@given(content=spellings.edit('name = "a # b"\nnodes = [\n2,\n3]\n'))
def test_toml_has_the_values_of_the_clean_file_and_keeps_its_comments(
    tmp_path_factory: pytest.TempPathFactory, content: bytes
) -> None:
    path = tmp_path_factory.getbasetemp() / "edited.toml"
    path.write_bytes(content)
    assert config.read_toml(path, Example) == Example("a # b", (2, 3))
    changed = keep_comments(path, 'name = "c"\nnodes = [2, 3]\n')
    assert changed.count("Jürgen") == edited_files.read_toml_text(path).count("Jürgen")


@pytest.mark.parametrize("value", [b'"#\xfc"', b"'#\xfc'", b'"\\"#\xfc"', b'"""a"#\xfc"""'])
def test_a_stray_byte_in_a_value_is_not_guessed(tmp_path: Path, value: bytes) -> None:
    (tmp_path / "a.toml").write_bytes(b"# \xfc\rname = " + value)
    with pytest.raises(Error, match=r"a\.toml: line 2: not UTF-8"):
        config.read_toml(tmp_path / "a.toml", Example)


@given(st.binary())
def test_any_bytes_are_text_that_can_be_written_or_an_error(content: bytes) -> None:
    try:
        text = edited_files.decode_text(content, "list")
    except Error:
        return
    assert b"\r" not in text.encode()


def test_toml_pasted_from_a_web_page_is_read(tmp_path: Path) -> None:
    (tmp_path / "a.toml").write_text('\u00a0name\u00a0=\u00a0"a\u00a0b"\n', encoding="utf-8")
    assert config.read_toml(tmp_path / "a.toml", Example).name == "a\u00a0b"


@pytest.mark.parametrize("content", [b"make\n\x1b[32mninja\n", b"# \0\nninja\0\n"])
def test_a_control_character_does_not_become_part_of_a_name(content: bytes) -> None:
    with pytest.raises(Error, match="list: line 2: the control character"):
        edited_files.decode_text(content, "list")


def test_joined_files_lose_each_mark() -> None:
    assert edited_files.decode_text("\ufeffa\r\n\ufeffb\r\n".encode(), "list") == "a\nb\n"


def test_a_script_from_windows_is_converted_and_any_other_is_kept(tmp_path: Path) -> None:
    (tmp_path / "hook").write_bytes(b"\xef\xbb\xbfif true; then\r\n:\r\nfi\r\n")
    assert edited_files.read_script(tmp_path / "hook") == b"if true; then\n:\nfi\n"
    (tmp_path / "hook").write_bytes(b":\necho '\xfc\r'\n")
    assert edited_files.read_script(tmp_path / "hook") == b":\necho '\xfc\r'\n"


def test_a_key_for_nodes_takes_a_set() -> None:
    assert config.parse_toml('nodes = "2-5!4,node9"', Example, "a.toml").nodes == (2, 3, 5, 9)
    with pytest.raises(Error, match=r"a\.toml: key 'nodes': .*'mars': expected node numbers"):
        config.parse_toml('nodes = "2,mars"', Example, "a.toml")
