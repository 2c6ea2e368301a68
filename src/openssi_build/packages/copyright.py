"""The machine-readable debian/copyright (DEP-5, format 1.0), read by debian-inspector and compared with the tree."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from openssi.core.errors import Error

if TYPE_CHECKING:
    from debian_inspector.copyright import CopyrightFilesParagraph, CopyrightLicenseParagraph

_FORMAT = "https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/"
_NAMED = 5  # files in the one line of an error

_Fault = tuple[str, str]  # cause, remedy


def check_copyright(root: Path, shipped: Collection[str]) -> None:
    """Raise Error, with the first fault, unless ``root``/debian/copyright is in format 1.0 and covers ``shipped``.

    ``shipped`` holds the files of the source package, relative to ``root``.
    """
    path = root / "debian/copyright"
    try:
        text = path.read_text("utf-8")
    except OSError as problem:
        raise Error(f"{path}: {problem.strerror}", hint=f"write it as {_FORMAT} says") from None
    except UnicodeDecodeError as problem:
        raise Error(f"{path}: byte {problem.start} is not UTF-8", hint="convert the file with iconv") from None
    for cause, remedy in _find_faults(text, shipped):
        raise Error(f"{path}: {cause}", hint=remedy)


def _find_faults(text: str, shipped: Collection[str]) -> Iterator[_Fault]:
    # Slow to import.
    from debian_inspector.copyright import (
        CopyrightFilesParagraph,
        CopyrightHeaderParagraph,
        CopyrightLicenseParagraph,
        DebianCopyright,
    )

    paragraphs = DebianCopyright.from_text(text).paragraphs
    header = paragraphs[0] if paragraphs else None
    if not isinstance(header, CopyrightHeaderParagraph) or header.format.value != _FORMAT:
        yield "not in the machine-readable format 1.0", f"begin it with 'Format: {_FORMAT}'"
    for paragraph in paragraphs:
        line = paragraph.get_first_last_line_numbers()[0]
        if paragraph is not header and not isinstance(paragraph, (CopyrightFilesParagraph, CopyrightLicenseParagraph)):
            yield f"line {line}: expected a Files or License stanza", "within a text, write an empty line as ' .'"
        for field in paragraph.extra_data:
            line = paragraph.line_numbers_by_field.get(field, (line,))[0]
            yield f"line {line}: not a field of this stanza, or given twice", "correct its name, or indent a text"
    stanzas = [paragraph for paragraph in paragraphs if isinstance(paragraph, CopyrightFilesParagraph)]
    licenses = [paragraph for paragraph in paragraphs if isinstance(paragraph, CopyrightLicenseParagraph)]
    yield from _find_file_faults(stanzas, shipped)
    yield from _find_license_faults(stanzas, licenses)


def _find_file_faults(stanzas: Sequence[CopyrightFilesParagraph], shipped: Collection[str]) -> Iterator[_Fault]:
    left = set(shipped)
    for stanza in stanzas:
        for pattern in stanza.files.values:
            matching = set(filter(_compile_pattern(pattern).fullmatch, shipped))
            if not matching:
                yield f"Files: {pattern}: matches no shipped file", "correct or remove the pattern"
            left -= matching
        for field, value in (("Copyright", stanza.copyright.statements), ("License", stanza.license.name)):
            if not value:
                yield f"Files: {' '.join(stanza.files.values)}: no {field}", "add the field to the stanza"
    if left:
        more = f" and {len(left) - _NAMED} more" if len(left) > _NAMED else ""
        names = ", ".join(sorted(left)[:_NAMED])
        yield f"no Files stanza covers {names}{more}", "add a stanza, or a pattern to one"


def _compile_pattern(glob: str) -> re.Pattern[str]:
    """Return the regular expression of a DEP-5 pattern: ``*`` and ``?`` match slashes too, a backslash quotes."""
    parts = re.findall(r"\\.|.", glob, re.DOTALL)
    return re.compile("".join({"*": ".*", "?": "."}.get(part) or re.escape(part[-1]) for part in parts), re.DOTALL)


def _find_license_faults(
    stanzas: Sequence[CopyrightFilesParagraph], licenses: Sequence[CopyrightLicenseParagraph]
) -> Iterator[_Fault]:
    texts = {stanza.license.name for stanza in licenses if stanza.license.text}
    used = set()
    for stanza in stanzas:
        for name in re.split(r",?\s+(?:and|or)\s+", stanza.license.name):
            used.add(name)
            if name not in texts and not stanza.license.text:
                yield f"License: {name}: its text is missing", f"add a stanza 'License: {name}' with the text"
    for stanza in licenses:
        if stanza.license.name not in used:
            yield f"License: {stanza.license.name}: no Files stanza uses it", "remove its stanza"
