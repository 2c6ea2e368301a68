"""Keys, pins and time never strand a client of any suite; the apt of Debian 12 and of Debian 13 are the judges."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.repository.played_site import BUILT, PlayedSite, RefusedError, TimedClient, timed_clients

from openssi_build import client_files
from openssi_build.bench import package_pool
from openssi_build.dev import doctor
from openssi_build.packages.archive_keyring import describe_keyring_package, remake_keyring_package
from openssi_build.project import Project, open_project
from openssi_build.repository.keyring_package import KEYRING_PACKAGE, read_package_files
from openssi_build.repository.snapshots import snapshot_numbers
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.settings import load_settings
from openssi_build.signing import signers
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration
STRANDED = r"clients of trixie trust \w+ and \w+ alone, not \w+: apt update would fail on each"


@pytest.fixture(scope="module")
def clients(project: Project) -> Iterator[list[TimedClient]]:
    with timed_clients(project, ["bookworm", "trixie"]) as machines:
        yield machines


@pytest.fixture
def new_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[PlayedSite]:
    """A site whose builds go to a second suite."""
    site = PlayedSite(tmp_path, monkeypatch)
    with serve_directory(tmp_path) as uri:
        site.inv(f"init --uri {uri}/www --to {site.www} --testing --packages tool")
        yield site


@pytest.fixture
def published(new_site: PlayedSite) -> PlayedSite:
    """That site with a key, and its first build in both suites."""
    new_site.inv("keys make", "build-repo", "promote '*' --from trixie-testing --to trixie", "publish")
    return new_site


def list_rows(site: PlayedSite, words: str) -> list[tuple[str, str]]:
    return [(row["suite"], row["version"]) for row in json.loads(site.inv(f"list {words} --json"))]


def test_a_rotation_reaches_the_suite_that_gets_no_builds(clients: list[TimedClient], published: PlayedSite) -> None:
    for client in clients:
        client.subscribe(published)
    published.inv("keys rotate")
    for line in ("snapshots", "build-repo"):  # the target lacks the key, and first out/repo does, too
        published.inv(line)
        with pytest.raises(RefusedError, match=rf"{STRANDED} \(first inv renew, inv publish"):
            published.inv("keys rotate --finish")
    published.inv("publish")
    with pytest.raises(RefusedError, match=r"lacks what clients have: snapshot 3 .* \(inv pull site\)"):
        (clone := published.clone()).joinpath("out").mkdir()
        (clone / "out/keys").symlink_to(published.root / "out/keys")
        published.inv("keys rotate --finish", root=clone)
    for client in clients:
        client.follow(published)
    published.inv("keys rotate --finish", "build-repo", "publish", "verify-repo site --quick")
    for client in clients:
        client.follow(published)
        assert client.installed(KEYRING_PACKAGE).endswith("+k2")
        assert client.policy(BUILT).candidate == "1.0", "nothing but the keys was promoted"


def test_keys_that_the_target_never_got_do_not_sign_alone(published: PlayedSite) -> None:
    published.inv("keys rotate", "renew", "keys rotate --finish --reinstall-keyring", "renew")
    before = (published.www / "InRelease").read_bytes()
    with pytest.raises(RefusedError, match=rf"error: site: {STRANDED} \(let one of these sign, too"):
        published.inv("publish")
    assert (published.www / "InRelease").read_bytes() == before
    published.inv("publish --reinstall-keyring")
    assert (published.www / "InRelease").read_bytes() != before


def test_a_standby_key_that_clients_lack_does_not_take_over(published: PlayedSite) -> None:
    published.inv("keys standby")
    with pytest.raises(RefusedError, match=STRANDED):
        published.inv("keys revoke")
    published.inv("keys revoke --reinstall-keyring")
    with pytest.raises(RefusedError, match=STRANDED):
        published.inv("build-repo")
    assert snapshot_numbers(published.root / "out/repo") == [1, 2]


def test_keys_never_go_back_and_are_never_withdrawn(clients: list[TimedClient], published: PlayedSite) -> None:
    for client in clients:
        client.subscribe(published, "trixie-testing")
    published.inv("build-repo", "publish", "keys revoke")
    with pytest.raises(RefusedError, match=r"made before the key \w+ was revoked \(inv renew, then publish\)"):
        published.inv("publish")
    published.inv("renew")
    (_, version), _ = list_rows(published, "keyring")
    with pytest.raises(RefusedError, match=r"\+k1: clients need it"):
        published.inv(f"withdraw {KEYRING_PACKAGE}={version} --why test")
    assert "has the packages and boot images of 2" in published.inv("rollback")
    assert list_rows(published, "keyring") == [("trixie", version), ("trixie-testing", version)]
    published.inv("publish", "verify-repo site --quick")
    for client in clients:
        client.follow(published)
        assert client.policy(BUILT).candidate == "1.0"


@pytest.mark.parametrize("first", ["build-repo", "add"])
def test_the_first_real_key_starts_a_clean_repository(new_site: PlayedSite, first: str) -> None:
    new_site.inv("build-repo", "keys make")
    with pytest.raises(RefusedError, match="ends the trial"):
        new_site.inv("renew")
    line = f"add {new_site.packages.deb('tool')}" if first == "add" else first
    assert "your key starts a clean repository" in new_site.inv(line, "publish")
    assert snapshot_numbers(new_site.www) == snapshot_numbers(new_site.root / "out/repo.trial") == [1]
    assert not list(new_site.www.rglob(f"{BUILT}_1.0*"))
    (package,) = new_site.www.rglob(f"{KEYRING_PACKAGE}_*.deb")
    assert not signers.has_development_key(read_package_files(package)[client_files.KEYRING.lstrip("/")])
    assert load_settings(new_site.root).signing.retired == ()
    new_site.inv("keys revoke", "renew", "publish")
    new_site.inv("pull", "verify-repo --quick", root=new_site.clone())


def test_a_renewal_keeps_clients_going_and_builds_nothing(clients: list[TimedClient], published: PlayedSite) -> None:
    for client in clients:
        client.subscribe(published)
    repo, packages = published.root / "out/repo", published.inv("list")
    assert [finding.state for finding in doctor.check_validity(repo, time.time())] == ["ok"]
    published.pass_days(28)
    (finding,) = doctor.check_validity(repo, time.time())
    assert (finding.state, finding.remedy) == ("warning", "inv pull renew publish")
    assert "snapshot 3 is valid until " in published.inv(finding.remedy.removeprefix("inv "))
    assert (published.inv("list"), published.builds) == (packages, 1)
    published.pass_days(28)
    for client in clients:
        client.follow(published)
    published.pass_days(3)
    for client in clients:
        client.set_clock(published)
        assert "is expired" in client.update().text
    published.inv("renew --expired", "publish")
    for client in clients:
        client.follow(published)


@pytest.mark.exhaustive
def test_a_renewal_is_made_without_the_key_and_signed_apart(published: PlayedSite) -> None:
    published.inv("keys rotate", "keys export --output signing.asc")
    published.edit('# keyring = "packaging/keys/signing.asc"', 'keyring = "signing.asc"')
    published.inv("renew", "publish", "keys rotate --finish", "keys export --output signing.asc")
    line = f"renew --unsigned --date {int(time.time()) + 1}"
    published.inv(line)
    (published.root / "out/unsigned.sums").rename(published.root / "second.sums")
    published.inv(line, "sign --second second.sums", "publish", "verify-repo site --quick")
    assert snapshot_numbers(published.www)[-1] == 4


def publish_as_version_3_0(site: PlayedSite) -> None:
    """Publish what 3.0.0 built: a keyring package that pins the name of the suite, and openssi, which depends on that very version."""
    project = open_project(site.root)
    with signers.open_signer(project.settings.signing, site.root) as signer:
        keyring = describe_keyring_package(project, signer)
        old = {path: content.replace(b",n=", b",a=") for path, content in keyring.site_files.items()}
        package = type(keyring)(keyring.own_files, old, "", 0).write(site.root, "3.0.0-1", keyring.epoch, ())
        control = (
            "Package: openssi\nVersion: 3.0.0-1\nArchitecture: all\nMaintainer: A <a@example.org>\nDescription: x\n"
        )
        depends = f"Depends: {KEYRING_PACKAGE} (= 3.0.0-1)\n"
        (cluster := site.root / "openssi_3.0.0-1_all.deb").write_bytes(package_pool.make_deb(control + depends, {}))
        RepositoryWriter(
            project.repo, project.settings.repository, project.cache, signer, own_names=["openssi*"], pages=True
        ).publish([package, cluster])
    site.inv("publish")


def test_a_suite_gets_another_name_once_clients_pin_its_codename(
    clients: list[TimedClient], new_site: PlayedSite
) -> None:
    new_site.inv("keys make")
    new_site.edit("builds = true\n", "")
    publish_as_version_3_0(new_site)
    for client in clients:
        client.subscribe(new_site)
        client.follow(new_site, "install", "openssi")
    table = '[[suite]]\ncodename = "trixie"\nsuite = "stable"\n'
    unpinned = r"clients of trixie pin a=trixie: with suite = \"stable\" they would prefer Debian's packages"
    new_site.edit("", table)
    with pytest.raises(RefusedError, match=unpinned):
        new_site.inv("renew")
    new_site.edit(table, "")
    new_site.inv("renew")
    new_site.edit("", table)
    new_site.inv("renew")
    with pytest.raises(RefusedError, match=f"site: {unpinned}"):
        new_site.inv("publish")
    new_site.edit(table, "")
    new_site.inv("renew", "publish")
    for client in clients:
        client.follow(new_site)
        assert client.installed("openssi") == "3.0.0-1", "the new keyring package stands in for the old one"
    new_site.edit("", table)
    new_site.inv(f"add {new_site.packages.deb('tool')} --suite stable", "publish")
    for client in clients:
        client.follow(new_site)
    assert list_rows(new_site, "tool --suite stable") == [("trixie", "1.0")]


def test_the_keyring_package_is_made_again_bit_for_bit(published: PlayedSite, tmp_path: Path) -> None:
    published.inv("keys standby", "renew")
    for package in sorted(published.root.glob(f"out/repo/pool/**/{KEYRING_PACKAGE}_*.deb")):
        assert remake_keyring_package(package, tmp_path / "again").read_bytes() == package.read_bytes()
        header = read_package_files(package)[f"usr/share/doc/{KEYRING_PACKAGE}/changelog.gz"][:10]
        assert header[8:] == b"\x02\x03", "the best compression, on Unix: whatever the defaults of this Python are"
    assert len(list((tmp_path / "again").glob("*.deb"))) == 2
