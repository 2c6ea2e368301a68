"""Odd but possible packages: dpkg's own parser decides which of them may be published, and apt must parse every entry."""

from __future__ import annotations

import bz2
import gzip
import lzma
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
import zstandard
from support.repository.odd_repositories import halves
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.repository.formats import control, deb, dsc
from openssi_build.settings import SuiteSettings

pytestmark = pytest.mark.integration

RELATIONS = (
    "a", "a, b", "a | b", "a,\n b", "a:any", "a :any", "a (>= 1)", "a(>=1)", "a ( >= 1 )", "a\t(>= 1)", "a (1.0)", "a (< 1)", "a (== 1)",
    "a (>= 1", "a (>= 1) (<< 2)", "a (>= 1 2)", "a (= v1)", "a (= 1-)", "a (>= 1:2:3)", "a (>= 1:)", "a [amd64]", "a <!nocheck>",
    "a:Any", "a:-x", "a:x_y", "a,", ", a", "a,, b", "a |", "Aa_b", ".a", "a#b", "${misc:Depends}", "", " ",
)  # fmt: skip
VERSIONS = (
    "0", "1.0", "1.0-1", "1.0-a-b", "1.0+~", "1:1.0", "1:2:3", "1:2:3-4", "1-2-3-", "v1.5.1", "unknown-0", "1.0-", "~1", "-1", ":1.0", "a:1.0", "1:",
    "1.0_1", "1.0-1_2", "1.0 2", "99999999999:1", "",
)  # fmt: skip
FIELDS = (
    "Conffiles: /etc/a", "Recommended: a (", "Optional: a (", "Filename:", "Size:", "MD5sum:", "MSDOS-Filename:", "Status:", "Class: a b", "Priority: a b",
    "Filename: a", "Installed-Size: x", "Bugs:",
)  # fmt: skip


def control_file(version: str = "1.0", more: str = "") -> str:
    return f"Package: one\nVersion: {version}\nArchitecture: all\nMaintainer: A <a@example.org>\n{more}Description: x\n"


@pytest.fixture(scope="module")
def dpkg_parses(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], bool]:
    """Return True if dpkg would unpack a package with this control file; it writes nothing."""
    needs("dpkg")
    top = tmp_path_factory.mktemp("dpkg")
    for name in ("root", "admin/info", "admin/updates"):
        (top / name).mkdir(parents=True)
    for name in ("status", "available"):
        (top / "admin" / name).touch()

    def parses(text: str) -> bool:
        package = top / "one.deb"
        package.write_bytes(package_pool.make_deb(text, {"usr/share/one": b"x"}))
        options = [
            f"--admindir={top / 'admin'}",
            f"--root={top / 'root'}",
            "--log=/dev/null",  # else it is that of this machine
            "--force-not-root",
            "--force-depends",
            "--dry-run",
        ]
        status, _, _ = run.run_status(["dpkg", *options, "--unpack", package])
        return status == 0

    return parses


def we_parse(text: str) -> bool:
    try:
        control.parse_deb_control(text.encode(), "one.deb")
    except Error as problem:
        assert str(problem).startswith("one.deb: control data: ")
        return False
    return True


def test_versions_relations_and_fields_are_those_that_dpkg_parses(dpkg_parses: Callable[[str], bool]) -> None:
    texts = [control_file(version) for version in VERSIONS]
    texts += [control_file(more=f"{field}: {value}\n") for field in ("Depends", "Conflicts") for value in RELATIONS]
    texts += [control_file(more=f"{field}\n") for field in FIELDS]
    verdicts = [(text, dpkg_parses(text)) for text in texts]
    assert {verdict for _, verdict in verdicts} == {True, False}
    assert [text for text, verdict in verdicts if we_parse(text) != verdict] == []


@pytest.mark.parametrize(
    "field", ["Revision: 3", "package_revision: 3", "Package-Revision: 3", "Recommended: a", "Optional: a"]
)
def test_a_field_that_dpkg_reads_and_apt_does_not_is_refused(field: str) -> None:
    with pytest.raises(Error, match=r"one\.deb: control data: \S+: obsolete: dpkg reads this field, apt does not"):
        control.parse_deb_control(control_file(more=f"{field}\n").encode(), "one.deb")


def test_an_empty_relation_and_odd_spelling_reach_no_client() -> None:
    text = control_file(more="provides:\nDEPENDS: a\n").replace("Package", "package").replace("Version", "VERSION")
    entry = control.parse_deb_control(text.encode(), "one.deb")
    assert entry.head.startswith(b"Package: one\nVersion: 1.0\n")
    assert b"\nDepends: a\n" in entry.head
    assert b"provides" not in entry.head.lower()


@pytest.mark.parametrize("field", ["Checksum-FileSize", "Phased-Update-Percentage", "SHA512", "sha256"])
def test_a_package_cannot_set_a_field_of_the_index(field: str) -> None:
    plain, odd = (control.parse_deb_control(control_file(more=more).encode(), "t") for more in ("", f"{field}: 1\n"))
    assert odd == plain


def test_an_entry_that_apt_cannot_hold_is_refused_with_its_size() -> None:
    provides = ", ".join(f"p{number:06}" for number in range(117_000))
    with pytest.raises(Error, match=r"^one\.deb: control data: 1053\d+ bytes: apt reads at most"):
        control.parse_deb_control(control_file(more=f"Provides: {provides}\n").encode(), "one.deb")


PACK: dict[str, Callable[[bytes], bytes]] = {
    ".gz": gzip.compress,
    ".zst": zstandard.ZstdCompressor().compress,
    ".xz": lzma.compress,
    ".bz2": bz2.compress,
}


@pytest.mark.parametrize("suffix", PACK)
def test_a_member_packed_in_two_parts_is_read_only_if_dpkg_reads_all_of_it(suffix: str, tmp_path: Path) -> None:
    needs("dpkg-deb")
    pack = PACK[suffix]
    names = [f"usr/share/one/{number}" for number in range(40)]
    data = package_pool.make_tar(dict.fromkeys(names, b"x"))
    inside = package_pool.make_tar({"control": control_file().encode()})
    path = tmp_path / "one.deb"
    path.write_bytes(
        package_pool.make_ar(
            {"debian-binary": b"2.0\n", f"control.tar{suffix}": pack(inside), f"data.tar{suffix}": halves(pack)(data)}
        )
    )
    status, listing, _ = run.run_status(["dpkg-deb", "--fsys-tarfile", path])
    try:
        read = deb.read_installed_files(path.read_bytes(), deb.find_members(path.read_bytes(), "t")[1], "t")[0]
    except Error:
        read = []
    assert ([name.encode() for name in names] == read) == (status == 0 and listing == data)


def test_a_refused_package_leaves_the_repository_as_it_was(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    published = site.publish(site.deb("one"))
    bad = tmp_path / "bad.deb"
    bad.write_bytes(package_pool.make_deb(control_file("2.0", "Depends: libc6 (>= 2.36\n"), {}))
    with pytest.raises(Error, match=r"bad\.deb: control data: Depends: 'libc6 \(>= 2\.36' is not a relation that dpkg"):
        site.publish(bad)
    assert site.publish().number == published.number


@pytest.mark.parametrize("field", ["Depends: {}", "Depends: a (>= {})", "Section: {}", "Source: ab ({})"])
def test_a_word_at_which_apt_aborts_is_refused(field: str) -> None:
    assert we_parse(control_file(more=field.format("1" * 59_000) + "\n"))
    assert not we_parse(control_file(more=field.format("1" * 66_000) + "\n"))


def test_a_name_that_the_pool_cannot_hold_is_refused_and_the_next_publish_works(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    long = tmp_path / "long.deb"
    long.write_bytes(package_pool.make_deb(control_file("1" * 240), {}))
    with pytest.raises(Error, match=r"long\.deb: 252 bytes in the pool: too many for a file name"):
        site.publish(long)
    (site.repo / "pool/main").mkdir(parents=True)
    (site.repo / ".incoming").write_text(f'["pool/main/{"n" * 252}"]')  # of a writer that did not refuse it
    assert site.publish(site.deb("one")).packages == 1


def test_a_source_that_lists_a_file_twice_is_refused(tmp_path: Path) -> None:
    source = SmallRepository(tmp_path).source("one", "1.0-1", ["one"])
    text = re.sub(rb"(?<=Checksums-Sha256:\n)( .*\n)", rb"\1\1", source.read_bytes())
    with pytest.raises(Error, match="Checksums-Sha256: a name is repeated"):
        dsc.parse_dsc(text, "one.dsc")


def test_a_source_whose_entry_grows_too_large_for_apt_is_refused() -> None:
    parts = "".join(f" {'0' * 64} 1 one_1.0.orig-{number}.tar.xz\n" for number in range(9000))
    entry = dsc.parse_dsc(f"Source: one\nVersion: 1.0-1\nChecksums-Sha256:\n{parts}".encode(), "one.dsc")
    with pytest.raises(Error, match=r"^one\.dsc: control data: \d+ bytes: apt reads at most"):
        dsc.format_sources_stanza(entry, "pool/main/o/one", "one.dsc")


@pytest.mark.parametrize("field", [b"Source: other", b"Version: 1.0-2", b"Version: 1.1-1"])
def test_a_source_with_the_files_of_another_one_is_refused(tmp_path: Path, field: bytes) -> None:
    text = SmallRepository(tmp_path).source("one", "1.0-1", ["one"]).read_bytes()
    with pytest.raises(Error, match=r"Checksums-Sha256: one_1\.0\S+: is not valid: expected a name of"):
        dsc.parse_dsc(re.sub(rb"(?m)^%s .*" % field.split()[0], field, text), "one.dsc")


def versions(site: SmallRepository, architecture: str) -> list[str]:
    text = site.plain(f"dists/trixie/main/binary-{architecture}/Packages")
    return [line.removeprefix("Version: ") for line in text.splitlines() if line.startswith("Version: ")]


def test_versions_are_kept_by_name_when_a_package_moves_between_all_and_an_architecture(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=2)  # amd64 and arm64
    site.publish(site.deb("one", "1.0"), site.deb("one", "2.0"), site.deb("one", "1.5", architecture="arm64"))
    site.publish(site.deb("one", "3.0", architecture="all"))
    assert (versions(site, "amd64"), versions(site, "arm64")) == (["2.0", "3.0"], ["1.5", "3.0"])
    site.publish(site.deb("one", "4.0", architecture="all"))
    assert (versions(site, "amd64"), versions(site, "arm64")) == (["3.0", "4.0"], ["3.0", "4.0"])
    site.publish(site.deb("one", "5.0"), site.deb("one", "6.0"))
    assert (versions(site, "amd64"), versions(site, "arm64")) == (["5.0", "6.0", "3.0", "4.0"], ["3.0", "4.0"])
    last = site.publish(site.deb("one", "5.0", architecture="arm64"), site.deb("one", "7.0", architecture="arm64"))
    assert (versions(site, "amd64"), versions(site, "arm64")) == (["5.0", "6.0"], ["5.0", "7.0"])
    assert last.packages == 4
    again = site.publish(site.deb("one", "4.5", architecture="all"))
    assert again.number == last.number


def test_the_next_revision_of_a_source_finds_its_upstream_tarball_in_the_pool(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    first = site.source("one", "1.0-1", ["one"])
    site.publish(first)
    (tmp_path / "next").mkdir()
    (first.parent / "one_1.0-1.debian.tar.xz").rename(tmp_path / "next/one_1.0-2.debian.tar.xz")
    second = tmp_path / "next/one_1.0-2.dsc"
    second.write_text(first.read_text().replace("1.0-1", "1.0-2"))
    assert site.publish(second).sources == 2
    assert (site.repo / "pool/main/o/one/one_1.0.orig.tar.xz").is_file()
    shutil.copy(site.repo / "pool/main/o/one/one_1.0-2.dsc", second)
    (site.repo / "pool/main/o/one/one_1.0.orig.tar.xz").write_bytes(b"other")
    second.write_text(second.read_text().replace("1.0-2", "1.0-3"))
    (tmp_path / "next/one_1.0-2.debian.tar.xz").rename(tmp_path / "next/one_1.0-3.debian.tar.xz")
    with pytest.raises(Error, match=r"one_1\.0\.orig\.tar\.xz: "):
        site.publish(second)


def test_the_next_revision_in_another_component_gets_a_copy_of_the_tarball(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, suite_tables=(SuiteSettings("trixie", components=("main", "extra")),))
    site.publish(site.source("one", "1.0-1", ["one"]))
    second = site.source("one", "1.0-2", ["one"])
    second.with_name("one_1.0.orig.tar.xz").unlink()
    site.writer.publish((), others={"trixie/extra": [second]})
    top = site.repo / "pool"
    copies = [top / component / "o/one/one_1.0.orig.tar.xz" for component in ("main", "extra")]
    assert copies[0].read_bytes() == copies[1].read_bytes()
    third = site.source("one", "2.0-1", ["one"])
    third.with_name("one_2.0.orig.tar.xz").unlink()
    with pytest.raises(
        Error, match=r"one_2\.0\.orig\.tar\.xz: No such file or directory \(put it beside one_2\.0-1\.dsc"
    ):
        site.publish(third)


def test_an_epoch_alone_makes_no_new_version(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one", "1.0"))
    other = tmp_path / "other.deb"
    other.write_bytes(package_pool.make_deb(control_file("1:1.0").replace("all", "amd64"), {"one": b"2"}))
    with pytest.raises(Error, match=r"same name but other content \(file names have no epoch: raise the rest"):
        site.publish(other)


@pytest.mark.parametrize("together", [True, False])
@pytest.mark.parametrize(
    ("version", "architecture"),
    [("1.0-0", "amd64"), ("01.0", "amd64"), ("0:1.00", "amd64"), ("1.0", "all"), ("1.00-0", "all")],
)
def test_a_version_that_clients_take_for_a_published_one_is_refused(
    version: str, architecture: str, together: bool, tmp_path: Path
) -> None:
    site = SmallRepository(tmp_path)
    first = [site.deb("one", "1.0"), site.deb("other")]
    same = site.deb("one", version, architecture)
    if not together:
        site.publish(*first)
    with pytest.raises(
        Error, match=r"one_\S+: one \S+ \w+: clients take it for one \S+ \w+, which has other content \("
    ):
        site.publish(*(first if together else ()), same)
