"""`inv build-repo --unsigned` and `inv sign`: the builder needs no key, and the signer signs nothing that it has not checked."""

from __future__ import annotations

import json
import lzma
import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.publishing import SignedRepository, web_server
from support.repository.repositories import SmallRepository
from support.toolchain import workflows
from support.toolchain.checkout import clone
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build import build, unsigned
from openssi_build.project import Project
from openssi_build.repository import freshness, retired, snapshot_records, snapshots, web_page, writer
from openssi_build.repository.formats import release
from openssi_build.repository.formats.release import ListedFile
from openssi_build.repository.index import indexes
from openssi_build.settings import RepositorySettings, Settings, SigningSettings, SuiteSettings
from openssi_build.signing import gpg, signers
from openssi_build.signing.signed_text import open_signed_text
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import published_tree, verifier

pytestmark = pytest.mark.integration
SIGNING = SigningSettings(keyring=Path("keyring.gpg"))
SETTINGS = Settings(RepositorySettings(packages=("one", "two")), SIGNING)
NEWEST = "out/unsigned/snapshots/2"
OTHER = "its hash is not the one that its Release names"
IMAGES = "out/unsigned/dists/trixie/main/netboot-amd64/v2/images"


def build_unsigned(root: Path, site: SmallRepository) -> None:
    """Build the next snapshot as `inv build-repo --unsigned` does, of one more package and boot images."""
    site.repo = unsigned.copy_repository(root)
    with signers.open_public_signer(SETTINGS.signing, root) as site.signer:
        snapshot = site.publish(site.deb("two"), images=[site.images("v2")])
        web_page.write_web_page(site.repo, snapshot, site.settings, site.signer)
    unsigned.write_sums(root)


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, str]:
    """A checkout with a signed snapshot in out/repo and the next one, unsigned; and the secret key."""
    needs("gpg", "gpgv")
    root = tmp_path_factory.mktemp("checkout")
    site = SignedRepository(root / "out")
    site.add("one", "1.0")
    site.keyring.rename(root / "keyring.gpg")
    secret = run.output(["gpg", "--homedir", root / "out/gpg", "--batch", "--armor", "--export-secret-keys"])
    build_unsigned(root, site)
    return root, secret.decode()


@pytest.fixture
def checkout(built: tuple[Path, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy of that checkout, where the secret key is in the environment."""
    root, secret = built
    for name in ("out/repo", "out/unsigned"):
        shutil.copytree(root / name, tmp_path / name, symlinks=True)
    shutil.copy(root / "keyring.gpg", tmp_path)
    shutil.copy(root / unsigned.LIST, tmp_path / "second.sums")
    (tmp_path / "debian").mkdir()
    (tmp_path / "debian/control").write_text("Source: ours\n")
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret)
    return tmp_path


def sign(root: Path) -> str:
    lines: list[str] = []
    unsigned.sign_repository(root, SETTINGS, lines.append, second=root / "second.sums")
    (line,) = lines
    return line.removeprefix(f"{root}/out/repo: ")


def test_the_signer_completes_what_was_built_without_the_key(checkout: Path) -> None:
    keyring = (checkout / "keyring.gpg").read_bytes()
    public = published_tree.DirectoryTree(checkout / "out/unsigned")
    assert verifier.check_tree(public, "trixie", keyring).faults, "it must not pass for signed"
    before = (checkout / "out/repo/dists/trixie/InRelease").stat().st_mtime
    assert sign(checkout) == "snapshot 2, signed"
    repo = checkout / "out/repo"
    assert verifier.check_tree(published_tree.DirectoryTree(repo), "trixie", keyring).faults == []
    assert [path for path in repo.rglob("*") if path.is_file() and signers.UNSIGNED in path.read_bytes()] == []
    assert int((repo / "dists/trixie/InRelease").stat().st_mtime) > int(before), "clients ask by date"
    assert not (checkout / "out/unsigned").exists()
    with pytest.raises(Error, match=r"out/unsigned: nothing to sign \(inv build-repo --unsigned\)"):
        sign(checkout)


def test_a_signer_that_was_interrupted_is_carried_on(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as context:
        context.setattr(snapshots, "install_snapshot", lambda *_: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            sign(checkout)
    assert sign(checkout) == "snapshot 2, signed"
    keyring = (checkout / "keyring.gpg").read_bytes()
    repo = published_tree.DirectoryTree(checkout / "out/repo")
    assert verifier.check_tree(repo, "trixie", keyring).faults == []


def append(path: str, text: str = "\n", *, known: bool = True) -> Callable[[Path], None]:
    """Return a change of one file of the builder's, which the second builder made too if ``known``."""

    def change(root: Path) -> None:
        content = (root / path).read_bytes()
        (root / path).unlink()
        (root / path).write_bytes(content + text.encode())
        if known:
            unsigned.write_sums(root)
            shutil.copy(root / unsigned.LIST, root / "second.sums")

    return change


def link(root: Path) -> None:
    (root / "out/unsigned/pool/more").symlink_to("/etc")


def hidden_file(root: Path) -> None:
    (root / "out/unsigned/pool/.incoming").touch()


def foreign_file(root: Path) -> None:
    (root / "out/unsigned/pool/more.deb").touch()
    append("out/unsigned/pool/more.deb")(root)


def earlier_snapshot(root: Path) -> None:
    shutil.rmtree(root / "out/repo")  # the signer of CI has none
    append("out/unsigned/snapshots/1/InRelease")(root)


def another_publish(root: Path) -> None:
    append("out/repo/dists/trixie/InRelease")(root)


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (append("out/unsigned/openssi.pref", known=False), "out/unsigned: openssi.pref: two builds differ in it"),
        (append("out/unsigned/pool/main/t/two/two_1.0_amd64.deb"), "two_1.0_amd64.deb: has "),
        (append(f"{NEWEST}/Packages.xz"), "snapshots/2/Packages.xz: has "),
        (append(f"{NEWEST}/changes.json"), f"snapshots/2/changes.json: {OTHER}"),
        (append(f"{NEWEST}/snapshot.json"), f"snapshots/2/snapshot.json: {OTHER}"),
        (append(f"{IMAGES}/linux"), f"netboot-amd64/v2/images/linux: {OTHER}"),
        (earlier_snapshot, "out/unsigned: snapshots/1/InRelease: there is text after the signature"),
        (foreign_file, "out/unsigned: pool/more.deb: no signed Release names it"),
        (link, "out/unsigned/pool/more: a symbolic link: expected a file"),
        (hidden_file, "out/unsigned/pool/.incoming: a hidden file: it does not belong to a repository"),
        (another_publish, "out/repo: has changed since "),
    ],
)  # fmt: skip
def test_nothing_is_signed_that_is_not_as_it_should_be(
    checkout: Path, change: Callable[[Path], None], error: str
) -> None:
    change(checkout)
    with pytest.raises(Error) as caught:
        sign(checkout)
    assert error in str(caught.value)
    assert "\n" not in str(caught.value)
    for path in (f"{NEWEST}/InRelease", f"{NEWEST}/dists/trixie/Release.gpg", f"{IMAGES}/SHA256SUMS.gpg"):
        assert (checkout / path).read_bytes().endswith(signers.UNSIGNED)
    assert not (checkout / "out/repo/snapshots/2").exists()


def test_beside_a_snapshot_of_a_revoked_key_no_text_is_signed_that_the_release_does_not_list(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("gpg", "gpgv")
    site, new = SignedRepository(tmp_path / "out"), EphemeralSigner(tmp_path / "new")
    site.add("one", "1.0")
    site.signer.revoke()  # type: ignore[attr-defined]
    (tmp_path / "revoked.gpg").write_bytes(site.signer.public_keys())
    (tmp_path / "keyring.gpg").write_bytes(new.public_keys())
    (tmp_path / "debian").mkdir()
    (tmp_path / "debian/control").write_text("Source: ours\n")
    secret = run.output(["gpg", "--homedir", new.home, "--batch", "--armor", "--export-secret-keys"])
    monkeypatch.setenv("OPENSSI_SIGNING_KEY", secret.decode())
    build_unsigned(tmp_path, site)
    more = tmp_path / "out/unsigned/dists/trixie/main/netboot-amd64/more/images"
    more.mkdir(parents=True)
    (more / "SHA256SUMS").write_text("Origin: OpenSSI\n")  # a Release, or other boot images
    (more / "SHA256SUMS.gpg").write_bytes(signers.UNSIGNED)
    settings = replace(SETTINGS, signing=replace(SIGNING, revoked=("revoked.gpg",)))
    with pytest.raises(Error, match="netboot-amd64/more/images/SHA256SUMS: no signed Release names it"):
        unsigned.sign_repository(tmp_path, settings, print)
    shutil.rmtree(more.parent)
    unsigned.sign_repository(tmp_path, settings, print)


def test_a_package_whose_name_the_signer_does_not_know_is_not_signed(checkout: Path) -> None:
    narrow = Settings(RepositorySettings(packages=("one",)), SIGNING)
    with pytest.raises(Error, match="out/unsigned: package two is not one of ours"):
        unsigned.sign_repository(checkout, narrow, print, second=checkout / "second.sums")
    assert not (checkout / "out/repo/snapshots/2").exists()


def strangers_packages(repo: Path) -> None:
    shutil.rmtree(repo / "snapshots")
    path = repo / "dists/trixie/InRelease"
    path.write_bytes(path.read_bytes().replace(b"Label: OpenSSI", b"Label: Other"))


def strangers_kernel(repo: Path) -> None:
    (repo / "kernels").mkdir()
    (repo / "kernels/trixie-amd64.toml").write_text('version = "9"\n')


def strangers_file(repo: Path) -> None:
    shutil.copy(repo / "pool/main/o/one/one_1.0_amd64.deb", repo / "pool/main/o/one/one_9.0_amd64.deb")


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (None, None),
        (strangers_packages, "holds a repository without snapshots"),
        (strangers_kernel, "kernels/trixie-amd64.toml: no signed Release names it"),
        (strangers_file, "one_9.0_amd64.deb: no signed Release names it"),
    ],
)
def test_a_builder_without_the_key_builds_on_nothing_unsigned(
    checkout: Path,
    root: Path,
    monkeypatch: pytest.MonkeyPatch,
    change: Callable[[Path], None] | None,
    error: str | None,
) -> None:
    repo = checkout / "out/repo"
    newest = snapshots.read_newest_snapshot(repo)
    assert newest
    with signers.open_public_signer(SIGNING, checkout) as signer:
        web_page.write_web_page(repo, newest, SETTINGS.repository, signer)  # as inv pull does
    (checkout / "kernels").symlink_to(root / "kernels")
    monkeypatch.setattr(build, "run_steps", lambda *_: 1 / 0)  # the builds would begin
    if change:
        change(repo)
    with pytest.raises(Error if error else ZeroDivisionError, match=error):
        build.build_repository(Project(checkout, checkout / "cache", SETTINGS), without_key=True)


def add_stanza(text: bytes) -> bytes:
    return text + text.split(b"\n\n")[0].replace(b"Package: one", b"Package: bash") + b"\n\n"


def repeat_name(text: bytes) -> bytes:
    return text.replace(b"\nVersion:", b"\nPackage: bash\nVersion:", 1)  # apt takes the last one


def end_stanza(text: bytes) -> bytes:
    return text.replace(b"\nVersion:", b"\n\r\nPackage: bash\nVersion:", 1)  # for apt an empty line, too


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (add_stanza, "out/unsigned: package bash is not one of ours"),
        (repeat_name, "out/unsigned: control data: Package: the field is repeated"),
        (end_stanza, "out/unsigned: control data: not of the form"),
    ],
)
def test_an_index_that_only_clients_read_hides_no_package(
    checkout: Path, monkeypatch: pytest.MonkeyPatch, change: Callable[[bytes], bytes], error: str
) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), SETTINGS.repository
    honest, name = indexes.write_indexes, "dists/trixie/main/binary-amd64/Packages"

    def write_more(staging: Path, *rest: Any) -> dict[str, ListedFile]:
        """Write the indexes as the writer does, with a package more in the one that apt reads."""
        written, path = honest(staging, *rest), staging / f"{name}.xz"
        text = change(lzma.decompress(path.read_bytes()))
        path.unlink()
        path.write_bytes(lzma.compress(text))
        for suffix, content in (("", text), (".xz", path.read_bytes())):
            written[name + suffix] = ListedFile(len(content), sha256(content).hexdigest())
        return written

    monkeypatch.setattr(indexes, "write_indexes", write_more)
    monkeypatch.setattr(web_page, "render_pages", lambda *_: ())  # it refuses such an index
    build_unsigned(checkout, site)
    with pytest.raises(Error, match=error):
        unsigned.sign_repository(checkout, SETTINGS, print)


@pytest.mark.parametrize("packed", [True, False])
@pytest.mark.parametrize(
    ("index", "defect"),
    [
        ("binary-amd64/Packages", "(.xz: damaged|: Release lists it, but)"),
        ("Contents-amd64", ": not what its Release lists"),
    ],
)
def test_an_index_that_only_the_release_knows_is_not_signed(
    checkout: Path, monkeypatch: pytest.MonkeyPatch, packed: bool, index: str, defect: str
) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), SETTINGS.repository
    honest, name = indexes.write_indexes, f"dists/trixie/main/{index}"

    def list_another(staging: Path, *rest: Any) -> dict[str, ListedFile]:
        """Write the indexes as the writer does, and list a plain one that a web server could offer instead."""
        written = honest(staging, *rest)
        if not packed:
            del written[f"{name}.xz"]
            (staging / f"{name}.xz").unlink()
        return written | {name: ListedFile(9, sha256(b"Package: ").hexdigest())}

    monkeypatch.setattr(indexes, "write_indexes", list_another)
    monkeypatch.setattr(web_page, "render_pages", lambda *_: ())  # it refuses such an index
    build_unsigned(checkout, site)
    with pytest.raises(Error, match=index + defect):
        unsigned.sign_repository(checkout, SETTINGS, print)


def test_a_release_with_more_than_we_write_is_not_signed(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), SETTINGS.repository
    honest = release.format_release
    more = b"Changelogs: http://x.example.org\n"
    with monkeypatch.context() as builder:
        builder.setattr(release, "format_release", lambda *words: honest(*words) + more)
        build_unsigned(checkout, site)
    with pytest.raises(Error, match="Release: not as it is written here"):
        unsigned.sign_repository(checkout, SETTINGS, print)


def test_neither_an_older_copy_nor_a_release_of_the_future_is_signed(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    date = snapshots.read_snapshot(checkout / "out/unsigned", 2).date
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: date - 60)
        with pytest.raises(Error, match=r"out/unsigned: its Release is of .*, in the future"):
            sign(checkout)
    (checkout / "packaging").mkdir()
    last = f'[[target]]\nname = "site"\nsnapshot = 3\ndate = "today"\ninrelease = "{"0" * 64}"\n'
    (checkout / freshness.FILE).write_text(last)
    with pytest.raises(Error, match=r"its newest snapshot is 2, but snapshot 3 of today was published last to site"):
        sign(checkout)


def test_a_release_that_would_not_expire_in_time_is_not_signed(checkout: Path) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), replace(SETTINGS.repository, valid_for_days=9999)
    build_unsigned(checkout, site)
    with pytest.raises(Error, match=r"snapshots/2: its Release is not valid for 30 days, as openssi\.toml says"):
        unsigned.sign_repository(checkout, SETTINGS, print)


@pytest.mark.parametrize("honest", [True, False])
def test_a_suite_that_was_taken_out_is_retired_by_the_signer_too(
    checkout: Path, honest: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), replace(SETTINGS.repository, suite="forky")
    settings = replace(SETTINGS, repository=site.settings)
    with monkeypatch.context() as builder:
        if not honest:
            builder.setattr(retired, "read_retired_suites", lambda *_: {})
        build_unsigned(checkout, site)
    if not honest:
        with pytest.raises(Error, match="not the suites of this repository"):
            unsigned.sign_repository(checkout, settings, print)
        return
    unsigned.sign_repository(checkout, settings, print)
    public, keyring = published_tree.DirectoryTree(checkout / "out/repo"), (checkout / "keyring.gpg").read_bytes()
    assert verifier.check_tree(public, "forky", keyring).faults == []
    last = checkout / "out/repo/dists/trixie/InRelease"
    text = open_signed_text(last.read_bytes(), keyring, str(last)).text.decode()
    assert {line.split()[1] for line in text.splitlines() if line.startswith(" ")} == {"0"}


def test_all_suites_are_signed_together_and_each_one_is_checked(checkout: Path) -> None:
    site = SmallRepository(checkout / "more")
    settings = replace(SETTINGS, suite=(SuiteSettings("trixie-testing", suite="testing", builds=True),))
    site.date, site.settings = int(time.time()), settings.repository
    build_unsigned(checkout, site)
    keyring = (checkout / "keyring.gpg").read_bytes()
    with pytest.raises(Error, match="not the suites of this repository"):
        unsigned.sign_repository(checkout, SETTINGS, print)
    unsigned.sign_repository(checkout, settings, print)
    public = published_tree.DirectoryTree(checkout / "out/repo")
    report = verifier.check_tree(public, "trixie", keyring, others=["trixie-testing"])
    assert report.faults == []
    assert {name for name, _, _ in report.packages} == {"one"}
    assert {name for name, _, _ in report.others["trixie-testing"]} == {"two"}


def test_a_package_that_was_allowed_once_does_not_stop_the_next_signature(checkout: Path) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), SETTINGS.repository
    build_unsigned(checkout, site)
    own = replace(SETTINGS, repository=replace(SETTINGS.repository, packages=("two",)))
    unsigned.sign_repository(checkout, own, print)  # "one" is in the snapshot before


def test_a_builder_that_forgets_a_withdrawal_gets_no_signature(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    site = SmallRepository(checkout / "more")
    site.date, site.settings = int(time.time()), SETTINGS.repository
    with signers.open_signer(SETTINGS.signing, checkout) as signer:
        writer.RepositoryWriter(checkout / "out/repo", site.settings, site.base, signer).withdraw(
            "one", "1.0", "a secret"
        )
    honest = snapshot_records.parse_snapshot
    with monkeypatch.context() as builder:
        builder.setattr(snapshots, "parse_snapshot", lambda *words: replace(honest(*words), withdrawn=()))
        build_unsigned(checkout, site)
    with pytest.raises(Error, match="a package that was withdrawn could come back"):
        unsigned.sign_repository(checkout, SETTINGS, print)
    build_unsigned(checkout, site)
    unsigned.sign_repository(checkout, SETTINGS, print)


def test_another_key_than_that_of_the_build_does_not_sign(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with gpg.GpgHome() as home:
        fingerprint = home.generate("Other <other@example.org>", expires="0", date=1_700_000_000)
        monkeypatch.setenv("OPENSSI_SIGNING_KEY", home.export_secret(fingerprint).decode())
    with pytest.raises(Error, match=f"made for the keys [0-9A-F]*, and the signer has {fingerprint}"):
        sign(checkout)


def offer_artifacts(directory: Path, place: Path) -> dict[str, str]:
    """Write the reply of GitLab's API about the two jobs that built ``place``; return the variables of the job that asks it."""
    project = directory / "projects/1"
    for number in (7, 8):
        (project / f"jobs/{number}/artifacts/out/job").mkdir(parents=True)
    run.run(["tar", "-C", place / "out", "-cf", project / "jobs/7/artifacts/out/job/unsigned.tar", "unsigned"])
    shutil.copy(place / unsigned.LIST, project / "jobs/8/artifacts/out/job/second.sums")
    (project / "pipelines/2").mkdir(parents=True)
    listed = [{"id": 6, "name": "pull"}, {"id": 7, "name": "build"}, {"id": 8, "name": "rebuild"}]
    (project / "pipelines/2/jobs").write_text(json.dumps(listed))
    return {"GITLAB_CI": "true", "CI_PROJECT_ID": "1", "CI_PIPELINE_ID": "2", "OPENSSI_READ_TOKEN": "a token"}


@pytest.mark.exhaustive  # test_ci.py signs on this machine
def test_a_bare_debian_signs_after_the_one_line_of_the_workflow(
    built: tuple[Path, str], root: Path, cache: Path, tmp_path: Path
) -> None:
    needs("mmdebstrap", "git")
    place, secret = built
    tree = clone(root, tmp_path / "openssi")
    settings = (tree / "openssi.toml").read_text().replace("[signing]\n", '[signing]\nkeyring = "keyring.gpg"\n')
    (tree / "openssi.toml").write_text(settings.replace("\npackages = []", '\npackages = ["one", "two"]'))
    shutil.copy(place / "keyring.gpg", tree)
    gitlab = offer_artifacts(tmp_path / "api", place)
    *_, install, sign = workflows.steps(root)[f"{workflows.GITLAB} sign"]
    with web_server(tmp_path / "api") as uri, chroot.Chroot(make_chroot_base(cache, "trixie")) as machine:
        machine.copy_in(tree, "/root/openssi")
        variables = workflows.load(root / workflows.GITLAB)["variables"]
        machine.run(
            ["sh", "-eu", "-c", f"apt-get -q update; {install}"],
            env={"WITHOUT_SECRETS": variables["WITHOUT_SECRETS"]},
            network=True,
            timeout=900,
        )
        env = {"OPENSSI_SIGNING_KEY": secret, "CI_API_V4_URL": uri, **gitlab}
        output = machine.output(["sh", "-eu", "-c", sign], cwd="/root/openssi", env=env, network=True, timeout=600)
        assert output.decode().endswith("out/repo: snapshot 2, signed\n")
        signed = published_tree.DirectoryTree(machine.path / "root/openssi/out/repo")
        assert verifier.check_tree(signed, "trixie", (place / "keyring.gpg").read_bytes()).faults == []
