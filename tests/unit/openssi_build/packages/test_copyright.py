"""debian/copyright is machine-readable and true of the tree."""

import pytest

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.packages import source_package
from openssi_build.packages.copyright import check_copyright
from openssi_build.packages.source_package import list_shipped_files
from openssi_build.project import Project
from openssi_build.settings import Settings

HEADER = "Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/\nUpstream-Name: a\n"
FILES = "\nFiles: *\nCopyright: 2026 A\nLicense: Expat\n"
TEXT = " Permission is hereby granted.\n"
EXPAT = "\nLicense: Expat\n" + TEXT
GPL = EXPAT.replace("Expat", "GPL-2")


def check(root, text, shipped=("README", "src/a/b.c")):
    (root / "debian").mkdir()
    (root / "debian/copyright").write_bytes(text.encode("latin-1"))
    check_copyright(root, shipped)


def test_ours_is_in_order(root):
    check_copyright(root, list_shipped_files(root))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "not in the machine-readable format 1.0"),
        ("This package was made by A.\n\nIt is free.\n", "not in the machine-readable format 1.0"),
        (FILES + EXPAT, "not in the machine-readable format 1.0"),
        (FILES + "\n" + HEADER + EXPAT, "not in the machine-readable format 1.0"),
        (HEADER.replace("1.0", "0.9") + FILES + EXPAT, "not in the machine-readable format 1.0"),
        ("\xa9" + HEADER + FILES + EXPAT, "byte 0 is not UTF-8"),
        (HEADER + FILES + EXPAT + "\nFilez: b\n", "line 11: expected a Files or License stanza"),
        (HEADER + FILES + EXPAT + "\nNo warranty.\n", "line 11: expected a Files or License stanza"),
        (HEADER + FILES.replace("Copyright", "Copyrigth") + EXPAT, "line 5: not a field of this stanza, or given twice"),
        (HEADER + FILES + "License: GPL-2\n" + EXPAT, "line 7: not a field of this stanza, or given twice"),
        (HEADER + FILES + EXPAT + "No warranty.\n", "line 10: expected a Files or License stanza"),
        (HEADER + FILES.replace("Copyright: 2026 A\n", "") + EXPAT, "Files: *: no Copyright"),
        (HEADER + FILES.replace("License: Expat\n", "") + EXPAT, "Files: *: no License"),
        (HEADER + FILES, "License: Expat: its text is missing"),
        (HEADER + FILES + "\nLicense: Expat\n", "License: Expat: its text is missing"),
        (HEADER + FILES.replace("Expat", "Expat or GPL-2") + EXPAT, "License: GPL-2: its text is missing"),
        (HEADER + FILES + EXPAT + GPL, "License: GPL-2: no Files stanza uses it"),
        (HEADER, "no Files stanza covers README, src/a/b.c"),
        (HEADER + FILES.replace("*", "src/*") + EXPAT, "no Files stanza covers README"),
        (HEADER + FILES + FILES.replace("*", "lib/*") + EXPAT, "Files: lib/*: matches no shipped file"),
        (HEADER + FILES.replace("*", r"\*") + EXPAT, r"Files: \*: matches no shipped file"),
    ],
)  # fmt: skip
def test_a_fault_is_named_with_place_and_remedy(tmp_path, text, cause):
    with pytest.raises(Error) as caught:
        check(tmp_path, text)
    assert caught.value.message == f"{tmp_path}/debian/copyright: {cause}"
    assert caught.value.hint


def test_a_missing_file_is_refused(tmp_path):
    with pytest.raises(Error, match="debian/copyright: No such file"):
        check_copyright(tmp_path, ["README"])


def test_many_uncovered_files_are_counted(tmp_path):
    with pytest.raises(Error, match="covers a, b, c, d, e and 2 more"):
        check(tmp_path, HEADER, "gfedcba")


@pytest.mark.parametrize(
    "text",
    [
        HEADER + FILES.replace("*", "README\n src/*.?") + EXPAT,
        HEADER + FILES.replace("Expat", "Expat or GPL-2") + EXPAT + GPL,
        HEADER + FILES + TEXT,
    ],
    ids=["patterns reach into directories", "joined licenses", "text in the Files stanza"],
)
def test_what_the_format_allows_is_accepted(tmp_path, text):
    check(tmp_path, text)


def test_a_build_checks_it_before_anything_is_built(tmp_path, monkeypatch):
    for name, text in (
        ("debian/changelog", "openssi (1-1)"),
        ("debian/copyright", HEADER + FILES + EXPAT),
        ("new", ""),
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text.replace("Files: *", "Files: debian/*"))
    run.run(["sh", "-c", "git init --quiet && git add --all"], cwd=tmp_path)
    monkeypatch.setattr(source_package, "make_build_chroot", lambda _: tmp_path / "no-chroot")
    with pytest.raises(Error, match=r"debian/copyright: no Files stanza covers made, new \("):
        source_package.build_source_package(
            Project(tmp_path, tmp_path / "c", Settings()), {"made": b""}, tmp_path / "log"
        )
