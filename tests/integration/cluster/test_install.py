"""`apt-get install openssi` in a clean Debian: with answers, without, with bad ones; and the way back."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster import package_chroot, started_units
from support.cluster.package_chroot import ANSWERS, CARD, PackageChroot
from support.tools import ROOT

from openssi.core import run

pytestmark = pytest.mark.integration

CARDS = "ip link add eth1 type veth peer name eth2; ip address add 10.0.0.1/24 dev eth1; ip link set eth1 up"


@pytest.fixture
def machine(root: Path, cache: Path, built_repo: Path) -> Iterator[PackageChroot]:
    with package_chroot.machine(root, cache, built_repo) as debian:
        yield debian


def test_with_answers_the_machine_is_the_first_node_and_purging_gives_it_back(machine: PackageChroot) -> None:
    machine.answer(ANSWERS)
    code, output = machine.apt("install", *machine.debs)
    assert code == 0, output
    table = (machine.tree / "etc/clustertab").read_text()
    assert "3\t10.0.0.1\t52:54:00:00:00:01\tE\t1\t-\n" in table
    assert (machine.tree / "etc/clustername").read_text() == "farm\n"
    assert (machine.tree / "cluster/node3/etc/nodename").read_text() == "sun\n"
    # what was installed again leaves the cluster as it is
    code, output = machine.apt("install", "--reinstall", *(name for name in machine.debs if "/openssi_" in name))
    assert code == 0, output
    assert (machine.tree / "etc/clustertab").read_text() == table
    # The initramfs is made again only for another script in it.
    tools = [name for name in machine.debs if "/openssi-tools_" in name]
    sums = machine.tree / "var/lib/openssi/initramfs.sha256"
    for has_changed in (True, False):
        if has_changed:
            sums.write_text(re.sub(r"(?m)^\w{64}(?=.*init-bottom)", "0" * 64, sums.read_text()))
        code, output = machine.apt("install", "--reinstall", *tools)
        assert (code, "update-initramfs" in output) == (0, has_changed), output
    code, output = machine.apt("purge", "openssi")
    assert code == 0, output
    assert machine.picture() == machine.before


def test_for_everything_that_systemd_starts_by_itself_it_is_written_down_on_which_node(
    machine: PackageChroot, tmp_path: Path
) -> None:
    written = started_units.documented()
    started = started_units.started_by_itself(machine.tree)
    assert len(started) > 50
    assert started_units.list_undocumented(machine.tree) == set()
    generators = started_units.list_generators(machine.tree)
    masked = started_units.masked_on_a_node(machine.tree, tmp_path)
    assert started & masked == {name for name in started - generators if written[name] == "the init node"}
    # Those are masked by the initrd.
    here = (ROOT / "node/tools/usr/lib/openssi/every-node").read_text().splitlines()
    assert generators - set(here) == {name for name in generators if written[name] == "the init node"}
    policy = (ROOT / "node/tools/usr/lib/openssi/services").read_text()
    for name in started_units.list_wanted(machine.tree, started_units.UNSTARTED_TARGETS):
        assert written[name] == ("every node" if re.search(rf"(?m)^{name} +every", policy) else "the init node")


def test_a_node_on_a_slow_root_gives_up_no_unit_within_ten_minutes(machine: PackageChroot, tmp_path: Path) -> None:
    part = (ROOT / "initrd/parts/root.sh").read_text().replace("/run/", f"{tmp_path}/")
    run.run(["sh", "-c", f"{part}\nbe_patient"], timeout=60)
    patient = {file.parent.stem for file in tmp_path.glob("systemd/system/*.d/*.conf")}
    on_nodes = {name for name, whom in started_units.documented().items() if whom == "every node"}
    hasty = {
        unit.name
        for unit in machine.tree.glob("usr/lib/systemd/system/*.service")
        if unit.name in on_nodes and re.search(r"(?m)^Timeout(Start)?Sec=(?!infinity|10min)", unit.read_text())
    }
    assert patient == hasty


def test_a_confined_program_may_open_its_files_by_context_dependent_links(machine: PackageChroot) -> None:
    alias = "etc/apparmor.d/tunables/alias.d/openssi"
    (machine.tree / alias).parent.mkdir()
    (machine.tree / alias).write_bytes((ROOT / "node/tools" / alias).read_bytes())
    profile = [
        "apparmor_parser",
        "--skip-kernel-load",
        "--skip-cache",
        "--dump=rule-exprs",
        "/etc/apparmor.d/usr.sbin.chronyd",
    ]
    _, out, err = machine.session.status(profile)
    assert b"/cluster/self/etc/chrony/" in out + err
    # Each profile still compiles with the aliases; the lab's disk has only some.
    machine.session.run(["apparmor_parser", "--skip-kernel-load", "--skip-cache", "/etc/apparmor.d"])


JOURNAL = "var/lib/openssi/undo/journal"
TOGETHER = ("openssi", "openssi-tools")


def made(machine: PackageChroot) -> None:
    """Install all and make the machine the first node."""
    machine.answer(ANSWERS)
    code, output = machine.apt("install", *machine.debs)
    assert code == 0, output
    assert (machine.tree / "etc/clustertab").exists(), output


@pytest.mark.exhaustive
def test_whatever_is_removed_or_purged_first_the_machine_is_given_back(machine: PackageChroot) -> None:
    orders: list[list[tuple[str, ...]]] = [
        [("purge", "openssi"), ("purge", "openssi-tools")],
        [("purge", *TOGETHER)],
        [("purge", "openssi-tools")],
        [("remove", "openssi"), ("remove", "openssi-tools"), ("purge", *TOGETHER)],
    ]
    for order in orders:
        made(machine)
        for words in order:
            code, output = machine.apt(*words)
            assert code == 0, output
        assert machine.picture() == machine.before, order
        assert not (machine.tree / "var/lib/openssi").exists(), order


@pytest.mark.exhaustive
def test_what_can_not_give_the_machine_back_is_refused_and_it_still_can_be(machine: PackageChroot) -> None:
    made(machine)
    machine.session.run(["ssi-addnode", "--yes", "--mac", "52:54:00:00:00:02"])
    # A program that the other node may run keeps a name when dpkg replaces it.
    program = machine.tree / "usr/bin/onnode"
    old = program.stat().st_ino
    tools = next(name for name in machine.debs if "/openssi-tools_" in name)
    on_init_node = 'mkdir -p /run/ssi; echo init >/run/ssi/role; dpkg --install "$0" && rm -r /run/ssi'
    machine.session.run(["sh", "-c", on_init_node, tools], timeout=600)
    # A running init node has its own directory bound there, and can be given another answer.
    again = f"mount --bind /cluster/node3 /cluster/self; ssi-create --yes --interconnect {CARD} --root-failover no"
    machine.session.run(["sh", "-euc", again])
    assert program.stat().st_ino != old
    assert (machine.tree / "cluster/in-use" / str(old)).stat().st_nlink == 1
    for words in (("purge", "openssi"), ("remove", *TOGETHER), ("purge", *TOGETHER)):
        code, output = machine.apt(*words)
        assert code != 0
        assert "the cluster has other nodes: 1 (ssi-rmnode them first" in output
        assert (machine.tree / JOURNAL).exists()
    # whatever happened to the script that refuses
    (machine.tree / "var/lib/dpkg/info/openssi-tools.prerm").write_text("#!/bin/sh\n")
    code, output = machine.apt("purge", *TOGETHER)
    assert code != 0
    assert "/var/lib/openssi/undo is kept" in output
    assert (machine.tree / JOURNAL).exists()
    code, output = machine.apt("install", *machine.debs)
    assert code == 0, output
    machine.session.run(["ssi-create", "--undo", "--yes", "--force"])
    code, output = machine.apt("purge", *TOGETHER)
    assert code == 0, output
    assert machine.picture() == machine.before


@pytest.mark.exhaustive
def test_without_answers_the_machine_stays_as_it_is_and_the_next_step_is_printed(machine: PackageChroot) -> None:
    code, output = machine.apt("install", *machine.debs)
    assert code == 0, output
    assert "ssi-create makes it the first node of a cluster" in output
    assert machine.picture() == machine.before
    # answers that come later
    machine.answer(ANSWERS)
    code, out, err = machine.session.status(
        ["dpkg-reconfigure", "openssi"], env={"DEBIAN_FRONTEND": "noninteractive"}, timeout=600
    )
    assert code == 0, (out + err).decode()
    assert (machine.tree / "etc/clustertab").exists()


@pytest.mark.parametrize(
    ("card", "reason"),
    [
        ("eth9", "interface 'eth9': expected one with an address"),
        pytest.param("", "interface ''", marks=pytest.mark.exhaustive),
    ],
)
def test_a_card_that_is_not_there_is_refused_and_no_other_is_taken(
    machine: PackageChroot, card: str, reason: str
) -> None:
    # a card that could be taken by mistake
    machine.answer({**ANSWERS, "interconnect": f"select {card}"})
    code, output = machine.apt("install", *machine.debs, before=CARDS)
    assert code == 0, output
    assert reason in output
    assert "ssi-create makes it the first node of a cluster" in output
    assert machine.picture() == machine.before


@pytest.mark.exhaustive
def test_a_person_is_asked_again_after_a_bad_answer(machine: PackageChroot) -> None:
    code, output = machine.apt("install", *machine.debs)
    assert code == 0, output
    # The frontend that reads plain lines, on a terminal of its own. 126 is not a node number: all is asked again.
    rest = ["eth1", "PXE", "", "farm", "no"]
    lines = ["yes", "126", *rest, "7", *rest, "yes"]
    code, out, err = machine.session.status(
        ["sh", "-c", f"{CARDS}; exec script --quiet --return --command 'dpkg-reconfigure --priority=high openssi' /dev/null"],
        env={"DEBIAN_FRONTEND": "teletype", "TERM": "dumb"},
        input="".join(f"{line}\n" for line in lines).encode(),
        timeout=600,
    )  # fmt: skip
    output = (out + err).decode(errors="replace")
    assert code == 0, output
    assert "Invalid answers" in output
    assert "expected 1 to 125" in output
    assert "7\t10.0.0.1\t" in (machine.tree / "etc/clustertab").read_text()


@pytest.mark.exhaustive
def test_4_5_files_of_the_same_names_can_be_installed_before_and_after(machine: PackageChroot) -> None:
    session = machine.session
    packages = ["graphviz", "ctdb", "bash-completion"]
    diverted = {
        "/usr/bin/cluster": "graphviz",
        "/usr/bin/onnode": "ctdb",
        "/usr/share/bash-completion/completions/mkinitrd": "bash-completion",
    }
    fetch = f"cd /srv && apt-get -qq update && apt-get -qq download {' '.join(packages)}"
    session.run(["sh", "-c", fetch], network=True, timeout=600)
    session.run(["sh", "-c", "for deb in /srv/*.deb; do dpkg-deb --extract $deb /srv/theirs; done"])
    for package in packages:
        session.run(["sh", "-c", f"cd /srv && mv {package}_*.deb {package}.deb"])
    ours = [name for name in machine.debs if "openssi-tools" in name or "openssi-mkinitrd" in name]
    theirs = [f"/srv/{package}.deb" for package in packages]
    for order in ([*theirs, *ours], [*ours, *theirs]):
        # Their dependencies do not matter here.
        session.run(["dpkg", "--unpack", "--force-depends", *order], timeout=600)
        for path, package in diverted.items():
            session.run(["cmp", f"/srv/theirs{path}", f"{path}.{package}"])
            assert b"openssi" in (machine.tree / path.lstrip("/")).read_bytes()
        session.run(["dpkg", "--purge", "--force-depends", "openssi-mkinitrd", "openssi-tools"], timeout=600)
        for path in diverted:
            session.run(["cmp", f"/srv/theirs{path}", path])
        session.run(["dpkg", "--purge", *packages], timeout=600)
