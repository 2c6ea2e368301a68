"""The rules of `inv verify-repo` that need neither apt nor gpg."""

from __future__ import annotations

import gzip
import lzma
from hashlib import sha256
from pathlib import Path
from typing import cast

import pytest

from openssi.core.errors import Error
from openssi_build.repository.formats.own_release import OwnText
from openssi_build.repository.formats.release import ListedFile, format_date
from openssi_build.signing.signed_text import SignedText
from openssi_build.verify import apt_clients, index_files, published_tree, release_rules
from openssi_build.verify.client_trials import choose_leaf, newest_versions

NOW = 1_800_000_000
FAR = "Sat, 01 Jan 99999999999999999999 00:00:00 UTC"


def signed(content: bytes) -> SignedText:
    return cast(SignedText, OwnText(content))


def text(**fields: str) -> SignedText:
    known = {
        "Suite": "trixie",
        "Date": format_date(NOW),
        **{name.replace("_", "-"): value for name, value in fields.items()},
    }
    lines = "".join(f"{name}: {value}\n" for name, value in known.items() if value)
    return signed(
        f"{lines}SHA256:\n {'0' * 64} 10 main/binary-amd64/Packages\n {'1' * 64} 5 main/binary-amd64/Packages.xz\n".encode()
    )


def test_a_good_release_has_no_fault() -> None:
    read = release_rules.parse_release(text(Valid_Until=format_date(NOW + 86400)))
    assert release_rules.find_release_faults(read, "trixie", NOW) == []
    assert release_rules.describe_validity(read, NOW) == "valid for 1.0 days more"
    assert (read.strongest, read.by_hash, len(read.indexes)) == ("SHA256", False, 2)


@pytest.mark.parametrize(("days", "warns"), [(0, False), (19.9, False), (20, True), (30, True), (30.1, False)])
def test_the_last_third_of_the_validity_is_a_warning(days: float, warns: bool) -> None:
    read = release_rules.parse_release(text(Valid_Until=format_date(NOW + 30 * 86400)))
    assert bool(release_rules.warn_of_expiry(read, NOW + days * 86400)) == warns
    assert release_rules.warn_of_expiry(release_rules.parse_release(text()), NOW + days * 86400) == []


@pytest.mark.parametrize(
    ("fields", "fault"),
    [
        ({"Date": ""}, "no Date: apt warns"),
        ({"Date": format_date(NOW + 60)}, "Date is 60 s in the future"),
        ({"Date": "yesterday"}, "Date: 'yesterday' is not a date"),
        ({"Date": FAR}, f"Date: '{FAR}' is not a date"),
        ({"Valid_Until": FAR}, f"Valid-Until: '{FAR}' is not a date"),
        ({"Valid_Until": format_date(0)}, "expired 20833.3 days ago"),
        ({"Valid_Until": format_date(NOW - 86400)}, "expired 1.0 days ago"),
        ({"Suite": ""}, "neither Suite nor Codename"),
        ({"Suite": "sid"}, "Suite and Codename are sid, but clients ask for trixie"),
    ],
)
def test_every_field_that_apt_rejects_is_a_fault(fields: dict[str, str], fault: str) -> None:
    (line,) = release_rules.find_release_faults(release_rules.parse_release(text(**fields)), "trixie", NOW)
    assert line.startswith(fault)


def test_a_line_that_is_none_is_an_error() -> None:
    for line in (b"no colon\n", b"SHA256:\n nothing of the kind\n", b"SHA256:\n 0 %s main/x\n" % (b"9" * 5000)):
        with pytest.raises(Error, match="not "):
            release_rules.parse_release(signed(text().text + line))


@pytest.mark.parametrize(
    ("packed", "form", "why"),
    [
        (lzma.compress(b"a") + lzma.compress(b"b"), "xz", "several xz streams"),
        (lzma.compress(b"a")[:-3], "xz", "damaged"),
        (gzip.compress(b"a", mtime=0)[:-3], "gz", "damaged"),
        (b"junk", "zst", "damaged"),
        (b"junk", "lz4", "damaged"),
    ],
)
def test_an_index_that_apt_can_not_read_whole_is_an_error(packed: bytes, form: str, why: str) -> None:
    with pytest.raises(Error, match=why):
        index_files.unpack_index(packed, form)


def test_members_of_gzip_are_one_text() -> None:
    assert index_files.unpack_index(gzip.compress(b"a") + gzip.compress(b"b"), "gz") == b"ab"


def test_the_table_of_apt_cache_policy_is_read() -> None:
    output = (
        "procps:\n  Installed: 2:4.0.4-9\n  Candidate: 2:4.0.4-9~openssi1\n  Version table:\n"
        " *** 2:4.0.4-9 500\n        500 http://mirror/debian trixie/main amd64 Packages\n"
        "        100 /var/lib/dpkg/status\n"
        "     2:4.0.4-9~openssi1 1001\n       1001 http://127.0.0.1:80 trixie/main amd64 Packages\n"
    )
    read = apt_clients.parse_policy(output)
    assert (read.installed, read.candidate) == ("2:4.0.4-9", "2:4.0.4-9~openssi1")
    assert read.priorities == {"http://127.0.0.1:80": 1001}
    with pytest.raises(Error, match="does not know"):
        apt_clients.parse_policy("")


def test_the_newest_version_and_the_package_that_needs_no_other_are_found() -> None:
    def stanza(name: str, version: str, more: str = "") -> tuple[tuple[str, str, str], bytes]:
        body = f"Package: {name}\nVersion: {version}\nArchitecture: all\nSize: 10\n{more}"
        return (name, version, "all"), body.encode()

    packages = dict(
        [
            stanza("a-keyring", "1.9", "Depends: b\n"),
            stanza("a-keyring", "1.10"),
            stanza("a", "1"),
            stanza("b", "1", "Pre-Depends: a\n"),
        ]
    )
    newest = newest_versions(packages, "amd64")
    assert {name: stanza.split(b"\n")[1] for name, stanza in newest.items()} == {
        "a": b"Version: 1", "a-keyring": b"Version: 1.10", "b": b"Version: 1",
    }  # fmt: skip
    assert choose_leaf(newest) == "a-keyring"
    assert choose_leaf({"b": newest["b"]}) is None


def test_a_place_that_is_neither_directory_nor_url_is_refused() -> None:
    with pytest.raises(Error, match="expected a directory or a URL"):
        published_tree.open_tree("ftp://example.org/debian")
    with pytest.raises(Error, match="/nowhere: no such directory"):
        published_tree.open_tree("/nowhere")


def check_indexes(top: Path, stanzas: dict[str, str]) -> list[str]:
    """Return the faults of a tree with these indexes."""
    listed = {}
    for name, stanza in stanzas.items():
        (top / name).parent.mkdir(exist_ok=True)
        (top / name).write_text(stanza)
        content = (top / name).read_bytes()
        listed[name] = ListedFile(len(content), sha256(content).hexdigest())
    tree = published_tree.DirectoryTree(top)
    return index_files.IndexChecker(tree, "", release_rules.Release({}, {"SHA256": listed}), {}).check()


@pytest.mark.parametrize("size", ["9" * 5000, "ten", "-1", "\u0661"])
def test_a_size_that_is_no_number_is_a_fault(size: str, tmp_path: Path) -> None:
    stanzas = {
        "Packages": f"Package: a\nVersion: 1\nArchitecture: all\nFilename: a.deb\nSize: {size}\nSHA256: {'0' * 64}\n",
        "Sources": f"Package: a\nVersion: 1\nDirectory: .\nChecksums-Sha256:\n {'0' * 64} {size} a.dsc\n",
        "more/Sources": f"Package: a\nVersion: 1\nDirectory: .\nChecksums-Sha256:\n {size}\n",
    }
    faults = check_indexes(tmp_path, stanzas)
    assert [fault.partition(":")[0] for fault in faults if " size" in fault] == list(stanzas)


@pytest.mark.parametrize(
    ("index", "field", "fault"),
    [
        ("Packages", "Version: v1.5.1", "Version: 'v1.5.1' is not valid"),
        ("Sources", "Version: v1.5.1", "Version: 'v1.5.1' is not valid"),
        ("Packages", "Version: 1\nEssential: maybe", "Essential: dpkg refuses the value 'maybe'"),
        ("Packages", "Version: 1\nDepends: a (", "Depends: 'a (' is not a relation"),
        ("Sources", "Version: 1\nBuild-Depends: a (", "Build-Depends: 'a (' is not a relation"),
        ("Sources", "Version: 1\nBinary: " + "a" * (1 << 20), "apt reads at most 1048576"),
    ],
)
def test_an_entry_that_apt_or_dpkg_refuses_is_a_fault(index: str, field: str, fault: str, tmp_path: Path) -> None:
    files = {
        "Packages": f"Architecture: all\nFilename: a.deb\nSize: 1\nSHA256: {'0' * 64}\n",
        "Sources": f"Directory: .\nChecksums-Sha256:\n {'0' * 64} 1 a.dsc\n",
    }
    (line,) = check_indexes(tmp_path, {index: f"Package: a\n{field}\n{files[index]}"})
    assert fault in line
