"""`inv withdraw`: a package with a leaked secret is gone at once, everywhere, and does not come back."""

from __future__ import annotations

import shutil
import time
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.publishing import SignedRepository
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.publish.publisher import PublishProgress, publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository import snapshots, withdrawn
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.snapshots import snapshot_rows
from openssi_build.settings import SuiteSettings
from openssi_build.verify import earlier_snapshots, published_tree
from openssi_build.verify.directory_contents import find_content_faults

pytestmark = pytest.mark.integration


def withdraw(site: SmallRepository, name: str, version: str = "", why: str = "has a secret") -> Snapshot:
    site.date += 1
    return site.writer.withdraw(name, version, why)


def test_a_withdrawn_package_is_gone_from_repository_target_and_builder(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    site = SignedRepository(tmp_path)
    site.settings = replace(site.settings, valid_for_days=0)
    site.date = int(time.time()) - 60

    def publish() -> None:
        with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
            publish_tree(site.repo, target, site.settings)

    site.publish(site.deb("tool", "1.0", body=b"secret"), site.deb("tool", "0.9"), site.deb("other"))
    publish()
    leaked = "pool/main/t/tool/tool_1.0_amd64.deb"
    assert (tmp_path / "www" / leaked).exists()
    assert withdraw(site, "tool", "1.0").packages == 2
    publish()
    keys = site.keyring.read_bytes()
    for top in (site.repo, tmp_path / "www"):
        assert not (top / leaked).exists()
        assert (top / "pool/main/t/tool/tool_0.9_amd64.deb").exists()
        assert find_content_faults(top, site.settings, keys, keys) == ([], [], [])
        assert earlier_snapshots.find_snapshot_faults(published_tree.DirectoryTree(top), [1, 2], keys) == []
    assert "1.0" not in site.plain("dists/trixie/main/binary-amd64/Packages").split("Package: tool")[1]
    assert snapshot_rows(site.repo)[-1]["changes"].startswith("withdrawn: tool 1.0: has a secret; -tool 1.0")
    with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
        pulled = pull_repository(tmp_path / "builder/repo", target, site.settings, site.keyring)
    assert pulled == "snapshot 2 with 2 packages"
    site.repo = tmp_path / "builder/repo"
    for body in (b"secret", b"without"):
        with pytest.raises(Error, match=r"tool 1\.0 was withdrawn: has a secret \(publish a new version"):
            site.publish(site.deb("tool", "1.0", body=body))
    assert site.publish(site.deb("tool", "1.1")).packages == 3


def test_a_withdrawal_that_pull_drops_is_named_so_that_it_can_be_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("gpg", "gpgv")
    site = SignedRepository(tmp_path)
    site.publish(site.deb("tool"))
    lines: list[str] = []
    monkeypatch.setattr(PublishProgress, "say", lambda _, line: lines.append(line))
    with DirectoryTarget("www", tmp_path / "www", wait=60) as target:
        publish_tree(site.repo, target, site.settings)
        shutil.copytree(site.repo, tmp_path / "colleague", symlinks=True)
        withdraw(site, "tool")
        mine, site.repo = site.repo, tmp_path / "colleague"
        site.publish(site.deb("other"))
        publish_tree(site.repo, target, site.settings)
        with pytest.raises(
            Error, match=r"inv pull --from www; .* again each add, promote, rollback and withdraw that pull"
        ):
            publish_tree(mine, target, site.settings)
        pull_repository(mine, target, site.settings, site.keyring)
    assert "dropped, for it is not there: snapshot 2: withdrawn: tool 1.0: has a secret; -tool 1.0" in lines
    assert [line for line in lines if "snapshot 1:" in line] == []


def test_an_older_snapshot_comes_back_without_what_was_withdrawn(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=2)
    site.publish(site.deb("tool"), site.deb("tool", "0.9"), site.source("tool", "1.0", ["tool"]), site.deb("other"))
    site.publish(site.deb("other", "2.0"))
    withdraw(site, "tool", "1.0")
    site.publish(site.deb("other", "3.0"))
    lines: list[str] = []
    site.date += 1
    snapshot = replace(site.writer, say=lines.append).republish(1)
    assert (snapshot.packages, snapshot.sources) == (2, 0)
    assert lines == [f"left out: tool 1.0 {kind}, withdrawn: has a secret" for kind in ("amd64", "source")]
    contents = site.plain("dists/trixie/main/Contents-amd64").split()
    assert "usr/share/tool/0.9" in contents
    assert "usr/share/tool/1.0" not in contents


def test_a_version_that_only_older_snapshots_have_is_withdrawn_too(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1)
    site.publish(site.deb("tool"))
    site.publish(site.deb("tool", "1.1"))
    leaked = site.repo / "pool/main/t/tool/tool_1.0_amd64.deb"
    assert leaked.exists()
    with pytest.raises(Error, match=r"tool 2: not published \(there are: tool=1.0, tool=1.1\)"):
        withdraw(site, "tool", "2")
    snapshot = withdraw(site, "tool", "1.0")
    assert snapshot_rows(site.repo)[-1]["changes"] == "withdrawn: tool 1.0: has a secret"
    assert snapshot.packages == 1
    assert not leaked.exists()
    for architecture in ("amd64", "arm64"):
        with pytest.raises(Error, match=r"tool 1\.0 was withdrawn"):
            site.publish(site.deb("tool", architecture=architecture))
    with pytest.raises(Error, match=r"tool 1.0: withdrawn already \(there are: tool=1.1\)"):
        withdraw(site, "tool", "1.0")
    site.publish(site.deb("other"))
    assert withdraw(site, "tool").packages == 1, "the only one that is public"


def test_a_withdrawn_source_leaves_the_tarball_that_another_revision_has(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(
        site.deb("tool", "1.0-1"), site.source("tool", "1.0-1", ["tool"]), site.source("tool", "1.0-2", ["tool"])
    )
    with pytest.raises(Error, match=r"tool: several versions are published \(there are: tool=1.0-1, tool=1.0-2\)"):
        withdraw(site, "tool")
    with pytest.raises(Error, match=r"tool 3: not published \(there are: tool=1.0-1"):
        withdraw(site, "tool", "3")
    with pytest.raises(Error, match=r"nothing: not published \(no package has that name\)"):
        withdraw(site, "nothing")
    snapshot = withdraw(site, "tool", "1.0-1")
    assert (snapshot.packages, snapshot.sources) == (0, 1)
    assert {path.name for path in (site.repo / "pool/main/t/tool").iterdir()} == {
        "tool_1.0-2.dsc", "tool_1.0-2.debian.tar.xz", "tool_1.0-2_amd64.buildinfo", "tool_1.0.orig.tar.xz",
    }  # fmt: skip


def test_a_snapshot_stays_good_whose_tarball_a_withdrawn_revision_has_too(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1)
    site.publish(site.source("tool", "1.0-1", ["tool"]))
    site.publish(site.source("tool", "1.0-2", ["tool"]))
    withdraw(site, "tool", "1.0-2")
    assert site.rollback(1).sources == 1
    withdraw(site, "tool", "1.0-1")
    assert not list(site.repo.glob("pool/**/tool_*")), "the last revision that has the tarball takes it along"


def test_a_tarball_that_is_published_again_stays_as_long_as_any_other_file(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1)
    site.publish(site.deb("other"), site.source("tool", "1.0-1", ["tool"]))
    withdraw(site, "tool")
    good = site.publish(site.source("tool", "1.0-2", ["tool"]))
    site.publish(site.source("tool", "2.0-1", ["tool"]))
    assert site.rollback(good.number).sources == 1
    assert (site.repo / "pool/main/t/tool/tool_1.0.orig.tar.xz").exists()


def test_what_a_withdrawal_leaves_and_what_comes_back_is_printed(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    lines: list[str] = []
    packages: list[Path] = []
    for name, version in (("tool", "1.0-1"), ("tool-dbgsym", "1.0-1"), ("tool", "1.0-1+b1")):
        text = f"Package: {name}\nSource: tool (1.0-1)\nVersion: {version}\nArchitecture: amd64\nDescription: x\n"
        packages.append(tmp_path / f"{name}_{version}.deb")
        packages[-1].write_bytes(package_pool.make_deb(text, {}))
    site.publish(*packages, site.deb("other"), site.source("tool", "1.0-1", ["tool"]))

    def withdraw_and_say(version: str) -> list[str]:
        lines.clear()
        site.date += 1
        replace(site.writer, say=lines.append).withdraw("tool", version, "has a secret")
        return lines

    same = "still published, from the same source:"
    purge = "a CDN or proxy before the target may keep these for a year: purge them there: pool/main/t/tool/"
    assert withdraw_and_say("1.0-1+b1") == [
        f"{purge}tool_1.0-1+b1_amd64.deb",
        f"{same} tool=1.0-1, tool-dbgsym=1.0-1",
    ]
    tarball = "pool/main/t/tool/tool_1.0.orig.tar.xz"
    tarball_line, purge_line, same_line = withdraw_and_say("1.0-1")
    assert tarball_line == f"goes with it: {tarball}; another revision would publish it again"
    assert purge_line.startswith(purge)
    assert tarball in purge_line.split()
    assert same_line == f"{same} tool-dbgsym=1.0-1"
    lines.clear()
    site.date += 1
    again = [site.source("tool", "1.0-2", ["tool"]), site.source("tool", "1.0-3", ["tool"])]
    replace(site.writer, say=lines.append).publish(again)
    assert lines == [f"warning: {tarball} is public again: withdrawn with tool 1.0-1: has a secret"]
    tarball_line, purge_line = withdraw_and_say("1.0-2")
    assert tarball_line == f"stays public as {tarball}: tool 1.0-3 has it"
    assert tarball not in purge_line


@pytest.mark.parametrize("moved", [False, True])
def test_the_copies_of_every_component_are_withdrawn(tmp_path: Path, moved: bool) -> None:
    site = SmallRepository(tmp_path, keep=1, suite_tables=(SuiteSettings("trixie", components=("main", "extra")),))
    tool = site.deb("tool")
    site.publish()
    site.writer.publish([] if moved else [tool], others={"trixie/extra": [tool]})
    if moved:
        site.date += 1
        site.writer.publish([tool], others={"trixie/extra": [site.deb("tool", "2.0")]})
    assert len(list(site.repo.glob("pool/*/t/tool/tool_1.0_amd64.deb"))) == 2
    withdraw(site, "tool", "1.0")
    assert not list(site.repo.glob("pool/*/t/tool/tool_1.0_amd64.deb"))


def test_a_tarball_that_another_component_still_has_is_named_as_public(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, suite_tables=(SuiteSettings("trixie", components=("main", "extra")),))
    old, new = (site.source("tool", version, ["tool"]) for version in ("1.0-1", "1.0-2"))
    site.writer.publish([old], others={"trixie/extra": [new]})
    lines: list[str] = []
    site.date += 1
    replace(site.writer, say=lines.append).withdraw("tool", "1.0-1", "has a secret")
    copy = "pool/extra/t/tool/tool_1.0.orig.tar.xz"
    assert lines[0] == f"stays public as {copy}: tool 1.0-2 has it"
    assert (site.repo / copy).exists()
    assert not (site.repo / copy.replace("extra", "main")).exists()


def test_a_withdrawn_tarball_does_not_come_back_with_other_content(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("other"), site.source("tool", "1.0-1", ["tool"]))
    withdraw(site, "tool")
    dsc = site.source("tool", "1.0-2", ["tool"])
    tarball = dsc.with_name("tool_1.0.orig.tar.xz")
    old = tarball.read_bytes()
    tarball.write_bytes(old[::-1])
    dsc.write_text(dsc.read_text().replace(sha256(old).hexdigest(), sha256(old[::-1]).hexdigest()))
    with pytest.raises(Error, match=r"tool_1\.0\.orig\.tar\.xz was withdrawn with other content.*upstream version"):
        site.publish(dsc)


def test_a_later_revision_keeps_a_withdrawn_tarball_though_the_cache_is_damaged(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("other"), site.source("tool", "1.0-1", ["tool"]))
    withdraw(site, "tool")
    site.publish(site.source("tool", "1.0-2", ["tool"]))
    for notes in (site.base / "cache").rglob("pool"):
        notes.write_text("")  # as a power cut leaves it
    site.publish(site.deb("other", "2.0"))
    assert (site.repo / "pool/main/t/tool/tool_1.0.orig.tar.xz").exists()


def test_boot_images_are_refused_with_what_to_do_instead(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("tool"), images=[site.images("6.1")])
    with pytest.raises(Error, match=r"^netboot-amd64: boot images cannot be withdrawn \(inv build-repo replaces them"):
        withdraw(site, "netboot-amd64", "6.1")


def test_a_withdrawal_that_is_interrupted_is_finished_by_the_next_writer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("tool"), site.deb("other"))
    with monkeypatch.context() as killed:
        killed.setattr(withdrawn, "remove_withdrawn_files", lambda *_: None)
        withdraw(site, "tool")
    assert list(site.repo.glob("pool/**/tool_*"))
    site.publish()
    assert not list(site.repo.glob("pool/**/tool_*"))
    record = snapshots.read_newest_snapshot(site.repo)
    assert record and [entry.package for entry in record.withdrawn] == ["tool"]


def test_a_withdrawn_version_stays_out_in_any_spelling(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("tool", "1.0"))
    withdraw(site, "tool")
    with pytest.raises(Error, match=r"tool 1\.0 was withdrawn: has a secret.*\[\[include\]\]"):
        site.publish(site.deb("tool", "1.0-0"))


def test_a_package_that_would_be_refused_by_now_can_be_withdrawn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = SmallRepository(tmp_path)
    path = tmp_path / "tool.deb"
    path.write_bytes(package_pool.make_deb("Package: tool\nVersion: 1\nArchitecture: all\n", {"n" * 250: b""}))
    with monkeypatch.context() as patch:
        patch.setattr("openssi_build.repository.formats.deb._NAME_LIMIT", 255)
        site.publish(path)
    assert withdraw(site, "tool").packages == 0
    assert site.plain("dists/trixie/main/Contents-all") == ""
