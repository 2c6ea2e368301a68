"""`inv pull` from a target that somebody without a key can write to."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import re
import shutil
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.publishing import SignedRepository
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.publish.publisher import OWN, STATE, PublishProgress, publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets.base import Advance
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.publish.tree import PHASES, TreeItem, read_tree
from openssi_build.repository import snapshot_records, snapshots, web_page
from openssi_build.repository.freshness import Allowed, check_newest, read_published_states, record_published_state
from openssi_build.repository.snapshots import read_newest_snapshot
from openssi_build.repository.web_page import EXTRAS
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.signing import signed_text
from openssi_build.verify import verifier
from openssi_build.verify.directory_contents import find_content_faults
from openssi_build.verify.published_tree import DirectoryTree

pytestmark = pytest.mark.integration
TOP = "dists/trixie/main/netboot-amd64"
DAY = 86400
KERNEL = 'version = "1"\n'
OTHER = "its hash is not the one that its Release names"


class Attack:
    """A published repository, and the checkout of a builder that pulls it."""

    def __init__(self, base: Path) -> None:
        self.site = SignedRepository(base)
        self.www = base / "www"
        self.checkout = base / "checkout"
        self.repo = self.checkout / "out/repo"
        self.repo.parent.mkdir(parents=True)
        (self.checkout / "tasks.py").write_text("the builder's")

    def publish(self) -> None:
        with DirectoryTarget("www", self.www, wait=60) as target:
            publish_tree(self.site.repo, target, self.site.settings)

    def pull(self, **options: object) -> str:
        with DirectoryTarget("www", self.www, wait=60) as target:
            return pull_repository(self.repo, target, self.site.settings, self.site.keyring, **options)  # type: ignore[arg-type]


def content(top: Path) -> dict[str, str]:
    """Return the hash of each file of a tree, and the place to which each link leads."""
    return {path: item.sha256 for path, item in read_tree(top).items()}


def remember_verdicts(patch: pytest.MonkeyPatch) -> None:
    """Ask gpgv once for each text and signature."""
    patch.setattr(signed_text, "_verify", functools.cache(signed_text._verify))


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> Attack:
    needs("gpg", "gpgv")
    made = Attack(tmp_path_factory.mktemp("attack"))
    site = made.site
    site.settings = replace(site.settings, keep=1, compress=("xz",))
    (site.repo / "kernels").mkdir(parents=True)
    (site.repo / "kernels/cloud.toml").write_text(KERNEL)
    site.add("probe", "1.0")
    site.add_images("6.12-1")
    made.publish()
    site.add("probe", "2.0")
    site.add_images("6.12-2")
    newest = read_newest_snapshot(site.repo)
    assert newest
    web_page.write_web_page(site.repo, newest, site.settings, site.signer)
    made.publish()
    return made


@pytest.fixture
def attack(published: Attack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Attack:
    """A target of its own that holds what is published."""
    remember_verdicts(monkeypatch)
    made = Attack.__new__(Attack)
    made.site, made.www = published.site, tmp_path / "www"
    made.checkout = tmp_path / "checkout"
    made.repo = made.checkout / "out/repo"
    made.repo.parent.mkdir(parents=True)
    (made.checkout / "tasks.py").write_text("the builder's")
    shutil.copytree(published.www, made.www, symlinks=True)
    return made


def test_an_honest_target_is_taken_whole(attack: Attack) -> None:
    assert attack.pull() == "snapshot 4 with 1 packages"
    published = content(attack.site.repo)
    assert published.keys() >= EXTRAS
    assert content(attack.repo) == {path: digest for path, digest in published.items() if path not in EXTRAS}


def test_every_honest_history_is_taken(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    needs("gpg", "gpgv")
    remember_verdicts(monkeypatch)
    made = Attack(tmp_path)
    site = made.site
    site.settings = replace(
        site.settings, architectures=("amd64", "arm64"), keep=2, snapshots=3, by_hash_generations=3, valid_for_days=1
    )

    class Cut(DirectoryTarget):
        """A target whose connection breaks before it has any file."""

        def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
            raise Error("cut")

    def step(*new: Path, **changed: object) -> None:
        site.settings = replace(site.settings, **changed)  # type: ignore[arg-type]
        site.date += DAY
        before, public = read_newest_snapshot(site.repo), content(site.repo) if site.repo.exists() else {}
        published = site.publish(*new)
        if before:
            assert published.number == before.number + 1
            with Cut("www", made.www, wait=60) as target, pytest.raises(Error, match="cut"):
                publish_tree(site.repo, target, site.settings)
            shutil.rmtree(made.repo)
            made.pull(now=lambda: before.date)  # the publisher has recorded what it will drop
            assert content(made.repo) == public
        made.publish()
        made.pull(now=lambda: site.date)
        assert content(made.repo) == content(site.repo)

    step(site.deb("one"), site.deb("two", architecture="arm64"), site.deb("any", architecture="all"))
    step(site.source("src", "1.0", ["one"]))
    step(site.deb("three"), architectures=("amd64",))
    step(site.deb("four"), compress=("xz", "gz"))
    step(site.deb("two", "3.0", architecture="arm64"), architectures=("amd64", "arm64"))
    for version in ("2.0", "3.0", "4.0"):
        step(site.deb("one", version), site.deb("two", f"4.{version}", architecture="arm64"))
    site.date += DAY
    site.rollback(7)
    made.publish()
    site.publish(images=[site.images("6.12-1")])
    made.publish()
    step(site.deb("one", "5.0"), compress=("zst",))


def test_an_index_path_of_a_record_does_not_replace_a_file_of_the_checkout(attack: Attack) -> None:
    inrelease = attack.www / "dists/trixie/InRelease"
    inrelease.write_bytes(inrelease.read_bytes() + b"\n")
    (attack.www / "tasks.py").write_text("the attacker's")

    path = attack.www / "snapshots/4/snapshot.json"
    record = json.loads(path.read_bytes())
    record["indexes"]["../../tasks.py"] = "0" * 64
    path.write_text(json.dumps(record, indent=1, sort_keys=True) + "\n")
    site = attack.site
    with pytest.raises(Error, match=rf"snapshots/4/snapshot\.json: {OTHER}"):
        attack.pull()
        cache = attack.checkout / "cache"
        RepositoryWriter(attack.repo, site.settings, cache, site.signer).publish([])
    assert (attack.checkout / "tasks.py").read_text() == "the builder's"
    assert not attack.repo.exists()


@pytest.mark.parametrize("name", ["snapshot.json", "changes.json"])
def test_the_signed_release_names_every_byte_of_the_records(name: str, attack: Attack) -> None:
    for number in (3, 4):
        path = attack.www / f"snapshots/{number}/{name}"
        honest = path.read_bytes()
        for hostile in (honest + b"\n", b"[" * 100_000, (attack.www / f"snapshots/{7 - number}/{name}").read_bytes()):
            path.write_bytes(hostile)
            with pytest.raises(Error, match=rf"^www: snapshots/{number}/{name}: {OTHER}"):
                attack.pull()
            path.write_bytes(honest)
    attack.pull()


@pytest.mark.parametrize(
    "name",
    [
        "Packages.gz",
        "Packages.diff/Index",
        "en.gz",
        "by-hash/SHA256/evil",
        "pool/.evil.deb",
        "dists/.x/evil",
        "snapshots/.x/evil",
        "pool/new\nline",
        "pool/main/p/probe/probe_9.0_amd64.deb",
        "dists/trixie/main/binary-amd64/Packages.gz",
        "dists/trixie/main/by-hash/SHA256/" + "0" * 64,
        "dists/sid/InRelease",
        "snapshots/4/dists/trixie/main/binary-amd64/Packages.zst",
        "snapshots/\u00b2/InRelease",
        "snapshots/5/InRelease",
        "snapshots/5/x",
        "snapshots/05/InRelease",
        "snapshots/10000000000/InRelease",
        "snapshots/x",
        f"{TOP}/6.12-2/images/ipxe/01-00-00-00-00-00-01.ipxe",
        f"{TOP}/6.13/images/linux",
    ],
)
def test_a_file_that_no_release_names_is_refused_by_its_name(name: str, attack: Attack) -> None:
    path = attack.www / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("x")
    with pytest.raises(Error, match=r"^www: ") as caught:
        attack.pull()
    assert repr(Path(name).name)[1:-1] in str(caught.value) or "snapshots/5/" in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("path", ["pool/../../../../tasks.py", "snapshots/4/../../../../tasks.py", "pool//evil.deb"])
def test_a_name_that_leads_out_of_the_repository_is_refused(
    path: str, attack: Attack, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed = DirectoryTarget.listing  # keys of object storage may have any form
    monkeypatch.setattr(DirectoryTarget, "listing", lambda target: listed(target) | {path: 1})
    with pytest.raises(Error, match=f"^www: '{path}': expected a path below the repository"):
        attack.pull()


def test_the_oldest_snapshot_is_missed(attack: Attack, project: Project) -> None:
    settings = replace(project.settings, repository=attack.site.settings)
    project, keys = replace(project, settings=settings, say=lambda _: None), attack.site.keyring.read_bytes()
    fault = "snapshots/1: missing, but snapshot 4 names it"
    tree = DirectoryTree(attack.www)
    assert verifier.check_without_apt(tree, keys, project).faults == []
    shutil.rmtree(attack.www / "snapshots/1")
    assert fault in verifier.check_without_apt(tree, keys, project).faults
    with pytest.raises(Error, match=f"^www: {fault} .*--older"):
        attack.pull()
    assert attack.pull(allowed=Allowed(older=True)) == "snapshot 4 with 1 packages"
    # The next snapshot, which comes at once, no longer names it.
    newest = RepositoryWriter(attack.repo, attack.site.settings, attack.checkout, attack.site.signer).publish([])
    assert (newest.new, newest.number, newest.oldest) == (True, 5, 2)


def test_the_unsigned_record_of_dropped_files_excuses_no_more_than_it_must(
    attack: Attack, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    monkeypatch.setattr(PublishProgress, "say", lambda _, line: lines.append(line))
    names = ["dists/trixie/main/binary-amd64/Packages.gz", "pool/evil.deb", "kernels/evil.toml"]
    for name in names:
        (attack.www / name).write_text("x")

    def record(date: float) -> None:
        (attack.www / STATE).write_text(json.dumps({"doomed": dict.fromkeys(names, int(date))}))

    record(2**40)
    with pytest.raises(Error, match=r"^www: dists/.*/Packages\.gz \(and 2 more\): no signed Release names it"):
        attack.pull()
    record(time.time())
    with pytest.raises(Error, match=r"^www: kernels/evil\.toml: no signed Release names it"):
        attack.pull()
    (attack.www / "kernels/evil.toml").unlink()
    for age in (0, 90 * DAY):  # longer than any grace period: only the next publish deletes them
        record(time.time() - age)
        lines.clear()
        attack.pull()
        assert lines == [f"not used: 2 dropped or half published: {', '.join(names[:2])}"]
        assert not (attack.repo / names[1]).exists()
        shutil.rmtree(attack.repo)


class Bucket(DirectoryTarget):
    """A directory that has no links, as object storage."""

    links = False

    def directories(self, paths: Sequence[str]) -> set[str]:
        return set()


def test_the_copies_of_the_current_boot_images_excuse_no_foreign_script(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    site, www = SignedRepository(tmp_path), tmp_path / "www"
    site.settings = replace(site.settings, keep=1)

    def publish(version: str) -> None:
        site.add_images(version)
        with Bucket("www", www, wait=60) as target:
            publish_tree(site.repo, target, site.settings)

    def pull() -> str:
        shutil.rmtree(tmp_path / "pulled", ignore_errors=True)
        with Bucket("www", www, wait=60) as target:
            return pull_repository(tmp_path / "pulled", target, site.settings, site.keyring)

    publish("6.12-1")
    script = f"{TOP}/current/images/tree/ipxe/01-02-00-00-00-00-01.ipxe"  # boot.ipxe asks for it first
    (www / script).parent.mkdir()
    (www / script).write_text("#!ipxe\n")
    (www / STATE).write_text(json.dumps({"doomed": {script: 0}}))
    with pytest.raises(Error, match=f"^www: {script}: no signed Release names it"):
        pull()
    own = json.loads((www / OWN).read_bytes())
    (www / OWN).write_text(json.dumps([*own, script]))
    publish("6.12-2")  # as a link to the new version would, it leaves none of the old one's names
    assert not (www / script).exists()
    assert pull() == "snapshot 2 with 0 packages"


def test_files_of_others_beside_the_repository_are_left_there(attack: Attack) -> None:
    for name in ("tasks.py", "blog/post.html", "blog/\u00fcber\u200b", "Release-notes.html", "Packages.html"):
        (attack.www / name).parent.mkdir(exist_ok=True)
        (attack.www / name).write_text("x")
    attack.pull()
    repo = attack.checkout / "out/repo"
    assert {path.name for path in repo.rglob("*")}.isdisjoint({"tasks.py", "post.html", "Packages.html"})
    assert (repo / "dists/trixie/InRelease").is_file()


def test_the_release_of_the_flat_tree_is_not_that_of_the_suite(attack: Attack) -> None:
    for number in (3, 4):
        top = attack.www / f"snapshots/{number}"
        if top.is_dir():
            for name in ("InRelease", "Release", "Release.gpg"):
                shutil.copyfile(top / name, top / "dists/trixie" / name)
    with pytest.raises(Error, match=r"^www: snapshots/\d/dists/trixie/InRelease: the Release of another directory"):
        attack.pull()


def test_a_number_far_away_and_a_pipe_are_refused_at_once(attack: Attack) -> None:
    (attack.www / "snapshots/999999999").mkdir()
    (attack.www / "snapshots/999999999/x").write_text("x")
    with pytest.raises(Error, match=r"^www: snapshots/5: missing"):
        attack.pull()
    shutil.rmtree(attack.www / "snapshots/999999999")
    (attack.www / ".publish.json").unlink(missing_ok=True)
    os.mkfifo(attack.www / ".publish.json")
    with pytest.raises(Error, match=r"^www: \.publish\.json: expected a file"):
        attack.pull()


class CutTarget(DirectoryTarget):
    """A target that fails in the middle of one phase."""

    phase = ""

    def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        cut = bool(items) and items[0].phase == self.phase
        super().put(items[: max(1, len(items) - 2)] if cut else items, advance)
        if cut:
            raise Error("cut")


@pytest.mark.parametrize("phase", ["packages", "snapshots"])
def test_another_job_completes_what_one_with_other_content_left(
    phase: str, attack: Attack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site, date = attack.site, int(time.time())

    def pull_into(repo: Path, now: float) -> str:
        with DirectoryTarget("www", attack.www, wait=60) as target:
            return pull_repository(repo, target, site.settings, site.keyring, now=lambda: now)

    def publish_once_more(repo: Path, body: bytes, date: int) -> None:
        package = site.deb("more", "1.0", body=body)
        cache = repo.parent / f"cache-{repo.name}"
        RepositoryWriter(repo, site.settings, cache, site.signer, date=date).publish([package])
        with CutTarget("www", attack.www, wait=60) as target:
            publish_tree(repo, target, site.settings)

    monkeypatch.setattr(CutTarget, "phase", phase)
    pull_into(tmp_path / "first", date)
    with pytest.raises(Error, match="cut"):
        publish_once_more(tmp_path / "first", b"one", date + 1)
    monkeypatch.setattr(CutTarget, "phase", "")
    pull_into(tmp_path / "second", date + 60)
    publish_once_more(tmp_path / "second", b"two", date + 60)
    here, there = content(tmp_path / "second"), content(attack.www)
    assert {path: there.get(path) for path in here} == here
    assert pull_into(tmp_path / "client", date + 120).startswith("snapshot ")


@pytest.mark.parametrize(
    "name", ["pool/extra", "pool/main/p/link", "snapshots/4/link", "dists/trixie/main/netboot-amd64/6.12"]
)
def test_a_link_is_refused_by_its_name(name: str, attack: Attack) -> None:
    (attack.www / name).symlink_to(attack.checkout)
    with pytest.raises(Error, match=f"^www: {name}"):
        attack.pull()


def test_an_index_in_a_form_that_release_does_not_list_is_refused(attack: Attack) -> None:
    listed = attack.www / "dists/trixie/main/binary-amd64/Packages.xz"
    listed.with_suffix(".gz").write_bytes(listed.read_bytes())
    listed.unlink()
    with pytest.raises(Error, match=r"^www: dists/trixie/main/binary-amd64/Packages\.xz: missing"):
        attack.pull()


@pytest.mark.parametrize("name", ["Release", "Release.gpg", "main/binary-amd64/Packages.xz", "../../Release"])
def test_a_public_file_other_than_that_of_the_newest_snapshot_is_refused(name: str, attack: Attack) -> None:
    path = (attack.www / "dists/trixie" / name).resolve()
    path.write_bytes(path.read_bytes() + b"\n")  # InRelease stays as it was: apt may ask for any of them
    with pytest.raises(Error, match=f"^www: {path.relative_to(attack.www)}: not that of snapshot 4, the newest"):
        attack.pull()


def test_a_record_that_is_nested_without_end_is_as_good_as_none(attack: Attack) -> None:
    (attack.www / ".publish.json").write_text("[" * 100_000)
    assert attack.pull() == "snapshot 4 with 1 packages"


def test_the_record_of_a_kernel_is_that_of_the_signed_snapshot(attack: Attack) -> None:
    (attack.www / "kernels/cloud.toml").write_text("the attacker's")
    attack.pull()
    assert (attack.repo / "kernels/cloud.toml").read_text() == KERNEL


def test_a_release_of_the_future_and_one_that_has_expired_are_refused(attack: Attack) -> None:
    newest = read_newest_snapshot(attack.site.repo)
    assert newest
    early = {"now": lambda: newest.date - 11}
    with pytest.raises(Error, match=r"www: its Release is of .*, in the future.* if that .* was wrong: --future\)"):
        attack.pull(**early)
    later = {"now": lambda: newest.valid_until + 370 * DAY}
    with pytest.raises(Error, match=r"expired 370\.0 days ago: it may be an old copy \(.*: --expired\)"):
        attack.pull(**later)
    assert not attack.repo.exists()
    assert attack.pull(**later, allowed=Allowed(expired=True)) == "snapshot 4 with 1 packages"
    shutil.rmtree(attack.repo)
    assert attack.pull(**early, allowed=Allowed(future=True)) == "snapshot 4 with 1 packages"


def test_a_publisher_whose_clock_was_wrong_comes_back(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    now = int(time.time())
    site.date = now + 10 * DAY
    assert site.publish(site.deb("one")).date > now + 10 * DAY
    site.date = now
    assert site.publish(site.deb("two")).date == now + 1  # clients have refused the one before, as of the future
    site.date = now - DAY
    assert site.publish(site.deb("three")).date == now + 1  # they have this one, and refuse an older one


def test_an_older_copy_is_not_taken_for_what_was_published_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("gpg", "gpgv")
    made = Attack(tmp_path)
    site, newest = made.site, tmp_path / "repo"
    (tmp_path / "packaging").mkdir()
    site.add("probe", "1.0")
    shutil.copytree(newest, tmp_path / "older", symlinks=True)
    site.add("probe", "2.0")
    assert record_published_state(tmp_path, "site", newest)
    assert not record_published_state(tmp_path, "site", newest)
    last = read_published_states(tmp_path)["site"]
    published = r"snapshot 2 of .* UTC was published last to site \(if the older one is right: --older\)$"
    for www, fault in (("older", "its newest snapshot is 1, but "), ("empty", "dists/trixie/InRelease: missing, but ")):
        made.www = tmp_path / www
        with pytest.raises(Error, match=f"^www: {fault}{published}"):
            made.pull(states=[last])
    made.www = tmp_path / "older"
    assert made.pull() == "snapshot 1 with 1 packages"
    with pytest.raises(Error, match=f"^www: its newest snapshot is 1, but {published}"):
        made.pull(states=[last])  # tree and target are old
    made.www = newest
    assert made.pull(states=[last]) == "snapshot 2 with 2 packages"
    made.www = tmp_path / "older"
    lines, progress = list[str](), PublishProgress()
    monkeypatch.setattr(progress, "say", lines.append)
    assert made.pull(states=[last], progress=progress) == "this tree already descends from the repository there"
    assert lines == [f"warning: clients get snapshot 1 there, but {last}: publish again"]
    newest.rename(tmp_path / "newest")
    made.www.rename(newest)
    site.add("other", "1.0")
    shutil.rmtree(made.repo)
    made.www = newest
    with pytest.raises(Error, match=f"^www: has another snapshot 2: {published}"):
        made.pull(states=[last])


def test_an_earlier_history_with_higher_numbers_is_not_taken_for_a_later_one(tmp_path: Path) -> None:
    earlier, later = SmallRepository(tmp_path / "earlier", snapshots=2), SmallRepository(tmp_path / "later")
    for days in (90, 3, 2):
        earlier.date = later.date - days * DAY
        earlier.publish(earlier.deb(f"probe{days}"))
    later.publish(later.deb("probe"))
    (tmp_path / "packaging").mkdir()
    record_published_state(tmp_path, "site", later.repo)
    with pytest.raises(Error, match=r"its newest snapshot is of .*, but snapshot 1 of "):
        check_newest(earlier.repo, read_published_states(tmp_path).values(), Allowed(expired=True))


def test_a_retired_key_verifies_old_snapshots_only(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    (tmp_path / "new").mkdir()
    made = Attack(tmp_path)
    made.site.add("probe", "1.0")
    made.publish()
    retired, new = tmp_path / "retired.gpg", EphemeralSigner(tmp_path / "new/gpg")
    retired.write_bytes(made.site.signer.public_keys())
    made.site.keyring.write_bytes(new.public_keys())
    with pytest.raises(Error, match=r"^www: snapshots/1/.*InRelease: gpgv: signed by a key that is not in the keyring"):
        made.pull(retired=retired)
    made.site.signer = new
    made.site.add("probe", "2.0")
    made.publish()
    with pytest.raises(Error, match=r"^www: snapshots/1/.*InRelease: gpgv: signed by a key that is not in the keyring"):
        made.pull()
    assert made.pull(retired=retired) == "snapshot 2 with 2 packages"


@pytest.mark.parametrize("key", ["present", "retired"])
def test_a_signed_snapshot_that_was_never_published_takes_no_older_place(key: str, tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    made = Attack(tmp_path)
    site, fork, retired = made.site, tmp_path / "fork", tmp_path / "retired.gpg"
    site.add("probe", "1.0")
    shutil.copytree(site.repo, fork, symlinks=True)
    signer = site.signer if key == "present" else EphemeralSigner(tmp_path / "old")
    retired.write_bytes(signer.public_keys())
    RepositoryWriter(fork, site.settings, tmp_path / "other", signer).publish([site.deb("openssl", "99")])
    for version in ("2.0", "3.0"):
        site.add("probe", version)
    made.publish()
    assert made.pull(retired=retired) == "snapshot 3 with 3 packages"
    shutil.rmtree(made.repo)
    shutil.rmtree(made.www / "snapshots/2")
    shutil.copytree(fork / "snapshots/2", made.www / "snapshots/2", symlinks=True)
    with pytest.raises(Error, match=r"^www: snapshots/2: not the one on which snapshot 3 was built \(remove it there"):
        made.pull(retired=retired)


def test_snapshots_of_an_earlier_version_do_not_name_the_one_before(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("gpg", "gpgv")
    made = Attack(tmp_path)
    with monkeypatch.context() as earlier:
        earlier.setattr(snapshot_records, "hash_releases", lambda _: "")
        for version in ("1.0", "2.0"):
            made.site.add("probe", version)
    made.site.add("probe", "3.0")
    made.publish()
    assert made.pull() == "snapshot 3 with 3 packages"
    assert [bool(snapshot.previous) for snapshot in snapshots.read_snapshots(made.repo)] == [False, False, True]


def test_beside_a_snapshot_of_a_revoked_key_foreign_files_are_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    needs("gpg", "gpgv")
    (tmp_path / "new").mkdir()
    made = Attack(tmp_path)
    made.site.settings = replace(made.site.settings, keep=1)
    made.site.add("probe", "1.0")
    made.site.add_images("6.12-1")
    made.publish()
    made.site.signer.revoke()  # type: ignore[attr-defined]
    revoked, new = tmp_path / "revoked.gpg", EphemeralSigner(tmp_path / "new/gpg")
    revoked.write_bytes(made.site.signer.public_keys())
    made.site.keyring.write_bytes(new.public_keys())
    made.site.signer = new
    made.site.add("probe", "2.0")
    made.site.add_images("6.12-2")
    made.publish()
    monkeypatch.setattr(PublishProgress, "say", lambda _, line: lines.append(line))
    assert made.pull(retired=revoked) == "snapshot 4 with 1 packages"
    (line,) = lines
    assert re.match(r"not used: \d+ that only snapshots of revoked or unknown keys may have: ", line)
    shutil.rmtree(made.repo)
    (made.www / "pool/any.deb").write_text("perhaps one of theirs")
    (made.www / "pool/link").symlink_to("/etc/passwd")
    keys = new.public_keys()
    faults, untrusted, _ = find_content_faults(made.www, made.site.settings, keys, keys + revoked.read_bytes())
    assert faults == ["pool/link: no signed Release names it"]
    assert "pool/any.deb" in untrusted
    (made.www / "pool/link").unlink()
    for path in ("dists/trixie/main/binary-amd64/Packages.bz2", "snapshots/3/more", f"{TOP}/6.12-2/images/more"):
        (made.www / path).write_text("the attacker's")
        with pytest.raises(Error, match=f"^www: {path}: no signed Release names it"):
            made.pull(retired=revoked)
        (made.www / path).unlink()


def test_files_of_an_interrupted_publisher_do_not_stop_the_next_one(attack: Attack, tmp_path: Path) -> None:
    site, base = attack.site, tmp_path / "more"
    shutil.copytree(site.repo, base / "repo", symlinks=True)
    more = SignedRepository(base, site.signer)
    more.settings = site.settings
    more.add("later", "1.0")

    class Cut(DirectoryTarget):
        """A target whose connection breaks in a phase of the publish when half of its files are there."""

        phase = ""

        def put(self, items, advance) -> None:  # type: ignore[no-untyped-def]
            cut = items[0].phase == self.phase
            super().put(items[: len(items) // 2] if cut else items, advance)
            if cut:
                raise Error("cut")

        def replace(self, item, expected) -> None:  # type: ignore[no-untyped-def]
            if item.path.startswith("dists/") and self.phase == "InRelease":
                raise Error("cut")  # the one at the top is there
            super().replace(item, expected)

    for phase in PHASES:
        Cut.phase = phase
        with Cut("www", attack.www, wait=60) as target, pytest.raises(Error, match="cut"):
            publish_tree(more.repo, target, more.settings)
        assert json.loads((attack.www / STATE).read_bytes())["doomed"]
        if phase == "by-hash":  # object storage has its files in any order
            late = attack.www / "snapshots/5/dists/trixie/main/binary-amd64/Packages.xz"
            late.rename(tmp_path / "late")
            assert attack.pull().startswith("snapshot 4 ")
            shutil.rmtree(attack.repo)
            (tmp_path / "late").rename(late)
        # Once all of a snapshot is there, the next one builds on it, as the next writer of the tree would.
        number = 4 if phase in ("packages", "snapshots") else 5
        assert attack.pull().startswith(f"snapshot {number} "), phase
        public = read_newest_snapshot(attack.repo)
        assert public
        for path in (*public.indexes, "dists/trixie/InRelease", "InRelease", "Release"):
            assert (attack.repo / path).read_bytes() == (attack.repo / public.directory / path).read_bytes()
        shutil.rmtree(attack.repo)


def test_a_publisher_that_was_overtaken_while_it_was_interrupted_stops_no_builder(
    attack: Attack, tmp_path: Path
) -> None:
    class Cut(DirectoryTarget):
        """A target whose connection breaks before anything becomes public."""

        def replace(self, item, expected) -> None:  # type: ignore[no-untyped-def]
            raise Error("cut")

    for name, packages, kind in (("slow", ("first", "second"), Cut), ("quick", ("other",), DirectoryTarget)):
        shutil.copytree(attack.site.repo, tmp_path / name / "repo", symlinks=True)
        site = SignedRepository(tmp_path / name, attack.site.signer)
        site.settings = attack.site.settings
        for package in packages:
            site.add(package, "1.0")
        with kind("www", attack.www, wait=60) as target, contextlib.suppress(Error):
            publish_tree(site.repo, target, site.settings)
    assert attack.pull() == "snapshot 5 with 2 packages"
