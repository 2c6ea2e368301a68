"""Repository, target, keys and settings that the earlier releases have made, under the tasks of this one."""

from __future__ import annotations

import json
import re
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from support.releases.earlier_sites import KERNEL, EarlierSite, hash_files
from support.releases.named_releases import export_release, read_named_releases
from support.repository.gpg_signer import EphemeralSigner
from support.repository.publishing import web_server
from support.tools import exhaustive_except, needs

from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository import snapshots
from openssi_build.settings import DAY_S, edit_settings, load_settings
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify.apt_clients import AptClient

pytestmark = pytest.mark.integration
FIRST = "d9b02a3"  # the release of format 1
# In the order of their README, and then a rotation of the key. Snapshot 5 has the packages of 3.
HISTORY = (
    "build-repo 1.0",
    "keys --action make",
    "build-repo 2.0",
    "publish --to site",
    "keys --action rotate",
    "build-repo 3.0",
    "keys --action rotate --finish",
    "build-repo 4.0",
    "rollback --number 3",
    "publish --to site",
)


@pytest.fixture(scope="module")
def made_by(cache: Path, tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], EarlierSite]:
    """Return a copy of the site that a release has made by HISTORY."""
    needs("gpg", "gpgv", "git")
    sites: dict[str, EarlierSite] = {}

    def copy(name: str) -> EarlierSite:
        if name not in sites:
            tree, site = export_release(read_named_releases()[name], cache), EarlierSite(tmp_path_factory.mktemp("s"))
            site.begin(tree)
            site.run_earlier(tree, HISTORY)
            sites[name] = site
        return sites[name].copy(tmp_path_factory.mktemp("s"))

    return copy


@pytest.fixture(params=[FIRST, "ebd32f8c"])
def old(request: pytest.FixtureRequest, made_by: Callable[[str], EarlierSite]) -> EarlierSite:
    return made_by(request.param)


@pytest.fixture(scope="module", params=exhaustive_except(["bookworm", "trixie"], "trixie"))
def client(request: pytest.FixtureRequest, cache: Path) -> Iterator[AptClient]:
    """A machine with apt 2.6 or apt 3 that has no source but the one of the test."""
    needs("mmdebstrap")
    with Chroot(make_chroot_base(cache, request.param)) as session:
        yield AptClient(session, debian=False)


def test_a_site_is_read_as_it_is(old: EarlierSite) -> None:
    before = hash_files(old.repo), hash_files(old.www)
    listed = json.loads(old.inv("snapshots --json"))
    assert [snapshot["number"] for snapshot in listed] == [1, 2, 3, 4, 5]
    assert listed[-1]["note"].startswith("back to 3")
    with web_server(old.www) as uri:
        for where in ("", old.www, uri):
            assert old.inv(f"verify-repo --quick {where}").endswith(": no faults\n")
    assert "uploaded 0 files" in old.inv("publish --to site")
    assert (hash_files(old.repo), hash_files(old.www)) == before
    assert "already descends" in old.inv("pull --from site")


def test_its_clients_follow_each_task_with_nothing_done_by_hand(old: EarlierSite, client: AptClient) -> None:
    def publish() -> str:
        old.inv("publish --to site")
        updated = client.update()
        assert (updated.code, updated.complaints) == (0, [])
        assert "changed its" not in updated.text
        policy = client.policy("openssi")
        assert policy.priorities == {uri: 1001}
        assert client.apt("install", "--yes", "--allow-downgrades", "openssi").code == 0
        return client.installed("openssi")

    with web_server(old.www) as uri:
        keyring, pin = (old.www / "openssi-archive-keyring.gpg").read_bytes(), (old.www / "openssi.pref").read_text()
        client.use(uri, "trixie", keyring, preferences=pin)
        assert client.update().complaints == []
        assert client.policy("openssi").candidate == "3.0"
        edit_settings(old.root, "repository", {"packages": ["tool"]})
        old.inv(f"add {old.maker.deb('tool')}")
        assert publish() == "3.0"
        assert client.policy("tool").candidate == "1.0"
        old.inv("build-repo", version="5.0")
        assert publish() == "5.0"
        old.inv("rollback 4")
        assert publish() == "4.0"
    assert [snapshot.packages for snapshot in snapshots.read_snapshots(old.repo)[-3:]] == [6, 6, 5]
    assert "its pages" not in old.inv(f"verify-repo --quick {old.www}")


def test_ci_releases_on_top_of_what_it_pulls(old: EarlierSite) -> None:
    old.inv("keys export --output " + str(old.root / "signing.asc"))
    edit_settings(old.root, "signing", {"keyring": "signing.asc"})
    held = (old.repo / KERNEL).read_text()
    shutil.rmtree(old.repo)
    assert "snapshot 5 with 4 packages" in old.inv("pull --from site")
    assert (old.repo / KERNEL).read_text() == held
    old.inv("build-repo --unsigned", version="5.0")
    old.inv("sign")
    old.inv("verify-repo --quick")
    assert "left alone" not in old.inv("publish --to site")
    shutil.rmtree(old.repo)
    assert "snapshot 6 with 5 packages" in old.inv("pull --from site")
    old.inv("rollback")
    assert snapshots.read_snapshot(old.repo, 7).note.startswith("back to 5")
    old.inv("publish --to site")
    old.inv(f"verify-repo --quick {old.www}")


def test_what_expires_before_the_first_publish_is_deleted_from_a_target_of_format_1(
    cache: Path, tmp_path_factory: pytest.TempPathFactory, signer: EphemeralSigner
) -> None:
    tree, site = export_release(read_named_releases()[FIRST], cache), EarlierSite(tmp_path_factory.mktemp("s"))
    site.begin(tree)
    edit_settings(site.root, "signing", {"keys": list(signer.fingerprints), "home": str(signer.home)})
    edit_settings(site.root, "repository", {"keep": 1})
    now = int(time.time())
    builds = (f"date {now - 40 * DAY_S}", "build-repo 1.0", "build-repo 2.0", f"date {now}", "build-repo 3.0")
    site.run_earlier(tree, (*builds, "publish --to site"))
    (site.www / "pool/notes").write_text("of somebody else")
    edit_settings(site.root, "repository", {"snapshots": 1})
    site.inv("build-repo", version="4.0")
    assert snapshots.snapshot_numbers(site.repo) == [3, 4]
    settings, target = load_settings(site.root).repository, DirectoryTarget("site", site.www, wait=0)
    for days in (0, 31):
        assert publish_tree(site.repo, target, settings, now=lambda days=days: now + days * DAY_S).foreign == [
            "pool/notes"
        ]  # type: ignore[misc]
    (site.www / "pool/notes").unlink()
    assert hash_files(site.www) == hash_files(site.repo)
    (site.www / "snapshots/1/dists/trixie/main").mkdir(parents=True)  # as a publisher of format 1 leaves it
    site.inv(f"verify-repo --quick {site.www}")


def edit_json(path: Path, change: Callable[[Any], object]) -> None:
    document = json.loads(path.read_bytes())
    change(document)
    path.unlink()
    path.write_text(json.dumps(document))


FORGERIES: dict[str, tuple[str, Callable[[Any], object]]] = {
    "date": ("snapshot", lambda record: record.update(date=1)),
    "valid_until": ("snapshot", lambda record: record.update(valid_until=0)),
    "releases": ("snapshot", lambda record: record["releases"].append("dists/other/")),
    "indexes": ("snapshot", lambda record: record["indexes"].pop("dists/trixie/main/source/Sources.xz")),
    "current": (
        "snapshot",
        lambda record: record.update(current={"dists/trixie/main/netboot-amd64": "6.12-2.0"}, note=""),
    ),
    "note": ("snapshot", lambda record: record.update(note="get the fix at example.org")),
    "format": ("snapshot", lambda record: record.update(changes="0" * 64, kernels={"evil.toml": ""})),
    "added": ("changes", lambda changes: changes["added"].append(["evil", "1", "all", []])),
    "dropped": ("changes", lambda changes: changes["dropped"][0][3].append("pool/main/o/other.deb")),
}


def test_unsigned_records_of_format_1_are_believed_only_as_far_as_releases_agree(
    made_by: Callable[[str], EarlierSite],
) -> None:
    site = made_by(FIRST)
    shutil.rmtree(site.repo)
    for key, (name, change) in FORGERIES.items():
        path = site.www / f"snapshots/5/{name}.json"
        genuine = path.read_bytes()
        edit_json(path, change)
        fault = f"{key}: does not follow from its Release" if name == "snapshot" else "does not follow from the signed"
        assert f"error: site: snapshots/5/{name}.json: {fault}" in site.inv("pull --from site", status=1)
        path.write_bytes(genuine)
    held = (site.www / KERNEL).read_text()
    for forged in (re.sub("[0-9a-f]{64}", "0" * 64, held, count=1), held.replace('"1.0"', '"0.9"'), "files = 1"):
        (site.www / KERNEL).write_text(forged)
        assert f"{KERNEL}: holds a kernel that no signed index names" in site.inv("pull --from site", status=1)
    (site.www / KERNEL).write_text(held)
    assert not site.repo.exists()
    edit_json(site.www / "snapshots/5/snapshot.json", lambda record: record.update(packages=99))
    site.inv("pull --from site")
    site.inv("build-repo", version="5.0")
    assert snapshots.read_snapshot(site.repo, 6).packages == 5  # with a keyring package


def test_a_snapshot_of_format_1_cannot_pass_for_a_later_one(made_by: Callable[[str], EarlierSite]) -> None:
    site = made_by(FIRST)
    site.inv("build-repo", version="5.0")
    site.inv("publish --to site")
    shutil.copytree(site.www / "snapshots/5", site.www / "snapshots/7", symlinks=True)
    edit_json(site.www / "snapshots/7/snapshot.json", lambda record: record.update(number=7))
    shutil.rmtree(site.repo)
    assert "error: site: snapshots/7: older than snapshot 6" in site.inv("pull --from site", status=1)


def test_source_pin_and_keyring_of_an_earlier_release_are_still_checked(old: EarlierSite) -> None:
    for name, more in {"openssi.sources": "Trusted: yes\n", "openssi.pref": "\nPackage: *\n"}.items():
        (old.www / name).write_text((old.www / name).read_text() + more)
    (old.www / "openssi-archive-keyring.gpg").write_bytes(next(old.root.glob("packaging/keys/*.gpg")).read_bytes())
    printed = old.inv(f"verify-repo --quick {old.www}", status=1)
    faults = {line.split(": ")[1] for line in printed.splitlines() if line.startswith("fault: ")}
    assert faults == {"openssi.sources", "openssi.pref", "openssi-archive-keyring.gpg"}
