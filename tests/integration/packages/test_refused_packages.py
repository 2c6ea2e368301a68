"""`inv add` names all that it refuses in one run, and takes no file by chance."""

from __future__ import annotations

import shutil
import time
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench import package_pool
from openssi_build.packages import prebuilt
from openssi_build.project import Project
from openssi_build.settings import Settings, SuiteSettings
from openssi_build.upstream.foreign_repository import download_repository

pytestmark = pytest.mark.integration


def test_packages_are_refused_together_whatever_check_finds_them(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, suite_tables=(SuiteSettings("testing"),))
    site.settings = replace(site.settings, packages=("tool*",))
    old = [site.deb(f"tool-{name}") for name in ("changed", "changed2", "epoch", "gone", "zero")]
    site.writer.publish(old, others={"testing/main": [site.deb("tool-tested")]})
    site.writer.withdraw("tool-gone", "", "broken")
    theirs, others = SmallRepository(tmp_path / "vendor"), SmallRepository(tmp_path / "vendor/more")
    good = [theirs.deb("tool-good"), theirs.deb("tool-twice"), theirs.deb("tool-changed", "2.0")]
    damaged, essential = (good[0].with_name(name) for name in ("damaged.deb", "essential.deb"))
    damaged.write_text("no package")
    control = "Package: tool-base\nVersion: 1\nArchitecture: all\nEssential: yes\nMaintainer: A <a@example.org>\nDescription: x\n"
    essential.write_bytes(package_pool.make_deb(control, {}))
    reasons = {
        damaged: "",
        essential: "is Essential",
        theirs.deb("bash"): "nor are dash",
        theirs.deb("tool-changed", body=b"y"): "is the same version",
        theirs.deb("tool-changed2", body=b"y"): "is the same version",
        theirs.deb("tool-epoch", "1:1.0"): "has the same name but other content",
        theirs.deb("tool-gone"): "was withdrawn",
        theirs.deb("tool-tested", body=b"y"): "testing/main has the same version",
        theirs.deb("tool-zero", "1.00"): "clients take it for",
        others.deb("tool-twice", body=b"y"): "is the same version",
    }
    theirs.deb("dash")
    lines: list[str] = []
    project = Project(tmp_path, tmp_path / "cache", Settings(repository=site.settings), lines.append)
    packages = prebuilt.find_packages(project, [theirs.base / "new", others.base], "trixie", "")
    before = sorted(site.repo.rglob("*"))
    with pytest.raises(Error, match=r"^11 packages are refused \(nothing was published\)$"):
        replace(site.writer, say=lines.append).publish((), others=packages)
    refused = {Path(line.split(": ")[1]): line for line in lines}
    assert (refused.keys(), len(lines)) == (reasons.keys(), len(reasons))
    assert [line for path, line in refused.items() if reasons[path] not in line] == []
    assert sorted(site.repo.rglob("*")) == before


def test_all_wrong_paths_and_all_files_that_differ_from_a_changes_are_named(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    changes = site.deb("one").with_name("one.changes")
    rows = "".join(f" {sha256().hexdigest()} 0 {name}_1.0_amd64.deb\n" for name in ("one", "two"))
    changes.write_text(f"Format: 1.8\nChecksums-Sha256:\n{rows}")
    lines: list[str] = []
    project = Project(tmp_path, tmp_path / "cache", Settings(), lines.append)
    with pytest.raises(Error, match=r"^3 packages are refused"):
        prebuilt.find_packages(project, [tmp_path / "typo.deb", changes], "", "")
    assert [line.split(": ")[2].split()[0] for line in lines] == ["no", "size", "missing,"]


def test_different_files_of_one_version_in_another_repository_are_refused(
    tmp_path: Path, signer: EphemeralSigner
) -> None:
    needs("apt-ftparchive", "apt-get")
    top, sources = tmp_path / "top", tmp_path / "theirs.sources"
    for place, version, architecture in (("a", "1.0", "amd64"), ("b", "1.0-0", "all")):
        theirs = SmallRepository(top / place)
        theirs.deb("same")
        theirs.deb("older", f"1.0~{place}")
        theirs.deb("machines", "1.0", "amd64" if place == "a" else "arm64")
        twins = [
            theirs.deb("tool", body=place.encode()),
            theirs.deb("zero", version),
            theirs.deb("any", "1", architecture),
        ]
        twins.append(theirs.source("tool", "1.0-1", [f"tool-{place}"]))
    (tmp_path / "key.gpg").write_bytes(signer.public_keys())
    sources.write_text(f"Types: deb deb-src\nURIs: file:{top}\nSuites: ./\nSigned-By: {tmp_path}/key.gpg\n")

    def download(directory: Path) -> list[str]:
        (top / "InRelease").unlink(missing_ok=True)
        for index in ("Packages", "Sources"):
            (top / index).write_bytes(run.output(["apt-ftparchive", index.lower(), "."], cwd=top))
        release = run.output(["apt-ftparchive", "release", "."], cwd=top)
        (top / "InRelease").write_bytes(signer.clearsign(release, int(time.time())))
        (paths,) = download_repository(sources, ["amd64", "arm64"], directory, print).values()
        return [path.name.partition("_")[0] for path in paths]

    with pytest.raises(
        Error, match=r"theirs\.sources: different files of one version, .*inv add DIRECTORY\)$"
    ) as caught:
        download(tmp_path / "first")
    named = caught.value.message.partition("any: ")[2].split("; ")
    assert sorted(twin.split()[0] for twin in named) == ["any", "tool", "tool", "zero"]
    assert not (tmp_path / "first/packages").exists()
    for path in twins[:-1]:
        path.unlink()
    shutil.rmtree(twins[-1].parent)
    assert download(tmp_path / "second") == [
        "any",
        "machines",
        "machines",
        "older",
        "older",
        "same",
        "tool",
        "tool",
        "zero",
    ]
