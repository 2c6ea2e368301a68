"""The one reader of text that people edit, in whatever form an editor or a spreadsheet has saved it."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from pathlib import Path

from openssi.core.errors import Error

# The places where a byte that is not UTF-8 does no harm: the group "free" of a pattern.
COMMENTS = r"(?P<free>#.*)"
TOML_COMMENTS = r'''"""(?s:\\.|.)*?"{3,5}|'{3}(?s:.)*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|''' + COMMENTS
ANYWHERE = r"(?P<free>.+)"
_MARKS = (  # that of UTF-32 begins with that of UTF-16
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_STRAY = "[\udc80-\udcff]"  # as surrogateescape leaves them


def decode_text(content: bytes, where: str, free: str = COMMENTS) -> str:
    """Return ``content``, in UTF-8, UTF-16 or UTF-32, without byte order marks and with newlines as its line ends.

    Other bytes are read as Windows-1252 in the places that ``free`` matches; elsewhere Error names ``where`` and the line,
    as it does for a null byte or a terminal's escape character before a comment.
    """
    encoding = _find_encoding(content)
    try:
        text = content.decode(encoding, "surrogateescape" if encoding == "utf-8" else "strict")
    except UnicodeDecodeError as problem:
        raise Error(f"{where}: not UTF-8: byte {problem.start}", hint="save it as UTF-8") from None
    if "\r" in text:
        text = re.sub(r"\r\r?\n|\r", "\n", text)  # a second conversion to DOS doubles the CR
    text = text.removesuffix("\x1a")  # the end of a file to DOS
    if ("\0" in text or "\x1b" in text) and free != ANYWHERE:
        for number, line in enumerate(text.split("\n"), 1):
            if sign := re.search("[\0\x1b]", line.partition("#")[0]):
                raise Error(
                    f"{where}: line {number}: the control character {sign[0]}", hint="remove it, or type the line again"
                )
    if text.isascii():
        return text
    text = re.sub("(?m)^\ufeff+", "", text)  # files that were joined have several
    if re.search(_STRAY, text):
        text = re.sub(free, _decode_stray_bytes, text)
    if stray := re.search(_STRAY, text):
        number = text.count("\n", 0, stray.start()) + 1
        raise Error(f"{where}: line {number}: not UTF-8", hint="save it as UTF-8")
    return text


def _find_encoding(content: bytes) -> str:
    for mark, encoding in _MARKS:
        if content.startswith(mark):
            return encoding
    # Without a mark: in UTF-16, every second byte of ASCII is null.
    if len(content) > 1 and len(content) % 2 == 0 and b"\0" in content:
        for nulls, others, encoding in ((1, 0, "utf-16-le"), (0, 1, "utf-16-be")):
            if content[nulls::2].count(0) > len(content) // 4 and 0 not in content[others : others + 1]:
                return encoding
    return "utf-8"


def _decode_stray_bytes(match: re.Match[str]) -> str:
    if match["free"] is None:
        return match[0]
    return re.sub(_STRAY, lambda stray: bytes([ord(stray[0]) & 0xFF]).decode("cp1252", "replace"), match[0])


def read_edited_text(path: Path, free: str = COMMENTS) -> str:
    """Return the text of the file ``path`` as decode_text() does; OSError if it cannot be read."""
    return decode_text(path.read_bytes(), str(path), free)


def read_edited_text_or_empty(path: Path, free: str = COMMENTS) -> str:
    """Return the text of the file ``path`` as decode_text() does; "" if there is no file."""
    try:
        return read_edited_text(path, free)
    except (FileNotFoundError, NotADirectoryError):
        return ""


def read_toml_text(path: Path) -> str:
    """Return the text of the TOML file ``path`` as tomllib takes it, however it was saved; raises OSError or Error."""
    text = read_edited_text(path, TOML_COMMENTS)
    if "\u00a0" not in text:
        return text
    # Web pages indent with no-break spaces; those in strings and comments stay.
    return re.sub(f"{TOML_COMMENTS}|\u00a0", lambda match: " " if match[0] == "\u00a0" else match[0], text)


def split_lines(text: str) -> Iterator[tuple[int, list[str]]]:
    """Yield number and words of each line that has any before ``#``; lines are counted as an editor counts them."""
    for number, line in enumerate(text.split("\n"), 1):
        if words := line.partition("#")[0].split():
            yield number, words


def read_name(path: Path) -> str:
    """Return the name in a file such as /etc/nodename, without comments; "" if there is none, or no file."""
    return next((" ".join(words) for _, words in split_lines(read_edited_text_or_empty(path, ANYWHERE))), "")


def read_script(path: Path) -> bytes:
    """Return the shell script ``path`` as a shell can run it; one with Unix line ends and no byte order mark byte for byte."""
    content = path.read_bytes()
    first_line = content.partition(b"\n")[0]
    if b"\r" in first_line or content.startswith(codecs.BOM_UTF8) or _find_encoding(content) != "utf-8":
        return decode_text(content, str(path)).encode()
    return content
