"""The repository as its clients have it: over http, by apt 2.6 and 3.0, with Debian beside it."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from support.cluster.package_chroot import small_base
from support.repository.gpg_signer import EphemeralSigner
from support.toolchain.checkout import clone
from support.tools import exhaustive_except, needs

from openssi.core import files
from openssi.core.errors import Error
from openssi_build import build, client_files, settings
from openssi_build.bench import package_pool
from openssi_build.lab import guide
from openssi_build.project import Project
from openssi_build.repository import web_page
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.snapshots import snapshot_numbers
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.signing import signers
from openssi_build.tasks import decorator
from openssi_build.tasks.program import InvProgram
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import earlier_snapshots, loopback_web, published_tree, verifier
from openssi_build.verify.apt_clients import AptClient

pytestmark = pytest.mark.integration
ANY_NAME = settings.RepositorySettings(packages=("*",))


def keyring(repo: Path) -> bytes:
    return (repo / Path(client_files.KEYRING).name).read_bytes()


@pytest.fixture(scope="module")
def uri(built_repo: Path) -> Iterator[str]:
    with loopback_web.serve_directory(built_repo) as uri:
        yield uri


@pytest.fixture(scope="module")
def preferences(project: Project) -> str:
    return client_files.render_preferences(project.settings.repository)


@pytest.fixture(scope="module")
def debian(built_repo: Path, uri: str, preferences: str, cache: Path) -> Iterator[AptClient]:
    """A trixie that has Debian's procps, and the repository as a source."""
    with chroot.Chroot(small_base(cache)) as session:
        client = AptClient(session)
        client.use(uri, "trixie", keyring(built_repo), preferences=preferences)
        yield client


@pytest.fixture(scope="module", params=exhaustive_except(["bookworm", "trixie"], "trixie"))
def alone(request: pytest.FixtureRequest, cache: Path) -> Iterator[AptClient]:
    """A machine of each suite that has no source but the one of the test."""
    needs("mmdebstrap")
    with chroot.Chroot(make_chroot_base(cache, request.param)) as session:
        yield AptClient(session, debian=False)


def test_the_pin_downgrades_procps_and_without_it_debians_comes_back(debian: AptClient, uri: str) -> None:
    before = debian.installed("procps")
    assert before
    assert "openssi" not in before
    updated = debian.update()
    assert (updated.code, updated.complaints) == (0, [])
    policy = debian.policy("procps")
    assert "~openssi" in policy.candidate
    assert policy.priorities == {uri: 1001}
    down = debian.apt("dist-upgrade", "--yes", "--allow-downgrades", "--no-install-recommends")
    assert debian.installed("procps") == policy.candidate, down.text
    assert "DOWNGRADED" in down.text
    code, out, err = debian.chroot.status(["ps", "--node", "all"])
    assert (code, out) == (1, b"")
    assert b"this machine is not a node" in err
    (debian.chroot.path / "etc/apt/preferences.d/repository.pref").unlink()
    assert "~openssi" not in debian.policy("procps").candidate
    up = debian.apt("dist-upgrade", "--yes", "--no-install-recommends")
    assert debian.installed("procps") == debian.policy("procps").candidate, up.text
    assert "~openssi" not in debian.installed("procps")


def test_sources_come_by_deb_src(debian: AptClient, built_repo: Path) -> None:
    debian.update()
    for name in ("openssi", "procps"):
        (published,) = built_repo.glob(f"pool/**/{name}_*.dsc")
        _, version = published.stem.split("_")
        listed = debian.apt("showsrc", name, program="apt-cache").text
        (full,) = {
            line.split()[1]
            for line in listed.splitlines()
            if line.startswith("Version:") and line.split()[1].rpartition(":")[2] == version
        }
        debian.chroot.run(["sh", "-c", "rm -rf /srv/source; mkdir -p /srv/source"])
        argv = ["apt-get", "source", "--download-only", f"{name}={full}"]
        debian.chroot.run(["sh", "-c", 'cd /srv/source && exec "$@"', "sh", *argv], network=True, timeout=600)
        fetched = {path.name: path.read_bytes() for path in (debian.chroot.path / "srv/source").iterdir()}
        assert fetched[published.name] == published.read_bytes()
        assert {".dsc", ".xz", ".buildinfo"} == {Path(file).suffix for file in fetched}


def test_the_line_deb_uri_dot_works(alone: AptClient, built_repo: Path, uri: str, preferences: str) -> None:
    alone.use(uri, "trixie", keyring(built_repo), preferences=preferences)
    (alone.chroot.path / "etc/apt/sources.list.d/openssi.sources").unlink()
    line = "etc/apt/sources.list.d/flat.list"
    alone.write(line, f"deb [signed-by=/etc/apt/keyrings/repository.gpg] {uri} ./\n")
    try:
        updated = alone.update()
        assert updated.code == 0, updated.text
        assert not [complaint for complaint in updated.complaints if "modernize" not in complaint]
        assert 1001 in alone.policy("openssi-archive-keyring").priorities.values()
        # The old guide's form of the pin does it too.
        host = uri.removeprefix("http://").partition(":")[0]
        alone.write("etc/apt/preferences.d/repository.pref", f'Package: *\nPin: origin "{host}"\nPin-Priority: 1001\n')
        assert 1001 in alone.policy("openssi-archive-keyring").priorities.values()
        assert alone.apt("install", "--yes", "openssi-archive-keyring").code == 0
        assert (alone.chroot.path / client_files.KEYRING.lstrip("/")).read_bytes() == keyring(built_repo)
        assert alone.apt("purge", "--yes", "openssi-archive-keyring").code == 0
    finally:
        (alone.chroot.path / line).unlink()


def package(directory: Path, name: str, version: str, architecture: str = "amd64") -> Path:
    path = directory / f"{name}_{version}_{architecture}.deb"
    control = (
        f"Package: {name}\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: A <a@example.org>\n"
        f"Description: {name}\n of which much\n can be said\n"
    )
    path.write_bytes(package_pool.make_deb(control, {f"usr/share/{name}/data": version.encode()}, ".gz"))
    return path


@pytest.mark.parametrize("form", exhaustive_except(["xz", "gz", "zst"], "xz"))
def test_both_apts_read_every_form_that_we_write(form: str, alone: AptClient, tmp_path: Path) -> None:
    needs("gpg")
    signer = EphemeralSigner(tmp_path / "gpg")
    rules = settings.RepositorySettings(compress=(form,), packages=("*",))
    repo, cache = tmp_path / "repo", tmp_path / "cache"
    # Enough packages for an index of several blocks.
    packages = [package(tmp_path, f"package-{hashlib.sha256(b'%d' % n).hexdigest()}", "1.0") for n in range(1200)]
    packages += [package(tmp_path, "everywhere", "1.0", "all")]
    RepositoryWriter(repo, rules, cache, signer).publish(packages[:-1])
    RepositoryWriter(repo, rules, cache, signer).publish(packages)
    with loopback_web.serve_directory(repo) as uri:
        alone.use(uri, "trixie", signer.public_keys())
        updated = alone.update()
        assert (updated.code, updated.complaints) == (0, [])
        names = alone.apt("pkgnames", program="apt-cache").text.split()
        assert {path.name.partition("_")[0] for path in packages} <= set(names)
        assert " of which much" in alone.apt("show", "everywhere", program="apt-cache").text.splitlines()
        assert alone.apt("install", "--yes", "everywhere").code == 0
        alone.chroot.run(["dpkg", "--purge", "everywhere"])
    assert verifier.check_tree(published_tree.DirectoryTree(repo), "trixie", signer.public_keys()).faults == []


@dataclass(frozen=True)
class BadDays:
    """A repository whose key is rotated and then stolen, as docs/README.emergency.md has it; package one tells its states apart."""

    directory: Path  # of its states, each under the version of package one
    old: bytes  # the keyring of the first


@pytest.fixture(scope="module")
def bad_days(root: Path, cache: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BadDays]:
    needs("mmdebstrap", "gpg", "git")
    base = tmp_path_factory.mktemp("days")
    (base / "openssi").mkdir()
    (base / "openssi/chroots").symlink_to(cache / "chroots")  # what is built with keys of a moment is not to stay
    tree, site = clone(root, base / "tree"), base / "site"
    settings.edit_settings(tree, "repository", {"packages": ["one"]})
    with (tree / "openssi.toml").open("a") as stream:
        stream.write(f'[[publish]]\nname = "site"\nto = "{site}"\n')
    steps = guide.parse_steps((root / "docs/README.emergency.md").read_text())
    version = "1.0"

    def add_package(made: build.Build) -> str:
        made.packages.append(package(base, "one", version))
        return version

    usual = [step for step in build.STEPS if step.name == "publish"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(decorator, "ROOT", tree)
        patch.setattr(build, "STEPS", (build.BuildStep("one", "1 s", add_package), *usual))
        patch.setattr(verifier, "_check_dependencies", lambda *_: None)  # Debian's lists are not in this cache
        patch.setenv("XDG_CACHE_HOME", str(base))
        patch.delenv("OPENSSI_SIGNING_KEY", raising=False)

        def run_lines(lines: list[str]) -> None:
            for line in lines:
                program, *words = line.split()
                assert program == "./inv"
                InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(root), *words])

        def publish(number: str) -> None:
            nonlocal version
            version = number
            run_lines(["./inv build-repo", "./inv publish --to site"])

        def keep(state: str) -> None:
            shutil.copytree(site, base / "states" / state, symlinks=True)

        run_lines(["./inv keys make"])
        publish("1.0")
        keep("1.0")
        old = keyring(site)
        thief = settings.load_settings(tree).signing
        run_lines(["./inv keys rotate"])
        publish("2.0")
        publish("6.6")
        run_lines([*steps["step-package"], *steps["step-package-back"]])
        keep("2.0")
        # The thief has left nothing.
        (tree / "out/keys/gnupg").rename(tree / "out/stolen")
        shutil.rmtree(tree / "out/repo")
        run_lines(steps["step-key"])
        publish("3.0")
        run_lines(["./inv verify-repo --quick"])
        # Another checkout takes over what the standby key has signed, and nothing that the thief could have.
        shutil.rmtree(tree / "out/repo")
        run_lines(["./inv pull --from site"])
        assert len(snapshot_numbers(tree / "out/repo")) == 2
        for path in site.iterdir():
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
        run_lines(steps["step-server"])
        keep("3.0")
    assert steps.keys() - steps.taken == {"step-no-key"}  # after it no client follows: see test_publishing_pages.py
    with signers.open_signer(replace(thief, carry=(), home=Path("out/stolen")), tree) as signer:
        evil, rules = [package(base, "one", "9.9")], settings.load_settings(tree).repository
        RepositoryWriter(base / "states/9.9", rules, base, signer).publish(evil)
    for state, seconds in (("1.0", -120), ("2.0", -60), ("3.0", 0), ("9.9", 60)):
        for path in (base / "states" / state).rglob("InRelease"):
            os.utime(path, (time.time() + seconds,) * 2)  # by its date alone apt sees that it is another one
    yield BadDays(base / "states", old)


def test_clients_follow_while_keys_are_rotated_and_revoked(alone: AptClient, bad_days: BadDays, tmp_path: Path) -> None:
    def update(version: str) -> list[str]:
        files.replace_symlink(bad_days.directory / version, tmp_path / "site")
        return alone.update().complaints

    def installed() -> str:
        return alone.installed("openssi-archive-keyring")

    with loopback_web.serve_directory(tmp_path) as uri:
        alone.use(f"{uri}/site", "trixie", bad_days.old, deb_src=False)
        assert update("1.0") == []
        assert alone.apt("install", "--yes", "openssi-archive-keyring").code == 0
        first = installed()
        alone.use(f"{uri}/site", "trixie", b"", signed_by=client_files.KEYRING, deb_src=False)
        assert update("2.0") == []
        assert alone.policy("one").candidate == "2.0"  # not 6.6, which was withdrawn
        # This client has only the first keyring, as many will on the day. One update is all it needs, whatever it upgrades then.
        assert update("3.0") == []
        assert alone.policy("one").candidate == "3.0"

        def refuses_the_thief() -> bool:
            refused = any(line.startswith(("W:", "E:")) for line in update("9.9"))
            return refused and alone.policy("one").candidate == "3.0" and update("3.0") == []

        assert refuses_the_thief()
        assert alone.apt("upgrade", "--yes").code == 0
        assert installed() == f"{first}+k2"
        assert refuses_the_thief()
        assert alone.apt("purge", "--yes", "openssi-archive-keyring").code == 0


def test_verify_sees_everything_right_with_both_apts(
    project: Project, built_repo: Path, root: Path, cache: Path
) -> None:
    lines: list[str] = []
    keyring = built_repo / Path(client_files.KEYRING).name
    verifier.verify_repository(replace(project, say=lines.append), str(built_repo), keyring=keyring)
    text = "\n".join(lines)
    for apt in ("bookworm: apt 2.6", "trixie: apt 3.0"):
        for seen in (
            "updates without errors or warnings",
            "has priority 1001",
            "dist-upgrade took",
            "installed ",
            "works with the key",
        ):
            assert any(line.startswith(f"Debian {apt}") and seen in line for line in lines), text
    assert "amd64: all dependencies are in Debian trixie or in the repository" in lines


def test_verify_names_what_no_client_could_install(project: Project, root: Path, cache: Path, tmp_path: Path) -> None:
    signer = EphemeralSigner(tmp_path / "gpg")
    (tmp_path / "keyring.gpg").write_bytes(signer.public_keys())
    path = tmp_path / "needy_1.0_all.deb"
    control = (
        "Package: needy\nVersion: 1.0\nArchitecture: all\nMaintainer: A <a@example.org>\n"
        "Depends: bash (>= 5), no-such-package | nor-this, bash (>= 99)\nDescription: needy\n"
    )
    path.write_bytes(package_pool.make_deb(control, {"usr/share/needy/data": b"x"}))
    snapshot = RepositoryWriter(tmp_path / "repo", ANY_NAME, tmp_path, signer).publish([path])
    web_page.write_web_page(tmp_path / "repo", snapshot, project.settings.repository, signer)
    lines: list[str] = []
    with pytest.raises(Error, match=r"repo: 2 faults"):
        verifier.verify_repository(
            replace(project, say=lines.append),
            str(tmp_path / "repo"),
            keyring=tmp_path / "keyring.gpg",
            with_clients=False,
        )
    assert any("needy 1.0: Depends: no-such-package | nor-this" in line for line in lines)
    assert any("needy 1.0: Depends: bash (>= 99)" in line for line in lines)


@pytest.mark.exhaustive
def test_verify_sees_with_real_apt_that_the_pin_does_not_hold(
    project: Project, root: Path, cache: Path, tmp_path: Path
) -> None:
    needs("mmdebstrap")
    signer = EphemeralSigner(tmp_path / "gpg")
    (tmp_path / "keyring.gpg").write_bytes(signer.public_keys())
    other = settings.RepositorySettings(origin="Other", packages=("one",))
    new = [package(tmp_path, "one", "1.0", "all")]
    snapshot = RepositoryWriter(tmp_path / "repo", other, tmp_path, signer).publish(new)
    web_page.write_web_page(tmp_path / "repo", snapshot, project.settings.repository, signer)
    lines: list[str] = []
    with pytest.raises(Error, match="repo: 6 faults"):
        verifier.verify_repository(
            replace(project, say=lines.append), str(tmp_path / "repo"), keyring=tmp_path / "keyring.gpg"
        )
    faults = [line for line in lines if line.startswith("fault: ")]
    for suite in ("Debian bookworm: apt 2.6", "Debian trixie: apt 3.0"):
        first, second, _ = (line for line in faults if suite in line)
        assert "the repository has priority 500, expected 1001" in first
        assert "dist-upgrade: one 1.0+planted1 became 1.0+planted1, expected 1.0" in second


@pytest.mark.parametrize(
    ("gone", "fault"),
    [
        ("pool/main/o/one/one_1.0_amd64.deb", "gone, but the Release of snapshot 1 names it"),
        ("by-hash/SHA256/*", "gone, but the Release of snapshot 1 names it"),
        ("snapshots/1/Packages.xz", "snapshots/1/Packages.xz: gone"),
    ],
)
def test_verify_misses_what_a_client_may_still_ask_for(gone: str, fault: str, tmp_path: Path) -> None:
    rules = settings.RepositorySettings(keep=1, packages=("one",))
    signer = EphemeralSigner(tmp_path / "gpg")
    keyring = signer.public_keys()
    for version in ("1.0", "2.0"):
        new = [package(tmp_path, "one", version)]
        RepositoryWriter(tmp_path / "repo", rules, tmp_path, signer).publish(new)
    top = tmp_path / "repo"
    tree = published_tree.open_tree(str(top))
    assert earlier_snapshots.list_published_snapshots(tree) == [1, 2]
    assert earlier_snapshots.find_snapshot_faults(tree, [1, 2], keyring) == []
    now = {path.resolve() for path in top.glob("*.xz")}
    inodes = {path.stat().st_ino for path in now}
    doomed = [path for path in top.glob(gone) if path.stat().st_ino not in inodes]
    assert doomed
    for path in doomed:
        path.unlink()
    assert any(fault in line for line in earlier_snapshots.find_snapshot_faults(tree, [1, 2], keyring)), (
        earlier_snapshots.find_snapshot_faults(tree, [1, 2], keyring)
    )
    # No client uses an expired Release.
    assert earlier_snapshots.find_snapshot_faults(tree, [1, 2], keyring, now=time.time() + 40 * 86400) == []


@pytest.mark.parametrize(
    ("record", "fault"),
    [(None, "snapshots/1/snapshot.json: gone"), (b"{}", "snapshots/1/snapshot.json: its hash is not the one")],
)
def test_verify_names_a_snapshot_whose_record_is_not_to_be_read(
    record: bytes | None, fault: str, tmp_path: Path
) -> None:
    new = [package(tmp_path, "one", "1.0")]
    signer = EphemeralSigner(tmp_path / "gpg")
    rules = settings.RepositorySettings(packages=("one",))
    RepositoryWriter(tmp_path / "repo", rules, tmp_path, signer).publish(new)
    path = tmp_path / "repo/snapshots/1/snapshot.json"
    path.unlink()
    if record is not None:
        path.write_bytes(record)
    [line] = earlier_snapshots.find_snapshot_faults(
        published_tree.open_tree(str(tmp_path / "repo")), [1], signer.public_keys()
    )
    assert line.startswith(fault)


def test_verify_asks_a_url_for_what_earlier_snapshots_name(
    project: Project, root: Path, cache: Path, tmp_path: Path
) -> None:
    signer = EphemeralSigner(tmp_path / "gpg")
    (tmp_path / "keyring.gpg").write_bytes(signer.public_keys())
    read = project.settings
    one_version = replace(read, repository=replace(ANY_NAME, keep=1))
    repo = tmp_path / "repo"

    def publish(version: str) -> Snapshot:
        new = [package(tmp_path, "one", version)]
        return RepositoryWriter(repo, one_version.repository, tmp_path, signer).publish(new)

    def said(uri: str) -> list[str]:
        lines: list[str] = []
        with contextlib.suppress(Error):
            recording = replace(project, settings=one_version, say=lines.append)
            verifier.verify_repository(recording, uri, keyring=tmp_path / "keyring.gpg", with_clients=False)
        return lines

    publish("1.0")
    newest = publish("2.0")
    with loopback_web.serve_directory(repo) as uri:
        assert "earlier snapshots: not checked: no snapshots.json, which inv build-repo writes" in said(uri)
        web_page.write_web_page(repo, newest, one_version.repository, signer)
        assert "snapshots 1 to 2: all files that clients may still request are there" in said(uri)
        old = repo / "pool/main/o/one/one_1.0_amd64.deb"
        old.write_bytes(old.read_bytes()[:-1] + b"?")
        [fault] = [line for line in said(uri) if line.startswith("fault: ")]
        assert re.fullmatch(
            rf"fault: {old.relative_to(repo)}: hash \S+… instead of .*, but the Release of snapshot 1 names it", fault
        )
        old.unlink()
        assert f"fault: {old.relative_to(repo)}: gone, but the Release of snapshot 1 names it" in said(uri)
    # A file that both trees and both snapshots name is reported once.
    new = repo / "pool/main/o/one/one_2.0_amd64.deb"
    new.write_bytes(b"?")
    assert len([line for line in said(str(repo)) if line.startswith(f"fault: {new.relative_to(repo)}: ")]) == 1
    # And so is an older state of the whole, rightly signed.
    shutil.rmtree(repo / "dists")
    shutil.copytree(repo / "snapshots/1/dists", repo / "dists")
    assert "fault: dists/trixie/InRelease: not that of snapshot 2, the newest" in said(str(repo))


def test_verify_reads_a_url_and_finds_a_key_that_did_not_sign(root: Path, cache: Path, tmp_path: Path) -> None:
    signer = EphemeralSigner(tmp_path / "gpg")
    new = [package(tmp_path, "one", "1.0")]
    RepositoryWriter(tmp_path / "repo", ANY_NAME, tmp_path, signer).publish(new)
    with loopback_web.serve_directory(tmp_path / "repo") as uri:
        assert verifier.check_tree(published_tree.open_tree(uri), "trixie", signer.public_keys()).faults == []
        other = EphemeralSigner(tmp_path / "other").public_keys()
        faults = verifier.check_tree(published_tree.open_tree(uri), "trixie", other).faults
    assert "dists/trixie/InRelease: gpgv: signed by a key that is not in the keyring" in faults
    with pytest.raises(Error, match=r"dists/trixie/InRelease: .*refused"):
        verifier.check_tree(published_tree.open_tree(uri), "trixie", other)
