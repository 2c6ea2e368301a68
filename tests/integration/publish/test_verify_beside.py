"""`inv verify-repo` checks the files beside the packages: boot images, and the files that people download."""

from __future__ import annotations

import json
import os
import re
import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from support.repository.publishing import SignedRepository
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.project import Project
from openssi_build.publish.publisher import OWN, STATE, publish_tree
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository import web_page
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.snapshots import read_newest_snapshot
from openssi_build.signing import gpg
from openssi_build.verify import client_trials, extras, loopback_web, published_tree, verifier
from openssi_build.verify.directory_contents import find_content_faults

pytestmark = pytest.mark.integration
TOP = "dists/trixie/main/netboot-amd64"


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory, project: Project) -> SignedRepository:
    needs("gpg", "gpgv")
    made = SignedRepository(tmp_path_factory.mktemp("original"))
    made.settings = replace(project.settings.repository, packages=("*",))
    made.add("one", "1.0")
    made.add_images("v1")
    made.add_images("v2")
    made.date = int(time.time()) - 1
    snapshot = made.rollback(2)
    web_page.write_web_page(made.repo, snapshot, made.settings, made.signer)
    return made


@pytest.fixture
def published(original: SignedRepository, tmp_path: Path) -> SignedRepository:
    """A copy to damage, with the same hard links."""
    copy = SignedRepository(tmp_path, original.signer)
    copy.settings = original.settings
    run.run(["cp", "--archive", original.repo, copy.repo])
    return copy


def said(published: SignedRepository, project: Project) -> list[str]:
    """Return the faults that verify-repo reports."""
    lines: list[str] = []
    try:
        reader = replace(project, say=lines.append)
        verifier.verify_repository(reader, str(published.repo), keyring=published.keyring, with_clients=False)
    except Error:
        return [line for line in lines if line.startswith("fault: ")]
    assert lines[-1].endswith(": no faults")
    return []


def test_the_report_is_there_as_json(published: SignedRepository, project: Project) -> None:
    (published.repo / "pool/foreign").touch()
    lines: list[str] = []
    with pytest.raises(Error, match=": 1 fault"):
        verifier.verify_repository(
            replace(project, say=lines.append),
            str(published.repo),
            keyring=published.keyring,
            with_clients=False,
            as_json=True,
        )
    report = json.loads(lines[0])
    assert [fault.partition(": ")[0] for fault in report["faults"]] == ["pool/foreign"]
    assert report["checked"]


def rewrite(path: Path, content: bytes) -> None:
    """Give the file other content, and none of its other names."""
    path.unlink()
    path.write_bytes(content)


def empty(path: Path) -> None:
    rewrite(path, b"")


def change_a_byte(path: Path) -> None:
    content = path.read_bytes()
    rewrite(path, content[:-1] + bytes([content[-1] ^ 1]))


def append_a_script(path: Path) -> None:
    rewrite(path, path.read_bytes() + b"<script src='http://elsewhere/'></script>")


def repeat(path: Path) -> None:
    rewrite(path, path.read_bytes() * 2)


def create(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(b"x")


def lead_elsewhere(path: Path) -> None:
    path.unlink(missing_ok=True)
    path.symlink_to("/etc")


def lead_to_a_copy(path: Path) -> None:
    path.rename(path.with_name(".publish.copy"))
    path.symlink_to(".publish.copy")


def put_a_pipe(path: Path) -> None:
    path.unlink()
    os.mkfifo(path)


def put_another_key(path: Path) -> None:
    with gpg.GpgHome() as home:
        rewrite(path, home.export([home.generate("Stranger <stranger@example.org>", expires="0")]))


def armor(path: Path) -> None:
    with gpg.GpgHome() as home:
        rewrite(path, home.export(home.receive(path.read_bytes(), path.name), armor=True))


@pytest.mark.parametrize(
    ("path", "damage", "fault"),
    [
        (f"{TOP}/current/images/linux", change_a_byte, "but SHA256SUMS names it"),
        (f"{TOP}/v1/images/tree/boot.ipxe", Path.unlink, "gone, but SHA256SUMS names it"),
        (f"{TOP}/v2/images/linux", change_a_byte, "but the Release of snapshot 3 names it"),
        (f"{TOP}/v2/images/SHA256SUMS", Path.unlink, "but the Release of snapshot 3 names it"),
        (f"{TOP}/current/images/SHA256SUMS", Path.unlink, "gone"),
        (f"{TOP}/current/images/SHA256SUMS.gpg", Path.unlink, "gone"),
        (f"{TOP}/v1/images/SHA256SUMS.gpg", empty, "no signature"),
        ("openssi-archive-keyring.gpg", put_another_key, "does not have the keys of Signed-By"),
        ("openssi-archive-keyring.gpg", armor, "armored, but apt expects a binary keyring"),
        ("openssi-archive-keyring.gpg", empty, "no OpenPGP key in it"),
        ("openssi-archive-keyring.gpg", Path.unlink, "gone"),
        ("openssi.sources", change_a_byte, "differs from openssi.toml"),
        ("openssi.pref", Path.unlink, "gone"),
        ("index.html", Path.unlink, "gone"),
        ("index.html", empty, "not the page of snapshot 4"),
        ("index.html", append_a_script, "not the page of snapshot 4"),
        ("snapshots.atom", empty, "not the page of snapshot 4"),
        ("packages-0123456789ab.html", create, "no signed Release names it"),
        ("openssi-archive-keyring.gpg", repeat, "has other data than the keys that are trusted here"),
        ("snapshots.json", empty, "not the list of the snapshots here"),
        ("snapshots.json", Path.unlink, "does not list the snapshots, though Release is of one"),
        ("openssi.pref", lead_to_a_copy, "a symbolic link: expected a file"),
        ("pool/main/t/two/two_1.0_amd64.deb", create, "no signed Release names it"),
        ("kernels/evil", create, "no signed Release names it"),
        (f"{TOP}/v1/images/tree/01-02-00-00-00-00-01.ipxe", create, "no signed Release names it"),
        (f"{TOP}/v9/images/SHA256SUMS", create, "no signed Release names it"),
        (f"{TOP}/v3", lead_elsewhere, "no signed Release names it"),
        (f"{TOP}/current", lead_elsewhere, "leads to '/etc', expected one to v1"),
        ("snapshots/2/pool", Path.unlink, "not a symbolic link, expected one to ../../pool"),
        ("snapshots/1/changes.json", change_a_byte, "its hash is not the one that its Release names"),
        ("dists/trixie/main/binary-amd64/Packages.xz", put_a_pipe, "not a regular file"),
    ],
)
def test_what_is_gone_or_changed_is_named(
    project: Project,
    published: SignedRepository,
    root: Path,
    cache: Path,
    path: str,
    damage: Callable[[Path], None],
    fault: str,
) -> None:
    damage(published.repo / path)
    faults = said(published, project)
    name = path.replace("/v1/", "/current/") if "signature" in fault else path
    assert any(line.startswith(f"fault: {name}: ") and fault in line for line in faults), faults


def test_with_many_packages_their_pages_belong_to_the_repository(
    project: Project, published: SignedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(web_page, "_MOST", 0)
    snapshot = read_newest_snapshot(published.repo)
    assert snapshot
    web_page.write_web_page(published.repo, snapshot, published.settings, published.signer)
    page, *_ = published.repo.glob("packages-*.html")
    assert said(published, project) == []
    lead_to_a_copy(page)
    assert said(published, project) == [f"fault: {page.name}: a symbolic link: expected a file"]


def test_apt_is_served_the_checked_files_and_no_others(
    published: SignedRepository, project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "secret").write_text("for the engineer alone")
    (published.repo / "x").symlink_to(tmp_path / "secret")
    (published.repo / "notes").write_text("for the engineer alone")
    (deb,) = (str(path.relative_to(published.repo)) for path in published.repo.glob("pool/**/*.deb"))
    index = next(published.repo.glob("dists/trixie/main/binary-amd64/by-hash/SHA256/*")).relative_to(published.repo)
    served: list[str] = []

    def ask(_: str, uri: str, *others: object) -> list[str]:
        tree = published_tree.WebTree(uri)
        paths = ("dists/trixie/InRelease", "./InRelease", str(index), deb, "x", "notes", "", "pool/")
        served.extend(path for path in paths if published_tree.read_tree_file(tree, path) is not None)
        (published.repo / deb).unlink(missing_ok=True)
        (published.repo / deb).symlink_to(tmp_path / "secret")
        return []

    monkeypatch.setattr(client_trials, "try_suite", ask)
    monkeypatch.setattr(verifier, "_check_dependencies", lambda *_: None)
    verifier.verify_repository(replace(project, say=lambda _: None), str(published.repo), keyring=published.keyring)
    indexes = ["dists/trixie/InRelease", "./InRelease", str(index)]
    # The second time, for the other Debian, a link is in the place of the package.
    assert served == [*indexes, deb, *indexes]


def test_a_release_that_expires_soon_is_one_warning_with_date_and_remedy(
    project: Project, published: SignedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    newest, lines = read_newest_snapshot(published.repo), list[str]()
    assert newest
    monkeypatch.setattr(verifier, "_check_dependencies", lambda *_: None)
    monkeypatch.setattr(verifier, "check_tree", partial(verifier.check_tree, now=newest.valid_until - 2 * 86400))
    reader = replace(project, say=lines.append)
    verifier.verify_repository(reader, str(published.repo), keyring=published.keyring, with_clients=False)
    (warning,) = (line for line in lines if line.startswith("warning: "))
    day = time.strftime("%F", time.gmtime(newest.valid_until))
    assert re.fullmatch(
        rf"warning: Release expires on {day} \S+ UTC, in 2\.0 days, .*: inv renew, then inv publish", warning
    )


def test_files_of_others_beside_the_repository_are_no_faults(project: Project, published: SignedRepository) -> None:
    create(published.repo / "blog/post.html")
    lines: list[str] = []
    reader = replace(project, say=lines.append)
    keys = published.keyring.read_bytes()
    assert verifier.check_without_apt(published_tree.DirectoryTree(published.repo), keys, reader).faults == []
    assert "not checked: 1 beside the repository: blog/post.html" in lines
    assert lines[-1] == "every file of the repository follows from its signed Releases"
    with loopback_web.serve_directory(published.repo) as uri:
        create(published.repo / "pool/evil")
        assert verifier.check_without_apt(published_tree.open_tree(uri), keys, reader).faults == []
        record = published.repo / "snapshots/1/snapshot.json"
        rewrite(record, re.sub(rb'"valid_until": [0-9]+', b'"valid_until": 1', record.read_bytes()))
        (fault,) = verifier.check_without_apt(published_tree.open_tree(uri), keys, reader).faults
        assert fault == "snapshots/1/snapshot.json: its hash is not the one that its Release names"
    assert lines[-1].startswith("foreign files: not checked: a web server does not list its files")


@pytest.mark.parametrize(
    ("path", "damage"),
    [
        ("dists/trixie/main/binary-amd64/Packages.gz", create),
        ("pool/evil.deb", create),
        ("pool/passwd", lead_elsewhere),
        ("packages-0123456789ab.html", create),
    ],
)
def test_the_unsigned_records_of_the_publisher_excuse_no_file(
    path: str, damage: Callable[[Path], None], project: Project, published: SignedRepository
) -> None:
    damage(published.repo / path)
    (published.repo / STATE).write_text(json.dumps({"doomed": {path: int(time.time())}}))
    (published.repo / OWN).write_text(json.dumps([path]))
    lines: list[str] = []
    tree, keys = published_tree.DirectoryTree(published.repo), published.keyring.read_bytes()
    report = verifier.check_without_apt(tree, keys, replace(project, say=lines.append))
    assert report.faults == [
        f"{path}: no signed Release names it, only .publish.json does: publish again, or remove it there"
    ]
    assert not any("every file" in line for line in lines)


def test_a_server_that_keeps_what_the_repository_dropped_has_no_fault(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    site, www = SignedRepository(tmp_path), tmp_path / "www"
    site.settings = replace(site.settings, keep=1, snapshots=2, valid_for_days=1, compress=("xz", "gz"))
    site.date -= 10 * 86400
    keys = site.keyring.read_bytes()
    for number in range(1, 7):
        if number == 3:
            site.settings = replace(site.settings, compress=("xz",), suite="forky")
        site.date += 86400 + 3600
        newest = site.publish(site.deb("probe", f"{number}.0"), images=[site.images(f"6.12-{number}")])
        web_page.write_web_page(site.repo, newest, site.settings, site.signer)
        with DirectoryTarget("www", www, wait=60) as target:
            dropped = publish_tree(site.repo, target, site.settings, now=lambda: site.date).doomed
        for top in (site.repo, www):
            assert find_content_faults(top, site.settings, keys, keys) == ([], [], [])
    old = next(path for path in dropped if path.endswith(".deb"))
    rewrite(www / old, b"x" * (www / old).stat().st_size)
    faults = [f"{old}: its hash is not the one that its Release names"]
    assert find_content_faults(www, site.settings, keys, keys)[0] == faults


@pytest.mark.parametrize("text", [b'{"snapshots": []}', None])
def test_a_web_server_without_the_list_of_snapshots_has_a_fault(
    project: Project, published: SignedRepository, text: bytes | None
) -> None:
    listed = published.repo / "snapshots.json"
    listed.unlink()
    if text:
        listed.write_bytes(text)
    reader = replace(project, say=lambda _: None)
    with loopback_web.serve_directory(published.repo) as uri:
        report = verifier.check_without_apt(published_tree.open_tree(uri), published.keyring.read_bytes(), reader)
    assert report.faults == ["snapshots.json: does not list the snapshots, though Release is of one"]


def test_a_copy_by_a_mirror_program_has_no_fault(project: Project, published: SignedRepository) -> None:
    for path in published.repo.iterdir():
        if path.name not in ("dists", "pool"):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    reader = replace(project, say=lambda _: None)
    with loopback_web.serve_directory(published.repo) as uri:
        report = verifier.check_without_apt(published_tree.open_tree(uri), published.keyring.read_bytes(), reader)
    assert report.faults == []


def test_by_its_hash_each_current_manifest_stays_for_older_releases(
    project: Project, published: SignedRepository, root: Path, cache: Path
) -> None:
    assert said(published, project) == []
    for path in (published.repo / TOP / "current/images/by-hash/SHA256").iterdir():
        content = path.read_bytes()
        path.unlink()
        path.write_bytes(content)
    assert said(published, project) == []


def test_the_record_of_the_kernel_is_there_and_fits_the_index(project: Project, root: Path) -> None:
    name = initrd_images.list_kernel_names(project)[0]
    meta = qualified_kernels.read_description(root, name).package
    stanza = (
        f"Package: {meta}\nVersion: 1\nArchitecture: amd64\nFilename: pool/{meta}_1_amd64.deb\nSize: 1\n"
        f"SHA256: {'a' * 64}\n\n"
    ).encode()
    packages = {(meta, "1", "amd64"): stanza}
    assert own_stanzas.stanza_files(stanza)
    assert list(extras.find_kernel_faults({}, project, {})) == []
    assert list(extras.find_kernel_faults({}, project, packages)) == [f"kernels/{name}.toml: gone"]
    held = qualified_kernels.HeldKernel(meta, "trixie", "amd64", "1", meta, "1", {f"{meta}_1_amd64.deb": "a" * 64})
    records = {f"{name}.toml": held.toml()}
    assert list(extras.find_kernel_faults(records, project, packages)) == []
    other = replace(held, files={f"{meta}_1_amd64.deb": "b" * 64})
    records = {f"{name}.toml": other.toml()}
    (fault,) = extras.find_kernel_faults(records, project, packages)
    assert "but no index names it with that hash" in fault
    records = {f"{name}.toml": "damaged"}
    (fault,) = extras.find_kernel_faults(records, project, packages)
    assert fault.startswith(f"kernels/{name}.toml: ")
