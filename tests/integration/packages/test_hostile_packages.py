"""A package is data: none of its fields leads to a file outside of the pool, whether it comes, stays, goes or comes back."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.repository import snapshots
from openssi_build.repository.formats import control, own_stanzas

pytestmark = pytest.mark.integration
MONTH = 40 * 86400
VICTIM = b"not of the repository\n"
FILES = f"\n {sha256(VICTIM).hexdigest()} {len(VICTIM)} victim"


@pytest.fixture
def site(tmp_path: Path) -> SmallRepository:
    """A repository that keeps nothing old, beside a file that is not its own."""
    (tmp_path / "victim").write_bytes(VICTIM)
    return SmallRepository(tmp_path, keep=1, snapshots=1, valid_for_days=0)


def hostile_fields(spell: Callable[[str], str]) -> str:
    """Return fields that are the index's own, in a spelling of case, and one of no name with the form of a list of files."""
    one_line = {
        "Directory": "../..", "Filename": "../../victim", "Size": str(len(VICTIM)), "SHA256": sha256(VICTIM).hexdigest(),
        "MD5sum": "0" * 32, "SHA1": "0" * 40, "SHA512": "0" * 128, "Description-md5": "0" * 32,
    }  # fmt: skip
    lists = ("Files", "Checksums-Sha1", "Checksums-Sha512", "X-Listed")
    fields = [f"{spell(name)}: {value}\n" for name, value in one_line.items()]
    return "".join([*fields, *(f"{spell(name)}:{FILES}\n" for name in lists)])


def hostile_deb(site: SmallRepository, version: str, spell: Callable[[str], str]) -> Path:
    text = f"Package: one\nVersion: {version}\nArchitecture: amd64\nMaintainer: A <a@example.org>\n"
    path = site.base / f"one_{version}_amd64.deb"
    listed = f"{spell('Package-List')}:{FILES}\n{spell('Checksums-Sha256')}:{FILES}\n"
    path.write_bytes(package_pool.make_deb(f"{text}{hostile_fields(spell)}{listed}Description: one\n", {"one": b"1"}))
    return path


def hostile_dsc(site: SmallRepository, version: str, spell: Callable[[str], str]) -> Path:
    directory = site.base / f"source-{version}"
    directory.mkdir()
    dsc = package_pool.write_dsc("one", version, ["one"], directory)
    known = {line.partition(":")[0].lower() for line in dsc.read_text().splitlines() if line[0] != " "}
    more, keep = "", True
    for line in hostile_fields(spell).splitlines(keepends=True):
        keep = keep if line[0] == " " else line.partition(":")[0].lower() not in known
        more += line if keep else ""
    dsc.write_text(dsc.read_text().rstrip("\n") + "\n" + more)
    return dsc


def publish_later(site: SmallRepository, *new: Path) -> None:
    site.date += MONTH
    site.publish(*new)


def pool_files(site: SmallRepository) -> list[str]:
    return sorted(path.name for path in (site.repo / "pool").rglob("*") if path.is_file())


@pytest.mark.parametrize("spell", [str, str.lower, str.upper, str.swapcase])
@pytest.mark.parametrize("make", [hostile_deb, hostile_dsc])
def test_only_files_of_the_pool_go_when_a_hostile_package_falls_out(
    site: SmallRepository, make: Callable[..., Path], spell: Callable[[str], str]
) -> None:
    for version in ("1.0-1", "2.0-1", "3.0-1"):
        publish_later(site, make(site, version, spell))
    site.rollback(snapshots.snapshot_numbers(site.repo)[0])
    shutil.rmtree(site.base / "cache")
    for version in ("4.0-1", "5.0-1", "6.0-1"):
        publish_later(site, make(site, version, spell))
    assert (site.base / "victim").read_bytes() == VICTIM
    changes = [snapshots.read_changes(site.repo, number) for number in snapshots.snapshot_numbers(site.repo)]
    paths = [path for change in changes for package in (*change.added, *change.dropped) for path in package.paths]
    assert paths
    assert all(path.startswith("pool/main/o/one/one_") for path in paths)
    assert not [name for name in pool_files(site) if "1.0" in name or "4.0" in name], "nothing was ever removed"
    for index in ("Packages", "Sources"):
        text = site.plain(index).lower()
        assert "../" not in text
        assert sum(line.startswith(("directory:", "filename:")) for line in text.splitlines()) == text.count("\n\n")


@pytest.mark.parametrize(
    "path",
    [
        "../victim",
        "pool/../../victim",
        "/victim",
        "pool/main/one\x01deb",
        "pool/main/\u00e9.deb",
        "pool//one.deb",
        "dists/one.deb",
    ],
)
def test_the_paths_of_a_tree_that_others_made_are_checked(
    site: SmallRepository, monkeypatch: pytest.MonkeyPatch, path: str
) -> None:
    true = control.format_packages_stanza
    with monkeypatch.context() as patched:
        patched.setattr(control, "format_packages_stanza", lambda entry, _, *rest: true(entry, path, *rest))
        patched.setattr(own_stanzas, "_POOL_PATH", re.compile(rb".*"))
        site.publish(site.deb("one", "1.0"))
    shutil.rmtree(site.base / "cache")
    with pytest.raises(Error, match="Package: one: expected its files in the pool"):
        site.publish(site.deb("one", "2.0"))
    with pytest.raises(Error, match="Package: one: expected its files in the pool"):
        site.rollback(1)
    assert (site.base / "victim").read_bytes() == VICTIM


def test_a_record_of_changes_removes_no_file_outside_of_the_pool(site: SmallRepository) -> None:
    for version in ("1.0", "2.0"):
        publish_later(site, site.deb("one", version))
    record = site.repo / "snapshots" / str(snapshots.snapshot_numbers(site.repo)[-1]) / "changes.json"
    record.write_text(json.dumps({"added": [], "dropped": [["one", "1.0", "amd64", ["../victim"]]]}))
    with pytest.raises(Error, match=r"victim"):
        for version in ("3.0", "4.0"):
            publish_later(site, site.deb("one", version))
    assert (site.base / "victim").read_bytes() == VICTIM


def test_a_record_of_a_snapshot_replaces_no_file_outside_of_the_repository(site: SmallRepository) -> None:
    site.publish(site.deb("one", "1.0"))
    path = site.repo / "snapshots/1/snapshot.json"
    record = json.loads(path.read_bytes())
    record["indexes"]["../victim"] = "0" * 64
    path.write_text(json.dumps(record))
    (site.repo / "snapshots/victim").write_text("the attacker's")
    (site.repo / "dists/trixie/InRelease").unlink()  # the next writer completes what seems to be interrupted
    with pytest.raises(Error, match=r"'\.\./victim': expected a path below"):
        site.publish(site.deb("one", "2.0"))
    assert (site.base / "victim").read_bytes() == VICTIM


def test_no_file_is_written_through_a_link_in_the_pool(site: SmallRepository) -> None:
    (site.base / "elsewhere").mkdir()
    (site.repo / "pool/main").mkdir(parents=True)
    (site.repo / "pool/main/o").symlink_to("../../../elsewhere")
    with pytest.raises(Error, match="pool/main/o: a symbolic link"):
        site.publish(site.deb("one"))
    (site.repo / "pool/main/o").unlink()
    directory = site.repo / "pool/main/o/one"
    directory.mkdir(parents=True)
    (directory / ".one_1.0_amd64.deb.new").symlink_to("../../../../../victim")
    site.publish(site.deb("one"))
    assert (site.base / "victim").read_bytes() == VICTIM
    assert list((site.base / "elsewhere").iterdir()) == []
