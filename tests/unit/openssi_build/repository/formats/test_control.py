"""Control data as the writer reads it."""

from __future__ import annotations

import pytest
from debian.deb822 import Deb822
from hypothesis import given
from hypothesis import strategies as st

from openssi.core.errors import Error
from openssi_build.repository.formats import control, deb822, dsc, own_stanzas

names = st.from_regex(r"[A-Za-z][A-Za-z0-9-]{0,8}", fullmatch=True)
words = st.text(st.characters(codec="utf-8", exclude_categories=("C", "Z")), min_size=1, max_size=9)
values = st.tuples(st.one_of(st.just(""), words), st.lists(words, max_size=3))


@given(st.dictionaries(names, values, min_size=1, max_size=8))
def test_fields_are_those_that_python_debian_reads(stanza: dict[str, tuple[str, list[str]]]) -> None:
    by_name = {name.lower(): (name, value) for name, value in stanza.items()}
    lines = [f"{name}: {first}\n" + "".join(f" {line}\n" for line in more) for name, (first, more) in by_name.values()]
    text = "".join(lines).encode()
    fields = deb822.parse_stanza(text, "t")
    expected = Deb822(text.decode())
    assert [name.decode() for name in fields] == list(expected)
    for name, value in fields.items():
        assert value.decode().strip() == expected[name.decode()].strip()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (b"Package: a\n\nPackage: b\n", "not of the form 'Name: value': ''"),
        (b" Package: a\n", "not of the form"),
        (b"Package: a\nno colon\n", "not of the form 'Name: value': 'no colon'"),
        (b"Package: a\nDescription: b\n \t\n", "not of the form"),
        (b"Package: a\npackage: b\n", "package: the field is repeated"),
        (b"Package: a\n-Bad: b\n", "not of the form 'Name: value': '-Bad: b'"),
        (b"Package: a\nDescription: \xff\n", "not UTF-8"),
        (b"Package: a\nDescription: x\0\n", "it has a NUL byte"),
        (b"", "not of the form"),
    ],
)
def test_what_is_no_stanza_is_refused_with_its_line(text: bytes, message: str) -> None:
    with pytest.raises(Error, match=f"^t: control data: .*{message}"):
        deb822.parse_stanza(text, "t")


@pytest.mark.parametrize("name", ["../../victim", "/etc/passwd", "..", ".hidden", "a b", "-rf", "one_1.0_amd64.deb"])
def test_a_dsc_names_no_file_but_those_of_a_source(name: str) -> None:
    text = f"Source: one\nVersion: 1.0\nChecksums-Sha256:\n {'0' * 64} 1 {name}\n"
    with pytest.raises(Error, match=f"^t: Checksums-Sha256: .*{name}"):
        dsc.parse_dsc(text.encode(), "t")


BINARY = "Package: {0}\nFilename: /etc/passwd\nDescription: x\nFilename: {1}\nSize: 7\nSHA256: " + "a" * 64 + "\n\n"
SOURCE = "Package: {0}\nDirectory: {1}\nChecksums-Sha256:\n " + "b" * 64 + " 8 {0}.dsc\n " + "c" * 64 + " 9 {0}.tar\n\n"


def test_the_files_of_an_index_are_those_of_its_stanzas() -> None:
    binaries = [BINARY.format(name, f"pool/main/{name}.deb").encode() for name in ("one", "two", "..a")]
    sources = [SOURCE.format("one", "pool/main/one").encode()]
    for stanzas in ([], binaries, sources, [*binaries, *sources]):
        expected = {path: digest for stanza in stanzas for path, _, digest in own_stanzas.stanza_files(stanza)}
        assert own_stanzas.list_indexed_files(b"".join(stanzas)) == expected


@pytest.mark.parametrize("path", ["/etc/passwd", "pool/../x", "pool/a/..", "pool/./x", "pool//x", "pool", "pool/a b"])
def test_an_index_names_no_file_outside_the_pool(path: str) -> None:
    good = BINARY.format("one", "pool/one.deb")
    for text in (good + BINARY.format("two", path), BINARY.format("two", path) + good):
        with pytest.raises(Error, match="two: expected its files in the pool"):
            own_stanzas.list_indexed_files(text.encode())


@pytest.mark.parametrize(
    ("field", "indexed"),
    [
        (b"Source: My_Tool", b"Source: My_Tool"),
        (b"Section: my_section", b"Section: my_section"),
        (b"Maintainer: J\xfcrgen <j@example.org>", "Maintainer: Jürgen <j@example.org>".encode()),
    ],
)
def test_what_breaks_policy_and_not_dpkg_is_read_once_it_is_accepted(field: bytes, indexed: bytes) -> None:
    text = b"Package: tool\nVersion: 1\nArchitecture: all\n%s\nDescription: x\n" % field
    with pytest.raises(Error, match=r"^t: control data: .*\(accept of \[repository\] in openssi.toml allows it\)$"):
        control.parse_deb_control(text, "t", ["other"])
    assert indexed + b"\n" in control.parse_deb_control(text, "t", ["tool"]).head


USUAL = b"""\
Package: tool
Source: tools (1:2.0-1)
Version: 1:2.0-1+b1
Architecture: all
Maintainer: A <a@example.org>
Installed-Size: 17
Pre-Depends: dpkg
Depends: libc6 (>= 2.36), python3:any | other (<< 1.0~)
Breaks: old (<< 2), older
Provides: any (= 1)
Section: contrib/net
Priority: optional
Multi-Arch: foreign
Homepage: https://example.org/
Description: short
 Long.
 .
 Longer.
"""
PIECES = (
    *(bytes([code]) for code in b" \t\n\r\x0b\x0c\x1c\0\x1a\xc3,|():-_.~=<A1a"), b"", b"\n ", b" \n", b", ", b" | ", b"a" * 300, b"same", b"debian-installer",
    b"\nDepends: a", b"\nFilename: a", b"\nEssential: x", b"\n \n", b"\n\n",
)  # fmt: skip


def test_the_usual_control_file_is_read_as_any_other_whatever_is_changed_in_it() -> None:
    assert control.parse_usual_control(USUAL) == control.parse_any_control(USUAL, "t")
    texts = [
        USUAL[:at] + piece + USUAL[at + size :]
        for at in range(len(USUAL) + 1)
        for piece in PIECES
        for size in (0, 1, 7)
    ]
    entries = {text: entry for text in texts if (entry := control.parse_usual_control(text))}
    assert len(texts) / 10 < len(entries) < len(texts) / 2
    for text, entry in entries.items():
        assert entry == control.parse_any_control(text, "t")
