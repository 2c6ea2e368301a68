"""`inv publish` to a real directory, sshd and object storage, with apt clients at work and everything that goes wrong."""

from __future__ import annotations

import json
import random
import re
import shutil
import sys
import time
import tomllib
from collections import Counter
from contextlib import ExitStack, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock
from urllib.parse import quote, urlsplit
from urllib.request import urlopen

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.published_files import add_with_page, bring, place
from support.repository.publishing import (
    Client,
    End,
    Proxy,
    SignedRepository,
    google_server,
    object_client,
    web_server,
)
from support.tools import needs, unshare
from support.waiting import eventually, exit_status

from openssi.core import run
from openssi.core.errors import Error
from openssi_build import history, settings
from openssi_build.boot import initrd_images
from openssi_build.build import build_repository
from openssi_build.packages.source_package import read_source_version
from openssi_build.project import Project
from openssi_build.publish import terminal, tree
from openssi_build.publish.publisher import STATE, publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets import object_store
from openssi_build.publish.targets.base import Target
from openssi_build.repository.freshness import Allowed, record_published_state
from openssi_build.repository.suite_sections import format_size
from openssi_build.signing import signers
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import verifier

pytestmark = pytest.mark.integration
BIG = 3_000_000
# Without --exhaustive, the other tests go to a directory alone.
EACH_KIND = pytest.mark.parametrize("end", ["directory", "ssh", "s3"], indirect=True)


def noise(size: int) -> bytes:
    """Bytes that no compressor makes smaller."""
    return random.Random(size).randbytes(size)


def test_a_client_that_updates_all_the_time_sees_no_error(end: End, site: SignedRepository, cache: Path) -> None:
    site.add("probe", "1.0")
    site.add("other", "1:2.0+b1~rc1")
    bring(site, end)
    with chroot.Chroot(make_chroot_base(cache, "trixie")) as session:
        with Client(session, end.uri, site.keyring) as client:
            client.go_round(1)
            for number in range(2, 7):
                site.add("probe", f"{number}.0", noise(100_000))
                site.add(f"more{number}", "1.0+dfsg~1")
                bring(site, end)
                client.go_round(1)
            client.go_round(1)
        assert client.said == b""
        assert client.seen() == "6.0"
        packages = session.output(["apt-get", "-qq", "--print-uris", "download", "more6", "other"], network=True)
        assert packages.count(b"SHA256:") == 2
        session.run(["sh", "-c", "cd /tmp && apt-get -qq download more6 other"], network=True)


def test_publishes_in_one_second_are_different_files_to_a_client_that_asks_by_date(
    end: End, site: SignedRepository
) -> None:
    dates = set()
    for number in range(4):
        site.add("probe", f"{number}.0")
        bring(site, end)
        with urlopen(f"{end.uri}/dists/trixie/InRelease", timeout=600) as answer:
            dates.add(answer.headers["Last-Modified"])
    assert len(dates) == 4


@EACH_KIND
def test_the_second_time_nothing_is_uploaded_and_a_dry_run_writes_nothing(end: End, site: SignedRepository) -> None:
    site.add("probe", "1.0")
    would = bring(site, end, dry_run=True)
    with end.open() as target:
        assert target.listing() == {}
        assert target.read(STATE) is None
    first = bring(site, end)
    assert [item.path for item in first.uploads] == [item.path for item in would.uploads]
    again = bring(site, end)
    assert (again.uploads, again.unchanged_count) == ([], len(first.uploads))


def test_what_the_tree_drops_stays_until_no_client_can_name_it(end: End, site: SignedRepository) -> None:
    site.settings = replace(site.settings, keep=1, by_hash_generations=3, snapshots=1, valid_for_days=1)
    for number in range(1, 4):
        site.add("probe", f"{number}.0")
        bring(site, end)
    gone = "pool/main/p/probe/probe_1.0_amd64.deb"
    # A tree that has thrown the old package away, as it does when no Release that names it is valid any longer.
    (site.repo / gone).unlink()
    now = time.time()
    result = bring(site, end, now=lambda: now)
    assert (result.doomed, result.deleted) == ([gone], [])
    result = bring(site, end, now=lambda: now + 86400 - 5)
    assert result.deleted == []
    with end.open() as target:
        assert gone in target.listing()
    result = bring(site, end, now=lambda: now + 86400 + 5)
    assert (result.doomed, result.deleted) == ([], [gone])
    with end.open() as target:
        assert gone not in target.listing()
        assert "pool/main/p/probe/probe_3.0_amd64.deb" in target.listing()
        assert json.loads(target.read(STATE) or b"") == {"doomed": {}, "format": 2}


@EACH_KIND
def test_a_publisher_that_does_not_descend_from_what_is_there_is_refused_and_pull_helps(
    end: End, site: SignedRepository, tmp_path: Path, signer: EphemeralSigner
) -> None:
    site.add("probe", "1.0")
    bring(site, end)
    (tmp_path / "b").mkdir()
    other = SignedRepository(tmp_path / "b", signer)
    other.add("later", "1.0")
    with pytest.raises(Error, match=r"does not descend from \(inv pull --from "):
        bring(other, end)
    with end.open() as target:
        before = target.listing()
        assert not any("later" in path for path in before)
        outcome = pull_repository(other.repo, target, other.settings, other.keyring)
    assert outcome == "snapshot 1 with 1 packages"
    other.add("later", "1.0")
    bring(other, end)
    with end.open() as target:
        assert {path for path in target.listing() if path.endswith(".deb")} == {
            "pool/main/p/probe/probe_1.0_amd64.deb",
            "pool/main/l/later/later_1.0_amd64.deb",
        }
        assert pull_repository(other.repo, target, other.settings, other.keyring).startswith(
            "this tree already descends"
        )


def test_pull_believes_no_package_and_no_key_but_ours(end: End, site: SignedRepository, tmp_path: Path) -> None:
    site.add("probe", "1.0", b"good")
    bring(site, end)
    stranger = EphemeralSigner(tmp_path / "stranger")
    strange = tmp_path / "strange.gpg"
    strange.write_bytes(stranger.public_keys())
    checkout = tmp_path / "mine"
    with (
        end.open() as target,
        pytest.raises(Error, match="InRelease: gpgv: signed by a key that is not in the keyring"),
    ):
        pull_repository(checkout, target, site.settings, strange)
    with end.open() as target:
        path = "pool/main/p/probe/probe_1.0_amd64.deb"
        good = (site.repo / path).read_bytes()
        for evil, fault in (
            (b"evil", f"has 4 bytes, and {len(good)} are signed"),
            (good[:-4] + b"evil", "its hash is not the one that its Release names"),
        ):
            target.write(path, evil)
            with pytest.raises(Error, match=rf"{fault} \(remove it there, then publish"):
                pull_repository(checkout, target, site.settings, site.keyring)
    assert not checkout.exists()


def test_boot_images_go_along_and_come_back_by_pull(end: End, site: SignedRepository, tmp_path: Path) -> None:
    site.add("probe", "1.0")
    for version in ("6.12-1", "6.12-2"):
        site.add_images(version)
        bring(site, end)
    top = "dists/trixie/main/netboot-amd64"
    with urlopen(f"{end.uri}/{top}/current/images/linux") as answer:
        assert answer.read() == b"6.12-2"
    fresh = tmp_path / "fresh"
    with end.open() as target:
        pull_repository(fresh, target, site.settings, site.keyring)
    assert str((fresh / top / "current").readlink()) == "6.12-2"
    assert (fresh / top / "6.12-1/images/linux").read_text() == "6.12-1"
    with end.open() as target:
        assert publish_tree(fresh, target, site.settings).uploads == []
        target.write(f"{top}/6.12-1/images/linux", b"wicked")
        with pytest.raises(Error, match="linux: its hash is not"):
            pull_repository(tmp_path / "again", target, site.settings, site.keyring)


@pytest.mark.parametrize("end", ["s3"], indirect=True)
def test_object_storage_gets_the_headers_that_a_web_server_would_send(end: End, site: SignedRepository) -> None:
    site.add("probe", "1.0")
    bring(site, end)
    headers = {}
    for path in ("pool/main/p/probe/probe_1.0_amd64.deb", "dists/trixie/InRelease"):
        with urlopen(f"{end.uri}/{path}", timeout=600) as answer:
            headers[path] = (answer.headers["Cache-Control"], answer.headers["Content-Type"])
    assert list(headers.values()) == [
        ("public, max-age=31536000, immutable", "application/vnd.debian.binary-package"),
        ("public, max-age=60, must-revalidate", "text/plain; charset=utf-8"),
    ]


@pytest.mark.parametrize("end", ["s3"], indirect=True)
def test_an_unfinished_upload_of_another_program_is_left_alone(end: End, site: SignedRepository) -> None:
    site.add("probe", "1.0")
    bucket, _, prefix = end.table.to.removeprefix("s3://").partition("/")
    client = object_client(end.table.endpoint or "")
    client.create_multipart_upload(Bucket=bucket, Key=f"{prefix}/backup.tar")
    bring(site, end)
    uploads = client.list_multipart_uploads(Bucket=bucket)["Uploads"]
    client.close()
    assert [upload["Key"] for upload in uploads] == [f"{prefix}/backup.tar"]


def test_a_repository_goes_to_google_cloud_storage_and_back(
    site: SignedRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GOOGLE_BEARER_TOKEN", "test")
    with google_server() as table:
        end = End(table, f"{table.endpoint}/bucket/{quote('deep/site', safe='')}")
        dates = set()
        for number in range(2):
            site.add("probe", f"{number}.0+b1~rc1")
            bring(site, end)
            with urlopen(f"{end.uri}{quote('/dists/trixie/InRelease', safe='')}", timeout=600) as answer:
                dates.add(answer.headers["Last-Modified"])
                assert answer.headers["Cache-Control"] == "public, max-age=60, must-revalidate"
        assert len(dates) == 2
        assert bring(site, end).uploads == []
        with end.open() as target, target.lock(print), pytest.raises(Error, match="locked by"):
            bring(site, End(replace(table, wait_s=0), end.uri))
        with end.open() as target:
            target.delete(["pool/absent", "pool/absent-too"])
            site.add("later", "1.0")
            for expected in (None, (site.repo / "dists/trixie/InRelease").read_bytes()):
                with pytest.raises(Error, match="InRelease was changed by another publisher"):
                    target.replace(tree.read_tree(site.repo)["dists/trixie/InRelease"], expected)
            publish_tree(site.repo, target, site.settings)
            assert (
                pull_repository(tmp_path / "other", target, site.settings, site.keyring) == "snapshot 3 with 3 packages"
            )


class Tampering:
    """A target that goes on as another one, but whose disk changes a byte of what it is given."""

    def __init__(self, inner: Target) -> None:
        self.inner = inner

    def __getattr__(self, name: str) -> object:
        return getattr(self.inner, name)

    def put(self, items, advance) -> None:  # type: ignore[no-untyped-def]
        self.inner.put(items, advance)
        for item in items:
            if item.path.endswith(".deb"):
                self.inner.write(item.path, bytes(item.size))


@EACH_KIND
def test_a_byte_that_changed_on_the_way_never_becomes_public(end: End, site: SignedRepository) -> None:
    site.add("probe", "1.0")
    with end.open() as target, pytest.raises(Error, match=r"probe_1.0_amd64.deb has other bytes there"):
        publish_tree(site.repo, Tampering(target), site.settings)  # type: ignore[arg-type]
    with end.open() as target:
        assert target.read("dists/trixie/InRelease") is None
        assert not any(path.endswith(".deb") for path in target.listing())
    bring(site, end)


def test_a_file_that_has_grown_since_it_was_listed_does_not_fill_the_disk(
    end: End, site: SignedRepository, tmp_path: Path
) -> None:
    site.add("probe", "1.0", noise(BIG))
    bring(site, end)
    with end.open() as target:
        path, size = next((path, size) for path, size in target.listing().items() if path.endswith(".deb"))
        with pytest.raises(Error):  # as if it had had half of its bytes then
            target.fetch({path: size // 2}, tmp_path / "half", lambda _: None)
        fetched = [file.stat().st_size for file in (tmp_path / "half").rglob("*") if file.is_file()]
        assert sum(fetched) <= size // 2
        target.fetch({path: size}, tmp_path / "whole", lambda _: None)
    assert (tmp_path / "whole" / path).read_bytes() == (site.repo / path).read_bytes()


@pytest.mark.exhaustive
@pytest.mark.parametrize("end", ["ssh", "s3"], indirect=True)
def test_a_connection_that_is_cut_leaves_the_old_repository_and_the_next_run_goes_on(
    end: End, site: SignedRepository, cache: Path
) -> None:
    site.add("probe", "1.0")
    bring(site, end)
    site.add("probe", "2.0")
    for number in range(4):
        site.add(f"big{number}", "1.0", noise(BIG + number))
    url = urlsplit(end.table.endpoint or end.table.to)
    assert url.port
    with end.open() as target:
        public = target.read("dists/trixie/InRelease")
    with Proxy(url.port, budget=2 * BIG) as proxy:
        cut = url._replace(netloc=url.netloc.replace(str(url.port), str(proxy.port))).geturl()
        table = replace(end.table, endpoint=cut, uploads=2) if end.table.endpoint else replace(end.table, to=cut)
        if table.known_hosts:
            known = table.known_hosts.with_name("known-proxy")
            known.write_text(table.known_hosts.read_text().replace(str(url.port), str(proxy.port)))
            table = replace(table, known_hosts=known)
        with pytest.raises(Error, match=r"continues where it stopped|the connection broke"):
            bring(site, End(table, end.uri))
    with end.open() as target:
        assert target.read("dists/trixie/InRelease") == public
    if not end.table.endpoint:
        result = bring(site, end)
    else:
        # The cut publisher could not give its lock back: it is taken over once it shows no sign of life.
        with pytest.raises(Error, match="locked by"):
            bring(site, End(replace(end.table, wait_s=0), end.uri))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(object_store, "_STALE", 1)
            result = bring(site, end)
    assert result.unchanged_count > 0
    with chroot.Chroot(make_chroot_base(cache, "trixie")) as session:
        with Client(session, end.uri, site.keyring) as client:
            client.go_round(1)
        assert (client.said, client.seen()) == (b"", "2.0")


@pytest.mark.exhaustive
@pytest.mark.parametrize("kind", ["directory", "ssh"])
def test_a_full_disk_leaves_the_old_repository_and_with_more_room_it_goes_on(
    kind: str, site: SignedRepository, tmp_path: Path, root: Path
) -> None:
    needs("unshare", *(["sshd", "rsync"] if kind == "ssh" else []))
    site.add("probe", "1.0")
    shutil.copytree(site.repo, tmp_path / "old", symlinks=True)
    for number in range(4):
        site.add(f"big{number}", "1.0", noise(BIG + number))
    # In a mount namespace of its own, where a small filesystem can be mounted without touching the machine.
    program = [sys.executable, str(root / "tests/support/programs/full_disk.py"), kind, str(tmp_path)]
    assert run.output([*unshare("--mount"), *program], timeout=600) == b"the old one stayed, then the new one came\n"


def test_two_publishers_at_a_time_lose_no_package(
    end: End, site: SignedRepository, tmp_path: Path, root: Path, signer: EphemeralSigner
) -> None:
    site.add("probe", "1.0")
    bring(site, end)
    environment = dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "test")
    (tmp_path / "target.json").write_text(
        json.dumps({name: str(value) for name, value in vars(end.table).items() if value})
    )
    names = ("alpha", "beta")
    logs = [tmp_path / f"{name}.log" for name in names]

    def waits(log: Path) -> bool:
        return log.read_text().startswith("waiting for ")

    with ExitStack() as stack:
        with end.open() as target, target.lock(pytest.fail):
            both = [
                run.start_program(
                    [sys.executable, root / "tests/support/programs/one_publisher.py", name, tmp_path, signer.home],
                    env=environment,
                    log_to=log,
                )
                for name, log in zip(names, logs, strict=True)
            ]
            for process, log in zip(both, logs, strict=True):
                stack.callback(run.stop_program, process)
                # Both are let in at one moment, with the same repository before them.
                eventually(partial(waits, log), "a publisher that waits", log=log, process=process)
        assert [exit_status(process, log) for process, log in zip(both, logs, strict=True)] == [0, 0]
    with end.open() as target:
        published = {Path(path).name.split("_")[0] for path in target.listing() if path.endswith(".deb")}
        assert published == {"probe"} | {f"{name}{number}" for name in names for number in range(3)}
        fresh = tmp_path / "fresh"
        assert pull_repository(fresh, target, site.settings, site.keyring) == "snapshot 7 with 7 packages"


@pytest.mark.parametrize("end", ["ssh"], indirect=True)
def test_an_account_that_greets_is_an_error_that_shows_the_greeting(end: End, tmp_path: Path) -> None:
    top = end.directory()
    assert top
    keys = top.parent / "authorized"
    silent = keys.read_text()
    keys.write_text(f'command="echo Welcome to the site; eval \\"$SSH_ORIGINAL_COMMAND\\"" {silent}')
    try:
        with pytest.raises(Error, match=r"prints 'Welcome to the site' before .* \(make it silent"), end.open():
            pass
    finally:
        keys.write_text(silent)


@pytest.mark.parametrize("end", ["ssh"], indirect=True)
def test_an_address_with_words_of_a_shell_is_taken_whole(end: End, site: SignedRepository, tmp_path: Path) -> None:
    odd = "a 'b' $(touch pwned) `id`; \"c\" &"
    add_with_page(site, "probe", "1.0")
    end.table = replace(end.table, to=f"{end.table.to}/{odd}")
    bring(site, end)
    top = end.directory()
    assert top
    assert (top.name, (top / "InRelease").exists()) == (odd, True)
    with end.open() as target:
        pull_repository(tmp_path / "pulled", target, site.settings, site.keyring)


def test_what_the_development_key_signed_is_published_only_when_asked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, signer: EphemeralSigner, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
    project = Project(tmp_path, tmp_path / "cache", settings.Settings())
    www = tmp_path / "www"
    with signers.open_signer(project.settings.signing, tmp_path) as development:
        SignedRepository(tmp_path / "out", development).add("probe", "1.0")
    for configured in (project, replace(project, settings=replace(project.settings, signing=OTHER_KEY))):
        with pytest.raises(Error, match=r"signed by the development key.*--development-key"):
            terminal.publish_to_target(configured, str(www))
    assert not www.exists()
    terminal.publish_to_target(project, str(www), dry_run=True, development_key=True)
    assert not www.exists()
    place(End(settings.PublishSettings("www", str(www)), ""), {"blog/post.html": b"x"})
    terminal.publish_to_target(project, str(www), development_key=True)
    assert (www / "InRelease").exists()
    assert "left alone: 1 not put there by inv publish: blog/post.html" in capsys.readouterr().out
    shutil.rmtree(tmp_path / "out/repo")
    (tmp_path / "other").mkdir()
    SignedRepository(tmp_path / "other", signer).add("probe", "1.0")
    (tmp_path / "other/repo").rename(tmp_path / "out/repo")
    terminal.publish_to_target(project, str(tmp_path / "another"))  # signed elsewhere, by a key that is not here
    with pytest.raises(Error, match="signed by the development key"):
        terminal.publish_to_target(project, str(tmp_path / "another"), rollback=1)


def test_what_is_published_last_to_a_named_target_is_noted_and_nothing_older_follows(
    tmp_path: Path, root: Path, signer: EphemeralSigner, capsys: pytest.CaptureFixture[str]
) -> None:
    tables = (settings.PublishSettings("site", str(tmp_path / "www")),)
    (tmp_path / "debian").symlink_to(root / "debian")
    project = Project(tmp_path, tmp_path / "cache", settings.Settings(signing=OTHER_KEY, publish=tables))
    (tmp_path / "packaging").mkdir()
    (tmp_path / "out").mkdir()
    site = SignedRepository(tmp_path / "out", signer)
    site.add("probe", "1.0")
    shutil.copytree(site.repo, tmp_path / "earlier", symlinks=True)
    site.add("probe", "2.0")
    note = tmp_path / "packaging/published.toml"
    terminal.publish_to_target(project, str(tmp_path / "elsewhere"))
    terminal.publish_to_target(project, "site", dry_run=True)
    assert not note.exists()
    terminal.publish_to_target(project, "site")
    assert "noted in packaging/published.toml: commit it" in capsys.readouterr().out
    (noted,) = tomllib.loads(note.read_text())["target"]
    assert (noted["snapshot"], noted["release"]) == (2, read_source_version(root).version)
    (tmp_path / "keyring.gpg").write_bytes(site.keyring.read_bytes())
    lines: list[str] = []
    reader = replace(project, say=lines.append, settings=replace(project.settings, signing=READER))
    for top in (tmp_path / "earlier", tmp_path / "www"):
        with pytest.raises(Error, match=r": [0-9]+ faults?$"):
            verifier.verify_repository(reader, str(top), with_clients=False)
        older = "fault: snapshots: its newest snapshot is 1, but snapshot 2 of "
        assert any(line.startswith(older) for line in lines) == (top.name == "earlier"), lines
        lines.clear()
    shutil.rmtree(site.repo)
    shutil.rmtree(tmp_path / "www")
    shutil.copytree(tmp_path / "earlier", tmp_path / "www", symlinks=True)
    shutil.copytree(tmp_path / "earlier", tmp_path / "copy", symlinks=True)
    for name, origin in (("site", "site"), ("site", "out/../www/"), (tmp_path / "copy", tmp_path / "copy")):
        with pytest.raises(Error, match=rf"^{name}: its newest snapshot is 1, but snapshot 2 of .*--older\)$"):
            terminal.pull_from_target(reader, str(origin))
    (tmp_path / "earlier").rename(site.repo)
    shutil.rmtree(tmp_path / "www")
    older = r"repo: its newest snapshot is 1, but snapshot 2 of .* was published last to site \(inv pull --from site"
    for target in ("site", str(tmp_path / "www")):
        with pytest.raises(Error, match=older):
            terminal.publish_to_target(project, target)
    for change in (
        partial(build_repository, project),
        partial(history.withdraw_from_repository, project, "probe", "has a secret"),
        partial(history.add_packages, project, [str(site.deb("probe", "3.0"))]),
        partial(history.promote_packages, project, ["probe"], "trixie-testing", "trixie"),
        partial(history.roll_back, project, 1),
    ):
        with pytest.raises(Error, match=older):
            change()
    terminal.publish_to_target(project, "site", allowed=Allowed(older=True))
    assert tomllib.loads(note.read_text())["target"][0]["snapshot"] == 1


def test_a_dry_run_prints_each_change_that_the_publish_makes_now_or_later(
    tmp_path: Path, signer: EphemeralSigner, capsys: pytest.CaptureFixture[str]
) -> None:
    project = Project(tmp_path, tmp_path / "cache", settings.Settings(signing=OTHER_KEY))
    (tmp_path / "out").mkdir()
    site, www = SignedRepository(tmp_path / "out", signer), tmp_path / "www"
    site.settings = replace(site.settings, keep=1)
    for version in ("1.0", "2.0"):
        site.add("probe", version)
        (site.repo / f"packages-{version[0] * 12}.html").write_text("a page")
        if version == "1.0":
            terminal.publish_to_target(project, str(www))
    old, new = (f"pool/main/p/probe/probe_{version}_amd64.deb" for version in ("1.0", "2.0"))
    (site.repo / old).unlink()
    (site.repo / "packages-111111111111.html").unlink()
    (www / "pool/other").touch()
    capsys.readouterr()
    terminal.publish_to_target(project, str(www), dry_run=True)
    *lines, total = capsys.readouterr().out.splitlines()
    size = (site.repo / new).stat().st_size
    assert {
        f"    add {new} ({format_size(size)})",
        " delete packages-111111111111.html",
        f"  later delete {old}",
        "foreign pool/other",
    } <= set(lines)
    assert any(line.startswith(" change dists/trixie/InRelease (") for line in lines)
    counts = Counter(line.split()[0] for line in lines)
    assert total.endswith(
        f": add {counts['add']}, change {counts['change']}, delete 1, and 1 later; leave alone 1 foreign"
    )
    with pytest.raises(
        Error, match=r"^--dry-run: not with --rollback \(inv rollback 1 --dry-run prints its changes\)$"
    ):
        terminal.publish_to_target(project, str(www), dry_run=True, rollback=1)


def test_nothing_is_built_on_a_release_of_the_future_that_was_never_published(
    tmp_path: Path, signer: EphemeralSigner
) -> None:
    (tmp_path / "out").mkdir()
    site = SignedRepository(tmp_path / "out", signer)
    site.date += 100 * 86400
    site.publish(site.deb("probe"))
    project = Project(tmp_path, tmp_path / "cache", settings.Settings(signing=OTHER_KEY))
    with pytest.raises(Error, match="in the future"):
        build_repository(project)


def test_an_expired_release_stops_a_build_only_if_one_was_published(
    tmp_path: Path, signer: EphemeralSigner, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "out").mkdir()
    (tmp_path / "packaging").mkdir()
    site = SignedRepository(tmp_path / "out", signer)
    site.date -= 300 * 86400
    site.publish(site.deb("probe"))
    lines: list[str] = []
    project = Project(tmp_path, tmp_path / "cache", settings.Settings(signing=OTHER_KEY), say=lines.append)
    monkeypatch.setattr(initrd_images, "list_kernel_names", Mock(side_effect=Error("the next check")))
    with pytest.raises(Error, match="the next check"):
        build_repository(project)
    (line,) = lines
    assert re.match(r"warning: .*/repo: its Release, .* expired 270\.0 days ago", line)
    record_published_state(tmp_path, "site", site.repo)
    with pytest.raises(Error, match=r"expired 270\.0 days ago"):
        build_repository(project)


@pytest.mark.parametrize("version", ["1.0", "2.0"])
def test_an_old_copy_without_its_snapshots_is_found_by_its_signed_date(
    version: str, tmp_path: Path, signer: EphemeralSigner
) -> None:
    project = Project(tmp_path, tmp_path / "cache", settings.Settings(signing=READER))
    (tmp_path / "packaging").mkdir()
    site, www = SignedRepository(tmp_path, signer), tmp_path / "www"
    for published in ("1.0", "2.0"):
        site.date -= 60 if published == "1.0" else -60
        site.publish(site.deb("probe", published))
        if published == version:
            for name in ("dists", "pool"):
                shutil.copytree(site.repo / name, www / name, symlinks=True)
    record_published_state(tmp_path, "site", site.repo)
    lines: list[str] = []
    expected = nullcontext() if version == "2.0" else pytest.raises(Error, match=r": 1 fault$")
    with web_server(www) as uri, expected:
        verifier.verify_repository(replace(project, say=lines.append), uri, with_clients=False)
    faults = [line for line in lines if line.startswith("fault: ")]
    assert [re.sub(" of [-0-9: ]+ UTC", "", fault) for fault in faults] == (
        [] if version == "2.0" else ["fault: dists/trixie/Release:, but snapshot 2 was published last to site"]
    )


def test_a_key_that_is_only_carried_verifies_no_newest_snapshot(
    tmp_path: Path, signer: EphemeralSigner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
    site = SignedRepository(tmp_path, signer)
    site.add("probe", "1.0")
    (tmp_path / "other.gpg").write_bytes(EphemeralSigner(tmp_path / "other").public_keys())

    def pull(keyring: str, carried: str) -> None:
        signing = settings.SigningSettings(keyring=Path(keyring), carry=(carried,))
        project = Project(tmp_path, tmp_path / "cache", settings.Settings(signing=signing))
        terminal.pull_from_target(project, str(site.repo))

    with pytest.raises(Error, match="InRelease: gpgv: signed by a key that is not in the keyring"):
        pull("other.gpg", "keyring.gpg")
    pull("keyring.gpg", "other.gpg")


READER = settings.SigningSettings(keyring=Path("keyring.gpg"))
OTHER_KEY = settings.SigningSettings(keys=("A" * 40,))
