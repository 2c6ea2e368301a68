"""ssi-service moves a unit between nodes without running it twice."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import pytest
from support.cluster.commands import invoke, run_command

from openssi.cluster.config import configuration, services
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import ssi_service
from openssi.cvip import port_weights


@pytest.fixture
def calls(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The calls of systemctl that change a unit; node 1 cannot stop bad.service, and mariadb.service runs there."""
    (cluster_tree / "etc/init.d").mkdir()
    (cluster_tree / "etc/init.d/bad").touch(mode=0o755)
    (cluster_tree / "etc/init.d/unexecutable").touch()
    made: list[str] = []

    def run_on_node(number: int, argv: list[str], **_: object) -> NodeResult:
        if argv[1] != "daemon-reload":
            made.append(f"{number} {argv[1]}")
        failed = argv[1:] == ["stop", "bad.service"]
        return NodeResult(number, int(failed), b"Job failed.\n" if failed else b"")

    def run_on_nodes(numbers: Iterable[int], argv: list[str], **_: object) -> list[NodeResult]:
        runs = [(number, argv[-1]) == (1, "mariadb.service") for number in numbers]
        return [NodeResult(number, 0 if there else 3, b"") for number, there in zip(numbers, runs, strict=True)]

    monkeypatch.setattr(remote_commands, "run_on_node", run_on_node)
    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    return made


@pytest.mark.parametrize(("scope", "expected"), [("2", ["1 stop", "2 start"]), ("1", ["2 stop", "1 start"])])
def test_a_unit_is_stopped_everywhere_before_it_starts(
    calls: list[str], monkeypatch: pytest.MonkeyPatch, scope: str, expected: list[str]
) -> None:
    assert invoke(monkeypatch, ssi_service, "set", "mariadb", scope, "--now") == 0
    assert calls == expected


@pytest.mark.usefixtures("calls")
@pytest.mark.parametrize(("unit", "options"), [("marladb", []), ("marladb", ["--dry-run"]), ("unexecutable", [])])
def test_a_unit_that_cannot_start_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], unit: str, options: list[str]
) -> None:
    assert invoke(monkeypatch, ssi_service, "set", unit, "every", *options) == 0
    assert capsys.readouterr().err.startswith(f"warning: {unit}.service: no unit file is installed")


def test_with_root_failover_no_unit_is_given_to_the_node_with_the_disk(
    calls: list[str], cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (cluster_tree / "run/ssi/failover").touch()
    assert invoke(monkeypatch, ssi_service, "set", "mariadb", "init", "--now") == 1
    assert "would run on no node" in capsys.readouterr().err and not calls


def test_a_unit_that_may_still_run_is_started_nowhere(
    calls: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, ssi_service, "set", "bad", "2", "--now") == 1
    assert calls == ["1 stop"]
    assert capsys.readouterr().err.splitlines() == [
        "ssi-service: node 1: Job failed.",
        "ssi-service: bad.service is not started: it may still run on node 1",
    ]


@pytest.mark.parametrize(
    ("unit", "scope", "warned"), [("mariadb", "2", True), ("mariadb", "1", False), ("nginx", "2", False)]
)
def test_without_now_a_running_unit_that_moves_is_named(
    calls: list[str],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    unit: str,
    scope: str,
    warned: bool,
) -> None:
    assert invoke(monkeypatch, ssi_service, "set", unit, scope) == 0
    assert calls == []
    assert ("warning: mariadb.service runs on node 1 until" in capsys.readouterr().out) is warned


@pytest.mark.parametrize("scope", ["every", "1-2", "1:2", "@all"])
def test_nodes_are_left_out_of_a_scope(calls: list[str], monkeypatch: pytest.MonkeyPatch, scope: str) -> None:
    assert invoke(monkeypatch, ssi_service, "set", "mariadb", scope, "-x", "sun", "--now") == 0
    assert calls == ["1 stop", "2 start"]


def test_nodes_are_left_out_of_draining_and_of_no_word_for_one_node(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert invoke(monkeypatch, ssi_service, "drain", "@all", "-x", "1") == 0
    assert list(port_weights.read_cvip_settings(cluster_tree).drained) == [2]
    assert run_command("ssi-service", ["set", "cron", "once", "-x", "1"], monkeypatch) == 2


@pytest.mark.parametrize(("enabled", "expected"), [(True, ["2 stop", "1 start"]), (False, ["1 stop", "2 stop"])])
def test_a_unit_without_a_rule_starts_only_if_it_is_enabled(
    cluster_tree: Path, calls: list[str], monkeypatch: pytest.MonkeyPatch, enabled: bool, expected: list[str]
) -> None:
    if enabled:
        wants = cluster_tree / "etc/systemd/system/multi-user.target.wants"
        wants.mkdir(parents=True, exist_ok=True)
        (wants / "php8.4-fpm.service").symlink_to("/usr/lib/systemd/system/php8.4-fpm.service")
    assert invoke(monkeypatch, ssi_service, "reset", "--now", "php8.4-fpm") == 0
    assert calls == expected


@pytest.mark.usefixtures("calls")
@pytest.mark.parametrize("scope", ["99", "2:99"])
def test_a_node_that_does_not_exist_is_refused(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], scope: str
) -> None:
    assert run_command("ssi-service", ["set", "nginx", scope], monkeypatch) == 1
    assert "99: not in /etc/clustertab" in capsys.readouterr().err


@pytest.fixture
def database(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """db.service has state, and runs on node 1; the list gets each stop and start, and whether the state is split by then."""
    (cluster_tree / "usr/lib/systemd/system/db.service").write_text("[Service]\nStateDirectory=db\n")
    steps: list[str] = []

    def run_on_nodes(numbers: Iterable[int], argv: list[str], **_: object) -> list[NodeResult]:
        if argv[1] in ("stop", "start"):
            steps.append(
                f"{argv[1]} {list(numbers)} {'var/lib/db' in configuration.list_own_directories(cluster_tree)}"
            )
        return [NodeResult(number, 0, b"active\n" if number == 1 else b"inactive\n") for number in numbers]

    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    return steps


def test_state_is_split_while_the_service_is_stopped(database, cluster_tree, monkeypatch):
    assert invoke(monkeypatch, ssi_service, "set", "db", "every", "--split-state") == 0
    assert database == ["stop [1] False", "start [1] True"]
    assert (cluster_tree / "cluster/node2/var/lib/db").is_dir()


def test_what_a_node_has_kept_from_an_earlier_split_is_not_replaced(database, cluster_tree, monkeypatch, capsys):
    for name in ("var/lib/db", "cluster/node2/var/lib/db/only"):
        (cluster_tree / name).mkdir(parents=True)
    assert invoke(monkeypatch, ssi_service, "set", "db", "every", "--split-state") == 1
    assert "node 2 has a copy of its own already" in capsys.readouterr().err
    assert database == []
    assert (cluster_tree / "cluster/node2/var/lib/db/only").exists()


def test_state_that_another_process_uses_stays_and_the_service_starts_again(
    database, cluster_tree, monkeypatch, capsys
):
    (cluster_tree / "proc/7/fd").mkdir(parents=True)
    (cluster_tree / "proc/7/cwd").symlink_to("/var/lib/db")
    for name in ("comm", "cgroup"):
        (cluster_tree / "proc/7" / name).write_text("backup\n")
    assert invoke(monkeypatch, ssi_service, "set", "db", "every", "--split-state") == 1
    assert "in use by backup (7) on node 1" in capsys.readouterr().err
    assert database == ["stop [1] False", "start [1] False"]
    assert "db.service" not in services.load_services(cluster_tree)


@pytest.mark.parametrize(("words", "warns"), [(["every"], True), (["every", "--share-state"], False), (["2"], False)])
def test_a_script_is_warned_of_shared_state_and_goes_on(database, cluster_tree, monkeypatch, capsys, words, warns):
    assert invoke(monkeypatch, ssi_service, "set", "db", *words) == 0
    assert ("writes /var/lib/db, which all nodes share" in capsys.readouterr().err) == warns
    assert database == []
    assert services.load_services(cluster_tree)["db.service"].scope == words[0]
