"""The difference that --dry-run shows is the change that the command makes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import EARTH, GIVEN, create_cluster

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.etc.changes import FileChange
from openssi.cluster.etc.journal import Journal
from openssi.cluster.provision import answers, dry_runs, first_node_plan, nodes


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    return machine_tree.bootable(machine_tree.make(tmp_path))


@pytest.fixture
def cluster_root(machine: Path) -> Path:
    return create_cluster(machine)


def named_paths(lines: list[str]) -> set[str]:
    """Return the paths, without the leading slash, that the lines of a difference name."""
    matches = (re.match(r"(?:\+\+\+|[-+~]) /([^ ]+)", line) for line in lines)
    return {match[1].rstrip("/") for match in matches if match}


def changed_paths(before: machine_tree.Picture, after: machine_tree.Picture) -> set[str]:
    """Return the paths that differ, but not the directories above them and what a new directory holds."""
    paths = {path for path in {*before, *after} if before.get(path) != after.get(path)}
    return {path for path in paths if not any(other.startswith(f"{path}/") for other in paths)}


def test_the_difference_names_every_file_that_creating_a_cluster_changes(machine: Path) -> None:
    complete = answers.check_answers(GIVEN, [machine_tree.NIC], {})
    lines = dry_runs.changes_difference(machine, first_node_plan.plan_first_node(machine, complete, Journal(machine)))
    before = machine_tree.picture(machine)
    create_cluster(machine)
    named = named_paths(lines)
    own = ("var/lib/openssi", "tftpboot", "cluster/node1/var", "cluster/etc/lock", ".tftpboot.lock")
    paths = changed_paths(before, machine_tree.picture(machine))
    assert {path for path in paths if not path.startswith(own)} <= named
    assert not [line for line in lines if line.startswith("+AAAA")]
    assert "! systemctl daemon-reload (new units and masks)" in lines


@pytest.mark.parametrize(
    ("package", "kernels", "command"),
    [
        ("openssi", 1, "dpkg-trigger --no-await update-initramfs"),
        ("openssi", 2, "update-initramfs -u -k all"),
        ("", 1, "update-initramfs -u -k all"),
    ],
)
def test_the_initramfs_is_left_to_dpkg_where_its_trigger_makes_all(
    package: str, kernels: int, command: str, machine: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.environ", {"DPKG_MAINTSCRIPT_PACKAGE": package} if package else {})
    if kernels == 2:
        (machine / "boot/vmlinuz-6.1.0-older").touch()
    complete = answers.check_answers(GIVEN, [machine_tree.NIC], {})
    titles = [change.title for change in first_node_plan.plan_first_node(machine, complete, Journal(machine))]
    assert [title.partition(" (")[0] for title in titles if "initramfs" in title] == [f"run {command}"]


def test_an_initramfs_that_has_started_the_node_is_not_made_again(cluster_root: Path) -> None:
    (cluster_root / "run/ssi").mkdir(parents=True, exist_ok=True)
    (cluster_root / "run/ssi/role").write_text("init\n")
    complete = answers.check_answers(GIVEN, [machine_tree.NIC], {})
    changes = first_node_plan.plan_first_node(cluster_root, complete, Journal(cluster_root))
    assert [change.title for change in changes if "initramfs" in change.title] == []


def test_a_second_creation_changes_nothing(cluster_root: Path) -> None:
    complete = answers.check_answers(GIVEN, [machine_tree.NIC], {})
    changes = first_node_plan.plan_first_node(cluster_root, complete, Journal(cluster_root))
    lines = dry_runs.changes_difference(cluster_root, changes)
    assert [line for line in lines if not line.startswith("! ")] == []


def test_a_secret_is_not_shown(tmp_path: Path) -> None:
    change = FileChange("etc/secret", "swordfish\n", mode=0o600)
    assert dry_runs.changes_difference(tmp_path, [change]) == ["+ /etc/secret (for root alone, 10 bytes)"]
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/secret").write_text("old\n")
    assert dry_runs.changes_difference(tmp_path, [change]) == ["~ /etc/secret (for root alone, 10 bytes)"]


def test_a_text_is_shown_as_a_diff(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/motd").write_text("one\ntwo\n")
    assert dry_runs.changes_difference(tmp_path, [FileChange("etc/motd", "one\nthree\n")]) == [
        "--- /etc/motd", "+++ /etc/motd", "@@ -1,2 +1,2 @@", " one", "-two", "+three",
    ]  # fmt: skip
    assert dry_runs.changes_difference(tmp_path, [FileChange("etc/new", "x\n")])[0] == "--- /dev/null"


def test_adding_changing_and_removing_a_node_change_what_the_difference_names(cluster_root: Path) -> None:
    node = Node(EARTH.number, EARTH.ip, EARTH.mac, EARTH.protocol)
    cluster = configuration.load_cluster(cluster_root)
    before = machine_tree.picture(cluster_root)
    lines = dry_runs.add_difference(cluster, {node: EARTH.nodename})
    assert machine_tree.picture(cluster_root) == before
    nodes.add_node(cluster_root, EARTH)
    after = machine_tree.picture(cluster_root)
    paths = {path for path in changed_paths(before, after) if not path.startswith(("cluster/node2/", "var/lib/"))}
    assert named_paths(lines) - {"cluster/node2"} == paths
    assert f"+{node.line.rstrip()}" in lines

    cluster, before = configuration.load_cluster(cluster_root), after
    changed = Node(2, "10.0.0.77", node.mac, "E")
    lines = dry_runs.change_difference(cluster, changed, "pluto")
    nodes.change_node(cluster_root, cluster.node(2), changed, "pluto")
    after = machine_tree.picture(cluster_root)
    assert named_paths(lines) == changed_paths(before, after)

    cluster, before = configuration.load_cluster(cluster_root), after
    lines = dry_runs.remove_difference(cluster, 2)
    nodes.remove_node(cluster_root, 2)
    paths = {path for path in changed_paths(before, machine_tree.picture(cluster_root)) if "cluster/node2/" not in path}
    assert named_paths(lines) - {"cluster/node2"} == paths
