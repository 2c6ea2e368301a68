"""The indexes, in every form, compared with those of apt-ftparchive for the same pool; and how long old files stay."""

from __future__ import annotations

import gzip
import lzma
import shutil
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
import zstandard
from debian.deb822 import Deb822
from support.repository.repositories import DATE, SmallRepository, list_pool, listed_files
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.repository import pool
from openssi_build.repository.formats import release
from openssi_build.repository.snapshots import read_changes, read_newest_snapshot
from openssi_build.settings import DAY_S, RepositorySettings, SuiteSettings

pytestmark = pytest.mark.integration


def unzstd(packed: bytes) -> bytes:
    with zstandard.ZstdDecompressor().stream_reader(packed, read_across_frames=True) as stream:
        return stream.read()


FORMS: dict[str, Callable[[bytes], bytes]] = {"xz": lzma.decompress, "gz": gzip.decompress, "zst": unzstd}


def test_every_form_that_is_configured_holds_what_release_lists(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, compress=tuple(FORMS))
    package_pool.generate_pool(tmp_path / "made", 60)
    site.publish(*list_pool(tmp_path / "made/pool"))
    listed = listed_files((site.repo / "dists/trixie/InRelease").read_bytes())
    plain = [name for name in listed if name.rpartition(".")[2] not in FORMS]
    assert {name.rpartition("/")[2] for name in plain} == {
        "Packages", "Sources", "Translation-en", "Changelogs", "Contents-amd64", "Contents-arm64", "Contents-all"
    }  # fmt: skip
    for name in plain:
        for form, unpack in FORMS.items():
            text = unpack((site.repo / f"dists/trixie/{name}.{form}").read_bytes())
            assert (len(text), sha256(text).hexdigest()) == (listed[name].size, listed[name].sha256)


def test_one_form_alone_leaves_no_other(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, compress=("zst",))
    site.publish(site.deb("one"))
    forms = {path.suffix for path in site.repo.rglob("*") if path.name.startswith(("Packages", "Contents", "Sources"))}
    assert forms == {".zst"}


@pytest.fixture
def made(tmp_path: Path) -> SmallRepository:
    """A repository of a generated pool, in two publishes."""
    site = SmallRepository(tmp_path)
    package_pool.generate_pool(tmp_path / "made", 150)
    packages = list(list_pool(tmp_path / "made/pool"))
    site.publish(*packages[::2])
    site.publish(*packages)
    return site


def test_packages_say_what_apt_ftparchive_says(made: SmallRepository) -> None:
    needs("apt-ftparchive")
    theirs = run.output(["apt-ftparchive", "--arch", "amd64", "packages", "pool"], cwd=made.repo)

    def stanzas(text: str | bytes) -> dict[tuple[str, str], dict[str, str]]:
        by_identity = {}
        for stanza in Deb822.iter_paragraphs(text, use_apt_pkg=False):
            fields = {name: str(value) for name, value in stanza.items() if name not in ("MD5sum", "SHA1", "SHA512")}
            by_identity[stanza["Package"], stanza["Architecture"]] = fields
        return by_identity

    ours, peers = stanzas(made.plain("dists/trixie/main/binary-amd64/Packages")), stanzas(theirs)
    assert ours.keys() == peers.keys()
    assert {architecture for _, architecture in ours} == {"amd64", "all"}
    translations = {item["Description-md5"]: item for item in Deb822.iter_paragraphs(
        made.plain("dists/trixie/main/i18n/Translation-en"), use_apt_pkg=False)}  # fmt: skip
    for key, peer in peers.items():
        own = ours[key]
        # The long description lies in Translation-en, by the hash that apt-ftparchive reckons too.
        translation = translations[own.pop("Description-md5")]
        assert (translation["Package"], translation["Description-en"]) == (key[0], peer.pop("Description"))
        assert own.pop("Description") == translation["Description-en"].split("\n")[0]
        assert own == peer


@pytest.mark.parametrize("architecture", ["amd64", "arm64"])
def test_contents_say_what_apt_ftparchive_says(architecture: str, made: SmallRepository) -> None:
    needs("apt-ftparchive")
    theirs = run.output(["apt-ftparchive", "--arch", architecture, "contents", "pool"], cwd=made.repo).decode()

    def lines(text: str) -> dict[str, set[str]]:
        pairs = (line.rsplit(None, 1) for line in text.splitlines())
        return {path: {place.rpartition("/")[2] for place in places.split(",")} for path, places in pairs}

    ours = [lines(made.plain(f"dists/trixie/main/Contents-{item}")) for item in (architecture, "all")]
    merged = {path: ours[0].get(path, set()) | ours[1].get(path, set()) for path in ours[0].keys() | ours[1].keys()}
    # Called like this, apt-ftparchive leaves the section out.
    assert merged == lines(theirs)
    stanzas = Deb822.iter_paragraphs(made.plain("Packages"), use_apt_pkg=False)
    sections = {f"{item['Section']}/{item['Package']}" for item in stanzas}
    assert {line.rsplit(None, 1)[1] for line in made.plain("dists/trixie/main/Contents-all").splitlines()} <= sections


def test_sources_name_every_file_with_its_hash(made: SmallRepository) -> None:
    sources = list(Deb822.iter_paragraphs(made.plain("dists/trixie/main/source/Sources"), use_apt_pkg=False))
    assert len(sources) > 1
    for source in sources:
        rows = [line.split() for line in source["Checksums-Sha256"].split("\n") if line.strip()]
        assert sum(name.endswith(".dsc") for _, _, name in rows) == 1
        for digest, size, name in rows:
            content = (made.repo / source["Directory"] / name).read_bytes()
            assert (len(content), sha256(content).hexdigest()) == (int(size), digest)


def read_indexes(site: SmallRepository) -> dict[Path, bytes]:
    return {
        path.relative_to(site.repo): path.read_bytes()
        for path in site.repo.rglob("*.xz")
        if not {"snapshots", "by-hash", "pool"} & set(path.parts)
    }


@pytest.mark.parametrize("at_once", [10_000, 20])
def test_adding_in_steps_gives_the_same_bytes_as_all_at_once(
    at_once: int, made: SmallRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "_AT_ONCE", at_once)
    other = SmallRepository(tmp_path / "other")
    packages = list_pool(tmp_path / "made/pool")
    snapshot = other.publish(*packages)
    assert len(read_changes(other.repo, snapshot.number).added) == len(packages)
    indexes = read_indexes(other)
    assert Path("Packages.xz") in indexes
    assert [path for path, content in read_indexes(made).items() if indexes[path] != content] == []


def test_versions_in_files_of_other_names_are_counted_together_though_the_packages_are_read_in_parts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "_AT_ONCE", 2)
    site = SmallRepository(tmp_path, keep=1)
    new = [site.deb(name, version) for version in ("1.0", "2.0") for name in ("one", "two", "three")]
    new[0] = new[0].rename(new[0].with_name("any.deb"))  # one 1.0
    assert site.publish(*new).packages == 3
    assert site.plain("Packages").count("Version: 2.0\n") == 3
    assert len(list(site.repo.glob("pool/**/*.deb"))) == 3


def test_without_its_cache_the_next_publish_goes_on_from_the_tree(made: SmallRepository, tmp_path: Path) -> None:
    shutil.rmtree(tmp_path / "cache")
    before = made.plain("Packages")
    made.publish(made.deb("aaa"))
    added = "".join(
        f"{stanza}\n\n" for stanza in made.plain("Packages")[:-2].split("\n\n") if "Package: aaa\n" not in stanza
    )
    assert added == before


@pytest.mark.parametrize("damaged", [False, True])
def test_an_index_that_has_not_changed_is_the_file_of_the_snapshot_before_unless_that_is_damaged(
    damaged: bool, tmp_path: Path
) -> None:
    site, name = SmallRepository(tmp_path), "dists/trixie/main/binary-amd64/Packages.xz"
    first = site.repo / site.publish(site.deb("one")).directory / name
    content = first.read_bytes()
    if damaged:
        first.write_bytes(content[:-1])
    second = site.repo / site.publish(site.deb("two", architecture="arm64")).directory / name
    assert second.samefile(first) != damaged
    assert (site.repo / name).read_bytes() == second.read_bytes() == content


def test_a_compressed_chunk_of_the_cache_under_the_name_of_another_is_not_published(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one"))
    before = site.plain("dists/trixie/main/binary-amd64/Packages")
    chunks = sorted((tmp_path / "cache").rglob("*.xz"))
    contents = [path.read_bytes() for path in chunks]
    for path, other in zip(chunks, [*contents[1:], contents[0]], strict=True):
        path.write_bytes(other)
    site.publish(site.deb("two", architecture="arm64"))
    assert site.plain("dists/trixie/main/binary-amd64/Packages") == before


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda content: b"no package\n" * 9, "not a Debian package: no ar archive"),
        (lambda content: content[:-100], "truncated"),
        (lambda content: content[:-300] + bytes([content[-300] ^ 1]) + content[-299:], "damaged"),
        (lambda content: content.replace(b"data.tar.xz ", b"data.tar.qq "), "expected .xz, .zst, .gz or none"),
        (lambda content: b"", "not a Debian package"),
    ],
    ids=["other", "truncated", "bit", "unknown", "empty"],
)
def test_a_damaged_deb_is_named_and_nothing_is_published(
    damage: Callable[[bytes], bytes], message: str, tmp_path: Path
) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one"))
    bad = site.deb("two", body=bytes(range(256)) * 9)
    bad.write_bytes(damage(bad.read_bytes()))
    before = (site.repo / "dists/trixie/InRelease").read_bytes()
    with pytest.raises(Error, match=f"{bad}: .*{message}"):
        site.publish(site.deb("three"), bad)
    assert (site.repo / "dists/trixie/InRelease").read_bytes() == before
    assert [path.name for path in site.repo.rglob("*.deb")] == ["one_1.0_amd64.deb"]


def test_a_deb_in_the_pool_that_was_changed_since_is_named(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one"))
    [published] = site.repo.glob("pool/**/*.deb")
    published.write_bytes(published.read_bytes()[:-1] + b"?")
    with pytest.raises(Error, match=f"{published}: not the file that was published"):
        site.publish(site.deb("two"))
    assert read_newest_snapshot(site.repo).number == 1  # type: ignore[union-attr]


@pytest.mark.parametrize("defect", ["published, but missing", "not the file that was published"])
def test_a_damaged_pool_stops_no_other_package_and_the_next_build_names_it(defect: str, tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, suite_tables=(SuiteSettings("testing"),))
    site.writer.publish((), others={"testing/main": [site.deb("one")]})
    [published] = site.repo.glob("pool/**/*.deb")
    published.unlink()
    if "missing" not in defect:
        shutil.copy(site.deb("one", body=b"other"), published)
    writer = replace(site.writer, checks_pool=False)
    assert writer.publish([site.deb("two")]).number == 2
    with pytest.raises(Error, match=f"{published}: {defect}"):
        writer.promote(["one"], "testing", "trixie")
    with pytest.raises(Error, match=f"{published}: {defect}"):
        site.publish()
    epoch = site.deb("one", "1:1.0")  # it has the same path in the pool
    for path in (site.deb("one"), epoch, published):
        with pytest.raises(Error, match=f"{published}: {defect}"):
            writer.publish((), others={"trixie/main": [path]})


def test_two_files_of_one_version_in_one_call_are_refused_naming_both(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    one = site.deb("one", body=b"a").rename(tmp_path / "mine.deb")
    other = site.deb("one", body=b"b")
    with pytest.raises(Error, match=f"{other}: one 1.0 amd64 .* but {one} is the same version"):
        site.publish(one, other)
    assert not (site.repo / "dists").exists()


def test_nothing_goes_that_a_release_in_someones_cache_names(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1, snapshots=1, by_hash_generations=3, valid_for_days=7)
    published: list[
        tuple[int, dict[str, release.ListedFile], set[str]]
    ] = []  # date, indexes and pool files of each Release
    gone = 0
    for step in range(24):
        site.date = DATE + step * DAY_S
        site.publish(site.deb("one", f"{step}.0"), site.deb("steady"))
        indexes = listed_files((site.repo / "dists/trixie/InRelease").read_bytes())
        stanzas = Deb822.iter_paragraphs(site.plain("Packages"), use_apt_pkg=False)
        published.append((site.date, indexes, {stanza["Filename"] for stanza in stanzas}))
        for date, _, names in published:
            if date + 7 * DAY_S >= site.date:
                assert all((site.repo / name).is_file() for name in names)
            else:
                gone += sum(not (site.repo / name).is_file() for name in names)
        for _, indexes, _ in published[-3:]:
            for name, index in indexes.items():
                if name.endswith(".xz"):
                    by_hash = (site.repo / "dists/trixie" / name).parent / "by-hash/SHA256" / index.sha256
                    assert len(by_hash.read_bytes()) == index.size
    assert gone > 0, "nothing was ever removed"
    assert len(list(site.repo.glob("pool/**/one_*.deb"))) < 12


def test_what_was_replaced_within_a_day_stays_by_hash(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, by_hash_generations=3)
    sizes = []
    for step in range(8):
        site.date = DATE + step * 3600
        site.publish(site.deb("one", f"{step}.0"))
        sizes.append(len(list(site.repo.glob("by-hash/SHA256/*"))))
    assert sizes == sorted(sizes)
    site.date = DATE + 3 * DAY_S
    site.publish(site.deb("one", "99.0"))
    # Three generations of Packages and en; Sources is the same in all.
    assert len(list(site.repo.glob("by-hash/SHA256/*"))) == 3 * 2 + 1


def test_settings_that_keep_too_little_are_refused() -> None:
    with pytest.raises(ValueError, match="'by-hash-generations': expected at least 3"):
        RepositorySettings(by_hash_generations=2)
