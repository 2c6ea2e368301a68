"""`inv add` and [[include]]: packages that were built elsewhere."""

from __future__ import annotations

import json
import lzma
import os
import re
import time
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.publishing import SignedRepository
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build import build, history
from openssi_build.bench import package_pool
from openssi_build.build import Build, BuildStep
from openssi_build.packages import prebuilt
from openssi_build.project import Project
from openssi_build.repository.keyring_package import KEYRING_PACKAGE
from openssi_build.settings import IncludeSettings, RepositorySettings, Settings, SuiteSettings
from openssi_build.signing.gpg import GpgHome
from openssi_build.upstream import foreign_repository
from openssi_build.upstream.private_apt import lay_private_apt
from openssi_build.verify import published_tree, verifier
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration


@pytest.fixture
def project(root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Project:
    """A checkout that has published one package of its own."""
    needs("gpg", "gpgv")
    monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
    for name in ("debian", "kernels", "packaging"):
        (tmp_path / name).symlink_to(root / name)
    own = SmallRepository(tmp_path / "own").deb("one")

    def make(build: Build) -> str:
        build.packages.append(own)
        return "made"

    others = [step for step in build.STEPS if step.name in ("included packages", "publish")]
    monkeypatch.setattr(build, "STEPS", [BuildStep("packages", "1 s", make), *others])
    settings = Settings(repository=RepositorySettings(packages=("one", "tool*")))
    project = Project(tmp_path, tmp_path / "cache", settings)
    build.build_repository(project)
    return project


def write_changes(directory: Path, *listed: Path) -> Path:
    """Write a .changes that lists the files and a .buildinfo, as dpkg-genchanges does."""
    (directory / "tool.buildinfo").write_text("Format: 1.0\n")
    lines = [
        f" {sha256(path.read_bytes()).hexdigest()} {path.stat().st_size} {path.name}"
        for path in (*listed, directory / "tool.buildinfo")
    ]
    changes = directory / "tool.changes"
    changes.write_text("\n".join(["Format: 1.8", "Source: tool", "Checksums-Sha256:", *lines, ""]))
    return changes


def published(project: Project) -> set[str]:
    """Return the files of the pool, but for our keyring package."""
    return {path.name for path in project.repo.glob("pool/**/*.*") if not path.match(f"{KEYRING_PACKAGE}_*_all.deb")}


def test_a_build_of_another_program_is_published_at_once(project: Project, capsys: pytest.CaptureFixture[str]) -> None:
    elsewhere = SmallRepository(project.root / "elsewhere")
    source = elsewhere.source("tool", "1.0-1", ["tool"])
    deb = elsewhere.deb("tool", "1.0-1").rename(source.with_name("of_any_name.deb"))
    changes = write_changes(source.parent, source, deb)
    snapshot = history.add_packages(project, [str(changes)])
    assert (snapshot.number, snapshot.packages, snapshot.sources) == (2, 3, 1)
    assert {"tool_1.0-1.dsc", "tool_1.0-1_amd64.deb", "one_1.0_amd64.deb"} <= published(project)
    assert "snapshot 2 has tool 1.0-1; inv publish brings it to the target" in capsys.readouterr().out
    assert not history.add_packages(project, [str(deb), str(source.parent)]).new
    build.build_repository(project)  # the next build keeps them
    assert "tool_1.0-1_amd64.deb" in published(project)


@pytest.mark.parametrize("by_directory", [False, True])
def test_a_build_goes_to_the_suite_that_its_changes_name(
    project: Project, by_directory: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    elsewhere = SmallRepository(project.root / "elsewhere[1]")
    testing = SuiteSettings("trixie-testing", suite="testing")
    for version, distribution in (("1.0", "trixie-testing"), ("1.1", "testing"), ("1.2", "unstable")):
        deb = elsewhere.deb("tool", version)
        changes = write_changes(deb.parent, deb)
        changes.write_text(f"Distribution: {distribution}\n{changes.read_text()}")
        ours = replace(project, settings=replace(project.settings, suite=(testing,)))
        history.add_packages(ours, [str(changes.parent if by_directory else changes)])
        deb.unlink()
        warned = "Distribution: openssi.toml has no suite unstable: they go to trixie/main" in capsys.readouterr().out
        assert warned == (distribution == "unstable")
        place = "trixie" if distribution == "unstable" else "trixie-testing"
        index = project.repo / f"dists/{place}/main/binary-amd64/Packages.xz"
        assert f"Version: {version}\n" in lzma.decompress(index.read_bytes()).decode()


def test_a_directory_gives_what_is_left_of_its_builds_to_each_suite_that_they_name(project: Project) -> None:
    elsewhere = SmallRepository(project.root / "elsewhere")
    deb, removed = elsewhere.deb("tool"), elsewhere.deb("tool-dbgsym")
    text = write_changes(deb.parent, deb, removed).read_text()
    removed.unlink()
    (deb.parent / "testing.changes").write_text(f"Distribution: testing\n{text}")
    ours = replace(project, settings=replace(project.settings, suite=(SuiteSettings("testing"),)))
    assert prebuilt.find_packages(ours, [deb.parent], "", "") == {"testing/main": [deb], "trixie/main": [deb]}
    deb.write_bytes(deb.read_bytes() + b"\n")
    with pytest.raises(Error, match="size or SHA256 differs"):
        prebuilt.find_packages(ours, [deb.parent], "", "")


def test_files_are_included_whatever_the_checkout_is_called(project: Project) -> None:
    root = project.root / "checkout [1]"
    deb = SmallRepository(root / "vendor").deb("tool")
    for pattern in ("vendor/**/*.deb", str(project.root / "checkout*/**/*.deb")):
        settings = replace(project.settings, include=(IncludeSettings((pattern,)),))
        assert prebuilt.list_included_packages(replace(project, root=root, settings=settings)) == {"trixie/main": [deb]}


def test_a_package_goes_to_the_component_it_had_and_those_of_other_architectures_are_counted(
    project: Project, capsys: pytest.CaptureFixture[str]
) -> None:
    needs("apt-get")
    theirs = SignedRepository(project.root / "theirs")
    components = SuiteSettings("trixie", components=("main", "extra", "more"))
    theirs.settings = replace(theirs.settings, architectures=("amd64", "arm64"), suite_tables=(components,))
    theirs.writer.publish((), others={
        "trixie/main": [theirs.deb("tool"), theirs.deb("tool", architecture="arm64")],
        "trixie/extra": [theirs.deb("tool-x")],
        "trixie/more": [theirs.deb("tool-y")],
    })  # fmt: skip
    sources = project.root / "theirs.sources"
    where = f"URIs: file:{theirs.repo}\nSuites: trixie\nSigned-By: {theirs.keyring}\n"
    sources.write_text(f"Types: deb\nComponents: main extra more\n{where}")
    suite = (SuiteSettings("trixie", components=("main", "extra")),)
    ours = replace(project, settings=replace(project.settings, suite=suite))
    history.add_packages(ours, [], sources=str(sources))
    pool = {str(path.relative_to(project.repo)) for path in project.repo.glob("pool/**/tool*.deb")}
    assert pool == {
        f"pool/{name}_1.0_amd64.deb" for name in ("main/t/tool/tool", "extra/t/tool-x/tool-x", "main/t/tool-y/tool-y")
    }
    assert "left out: 1 packages for arm64, which is not in 'architectures'" in capsys.readouterr().out
    sources.write_text(f"deb file:{theirs.repo} trixie main\n")
    with pytest.raises(Error, match=r"theirs.sources: one line for each source: .* \(apt modernize-sources"):
        history.add_packages(ours, [], sources=str(sources))


def test_an_included_package_is_in_each_build(project: Project, capsys: pytest.CaptureFixture[str]) -> None:
    elsewhere = SmallRepository(project.root / "vendor")
    control = "Package: tool-dbgsym\nVersion: 1.0\nArchitecture: amd64\nPackage-Type: ddeb\nDescription: x\n"
    tool = elsewhere.deb("tool")
    tool.rename(tool.with_name("tool.deb"))
    tool.with_name("symbols.ddeb").write_bytes(package_pool.make_deb(control, {"x": b""}))
    tables = (IncludeSettings(("vendor/**/*.*deb",)),)
    build.build_repository(replace(project, settings=replace(project.settings, include=tables)))
    assert {"tool_1.0_amd64.deb", "tool-dbgsym_1.0_amd64.deb"} <= published(project)
    assert re.search(r"^tool +\d", capsys.readouterr().out, re.MULTILINE)
    tables = (IncludeSettings(("vendor/*.deb",)),)
    with pytest.raises(Error, match=r"openssi.toml: include: key 'files': 'vendor/\*.deb' matches no file"):
        build.build_repository(replace(project, settings=replace(project.settings, include=tables)))


def test_a_name_that_breaks_policy_is_published_if_it_is_accepted_with_a_reason(project: Project) -> None:
    vendor = SmallRepository(project.root / "vendor")
    tool, bash = vendor.deb("Vendor_Tool"), vendor.deb("bash")
    with pytest.raises(
        Error, match=r"Package: 'Vendor_Tool' is not valid: .*Policy 5\.6\.7\).*accept of \[repository\]"
    ):
        history.add_packages(project, [str(tool)])
    accept = ("Vendor_Tool: the vendor's name for it", "bash: patched for our terminals")
    include = (IncludeSettings(("vendor/**/*.deb",), accept=accept),)
    build.build_repository(replace(project, settings=replace(project.settings, include=include)))
    assert {tool.name, bash.name} <= published(project)


def test_builds_go_to_the_testing_suite_until_they_are_promoted(
    project: Project, capsys: pytest.CaptureFixture[str]
) -> None:
    elsewhere = SmallRepository(project.root / "vendor")
    tool, new = elsewhere.deb("tool"), elsewhere.deb("tool-new")
    testing = SuiteSettings("trixie-testing", components=("main", "extra"), builds=True)
    include = (IncludeSettings((str(tool),)), IncludeSettings((str(new),), component="extra"))
    project = replace(project, settings=replace(project.settings, suite=(testing,), include=include))
    build.build_repository(project)

    def packages(suite: str, component: str = "main") -> list[str]:
        index = project.repo / f"dists/{suite}/{component}/binary-amd64/Packages.xz"
        return re.findall(
            rf"^Package: (?!{KEYRING_PACKAGE})(.*)$", lzma.decompress(index.read_bytes()).decode(), re.MULTILINE
        )

    assert (packages("trixie"), packages("trixie-testing")) == (["one"], ["one", "tool"])
    assert packages("trixie-testing", "extra") == ["tool-new"]
    history.promote_packages(project, ["tool"], "trixie-testing", "trixie", dry_run=True)
    assert "would add tool 1.0 amd64\n" in capsys.readouterr().out
    history.promote_packages(project, ["tool"], "trixie-testing", "trixie")
    assert "snapshot 3 has tool 1.0; inv publish brings it to the target" in capsys.readouterr().out
    assert packages("trixie") == ["one", "tool"]
    history.promote_packages(project, ["tool"], "trixie-testing", "trixie")
    assert "trixie is unchanged; nothing was written" in capsys.readouterr().out
    history.add_packages(project, [str(elsewhere.deb("tool", "2.0"))])
    history.roll_back(project, suite="trixie")
    assert "snapshot 5 has the packages and boot images of 2 in trixie" in capsys.readouterr().out
    assert (packages("trixie"), packages("trixie-testing")) == (["one"], ["one", "tool", "tool"])
    keyring = (project.repo / "openssi-archive-keyring.gpg").read_bytes()
    assert verifier.check_without_apt(published_tree.DirectoryTree(project.repo), keyring, project).faults == []
    output = capsys.readouterr().out
    assert "dists/trixie-testing/: 5 packages" in output
    assert "every file of the repository follows from its signed Releases" in output
    with pytest.raises(Error, match=r"trixie-old: not a suite of the repository \(there are: trixie, trixie-testing; "):
        history.add_packages(project, [str(tool)], suite="trixie-old")


def test_packages_of_debians_installer_are_left_out_by_a_line_or_refused(
    project: Project, capsys: pytest.CaptureFixture[str]
) -> None:
    elsewhere = SmallRepository(project.root / "elsewhere")
    deb = elsewhere.deb("tool")
    control = "Package: tool-udeb\nVersion: 1\nArchitecture: all\npackage-type: udeb\nDescription: x\n"
    udeb = deb.with_name("tool-udeb_1_all.udeb")
    udeb.write_bytes(package_pool.make_deb(control, {"x": b""}))
    other = udeb.with_name("of-any-name.deb")
    other.write_bytes(udeb.read_bytes())
    elsewhere.deb("tool-new").rename(deb.with_name("tool-new.udeb"))
    history.add_packages(project, [str(deb.parent)])
    output = capsys.readouterr().out
    for path in (udeb, other):
        assert f"{path}: left out: a package of Debian's installer" in output
    assert {"tool_1.0_amd64.deb", "tool-new_1.0_amd64.deb"} <= published(project), (
        "the control file counts, not the name"
    )
    with pytest.raises(Error, match="Package-Type: a package of Debian's installer, which apt does not install"):
        history.add_packages(project, [str(udeb.rename(udeb.with_suffix(".deb")))])


def test_a_wrong_file_is_refused_and_nothing_is_published(project: Project) -> None:
    elsewhere = SmallRepository(project.root / "elsewhere")
    good, foreign, empty = elsewhere.deb("tool"), elsewhere.deb("bash"), project.root / "empty"
    empty.mkdir()
    changes = write_changes(good.parent, good)
    odd = changes.with_name("odd.changes")
    odd.write_text("Source: tool\nChecksums-Sha256:\n abc\n")
    changed = changes.with_name("changed.changes")
    changed.write_text(changes.read_text().replace(f" {good.stat().st_size} ", " 7 "))
    lost = changes.with_name("lost.changes")
    lost.write_text(changes.read_text().replace(good.name, "gone.deb"))
    for path, error in (
        (foreign, "package bash is not one of ours: clients would prefer it to Debian's"),
        (empty, "empty: no packages in it (expected a .deb, a .dsc, a .changes or a directory of them)"),
        (project.root / "none.deb", "none.deb: no such file (expected a .deb"),
        (project.root / "debian/control", "debian/control: not a package (expected a .deb"),
        (changed, "tool_1.0_amd64.deb: size or SHA256 differs from changed.changes"),
        (odd, "odd.changes: Checksums-Sha256: expected a hash, a size and a name in each line"),
        (lost, "gone.deb: missing, though lost.changes lists it"),
    ):
        with pytest.raises(Error, match=re.escape(error)):
            history.add_packages(project, [str(good), str(path)])
    assert published(project) == {"one_1.0_amd64.deb"}


@pytest.mark.parametrize("name", ["openssi-archive-keyring", "procps", "linux-image-6.12.57+deb13-amd64"])
def test_a_package_that_was_built_elsewhere_has_the_name_of_one_of_ours_only_if_it_is_listed(
    project: Project, name: str
) -> None:
    vendor = SmallRepository(project.root / "vendor")
    foreign = vendor.deb(name, "99").rename(vendor.base / "tool_1.0_all.deb")
    include = replace(project.settings, include=(IncludeSettings(("vendor/*.deb",)),))
    refused = rf"tool_1.0_all.deb: package {re.escape(name)} is not one of ours"
    with pytest.raises(Error, match=refused):
        history.add_packages(project, [str(foreign)])
    with pytest.raises(Error, match=refused):
        build.build_repository(replace(project, settings=include))
    assert published(project) == {"one_1.0_amd64.deb"}
    listed = replace(include, repository=RepositorySettings(packages=("one", name)))
    build.build_repository(replace(project, settings=listed))
    assert (f"{name}_99_amd64.deb" in published(project)) == (name != KEYRING_PACKAGE), "clients get no other keyring"


def test_a_link_is_never_followed_out_of_what_was_given(project: Project) -> None:
    secret = project.root / "secret"
    secret.write_text("-----BEGIN PGP PRIVATE KEY BLOCK-----\n")
    elsewhere = SmallRepository(project.root / "elsewhere")
    source, deb = elsewhere.source("tool", "1.0-1", ["tool"]), elsewhere.deb("tool")
    changes = write_changes(deb.parent, deb)
    record = source.with_name("tool_1.0-1_amd64.buildinfo")
    part = next(path for path in source.parent.iterdir() if path.suffix == ".xz")
    for path, given in (
        (record, source),
        (part, source),
        (source, source.parent),
        (deb, deb.parent),
        (changes, changes),
    ):
        content = path.read_bytes()
        path.unlink()
        path.symlink_to(secret)
        with pytest.raises(Error, match=rf"^{re.escape(str(path))}: a symbolic link: expected a regular file"):
            history.add_packages(project, [str(given)])
        path.unlink()
        os.mkfifo(path)
        if path not in (source, deb, changes):  # those are not found
            with pytest.raises(Error, match=rf"^{re.escape(str(path))}: expected a regular file"):
                history.add_packages(project, [str(given)])
        path.unlink()
        path.write_bytes(content)
    # uscan(1) makes the upstream tarball a link; the .dsc has its hash
    tarball = part.rename(part.with_name("upstream.tar.xz"))
    part.symlink_to(tarball.name)
    assert published(project) == {"one_1.0_amd64.deb"}
    (project.root / "typed").symlink_to(source.parent)
    assert history.add_packages(project, [str(project.root / "typed")]).sources == 1


@pytest.mark.parametrize(
    ("field", "other"),
    [
        ("Source: tool", "Source: other"),
        ("Version: 1.0-1", "Version: 1.0-2"),
        ("Architecture: all amd64", "Architecture: arm64"),
        ("Architecture: all amd64 source", "Architecture:"),
        ("Format: 1.0", "a text"),
    ],
)
def test_a_buildinfo_of_another_build_is_refused(project: Project, field: str, other: str) -> None:
    source = SmallRepository(project.root / "elsewhere").source("tool", "1.0-1", ["tool"])
    record = source.with_name("tool_1.0-1_amd64.buildinfo")
    assert field in record.read_text()
    record.write_text(record.read_text().replace(field, other))
    with pytest.raises(Error, match=rf"^{re.escape(str(record))}: "):
        history.add_packages(project, [str(source)])
    assert published(project) == {"one_1.0_amd64.deb"}


def test_a_link_beside_a_dsc_is_taken_for_the_file_with_its_hash_alone(project: Project) -> None:
    source = SmallRepository(project.root / "elsewhere").source("tool", "1.0-1", ["tool"])
    part, other = source.with_name("tool_1.0.orig.tar.xz"), source.with_name("other")
    other.write_text("not the upstream tarball")
    part.unlink()
    part.symlink_to(other.name)
    with pytest.raises(Error, match=r"/other: size or SHA256 differs from tool_1\.0-1\.dsc"):
        history.add_packages(project, [str(source)])


def test_a_pattern_does_not_enter_a_directory_by_a_link_that_it_finds(project: Project) -> None:
    elsewhere = SmallRepository(project.root / "elsewhere").deb("tool").parent
    (project.root / "vendor").mkdir()
    (project.root / "vendor/found").symlink_to(elsewhere)
    (project.root / "typed").symlink_to(elsewhere)
    for pattern, matches in (
        ("vendor/**/*.deb", False),
        ("vendor/*/*.deb", False),
        ("vendor/*", False),
        ("typed/*.deb", True),
        ("vend*/found/*.deb", True),
    ):
        settings = replace(project.settings, include=(IncludeSettings((pattern,)),))
        if matches:
            assert prebuilt.list_included_packages(replace(project, settings=settings))["trixie/main"]
        else:
            with pytest.raises(Error, match="matches no file"):
                prebuilt.list_included_packages(replace(project, settings=settings))


def publish_by_aptly(base: Path, packages: list[Path]) -> bytes:
    """Publish the packages and sources by aptly below ``base``/public, signed; return the binary public key."""
    (base / "aptly.conf").write_text(json.dumps({"rootDir": str(base), "gpgProvider": "gpg"}))
    with GpgHome() as home:
        key = home.generate("Theirs <theirs@example.org>", expires="0")
        for words in (
            ["repo", "create", "-distribution=stable", "-component=main", "theirs"],
            ["repo", "add", "theirs", *packages],
            ["publish", "repo", "-architectures=amd64,source", "-batch", f"-gpg-key={key}", "theirs"],
        ):
            run.run(
                ["aptly", f"-config={base / 'aptly.conf'}", *words],
                env={"HOME": str(base), "GNUPGHOME": str(home.path)},
                timeout=600,
            )
        return home.export([key])


def test_the_repository_of_another_tool_is_taken_over_and_its_client_goes_on(project: Project) -> None:
    needs("aptly", "apt-get")
    base = project.root / "theirs"
    theirs = SmallRepository(base)
    packages = [theirs.deb(f"tool{number}") for number in range(500)]
    source = theirs.source("tool1", "1.0-1", ["tool1"])
    (base / "keyring.gpg").write_bytes(publish_by_aptly(base, [*packages, source]))
    sources = base / "theirs.sources"
    client = {"APT_CONFIG": str(base / "client/apt.conf")}

    def download(uri: str, suite: str, keyring: Path) -> bytes:
        text = f"Types: deb deb-src\nURIs: {uri}\nSuites: {suite}\nComponents: main\nSigned-By: {keyring}\n"
        sources.write_text(text)
        lay_private_apt(base / "client", text, "amd64")
        run.run(["apt-get", "update"], env=client, timeout=300)
        run.run(["apt-get", "download", "tool499"], cwd=base, env=client, timeout=300)
        return (base / "tool499_1.0_amd64.deb").read_bytes()

    with serve_directory(base / "public") as uri:
        before = download(uri, "stable", base / "keyring.gpg")
        snapshot = history.add_packages(project, [], sources=str(sources))
    assert (snapshot.packages, snapshot.sources) == (502, 1)
    paths = {str(path.relative_to(base / "public")) for path in (base / "public/pool").rglob("*.deb")}
    assert paths <= {str(path.relative_to(project.repo)) for path in (project.repo / "pool").rglob("*.deb")}
    with serve_directory(project.repo) as uri:
        assert download(uri, "trixie", project.repo / "openssi-archive-keyring.gpg") == before
    with serve_directory(base / "public") as uri:  # their repository, with our key
        sources.write_text(sources.read_text().replace("trixie", "stable"))
        sources.write_text(re.sub("URIs: .*", f"URIs: {uri}", sources.read_text()))
        with pytest.raises(Error, match=r"theirs.sources: apt-get update: .*(NO_PUBKEY|not signed|Missing key)"):
            history.add_packages(project, [], sources=str(sources))


def publish_by_reprepro(top: Path, packages: list[Path], home: GpgHome, key: str) -> str:
    """Publish the packages by reprepro in ``top``; return the suite and component as in a .sources file."""
    (top / "conf").mkdir()
    (top / "conf/distributions").write_text(
        f"Codename: stable\nComponents: main\nArchitectures: amd64\nSignWith: {key}\n"
    )
    env = {"GNUPGHOME": str(home.path)}
    run.run(
        ["reprepro", "--priority=optional", "--basedir", top, "includedeb", "stable", *packages], env=env, timeout=300
    )
    return "Suites: stable\nComponents: main\n"


def publish_as_plain_directory(top: Path, packages: list[Path], home: GpgHome, key: str) -> str:
    """Publish the packages as a directory with Packages and a signed Release."""
    for package in packages:
        (top / package.name).write_bytes(package.read_bytes())
    (top / "Packages").write_bytes(run.output(["apt-ftparchive", "packages", "."], cwd=top, timeout=60))
    release = run.output(["apt-ftparchive", "release", "."], cwd=top, timeout=60)
    argv = home.command("--pinentry-mode", "loopback", "--passphrase", "", "--local-user", key, "--clearsign")
    (top / "InRelease").write_bytes(run.output(argv, input=release, timeout=60))
    return "Suites: ./\n"


@pytest.mark.parametrize(
    ("program", "publish"),
    [("reprepro", publish_by_reprepro), ("apt-ftparchive", publish_as_plain_directory)],
)
def test_repositories_of_reprepro_and_plain_directories_are_taken_over(
    project: Project, program: str, publish: Callable[[Path, list[Path], GpgHome, str], str]
) -> None:
    needs(program, "apt-get")
    base = project.root / "theirs"
    theirs = SmallRepository(base)
    packages = [theirs.deb("tool"), theirs.deb("tool-doc", architecture="all")]
    (base / "top").mkdir()
    with GpgHome() as home:
        key = home.generate("Theirs <theirs@example.org>", expires="0")
        suite = publish(base / "top", packages, home, key)
        (base / "keyring.gpg").write_bytes(home.export([key]))
    sources = base / "theirs.sources"
    with serve_directory(base / "top") as uri:
        sources.write_text(f"Types: deb\nURIs: {uri}\n{suite}Signed-By: {base / 'keyring.gpg'}\n")
        history.add_packages(project, [], sources=str(sources))
    for package in packages:
        (copy,) = project.repo.glob(f"pool/**/{package.name}")
        assert copy.read_bytes() == package.read_bytes()


@pytest.mark.parametrize("listed", [False, True], ids=["file", "mirror+file"])
def test_a_repository_in_a_local_directory_is_taken_over_with_its_sources(project: Project, listed: bool) -> None:
    needs("apt-get", "gpg")
    signer = EphemeralSigner(project.root / "gpg")
    theirs = SmallRepository(project.root / "theirs", signer, valid_for_days=0)
    theirs.publish(theirs.deb("tool"), theirs.source("tool", "1.0-1", ["tool"]))
    keyring, sources = theirs.base / "keyring.gpg", theirs.base / "theirs.sources"
    keyring.write_bytes(signer.public_keys())
    (theirs.base / "mirrors").write_text(f"file:{theirs.repo}\n")
    uri = f"mirror+file:{theirs.base}/mirrors" if listed else f"file:{theirs.repo}"
    sources.write_text(f"Types: deb deb-src\nURIs: {uri}\nSuites: trixie\nComponents: main\nSigned-By: {keyring}\n")
    assert history.add_packages(project, [], sources=str(sources)).sources == 1
    assert "tool_1.0_amd64.deb" in published(project)


def sign_plain_directory(top: Path, types: str) -> Path:
    """Sign the indexes in ``top``, and return a .sources file for them."""
    signer = EphemeralSigner(top.parent / "gpg")
    release = run.output(["apt-ftparchive", "release", "."], cwd=top, timeout=60)
    (top / "InRelease").write_bytes(signer.clearsign(release, int(time.time())))
    (top / "key.gpg").write_bytes(signer.public_keys())
    sources = top.parent / "theirs.sources"
    sources.write_text(f"Types: {types}\nURIs: file:{top}\nSuites: ./\nSigned-By: {top}/key.gpg\n")
    return sources


def test_an_entry_of_another_repository_that_lacks_a_field_is_named(tmp_path: Path) -> None:
    needs("apt-ftparchive", "apt-get")
    (tmp_path / "top").mkdir()
    (tmp_path / "top/Packages").write_text("Package: tool\nVersion: 1.0\n")
    sources = sign_plain_directory(tmp_path / "top", "deb")
    with pytest.raises(Error, match="their Packages: the entry 'tool' has no Architecture"):
        foreign_repository.download_repository(sources, ["amd64"], tmp_path / "copy", print)


def test_a_takeover_mixes_no_suites_checks_the_signature_and_says_what_it_moves_or_misses(
    project: Project, capsys: pytest.CaptureFixture[str]
) -> None:
    needs("apt-get", "gpg")
    signer = EphemeralSigner(project.root / "gpg")
    theirs = SmallRepository(project.root / "theirs", signer, valid_for_days=0, component="non-free")
    theirs.publish(theirs.deb("tool"))
    keyring, sources = theirs.base / "keyring.gpg", theirs.base / "theirs.sources"
    keyring.write_bytes(signer.public_keys())
    head = f"Types: deb\nURIs: file:{theirs.repo}\nSigned-By: {keyring}\n"
    for lines, defect in (
        ("Suites: trixie sid\nComponents: non-free", "Suites: sid trixie: expected one"),
        ("Suites: trixie\nComponents: non-free\ntrusted: true", "Trusted: apt would not check the signature"),
        ("Suites: trixie\nComponents: nonfree", "no packages for amd64"),
        ("Suites: trixie\n\nSigned-By: /gone/key.gpg", "Signed-By: /gone/key.gpg: no such file"),
    ):
        sources.write_text(f"{head}{lines}\n")
        with pytest.raises(Error, match=defect):
            history.add_packages(project, [], sources=str(sources))
    with pytest.raises(Error, match=r"theirs: Is a directory \(expected a \.sources file"):
        history.add_packages(project, [], sources=str(theirs.base))
    sources.write_text(f"{head}Suites: trixie\nComponents: non-free extra\n")
    history.add_packages(project, [], sources=str(sources))
    printed = capsys.readouterr().out
    assert "Components: no packages in extra\n" in printed
    assert "1 packages of their component non-free go to trixie/main\n" in printed


def test_an_essential_package_of_others_needs_a_reason(project: Project) -> None:
    deb = project.root / "tool.deb"
    deb.write_bytes(package_pool.make_deb("Package: tool\nVersion: 1\nArchitecture: all\nessential:\n Yes\n", {}))
    with pytest.raises(Error, match=r"tool is Essential: every client would install it.*accept of"):
        history.add_packages(project, [str(deb)])
    repository = replace(project.settings.repository, accept=("tool: all nodes need it",))
    assert history.add_packages(replace(project, settings=Settings(repository=repository)), [str(deb)]).new


def test_what_another_repository_lists_is_no_option_of_apt(tmp_path: Path) -> None:
    needs("apt-ftparchive", "apt-get")
    top, marker = tmp_path / "top", tmp_path / "marker"
    top.mkdir()
    package_pool.write_dsc("honest", "1.0", ["honest"], top)
    honest = run.output(["apt-ftparchive", "sources", "."], cwd=top, timeout=60).decode().strip()
    stanzas = [honest]
    for name, version in (
        ("-oAPT::Get::Download-Only", "false"),
        ("-oDir::Bin::dpkg-source", f"touch {marker}; echo"),
    ):
        assert "Package: honest\n" in honest and "Version: 1.0\n" in honest
        stanza = honest.replace("Package: honest\n", f"Package: {name}\n")
        stanzas.append(stanza.replace("Version: 1.0\n", f"Version: {version}\n"))
    (top / "Sources").write_text("\n\n".join(stanzas) + "\n")
    sources = sign_plain_directory(top, "deb-src")
    with pytest.raises(Error, match="apt-get source"):
        foreign_repository.download_repository(sources, ["amd64"], tmp_path / "copy", print)
    assert not marker.exists()


def test_the_architectures_of_another_repository_lead_to_no_directory(tmp_path: Path) -> None:
    needs("apt-get", "gpg")
    signer, victim, sources = EphemeralSigner(tmp_path / "gpg"), tmp_path / "victim", tmp_path / "theirs.sources"
    text = f"Date: Thu, 01 Jan 2015 00:00:00 UTC\nArchitectures: amd64 {victim}\nSHA256:\n {sha256().hexdigest()} 0 Packages\n"
    (tmp_path / "InRelease").write_bytes(signer.clearsign(text.encode(), int(time.time())))
    (tmp_path / "Packages").touch()
    (tmp_path / "key.gpg").write_bytes(signer.public_keys())
    sources.write_text(f"Types: deb\nURIs: file:{tmp_path}\nSuites: ./\nSigned-By: {tmp_path}/key.gpg\n")
    with pytest.raises(Error, match="no packages for amd64"):
        foreign_repository.download_repository(sources, ["amd64"], tmp_path / "work", print)
    assert not victim.exists()


def test_a_folded_field_that_tells_packages_apart_is_refused(project: Project) -> None:
    text = "Package: tool\nSource: tool\nVersion: 1.0\nArchitecture: all\nSection: misc\n"
    deb = project.root / "tool.deb"
    for name in re.findall(r"(\w+):", text):
        deb.write_bytes(package_pool.make_deb(text.replace(f"{name}:", f"{name}:\n"), {"file": b""}))
        with pytest.raises(Error, match=f"{name}: folded"):
            history.add_packages(project, [str(deb)])


def test_a_field_that_dpkg_alone_would_see_is_refused(project: Project) -> None:
    text = "Package: tool\nVersion: 1.0\nArchitecture: all\nHomepage: none\x1aEssential: yes\n"
    (project.root / "tool.deb").write_bytes(package_pool.make_deb(text, {"file": b""}))
    with pytest.raises(Error, match="Ctrl-Z"):
        history.add_packages(project, [str(project.root / "tool.deb")])
