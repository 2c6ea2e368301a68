"""Generated packages, each odd in a way or two: in its fields, its archives, its names or its sizes."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import random
import re
import tarfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import zstandard

from openssi_build.bench import package_pool

PACK: dict[str, Callable[[bytes], bytes]] = {
    "": bytes,
    ".gz": lambda data: gzip.compress(data, mtime=0),
    ".xz": lzma.compress,
    ".zst": zstandard.ZstdCompressor().compress,
    ".bz2": bz2.compress,
    ".lzma": lambda data: lzma.compress(data, format=lzma.FORMAT_ALONE),
}
_RELATIONS = (
    "Pre-Depends", "Depends", "Recommends", "Suggests", "Enhances", "Breaks", "Conflicts", "Replaces", "Provides",
    "Built-Using", "Build-Depends", "Build-Conflicts",
)  # fmt: skip
_PIECES = (
    "odd", "libc6", "a.b+c-1", ",", ",", "|", " ", " ", "\n ", "\t", "(", ")", "(>= 1)", "(= 1.0-1)", "(<< 2:3~rc1)", "(1)", "(==1)", "(>=)",
    ":any", ":Any", ":amd64", "[amd64]", "<!nocheck>", "${misc:Depends}", "Odd", "odd_1", ".", "%",
)  # fmt: skip
_VERSIONS = (
    "0", "1.0-1", "1:1.0", "0:1", "1.0+~", "1.0~", "1-2-3", "1:2:3", "1:2:3-4", "1.0-", "v1", "unknown", "~1", "-1", ":1", "a:1", "1:", "1.0_1", "1 0",
    "9999999999:1", "2147483647:1", "1.0-1_2", "1.0\t", "",
)  # fmt: skip
_VALUES: dict[str, tuple[str, ...]] = {
    "Architecture": ("all", "any", "amd64 i386", "AMD64", "linux-any", "", "i386"),
    "Section": ("non-free/misc", "a b", "", "misc/", "Ünder", "a,b"),
    "Priority": ("unknown", "", "Optional", "very important"),
    "Essential": ("yes", "no", "maybe", ""),
    "Multi-Arch": ("same", "foreign", "allowed", "sometimes", ""),
    "Installed-Size": ("0", "-1", "many", "99999999999999999999", ""),
    "Source": ("other", "other (2.0)", "other (2.0", "Other_1", "", "other(1)", "o"),
    "Maintainer": ("", "nobody", "Ä Ö <a@example.org>", "a, b"),
    "Description": ("", "x\n .\n y", "x\n  verbatim\n\ty", "x\n " + "y" * 5000, "Ünicode \u202e", "x\n . \n y"),
    "Package-Type": ("deb", "ddeb", ""),
    "Tag": ("a::b,\n c::d",),
    "Phased-Update-Percentage": ("10", "x"),
    "Filename": ("../../etc/passwd",),
    "Size": ("-5",),
    "SHA256": ("0" * 64, "x"),
    "Config-Version": ("1.0",),
    "Status": ("install ok installed", "x"),
    "Conffiles": ("/etc/a", ""),
    "Recommended": ("a", "a ("),
    "Optional": ("a", "a ("),
    "Class": ("a b", ""),
    "Revision": ("3", ""),
    "Package_Revision": ("3",),
    "MSDOS-Filename": ("a", ""),
    "MD5sum": ("x", ""),
    "Checksum-FileSize": ("1",),
    "Homepage": ("javascript:alert(1)", "x y"),
}
_FIELD_NAMES = (
    "X",
    "X-Y",
    "X_Y",
    "X.Y",
    "1X",
    "-X",
    "X$%&",
    "x" * 300,
    "Xü",
    "X Y",
    "#X",
    "X/Y",
    "Description-md5",
    "Description-en",
    "Package-",
)
_FILES = (
    "usr/share/odd/sp ace", "usr/share/odd/ünder", "usr/share/odd/" + "long/" * 60 + "name", "usr/share/odd/" + "n" * 200, "usr/share/odd/new\nline",
    "usr/share/odd/back\\slash", "usr/share/odd/tab\t", "usr/share/odd/,comma", "usr/share/odd/end ", "usr/share/odd/\udcff",
    "usr/share/odd/" + "n" * 246, "usr/share/odd/" + "n" * 247, "usr/share/odd/" + "long/" * 900 + "name",
)  # fmt: skip
_CONFFILES = (
    "/usr/share/odd/data", "/etc/missing", "usr/share/odd/data", " /usr/share/odd/data", "/usr/share/odd/data ", "", " ", "# note", "/" + "long/" * 220,
    "remove-on-upgrade /etc/gone", "remove-on-upgrade /usr/share/odd/data", "remove-on-upgrade  /etc/gone", "remove-on-upgrade etc", "other /etc/gone",
)  # fmt: skip
_TRIGGERS = (
    "interest odd", "interest-noawait /usr/share/odd", "  activate-await\tldconfig ", "activate a:b", "# note", "", "interest", "interest a b", "interest a:b",
    "interest /usr/", "interest /usr//odd", "interest odd_1", "interest .odd", "activate ü", "activate odd\r", "other odd", "activate odd # note", "# " + "n" * 300,
)  # fmt: skip


@dataclass
class _Draft:
    """The parts of a package before they are put together."""

    text: str
    content: dict[str, bytes] = field(default_factory=lambda: {"usr/share/odd/data": b"x" * 100})
    scripts: dict[str, bytes] = field(default_factory=dict)  # the files of control.tar beside control
    suffixes: tuple[str, str] = (".xz", ".xz")
    encoding: str = "utf-8"
    tars: list[Callable[[bytes], bytes]] = field(default_factory=list)  # applied to both tar archives
    members: list[Callable[[bytes], bytes]] = field(default_factory=list)  # applied to both compressed members
    order: Callable[[list[tuple[str, bytes]]], list[tuple[str, bytes]]] = list
    end: Callable[[bytes], bytes] = bytes  # applied to the package


_Oddity = Callable[[random.Random, _Draft], None]


def _set(draft: _Draft, name: str, value: str) -> None:
    line = f"{name}: {value}\n"
    pattern = re.compile(rf"^{re.escape(name)}:.*\n(?:[ \t].*\n)*", re.MULTILINE)
    draft.text = pattern.sub(lambda _: line, draft.text) if pattern.search(draft.text) else draft.text + line


def _relation(chance: random.Random, draft: _Draft) -> None:
    _set(draft, chance.choice(_RELATIONS), "".join(chance.choices(_PIECES, k=chance.randint(0, 5))))


def _version(chance: random.Random, draft: _Draft) -> None:
    _set(draft, "Version", chance.choice(_VERSIONS))


def _value(chance: random.Random, draft: _Draft) -> None:
    name = chance.choice(list(_VALUES))
    _set(draft, name, chance.choice(_VALUES[name]))


def _field_name(chance: random.Random, draft: _Draft) -> None:
    draft.text += f"{chance.choice(_FIELD_NAMES)}: odd\n"


def _lines(chance: random.Random, draft: _Draft) -> None:
    """Change the lines without changing the fields: their order, case, ends, and what stands between them."""
    lines = draft.text.splitlines(keepends=True) or ["\n"]
    number = chance.randrange(len(lines))
    name, colon, value = lines[number].partition(":")
    lines[number] = chance.choice(
        (
            "", lines[number] * 2, f"{name.upper()}{colon}{value}", f"{name.lower()}{colon}{value}", f"{name} {colon}{value}",
            f"{name}{colon}{value.lstrip(' ')}", f"{name}{colon} \t {value}", f"{name}{colon}{value[:-1]}  \n", f"# note\n{lines[number]}", f"\n{lines[number]}",
            f"{lines[number]} \n", f"{lines[number]}\t.\n", f"{name}{colon}{value[:-1]}\r\n", f"{name}\n", f"{colon}{value}", f"{name}{colon}\n",
        )
    )  # fmt: skip
    if chance.random() < 0.2:
        chance.shuffle(lines)
    draft.text = "".join(lines)


def _text(chance: random.Random, draft: _Draft) -> None:
    change = chance.choice(
        (
            lambda text: text.rstrip("\n"), lambda text: text + "\n", lambda text: "\n" + text, lambda text: "\n\n" + text + "\n\n", lambda text: "\ufeff" + text,
            lambda text: text.replace("\n", "\r\n"), lambda text: text + "X-Odd: a\0b\n", lambda text: text + "X-Odd: a\x1bb\x7f\n", lambda text: text + "\nPackage: two\n",
            lambda text: text + " \n", lambda text: "",
        )
    )  # fmt: skip
    draft.text = change(draft.text)


def _latin(chance: random.Random, draft: _Draft) -> None:
    _set(draft, chance.choice(("Description", "Maintainer", "X-Odd")), "\u00fc")
    draft.encoding = "latin-1"


def _size(chance: random.Random, draft: _Draft) -> None:
    """Make an entry that is large: around the 1 MiB that apt reads, or a field with many relations."""
    wanted = chance.choice((60_000, 1_000_000, 1_040_000, 1_048_576, 1_100_000))
    if chance.random() < 0.5:
        _set(draft, "Description", "x\n" + "\n".join([f" {'y' * 78}"] * (wanted // 80)))
    else:
        _set(draft, "Provides", ", ".join(f"odd{number:06}" for number in range(wanted // 11)))


def _long_word(chance: random.Random, draft: _Draft) -> None:
    """Make a name or a version of about the length of a file name, or of a string in apt's cache."""
    word = "1" * chance.choice((200, 225, 235, 240, 250, 59_000, 66_000))
    name, value = chance.choice(
        (("Depends", word), ("Depends", f"a (>= {word})"), ("Provides", f"a (= {word})"), ("Section", word), ("Source", word),
         ("Source", f"other ({word})"), ("Source", f"other ({word.replace('11', '1 ')})"), ("Version", word))
    )  # fmt: skip
    _set(draft, name, value)


def _script(chance: random.Random, draft: _Draft) -> None:
    name, lines = chance.choice((("conffiles", _CONFFILES), ("triggers", _TRIGGERS), ("odd/file", ("x",))))
    draft.scripts[name] = (chance.choice(lines) + chance.choice(("\n", "\n", "\n", ""))).encode()


def _compression(chance: random.Random, draft: _Draft) -> None:
    draft.suffixes = chance.choice(list(PACK)), chance.choice(list(PACK))


def _member(chance: random.Random, draft: _Draft) -> None:
    draft.members.append(
        chance.choice((lambda data: data + b"\0" * 8, lambda data: data + b"junk", lambda data: data[:-4], lambda data: data + data))
    )  # fmt: skip


def _tar(chance: random.Random, draft: _Draft) -> None:
    draft.tars.append(
        chance.choice(
            (
                lambda tar: tar.rstrip(b"\0") + b"\0" * (-len(tar.rstrip(b"\0")) % 512), lambda tar: tar + b"\0" * 20_000, lambda tar: tar + b"junk", lambda tar: tar[:-300],
                lambda tar: _repack(tar, lambda name: name.removeprefix("./")), lambda tar: _repack(tar, lambda name: f"././{name}"),
                lambda tar: _repack(tar, str, reverse=True), lambda tar: _repack(tar, str, form=tarfile.PAX_FORMAT),
                lambda tar: _retype(tar, b"7"), lambda tar: _retype(tar, b"\0"), lambda tar: _retype(tar, b"Z"),
                lambda tar: tar.replace(b"root", b"toor!", 1).replace(b"toor!\0", b"toor!", 1),
            )
        )
    )  # fmt: skip


def _repack(
    tar: bytes, rename: Callable[[str], str], *, reverse: bool = False, form: int = tarfile.GNU_FORMAT
) -> bytes:
    """Return the archive with other names, in another order or in another format."""
    stream = io.BytesIO()
    with (
        tarfile.open(fileobj=io.BytesIO(tar)) as old,
        tarfile.open(fileobj=stream, mode="w", format=form, pax_headers={"comment": "odd"}) as new,
    ):
        for entry in reversed(old.getmembers()) if reverse else old.getmembers():
            content = old.extractfile(entry) if entry.isfile() else None
            entry.name = rename(entry.name) or "."
            new.addfile(entry, content)
    return stream.getvalue()


def _archive(chance: random.Random, draft: _Draft) -> None:
    extra = ("_odd", b"x"), ("odd", b"x"), ("_odd", b"")
    draft.order = chance.choice(
        (
            lambda members: [*members, extra[0]], lambda members: [*members, extra[1]], lambda members: [members[0], extra[0], *members[1:]],
            lambda members: [members[0], extra[1], *members[1:]], lambda members: [extra[2], *members], lambda members: [members[0], *reversed(members[1:])],
            lambda members: members[1:], lambda members: members[:2], lambda members: [("debian-binary", b"2.1\nmore\n"), *members[1:]],
            lambda members: [("debian-binary", b"3.0\n"), *members[1:]], lambda members: [("debian-binary", b"2.0"), *members[1:]],
            lambda members: [(f"{name}/", data) for name, data in members],
        )
    )  # fmt: skip


def _retype(tar: bytes, kind: bytes) -> bytes:
    """Return the archive with its last file as an entry of another type."""
    at = max(start for start in range(0, len(tar), 512) if tar[start + 257 : start + 262] == b"ustar")
    header = tar[at : at + 148] + b" " * 8 + kind + tar[at + 157 : at + 512]
    return tar[:at] + header[:148] + b"%06o\0 " % sum(header) + header[156:] + tar[at + 512 :]


def _end(chance: random.Random, draft: _Draft) -> None:
    draft.end = chance.choice(
        (lambda data: data + b"junk", lambda data: data + b"\n" * 61, lambda data: data[:-1], lambda data: data[:-70])
    )


def _file(chance: random.Random, draft: _Draft) -> None:
    draft.content |= dict.fromkeys(chance.sample(_FILES, 2), b"x")


def _package_name(chance: random.Random, draft: _Draft) -> None:
    name = draft.text.partition("\n")[0].removeprefix("Package: ")
    names = (
        "{}.a+b-c",
        "{}_a",
        "{}A",
        "Z{}",
        "{}" + "n" * 200,
        "{}" + "n" * 300,
        ".{}",
        "{} a",
        "{}:amd64",
        "{}/a",
        "+{}",
        "{}ü",
        "{}\t",
    )
    _set(draft, "Package", chance.choice(names).format(name))


def _nothing(chance: random.Random, draft: _Draft) -> None:
    draft.content = {}


_OF_TEXT: tuple[_Oddity, ...] = (
    _relation,
    _relation,
    _version,
    _value,
    _value,
    _field_name,
    _lines,
    _lines,
    _text,
    _latin,
    _size,
    _long_word,
    _package_name,
)
_OF_ARCHIVE: tuple[_Oddity, ...] = (
    _compression,
    _compression,
    _member,
    _tar,
    _tar,
    _archive,
    _archive,
    _end,
    _file,
    _script,
    _script,
    _nothing,
)


def _choose(chance: random.Random, oddities: tuple[_Oddity, ...]) -> list[_Oddity]:
    return chance.sample(oddities, k=chance.choice((1, 1, 1, 2)))


def _make_deb(chance: random.Random, name: str) -> tuple[bytes, str]:
    draft = _Draft(
        f"Package: {name}\nVersion: 1.0\nArchitecture: amd64\nMaintainer: A <a@example.org>\nDepends: libc6\nDescription: odd\n In a way.\n"
    )
    chosen = _choose(chance, chance.choice((_OF_TEXT, _OF_ARCHIVE, (*_OF_TEXT, *_OF_ARCHIVE))))
    for oddity in chosen:
        oddity(chance, draft)
    tars = [{"control": draft.text.encode(draft.encoding, "replace"), **draft.scripts}, draft.content]
    members = [("debian-binary", b"2.0\n")]
    for kind, suffix, content in zip(("control", "data"), draft.suffixes, tars, strict=True):
        data = package_pool.make_tar(content)
        for change in draft.tars:
            data = change(data)
        data = PACK[suffix](data)
        for change in draft.members:
            data = change(data)
        members.append((f"{kind}.tar{suffix}", data))
    return draft.end(package_pool.make_ar(dict(draft.order(members)))), " and ".join(
        sorted({oddity.__name__.strip("_") for oddity in chosen})
    )


def _make_dsc(chance: random.Random, name: str, directory: Path) -> tuple[Path, str]:
    path = package_pool.write_dsc(name, "1.0-1", [name], directory)
    draft = _Draft(path.read_text())
    head, sums = draft.text.split("Checksums-Sha1:\n")  # the hashes must fit what lies there
    draft.text = head
    chosen = _choose(chance, (_relation, _value, _field_name, _lines, _latin, _size, _long_word))
    for oddity in chosen:
        oddity(chance, draft)
    path.write_bytes(f"{draft.text}Checksums-Sha1:\n{sums}".encode(draft.encoding, "replace"))
    return path, " and ".join(sorted({oddity.__name__.strip("_") for oddity in chosen}))


def make_odd_packages(directory: Path, numbers: Iterable[int]) -> Iterator[tuple[Path, str]]:
    """Write the packages ``numbers``, every fifth a source, below ``directory``; yield each with the kinds of its oddities.

    A number always gives the same package, called oddNUMBER, in a directory of that number.
    """
    for number in numbers:
        chance = random.Random(number)
        place = directory / str(number)
        place.mkdir(parents=True)
        if number % 5 == 4:
            yield _make_dsc(chance, f"odd{number}", place)
        else:
            archive, oddities = _make_deb(chance, f"odd{number}")
            path = place / "package.deb"
            path.write_bytes(archive)
            yield path, oddities
