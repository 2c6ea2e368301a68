"""Cluster-wide PIDs in the commands: where_pid, the setting, and the note of ssi-status."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import clusters

from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.membership import load_figures, serf
from openssi.cluster.membership.cluster_view import observe_cluster
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.provision import nodes
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import refresh, ssi_status, where_pid
from openssi.core import run
from openssi.core.errors import Error


class Nodes:
    """Three nodes with their ranges; this is node 1. The commands for the others run on trees of their own."""

    def __init__(self, root: Path) -> None:
        self.trees = {1: root, 2: root.with_name("2"), 3: root.with_name("3")}
        self.asked: list[int] = []
        for tree in self.trees.values():
            (tree / "run/ssi/away").mkdir(parents=True)
            (tree / "run/ssi/pid-range").touch()
        self.set_status("alive")

    def set_status(self, of_node_3: str) -> None:
        members = [
            {"status": status, "tags": {"node": str(n)}} for n, status in enumerate(["alive"] * 2 + [of_node_3], 1)
        ]
        (self.trees[1] / serf.MEMBERS).write_text(json.dumps({"members": members}))

    def start(self, number: int, pid: int) -> None:
        (self.trees[number] / f"proc/{pid}").mkdir(parents=True)

    def run_on_node(self, number: int, argv: Sequence[str]) -> NodeResult:
        self.asked.append(number)
        status, out, _ = run.run_status([re.sub("/(run|proc)/", rf"{self.trees[number]}/\1/", word) for word in argv])
        return NodeResult(number, status, out)

    def run_on_nodes(self, numbers: Iterable[int], argv: Sequence[str]) -> list[NodeResult]:
        return [self.run_on_node(number, argv) for number in numbers]

    def find(self, pid: int) -> tuple[int, list[int]]:
        self.asked = []
        return where_pid.find_process(self.trees[1], pid), self.asked


@pytest.fixture
def three(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Nodes:
    nodes.add_node(cluster_tree, clusters.MARS)
    played = Nodes(cluster_tree)
    monkeypatch.setattr(remote_commands, "run_on_node", played.run_on_node)
    monkeypatch.setattr(parallel_commands, "run_on_nodes", played.run_on_nodes)
    return played


def test_only_the_node_of_the_range_is_asked_and_none_for_a_number_that_is_here(three: Nodes) -> None:
    three.start(2, 100000)
    three.start(3, 100000)
    assert three.find(100000) == (3, [3])
    three.start(1, 100000)
    assert three.find(100000) == (1, [])


@pytest.mark.parametrize(("pid", "asked"), [(40000, []), (100000, [3])])
def test_a_number_that_its_node_does_not_have_is_nowhere(three: Nodes, pid: int, asked: list[int]) -> None:
    three.start(2, pid)
    with pytest.raises(Error, match=f"no node has process {pid}"):
        three.find(pid)
    assert three.asked == asked


@pytest.mark.parametrize(("pid", "without"), [(500, 0), (4150000, 0), (300000, 0), (100000, 1), (100000, 3)])
def test_all_nodes_are_searched_for_a_number_in_no_range(three: Nodes, pid: int, without: int) -> None:
    if without:
        (three.trees[without] / "run/ssi/pid-range").unlink()
    three.start(2, pid)
    three.start(3, pid)
    assert three.find(pid)[0] == 2


@pytest.mark.parametrize(("number", "pid"), [(1, 40000), (3, 100000), (3, 500)])
def test_a_moved_process_is_where_its_stand_in_says(three: Nodes, number: int, pid: int) -> None:
    three.start(number, pid)
    (three.trees[number] / f"run/ssi/away/{pid}").symlink_to("../job")
    assert three.find(pid)[0] == number
    (three.trees[number] / "run/ssi/job").write_text(f"2 {number} {pid}\n")
    assert three.find(pid)[0] == 2


def test_a_node_that_is_down_or_silent_is_named(three: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remote_commands, "run_on_node", lambda *_: NodeResult(3, 255, b"No route to host\n"))
    with pytest.raises(Error, match="its node, 3, does not answer: No route to host"):
        three.find(100000)
    three.set_status("failed")
    with pytest.raises(Error, match="its node, 3, is DOWN"):
        three.find(100000)


@pytest.mark.parametrize("line", ["cluster-pids = false", '\t"cluster-pids"=false# not true'])
def test_the_setting_reaches_the_initrds_and_outlives_another_ssi_create(cluster_tree: Path, line: str) -> None:
    settings, marker = cluster_tree / configuration.SETTINGS, cluster_tree / derived_files.CLUSTER_PIDS
    before = settings.read_text()
    assert "cluster-pids" not in before and not marker.exists()
    settings.write_text(f"{before}{line}\n")
    refresh.main([])
    assert marker.read_text() == "false\n"
    clusters.make_first_node(cluster_tree)
    assert (settings.read_text(), marker.read_text()) == (f"{before}{line}\n", "false\n")
    settings.write_text(f"{before}# {line}\n")
    refresh.main([])
    assert marker.read_text() == "true\n"


def test_a_node_without_its_range_is_noted_and_is_no_problem(cluster_tree: Path) -> None:
    old = Load(2, 0.1, 1, 1, 9, 9, 9, "6.12.1-amd64", 9, 4e9)
    loads = {1: replace(old, number=1, has_pid_range=True), 2: old}
    (cluster_tree / load_figures.FILE).write_text(load_figures.format_loads(loads))
    view = observe_cluster(cluster_tree)
    screen = ssi_status.status_screen(view, ssi_status.attention_lines(cluster_tree, view, []), colour=False)
    assert screen[-3:] == ["node 2 gets cluster-wide PIDs at its next boot", "", "all is well"]
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write("cluster-pids = false\n")
    assert "PIDs" not in "".join(ssi_status.status_screen(observe_cluster(cluster_tree), [], colour=False))
