"""The pages on publishing, typed in the order in which a reader meets them; and the short ways to a published repository."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.played_site import BUILT, PlayedSite, RefusedError, TimedClient, timed_clients
from support.repository.publishing import SignedRepository

from openssi_build.lab.guide import parse_steps
from openssi_build.project import Project
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration

# The entry page, then those of its table "Next steps".
PAGES = (
    "README.publishing", "publish-targets", "signing-keys", "packages-and-suites", "ci", "trust", "README.emergency",
)  # fmt: skip


@pytest.fixture(scope="module")
def clients(project: Project) -> Iterator[list[TimedClient]]:
    with timed_clients(project, ["bookworm", "trixie"]) as machines:
        yield machines


@pytest.fixture
def uri(tmp_path: Path) -> Iterator[str]:
    with serve_directory(tmp_path) as address:
        yield f"{address}/www"


@pytest.fixture
def empty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> PlayedSite:
    return PlayedSite(tmp_path, monkeypatch)


def bring_packages_of_others(site: PlayedSite, signer: EphemeralSigner, base: Path) -> None:
    """Put into the site the files that the page names."""
    shutil.copy(site.packages.deb("tool"), site.root)
    (site.root / "vendor").mkdir()
    shutil.copy(site.packages.deb("tool-data"), site.root / "vendor")
    theirs = SignedRepository(base, signer)
    theirs.settings = type(theirs.settings)(packages=("*",), valid_for_days=0)
    theirs.add("tool-theirs", "1.0")
    source = f"Types: deb\nURIs: file:{theirs.repo}\nSuites: trixie\nComponents: main\nSigned-By: {theirs.keyring}\n"
    (site.root / "theirs.sources").write_text(source)


def test_clients_follow_whoever_types_the_pages_from_top_to_bottom(
    clients: list[TimedClient], empty: PlayedSite, uri: str, root: Path, signer: EphemeralSigner, tmp_path: Path
) -> None:
    bring_packages_of_others(empty, signer, tmp_path)
    for page in PAGES:
        text = (root / f"docs/{page}.md").read_text()
        text = text.replace("https://www.example.org/openssi", uri)
        text = text.replace("web@www.example.org:/srv/www/openssi", str(empty.www))
        steps = parse_steps(text)
        typed = {line for lines in steps.values() for line in lines}
        untyped = set(re.findall(r"(?m)^ *((?:\./inv|openssi-build) .*)", text)) - typed
        assert [line.split()[1] for line in untyped] in ([], ["rebuild"]), "test_rebuild.py has that one"
        for name, lines in steps.items():
            public = (empty.www / "InRelease").read_bytes() if empty.www.exists() else b""
            if name == "step-suite":
                empty.edit("", "\n".join([*lines, ""]))
                continue
            if name == "step-server":
                shutil.rmtree(empty.www)
            if name == "step-no-key":
                empty.inv("keys export --output packaging/keys/signing.asc")  # step 3 of the section before
                shutil.rmtree(empty.root / "out")
                assert "no secret key here" in empty.inv("keys --json")
                public = b""
            empty.inv(*(shlex.join(shlex.split(line, comments=True)[1:]) for line in lines))
            if name == "step-public-keys":
                empty.edit("# keyring = ", "keyring = ")
            for client in clients if (empty.www / "InRelease").read_bytes() != public else ():
                client.follow(empty) if public else client.subscribe(empty)
            if name == "step-rollback":
                assert clients[0].policy(BUILT).candidate == "1.0"
    empty.inv("keys export --output packaging/keys/signing.asc")
    empty.inv("pull", "verify-repo --quick", root=empty.clone())


def test_five_commands_publish_two_suites_with_a_package_of_others_and_no_build(
    clients: list[TimedClient], empty: PlayedSite, uri: str
) -> None:
    package = empty.packages.deb("tool")
    empty.inv(f"init --uri {uri} --to {empty.www} --testing --packages tool", "keys make")
    assert "would add tool 1.0" in empty.inv(f"add {package} --dry-run")
    assert not (empty.root / "out/repo/snapshots").exists()
    empty.inv(f"add {package}", "promote tool --from trixie-testing --to trixie", "publish")
    for client, suite in zip(clients, ("", "trixie-testing"), strict=True):
        client.subscribe(empty, suite)
        client.follow(empty, "install", "tool")
        assert client.installed("tool") == "1.0"


def test_a_site_that_never_builds_changes_its_origin_in_a_file_that_windows_has_saved(empty: PlayedSite) -> None:
    empty.inv("init --to www --packages tool")
    settings = empty.root / "openssi.toml"
    settings.write_text(settings.read_text(), encoding="utf-8-sig", newline="\r\n")
    empty.inv("keys make", f"add {empty.packages.deb('tool')}", "publish")
    empty.edit('origin = "OpenSSI"', 'origin = "Ours"')
    with pytest.raises(RefusedError, match=r"all the same: inv (renew --allow-releaseinfo-change)\)") as refusal:
        empty.inv("renew")
    assert "warning" not in empty.inv(str(refusal.value).partition("same: inv ")[2].partition(")")[0], "pull")
    empty.inv("publish")
    assert "Origin: Ours\n" in (empty.root / "www/InRelease").read_text()


def test_the_list_shows_and_searches(empty: PlayedSite) -> None:
    empty.inv("init --testing --packages 'lib*,tool'")
    with pytest.raises(RefusedError, match=r"nothing is published here \(inv pull, "):
        empty.inv("list")
    packages = [empty.packages.deb(*words) for words in (("tool", "1.9"), ("tool", "1.10"), ("libtool2", "3", "all"))]
    empty.inv(f"add {' '.join(map(str, packages))}", "promote tool --from trixie-testing --to trixie")
    assert empty.inv("list TOOL").splitlines() == [
        "package   version  architecture  suite           component  description",
        "libtool2  3        all           trixie-testing  main       libtool2 3",
        "tool      1.10     amd64         trixie          main       tool 1.10",
        "tool      1.9      amd64         trixie-testing  main       tool 1.9",
        "tool      1.10     amd64         trixie-testing  main       tool 1.10",
    ]
    for words, names in {
        "'too*' --suite trixie": ["tool"],
        "apt keys": ["openssi-archive-keyring"] * 2,
        "no": [],
    }.items():
        assert [row["package"] for row in json.loads(empty.inv(f"list {words} --json"))] == names
    with pytest.raises(RefusedError, match="trixie: no package matches 'lib'"):
        empty.inv("list lib --suite trixie")


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        ("--uri www.example.org", "key 'uri': expected a URL"),
        ("--to ftp://example.org/x", "no such kind of target"),
        ("--packages Tool", "key 'packages': expected names"),
    ],
)
def test_a_wrong_choice_makes_no_site(empty: PlayedSite, flags: str, reason: str) -> None:
    with pytest.raises(RefusedError, match=reason):
        empty.inv(f"init {flags}")
    assert list(empty.root.iterdir()) == []


def test_the_target_must_be_named_unless_there_is_one(empty: PlayedSite) -> None:
    empty.inv("init")
    with pytest.raises(RefusedError, match=r"no \[\[publish\]\] tables: expected a target \(add a table"):
        empty.inv("publish")
    empty.edit("", '[[publish]]\nname = "one"\nto = "www"\n[[publish]]\nname = "two"\nto = "ssh://127.0.0.1/www"\n')
    with pytest.raises(RefusedError, match=r"name one of them: one, two"):
        empty.inv("pull")
    with pytest.raises(RefusedError, match=r"two: not on this machine, .*set uri"):
        empty.inv("verify-repo two --quick")
