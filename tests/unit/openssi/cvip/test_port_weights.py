"""The ports that the CVIP balances: rules, the file, and the two commands that write it."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import EARTH, create_cluster
from support.cluster.commands import run_command

from openssi.cluster.config import configuration
from openssi.cluster.provision import nodes
from openssi.core.errors import Error
from openssi.core.network.listening_sockets import Port
from openssi.cvip.port_weights import FILE, CvipSettings, PortWeight, read_cvip_settings


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cluster of the nodes 1 and 2 with a CVIP."""
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    nodes.add_node(create_cluster(machine_tree.bootable(machine_tree.make(tmp_path))), EARTH)
    with (tmp_path / configuration.SETTINGS).open("a") as stream:
        stream.write('cvip = "10.0.0.100"\n')
    return tmp_path


def test_the_last_rule_that_names_port_and_node_decides() -> None:
    settings = CvipSettings((), (PortWeight(1, 3000), PortWeight(80, 89, 0), PortWeight(80, 80, 5, (2,))))
    assert [settings.weight(port, 2) for port in (22, 80, 81, 3001)] == [1, 5, 0, 0]
    assert settings.weight(80, 1) == 0


@pytest.mark.parametrize(
    ("port", "balanced"),
    [("tcp/40000", True), ("udp/53", True), ("udp/40000", False), ("udp/51820", True), ("udp/51821", False)],
)
def test_a_udp_port_that_a_client_may_have_is_balanced_if_a_rule_is_about_such_ports(port: str, balanced: bool) -> None:
    settings = CvipSettings((), (PortWeight(1, 65535), PortWeight(51820, 51820)))
    protocol, number = port.split("/")
    assert settings.balances(Port(protocol, int(number)), 1, 32768) is balanced
    assert not CvipSettings().balances(Port(protocol, int(number)), 1, 32768)


def test_a_weight_by_load_is_that_of_a_busy_node_and_a_quiet_one_has_more() -> None:
    settings = CvipSettings((), (PortWeight(22, 22, 2, by_load=True), PortWeight(80, 80, 2)))
    assert [settings.weight(22, 1, load) for load in (0.0, 0.1, 0.5, 1.0, 7.0)] == [64, 32, 8, 2, 2]
    assert settings.weight(80, 1, 0.0) == 2


def test_nfs_is_never_balanced() -> None:
    assert CvipSettings((), (PortWeight(2000, 2100),)).weight(2049, 1) == 0


def test_a_new_rule_replaces_those_that_it_makes_void() -> None:
    settings = CvipSettings().with_rule(PortWeight(80, 80, 2, (1,))).with_rule(PortWeight(80, 89))
    assert settings.ports == (PortWeight(80, 89),)
    assert settings.with_rule(PortWeight(80, 80, 2, (1,))).ports == (PortWeight(80, 89), PortWeight(80, 80, 2, (1,)))
    assert settings.with_rule(PortWeight(85, 85, 0)).weight(85, 1) == 0
    assert settings.with_rule(PortWeight(1, 100, 0)) == CvipSettings()


def test_the_commands_write_what_the_nodes_read(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for command, words in (
        ("setport_weight", ["--start-port=80", "--end-port=89", "--weight=2"]),
        ("setport_weight", ["--start-port=80", "--weight=3", "-w", "earth"]),
        ("setport_weight", ["--start-port=22", "--by-load"]),
        ("ssi-service", ["drain", "1-2"]),
        ("ssi-service", ["undrain", "2"]),
    ):
        assert run_command(command, words, monkeypatch) == 0
    rules = PortWeight(80, 89, 2), PortWeight(80, 80, 3, (2,)), PortWeight(22, 22, by_load=True)
    assert read_cvip_settings(tree) == CvipSettings((1,), rules)


def test_a_dry_run_prints_the_rule_and_writes_nothing(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    before = machine_tree.picture(tree)
    assert run_command("setport_weight", ["--start-port=80", "--weight=2", "--dry-run"], monkeypatch) == 0
    assert "+weight = 2" in capsys.readouterr().out.splitlines()
    assert machine_tree.picture(tree) == before


def test_the_comments_of_the_administrator_stay(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = "# ask Ann\n\n[[ports]]\nfirst = 25  # mail\nlast = 25\nweight = 1\n"
    (tree / "cluster/etc/cvip.toml").write_text(own)
    assert run_command("setport_weight", ["--start-port=80"], monkeypatch) == 0
    assert (tree / "cluster/etc/cvip.toml").read_text() == f"{own}\n[[ports]]\nfirst = 80\nlast = 80\nweight = 1\n"


@pytest.mark.parametrize(
    ("line", "status", "problem"),
    [
        ("setport_weight --start-port 90 --end-port 80", 1, "ports 90 to 80: expected two from 1 to 65535"),
        ("setport_weight --start-port 80 --weight -1", 1, "weight -1: expected 0 to 65535"),
        ("setport_weight --start-port 80 --weight 3000 --by-load", 1, "weight 3000: expected 0 to 2047"),
        ("setport_weight --start-port 2049", 1, "port 2049: NFS is never load-balanced"),
        ("setport_weight --start-port 80 -w 7", 1, "node 7"),
        ("setport_weight --start-port http", 2, "expected a number"),
        ("ssi-service drain", 2, "drain: expected a node or a set of nodes alone"),
        ("ssi-service drain 2 every", 2, "drain: expected a node or a set of nodes alone"),
        ("ssi-service drain 7", 1, "node 7"),
    ],
)
def test_wrong_words_are_one_line_and_write_nothing(
    line: str,
    status: int,
    problem: str,
    tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    command, *words = line.split()
    assert run_command(command, words, monkeypatch) == status
    message = capsys.readouterr().err
    assert problem in message and message.count("\n") == 1
    assert not (tree / FILE).exists()


def test_without_a_cvip_there_is_nothing_to_balance(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    settings = tree / configuration.SETTINGS
    settings.write_text(settings.read_text().replace('cvip = "10.0.0.100"\n', ""))
    assert run_command("setport_weight", ["--start-port=80"], monkeypatch) == 1
    assert "the cluster has no virtual address" in capsys.readouterr().err


def test_a_faulty_file_is_named_with_its_key(tmp_path: Path) -> None:
    (tmp_path / FILE).parent.mkdir(parents=True)
    (tmp_path / FILE).write_text("[[ports]]\nfirst = 80\nlast = 70000\n")
    with pytest.raises(Error, match=r"cvip\.toml: ports\[0\]: ports 80 to 70000"):
        read_cvip_settings(tmp_path)
