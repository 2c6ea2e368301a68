"""Our own apt when Debian's mirror is away: the reason is printed, and nothing is taken for fresh."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.boot import initrd_images
from openssi_build.repository.formats.release import ReleaseSigner
from openssi_build.upstream import apt
from openssi_build.upstream.mirror import Mirror
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration


@pytest.fixture
def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SmallRepository]:
    """A small Debian of one package, trusted as Debian is."""
    needs("apt-get", "gpg")
    site = SmallRepository(tmp_path, EphemeralSigner(tmp_path / "gpg"), valid_for_days=0)
    site.publish(site.deb("one"))
    keyring = tmp_path / "debian.gpg"
    keyring.write_bytes(site.signer.public_keys())

    def sources(self: Mirror, suite: str, *, deb_src: bool = False, component: str = "main") -> str:
        return f"Types: deb\nURIs: {self.archive}\nSuites: {suite}\nComponents: main\nSigned-By: {keyring}\n"

    monkeypatch.setattr(Mirror, "sources", sources)
    monkeypatch.setattr(apt, "_unreachable", set())
    monkeypatch.delenv("OPENSSI_OFFLINE", raising=False)
    yield site


def client(site: SmallRepository) -> apt.Apt:
    return apt.Apt(site.base / "client", "trixie", mirror=Mirror(f"file:{site.repo}"))


def date_lists(source: apt.Apt, days: float) -> float:
    """Make the package lists of ``source`` so many days old; return the time at which they were fetched then."""
    fetched = time.time() - days * 86400
    os.utime(source.root / "updated", (fetched, fetched))
    return (source.root / "updated").stat().st_mtime


def test_a_mirror_that_is_away_is_the_reason_and_is_asked_again(mirror: SmallRepository) -> None:
    away = mirror.repo.rename(mirror.base / "away")
    with pytest.raises(Error, match="trixie: apt-get update: "):
        client(mirror).show(["one"])
    away.rename(mirror.repo)
    assert client(mirror).show(["one"])["one"].version == "1.0"


def test_security_updates_that_are_away_are_named_by_their_key(
    mirror: SmallRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    sources, away = Mirror.sources, f"file:{mirror.base}/away"
    monkeypatch.setattr(
        Mirror,
        "sources",
        lambda self, suite, **_: f"{sources(self, suite)}\n{sources(Mirror(away), f'{suite}-security')}",
    )
    with pytest.raises(Error, match=rf"\(repository security-mirror {away}\)$"):
        apt.Apt(mirror.base / "client", "trixie", mirror=Mirror(f"file:{mirror.repo}", away)).update()


def test_old_lists_serve_on_while_the_mirror_is_away_but_are_not_taken_for_new(
    mirror: SmallRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    client(mirror).update()
    stamp = client(mirror).root / "updated"
    fetched = date_lists(client(mirror), 2)
    away = mirror.repo.rename(mirror.base / "away")
    assert client(mirror).show(["one"])["one"].version == "1.0"
    assert stamp.stat().st_mtime == fetched
    away.rename(mirror.repo)
    mirror.publish(mirror.deb("one", "2.0"))
    assert client(mirror).show(["one"])["one"].version == "1.0", "asked twice in one run"
    monkeypatch.setattr(apt, "_unreachable", set())
    assert client(mirror).show(["one"])["one"].version == "2.0"


def test_a_package_of_the_cache_is_hashed_again_and_fetched_again_when_it_differs(mirror: SmallRepository) -> None:
    printed: list[str] = []
    source = apt.Apt(mirror.base / "client", "trixie", mirror=Mirror(f"file:{mirror.repo}"), say=printed.append)
    deb = source.download(["one"])["one"]
    content = deb.read_bytes()
    assert source.download(["one"])["one"] == deb
    assert printed == []
    deb.write_bytes(b"evil" + content[4:])
    assert source.download(["one"])["one"].read_bytes() == content
    assert printed == [f"warning: {deb}: its content has another SHA256; fetching it again"]


def test_the_hashes_of_packages_come_from_no_lists_that_another_user_could_write(mirror: SmallRepository) -> None:
    source = client(mirror)
    honest = source.show(["one"])["one"]
    noted = source.root / "shown.json"
    noted.write_text(noted.read_text().replace(honest.sha256, "0" * 64))
    assert source.show(["one"])["one"].sha256 == "0" * 64  # our own notes are believed
    (source.root / "lists").chmod(0o777)
    assert source.show(["one"])["one"] == honest


def test_a_chosen_version_is_taken_where_the_mirror_has_it(mirror: SmallRepository) -> None:
    mirror.publish(*(mirror.deb(name, "2.0") for name in ("one", "two")))
    chosen = {"one": "1.0", "two": "1.0"}
    source = apt.Apt(mirror.base / "client", "trixie", mirror=Mirror(f"file:{mirror.repo}"), versions=chosen)
    assert {name: package.version for name, package in source.show(["one", "two"]).items()} == {
        "one": "1.0",
        "two": "2.0",
    }
    assert source.download(["one"])["one"].name == "one_1.0_amd64.deb"
    assert client(mirror).show(["one"])["one"].version == "2.0"


def republish(site: SmallRepository, signer: ReleaseSigner, old: str, new: str) -> None:
    """Sign the Release with ``old`` (a regular expression) replaced by ``new``, and date it after the one before."""
    release = site.repo / "dists/trixie/Release"
    text = re.sub(old.encode(), new.encode(), release.read_bytes())
    signed = site.repo / "dists/trixie/InRelease"
    signed.write_bytes(signer.clearsign(text, int(time.time())))
    files.date_file_after(signed, files.modified_second(signed) + 5)


def spoil(site: SmallRepository) -> None:
    republish(site, site.signer, "x", "x")
    signed = site.repo / "dists/trixie/InRelease"
    signed.write_bytes(signed.read_bytes().replace(b"Suite: trixie", b"Suite: trixiE"))
    files.date_file_after(signed, files.modified_second(signed) + 9)


def expire(site: SmallRepository) -> None:
    republish(site, site.signer, r"\A", "Valid-Until: Thu, 01 Jan 2015 00:00:00 UTC\n")


def sign_by_another(site: SmallRepository) -> None:
    republish(site, EphemeralSigner(site.base / "other"), "x", "x")


def list_other_hashes(site: SmallRepository) -> None:
    republish(site, site.signer, "[0-9a-f]{64}", "0" * 64)


def remove_release(site: SmallRepository) -> None:
    for path in (site.repo / "dists/trixie").glob("*Release*"):
        path.unlink()


@pytest.mark.parametrize("listed", [True, False])
@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (spoil, r"invalid: BADSIG|Message has been manipulated|BadSignature|Bad signature"),
        (sign_by_another, r"NO_PUBKEY|Missing key"),
        (expire, r"is expired \(invalid since"),
        (list_other_hashes, "Hash Sum mismatch"),
        (remove_release, "404 .*(?i:not found)"),
    ],
)
def test_a_mirror_that_answers_wrongly_is_an_error_that_names_it_without_its_password(
    mirror: SmallRepository, change: Callable[[SmallRepository], None], reason: str, listed: bool
) -> None:
    with serve_directory(mirror.repo) as uri:
        secret = Mirror(uri.rstrip("/").replace("://", "://user:s3cr3t@"))
        source = apt.Apt(mirror.base / "client", "trixie", mirror=secret)
        if listed:
            source.update()
            os.utime(source.root / "updated", (1, 1))
        change(mirror)
        with pytest.raises(Error, match=rf"^trixie: apt-get update: .*({reason})") as caught:
            source.update()
    assert "127.0.0.1" in str(caught.value)
    assert "s3cr3t" not in str(caught.value)
    assert "s3cr3t" not in (source.root / "update.log").read_text()
    for path in source.root.rglob("*"):
        if path.is_file() and b"s3cr3t" in path.read_bytes():
            assert path.stat().st_mode & 0o077 == 0, path
    if listed:
        assert (source.root / "updated").stat().st_mtime == 1


def test_expired_lists_are_named_with_their_age_where_the_host_does_not_check_that(
    mirror: SmallRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    printed: list[str] = []
    checked = Mirror.sources
    monkeypatch.setattr(Mirror, "sources", lambda *words, **more: checked(*words, **more) + "Check-Valid-Until: no\n")
    source = apt.Apt(mirror.base / "client", "trixie", mirror=Mirror(f"file:{mirror.repo}"), say=printed.append)
    source.update()
    assert printed == []
    expire(mirror)
    source.update(max_age=0)
    assert len(printed) == 1
    assert re.search("the package lists of trixie expired [0-9]{4,}[.][0-9] days ago", printed[0])


def test_a_mirror_that_does_not_answer_is_forgiven_aloud_with_the_age_of_the_lists(mirror: SmallRepository) -> None:
    printed: list[str] = []
    with serve_directory(mirror.repo) as uri:
        secret = Mirror(uri.rstrip("/").replace("://", "://user:s3cr3t@"))
        source = apt.Apt(mirror.base / "client", "trixie", mirror=secret, say=printed.append)
        source.update()
    assert printed == []
    date_lists(source, 10.04)
    source.update()
    source.update()
    assert len(printed) == 1
    assert re.search(r"^warning: http://\*\*\*@127.0.0.1:\d+: unreachable: .*Could not connect", printed[0])
    assert printed[0].endswith("the package lists of trixie used instead are 10.0 days old")
    assert "s3cr3t" not in printed[0]


@pytest.mark.parametrize(
    ("days", "valid_for", "strict", "refused"),
    [
        (20, None, False, ""),
        (31, None, False, "have expired"),
        (2, 3, False, ""),
        (4, 3, False, "have expired"),
        (0.5, 0.2, False, "have expired"),
        (2, None, True, "are old"),
    ],
)
def test_lists_that_have_expired_do_not_serve_on_while_the_mirror_is_away(
    days: float,
    valid_for: float | None,
    strict: bool,
    refused: str,
    mirror: SmallRepository,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    printed: list[str] = []
    source = apt.Apt(
        mirror.base / "client", "trixie", mirror=Mirror(f"file:{mirror.repo}"), say=printed.append, strict=strict
    )
    source.update()
    fetched = date_lists(source, days)
    if valid_for:
        (release,) = (source.root / "lists").glob("*Release")
        expiry = time.strftime("%a, %d %b %Y %T UTC", time.gmtime(fetched + valid_for * 86400))
        release.write_text(f"Valid-Until: {expiry}\n{release.read_text()}")
    mirror.repo.rename(mirror.base / "away")
    if refused:
        with pytest.raises(Error, match=f"the package lists of trixie {refused}: .*inv --offline"):
            source.update()
        monkeypatch.setenv("OPENSSI_OFFLINE", "1")
    if strict:
        with pytest.raises(Error, match=refused):
            source.update()
    else:
        source.update()
        assert [line.partition("; ")[2] for line in printed] == [
            f"the package lists of trixie used instead are {days:.1f} days old"
        ]


def test_firmware_that_debian_lacks_is_a_warning_and_firmware_that_cannot_be_fetched_an_error(
    mirror: SmallRepository,
) -> None:
    source = client(mirror)
    trees, problems = initrd_images._firmware(
        mirror.base / "client", ["firmware-none", "firmware-intel-misc", "one"], source
    )
    assert len(trees) == 1
    assert [problem.partition(" (")[0] for problem in problems] == [
        "no firmware from firmware-none: firmware-none: not in Debian trixie"
    ]
    assert problems[0].endswith("(see key 'firmware' in openssi.toml)")
    mirror.repo.rename(mirror.base / "away")
    os.utime(source.root / "updated", (1, 1))
    (next((mirror.base / "client/debs").glob("*/*.deb"))).unlink()
    with pytest.raises(Error, match="apt-get"):
        initrd_images._firmware(mirror.base / "client", ["one"], client(mirror))
