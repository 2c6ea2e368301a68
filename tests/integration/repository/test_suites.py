"""A stable and a testing suite in one repository: clients of both, promotion, and everything that must hold for each suite."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from support import killed
from support.repository.publishing import SignedRepository
from support.repository.repositories import AsApt, SmallRepository
from support.tools import needs

from openssi.core.errors import Error
from openssi_build import client_files
from openssi_build.bench.package_pool import make_deb
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.publish.targets.directory import DirectoryTarget
from openssi_build.repository import snapshots, web_page
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import SuiteSettings
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import earlier_snapshots, loopback_web, published_tree, verifier
from openssi_build.verify.apt_clients import AptClient, ClientTrial, try_client
from openssi_build.verify.directory_contents import find_content_faults

pytestmark = pytest.mark.integration
TESTING = SuiteSettings("trixie-testing", suite="testing", components=("main", "extra"))
SUITES = ("trixie", "trixie-testing")


def with_testing(site: SmallRepository, table: SuiteSettings = TESTING) -> None:
    site.settings = replace(site.settings, suite_tables=(table,))


def add(site: SmallRepository, *new: Path, place: str = "trixie-testing/main") -> Snapshot:
    site.date += 1
    return site.writer.publish((), others={place: new})


def promote(site: SmallRepository, *names: str, dry_run: bool = False) -> tuple[Snapshot, list[str]]:
    """Promote from testing to stable; return the snapshot and the printed lines."""
    lines: list[str] = []
    site.date += 1
    writer = replace(site.writer, say=lines.append, dry_run=dry_run)
    return writer.promote(names, "trixie-testing", "trixie"), lines


def listed(site: SmallRepository, place: str, architecture: str = "amd64") -> list[str]:
    """Return name and version of the packages that a suite and component has."""
    lines = site.plain(f"dists/{place}/binary-{architecture}/Packages").splitlines()
    names, versions = (
        [line.split()[1] for line in lines if line.startswith(f"{key}: ")] for key in ("Package", "Version")
    )
    return [" ".join(pair) for pair in zip(names, versions, strict=True)]


def test_clients_of_two_suites_install_upgrade_and_get_what_was_promoted(cache: Path, tmp_path: Path) -> None:
    needs("mmdebstrap", "gpg")
    site = SignedRepository(tmp_path)
    with_testing(site)
    site.date -= 60
    site.publish(site.deb("tool"), site.deb("other", architecture="all"))
    add(site, site.deb("tool", "2.0"), site.deb("tool-doc", "2.0", "all"))
    add(site, site.deb("more"), place="trixie-testing/extra")
    stable, testing = (
        (suite.codename, client_files.render_preferences(site.settings, suite)) for suite in site.settings.suites
    )
    keys = site.signer.public_keys()
    with (
        chroot.Chroot(make_chroot_base(cache, "trixie")) as session,
        loopback_web.serve_directory(site.repo) as uri,
    ):
        client = AptClient(session, debian=False)

        def use(suite: tuple[str, str], component: str = "main") -> None:
            client.use(uri, suite[0], keys, preferences=suite[1], component=component)
            updated = client.update()
            assert (updated.code, updated.complaints) == (0, []), updated.text

        use(stable)
        assert client.apt("install", "--yes", "tool", "other").code == 0
        assert client.installed("tool") == "1.0"
        assert client.apt("install", "--yes", "more").code != 0, "it is in testing alone"
        promote(site, "tool")
        use(stable)
        assert client.policy("tool").priorities == {uri: 1001}
        assert client.apt("upgrade", "--yes").code == 0
        assert client.installed("tool") == "2.0"
        add(site, site.deb("tool", "3.0"))
        use(testing, "main extra")
        assert client.policy("tool").priorities == {uri: 1001}
        assert client.apt("dist-upgrade", "--yes").code == 0
        assert client.apt("install", "--yes", "more").code == 0
        trial = ClientTrial(uri, "trixie-testing", "main extra", keys, testing[1], {}, "tool", further=True)
        label = f"apt {client.version()}, trixie-testing"
        seen = [f"{label}: updates without errors or warnings", f"{label}: tool 3.0 has priority 1001"]
        assert try_client(client, trial) == ([], seen)
        without_pin = replace(trial, preferences="")
        assert try_client(client, without_pin)[0] == [
            f"{label}: tool: the repository has priority 500, expected 1001 by its preferences"
        ]
        assert (client.installed("tool"), client.installed("more")) == ("3.0", "1.0")
        site.date += 1
        site.writer.withdraw("tool", "2.0", "has a secret")
        use(stable)
        assert client.apt("dist-upgrade", "--yes", "--allow-downgrades").code == 0
        assert client.installed("tool") == "1.0"
        # What is not automatic is installed if somebody asks for it.
        with_testing(site, replace(TESTING, not_automatic=True))
        replace(site.writer, date=site.date + 1, info_change=True).publish([])
        use(testing)
        assert client.policy("tool-doc").priorities == {uri: 1001}, "the preference still counts"
        (client.chroot.path / "etc/apt/preferences.d/repository.pref").unlink()
        assert client.policy("tool-doc").priorities == {uri: 1}


def test_promotion_takes_the_same_files_of_a_whole_source_and_no_others(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    with_testing(site, replace(TESTING, architectures=("amd64", "arm64", "riscv64")))
    site.publish(site.deb("other"), images=[site.images("6.1")])
    built = [site.deb("tool", "2.0"), site.deb("tool", "2.0", "riscv64"), site.source("tool", "2.0", ["tool"])]
    add(site, *built, site.deb("other", "1.5"), site.deb("next", "1.0"))
    pool = {path: path.stat().st_ino for path in site.repo.glob("pool/**/*") if path.is_file()}
    before = snapshots.snapshot_numbers(site.repo)
    _, lines = promote(site, "tool=2.0", "o*", dry_run=True)
    assert lines == [
        "left out: tool 2.0: trixie has no architecture riscv64",
        "would add other 1.5 amd64",
        "would add tool 2.0 amd64",
        "would add tool 2.0 source",
    ]
    assert snapshots.snapshot_numbers(site.repo) == before
    promote(site, "tool=2.0", "o*")
    assert listed(site, "trixie/main") == ["other 1.0", "other 1.5", "tool 2.0"]
    assert listed(site, "trixie-testing/main") == ["next 1.0", "other 1.5", "tool 2.0"]
    assert {path: path.stat().st_ino for path in site.repo.glob("pool/**/*") if path.is_file()} == pool
    assert not promote(site, "tool")[0].new, "it is there"
    assert promote(site, "other", dry_run=True)[1] == ["nothing would change"]
    for name, fault in (
        ("nothing", r"nothing: not in trixie-testing \(inv list shows the packages of each suite\)"),
        ("tool=3", r"tool=3: not in trixie-testing \(there are: tool=2\.0\)"),
    ):
        with pytest.raises(Error, match=fault):
            promote(site, name)
    add(site, site.deb("extra"), place="trixie-testing/extra")
    with pytest.raises(Error, match=r"trixie/extra: not a component of the repository .*\[\[suite\]\] table"):
        promote(site, "extra")


def test_a_promotion_that_no_client_will_get_is_named(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    with_testing(site)
    site.publish(site.deb("tool", "2.0"), site.deb("tool", "3.0", "arm64"))
    add(site, site.deb("tool", "1.0"))
    assert promote(site, "tool")[1] == ["warning: trixie has the newer tool 2.0: its clients do not take 1.0"]


@pytest.mark.parametrize(
    ("field", "names", "lacks"),
    [
        ("Depends: libc6, lib (>= 2)", ["app"], True),
        ("Pre-Depends: libc6,\n lib:any(2.0)", ["app"], True),
        ("Depends: other | lib (>> 1.0)", ["app"], True),
        ("Depends: lib (>= 2)", ["app", "lib"], False),
        ("Depends: lib", ["app"], False),
        ("Depends: lib (>= 2) | old", ["app"], False),
        ("Depends: lib (>= 3)", ["app"], False),  # the machines that test have it from Debian, too
        pytest.param(f"Depends: lib (<= {'1' * 5000})", ["app"], False, id="more digits than Python compares"),
        ("Recommends: lib (>= 2)", ["app"], False),
    ],
)
def test_a_dependency_that_stays_in_testing_is_named(tmp_path: Path, field: str, names: list[str], lacks: bool) -> None:
    site = SmallRepository(tmp_path)
    with_testing(site)
    site.publish(site.deb("lib", "1.0"), site.deb("lib", "2.0", "arm64"), site.deb("old", architecture="all"))
    app = tmp_path / "app.deb"
    app.write_bytes(make_deb(f"Package: app\nVersion: 1\nArchitecture: amd64\n{field}\nDescription: x\n", {}))
    add(site, app, site.deb("lib", "2.0"))
    warning = (
        "warning: app 1 depends on lib, and trixie has no version that fits: unless Debian has one, promote lib=2.0 too"
    )
    assert promote(site, *names)[1] == ([warning] if lacks else [])


def test_a_rollback_names_the_suite_that_is_younger_than_its_snapshot(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one"))
    with_testing(site)
    add(site, site.deb("two"))
    lines: list[str] = []
    replace(site.writer, say=lines.append).republish(1)
    assert lines == ["trixie-testing stays as it is: snapshot 1 is older than that suite"]
    with pytest.raises(Error, match="snapshot 1: older than the suite trixie-testing"):
        site.writer.republish(1, "trixie-testing")


def test_boot_images_of_builds_in_testing_are_promoted(tmp_path: Path) -> None:
    site = SignedRepository(tmp_path)
    with_testing(site, replace(TESTING, builds=True))
    site.publish(site.deb("tool"), images=[site.images("6.1")])
    assert listed(site, "trixie/main") == []
    assert not (site.repo / "dists/trixie/main/netboot-amd64").exists()
    promote(site, "*")
    kernels = [site.repo / f"dists/{suite}/main/netboot-amd64/current/images/linux" for suite in SUITES]
    assert [kernel.read_bytes() for kernel in kernels] == [b"6.1", b"6.1"]
    assert listed(site, "trixie/main") == ["tool 1.0"]
    keys = site.signer.public_keys()
    assert find_content_faults(site.repo, site.settings, keys, keys) == ([], [], [])
    site.publish(images=[site.images("6.2")])
    promote(site, "netboot-amd64")
    assert [kernel.read_bytes() for kernel in kernels] == [b"6.2", b"6.2"], "though trixie has 6.1"


def test_one_version_built_apart_for_two_suites_is_refused_with_the_way_out(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    with_testing(site)
    site.publish(site.deb("tool"))
    with pytest.raises(
        Error,
        match=r"tool_1\.0_amd64\.deb: tool 1\.0 amd64: trixie/main has the same version with other content "
        r"\(publish that one: inv promote tool=1\.0 --from trixie --to trixie-testing; or raise the version\)",
    ):
        add(site, site.deb("tool", body=b"built again"))
    add(site, site.deb("tool"))
    assert listed(site, "trixie-testing/main") == ["tool 1.0"], "equal bytes are welcome"


def test_versions_snapshots_and_rollback_hold_per_suite(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1, snapshots=2)
    with_testing(site, replace(TESTING, keep=2))
    site.publish(site.deb("tool"))
    for version in ("1.0", "1.1", "1.2"):
        add(site, site.deb("tool", version))
    assert listed(site, "trixie-testing/main") == ["tool 1.1", "tool 1.2"]
    assert listed(site, "trixie/main") == ["tool 1.0"], "its file stays, though testing has dropped it"
    number = add(site, site.deb("tool", "1.3")).number
    promote(site, "tool")
    site.date += 1
    site.writer.republish(number, "trixie")
    assert listed(site, "trixie/main") == ["tool 1.0"]
    assert listed(site, "trixie-testing/main") == ["tool 1.2", "tool 1.3"]
    row = snapshots.snapshot_rows(site.repo)[-1]
    assert row["changes"] == f"trixie back to {number}; +tool 1.0, -tool 1.3"
    assert row["packages"] == "trixie 1 + 0 sources\ntrixie-testing 2 + 0 sources"
    # The files go when no suite has them.
    add(site, site.deb("tool", "1.4"))
    for _ in range(4):
        site.date += 40 * 86400
        site.publish()
    assert sorted(path.name for path in site.repo.glob("pool/**/*.deb")) == [
        "tool_1.0_amd64.deb", "tool_1.3_amd64.deb", "tool_1.4_amd64.deb",
    ]  # fmt: skip


def test_a_suite_that_leaves_the_configuration_is_retired_and_recorded(tmp_path: Path) -> None:
    site = SignedRepository(tmp_path)
    with_testing(site)
    site.publish(site.deb("tool"))
    add(site, site.deb("tool", "2.0"))
    site.settings = replace(site.settings, suite_tables=())
    lines: list[str] = []
    site.date += 1
    replace(site.writer, say=lines.append).publish([])
    assert lines == [
        "suite trixie-testing: no longer in openssi.toml, so it is retired: its clients update without errors and find no packages"
    ]
    row = snapshots.snapshot_rows(site.repo)[-1]
    assert row["changes"] == "suite trixie-testing retired; -tool 2.0 (trixie-testing/main)"
    keys = site.signer.public_keys()
    assert find_content_faults(site.repo, site.settings, keys, keys) == ([], [], [])
    with pytest.raises(Error, match=r"snapshot 2: of suite trixie-testing, .*\[\[suite\]\] table .*--suite"):
        site.rollback(2)
    with_testing(site)
    site.rollback(2)
    assert listed(site, "trixie-testing/main") == ["tool 2.0"]
    assert find_content_faults(site.repo, site.settings, keys, keys) == ([], [], [])


def test_what_is_published_pulled_and_verified_follows_from_the_releases_of_all_suites(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    site = SignedRepository(tmp_path)
    with_testing(site)
    site.settings = replace(site.settings, valid_for_days=0)
    www, before = tmp_path / "www", tmp_path / "before"
    keys = site.signer.public_keys()

    def pull(name: str) -> str:
        with DirectoryTarget("www", www, wait=60) as target:
            return pull_repository(tmp_path / name / "repo", target, site.settings, site.keyring)

    site.publish(site.deb("tool"))
    for version in ("2.0", "3.0"):
        snapshot = add(site, site.deb("tool", version))
        web_page.write_web_page(site.repo, snapshot, site.settings, site.signer)
        if www.exists():
            shutil.copytree(www, before)
        with DirectoryTarget("www", www, wait=60) as target:
            publish_tree(site.repo, target, site.settings)
    assert pull("whole") == "snapshot 3 with 3 packages"
    assert find_content_faults(www, site.settings, keys, keys)[0] == []
    tree = published_tree.DirectoryTree(www)
    assert earlier_snapshots.find_snapshot_faults(tree, [1, 2, 3], keys) == []
    assert verifier.check_tree(tree, "trixie", keys, others=["trixie-testing"]).faults == []
    # A publisher that was interrupted between the suites: the InRelease that comes last is the one of before.
    shutil.copytree(www, tmp_path / "good")
    shutil.copy(before / "dists/trixie/InRelease", www / "dists/trixie/InRelease")
    assert pull("interrupted") == "snapshot 3 with 3 packages"
    # One suite alone that is older is a fault, and so is anything that is not signed.
    shutil.rmtree(www)
    shutil.copytree(tmp_path / "good", www)
    shutil.copy(before / "dists/trixie-testing/InRelease", www / "dists/trixie-testing/InRelease")
    fault = "dists/trixie-testing/InRelease: not that of snapshot 3, the newest"
    assert fault in earlier_snapshots.find_snapshot_faults(tree, [3], keys)
    with pytest.raises(Error, match=fault):
        pull("older")
    shutil.copy(tmp_path / "good/dists/trixie-testing/InRelease", www / "dists/trixie-testing/InRelease")
    packages = www / "dists/trixie-testing/main/binary-amd64/Packages.xz"
    packages.unlink()
    packages.write_bytes(b"?")
    assert any("binary-amd64/Packages.xz" in fault for fault in find_content_faults(www, site.settings, keys, keys)[0])
    faults = verifier.check_tree(tree, "trixie", keys, others=["trixie-testing"]).faults
    assert any(fault.startswith("dists/trixie-testing/main/binary-amd64/Packages.xz") for fault in faults)


@pytest.mark.exhaustive  # test_killed_operations.py kills it at some
def test_a_promotion_killed_at_any_step_changes_all_suites_or_none(tmp_path: Path) -> None:
    needs("gpg", "gpgv")
    site = SignedRepository(tmp_path)
    with_testing(site)
    site.publish(site.deb("tool"), images=[site.images("6.1")])
    add(site, site.deb("tool", "2.0"), site.source("tool", "2.0", ["tool"]))
    start, date, step, states = site.repo, site.date, 0, set()
    keys = site.signer.public_keys()
    while True:
        site.repo, site.date = tmp_path / f"killed-{step}", date
        shutil.copytree(start, site.repo, symlinks=True)
        if not killed.at(step + 1, site.repo, lambda: promote(site, "tool")):
            break
        assert verifier.check_tree(AsApt(site.repo), "trixie", keys, others=["trixie-testing"]).faults == [], step
        site.date = date + 1
        site.publish()  # the next writer finishes or undoes it
        versions = tuple(tuple(listed(site, f"{suite}/main")) for suite in SUITES)
        states.add(versions)
        assert find_content_faults(site.repo, site.settings, keys, keys) == ([], [], []), step
        shutil.rmtree(site.repo)
        step += 19
    assert step > 70
    assert states == {(("tool 1.0",), ("tool 2.0",)), (("tool 1.0", "tool 2.0"), ("tool 2.0",))}


def test_the_page_has_a_section_for_each_suite(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path)
    with_testing(site, replace(TESTING, not_automatic=True))
    site.publish(site.deb("tool"))
    snapshot = add(site, site.deb("tool", "2.0"), site.source("tool", "2.0", ["tool"]))
    page = dict(web_page.render_pages(site.repo, snapshot, site.settings, (), b""))[web_page.PAGE]
    first, section = page.split('<section id="trixie-testing">')
    assert '<a href="#trixie-testing">' in first
    assert "tool_2.0_amd64.deb" not in first
    assert "Suites: trixie-testing\nComponents: main extra\n" in section
    assert "apt install PACKAGE/trixie-testing" in section
    assert {"tool_2.0_amd64.deb", "tool_2.0.dsc"} <= {
        part.split('"')[0].rpartition("/")[2] for part in section.split('href="')
    }
