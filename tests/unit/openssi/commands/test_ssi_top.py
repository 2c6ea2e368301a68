"""ssi-top without a terminal, and the parts behind its keys."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from rich.cells import cell_len
from support.cluster.commands import run_command
from support.cluster.top_screens import FRESH, PROCESSES, make_load, make_tree, write_figures

from openssi.cluster.config import configuration
from openssi.cluster.membership import load_figures, serf
from openssi.top import actions, keys, screen, watching
from openssi.top.choices import Choices
from openssi.top.look import Look


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    write_figures(make_tree(tmp_path), [make_load(number) for number in (1, 2, 3)])
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    return tmp_path


def read_json(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], *words: str) -> Any:
    assert run_command("ssi-top", ["--json", *words], monkeypatch) == 0
    return json.loads(capfd.readouterr().out)


def test_json_has_nodes_processes_and_events(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    record = read_json(monkeypatch, capfd, "--filter", "3", "--sort", "pid")
    assert record["nodes"][0] == {
        "number": 1, "name": "sun", "state": "UP", "roles": ["init", "root", "director"], "drained": False, "cpus": 4,
        "busy": 0.37, "load": 0.5, "pressure": 0.03, "memory_mib": 4096, "free_mib": 3096, "reports_processes": True,
    }  # fmt: skip
    assert record["processes"] == [PROCESSES[2]._asdict(), PROCESSES[1]._asdict()]
    assert [event["kind"] for event in record["events"]] == ["takeover", "nodeup", "nodedown", "nodeup", "move"]
    assert (record["cluster"], record["node"], record["warnings"]) == ("galaxy", 1, [])


def test_a_job_that_has_just_moved_is_listed_once(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    loads = [make_load(1), make_load(2, FRESH + 1), make_load(3)]
    write_figures(tree, loads, [PROCESSES[0]._replace(node=number) for number in (1, 2, 3)])
    assert read_json(monkeypatch, capfd)["processes"] == [PROCESSES[0]._asdict()]


def test_a_pipe_gets_plain_text_with_older_and_silent_nodes(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    write_figures(tree, [make_load(1), replace(make_load(2), busy=None, pressure=None), make_load(3, 1000.0)], [])
    monkeypatch.setenv("COLUMNS", "80")
    assert run_command("ssi-top", ["--ascii"], monkeypatch) == 0
    assert (text := capfd.readouterr().out).splitlines()[3:7] == [
        "   2 earth UP                            ###... ~50%  ###...  49%  ......    -",
        "   3 mars  UP silent",
        "    PID  NODE HOME USER       S   CPU*  MEMORY  COMMAND",
        " this node collects no processes (systemctl status openssi-loads)",
    ]
    assert "\x1b" not in text


@pytest.mark.parametrize(
    ("missing", "words", "status", "text"),
    [
        ("run/ssi/nodenum", [], 1, "did not boot as a node"),
        (serf.MEMBERS, [], 1, "membership is not running"),
        (configuration.TABLE, ["--json"], 1, "clustertab"),
        (serf.HISTORY, ["-d", "0"], 2, "expected 0.1 to 3600 seconds"),
        (serf.HISTORY, ["-d", "nan"], 2, "expected 0.1 to 3600 seconds"),
    ],
)
def test_a_refusal_is_one_line(
    tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    missing: str,
    words: list[str],
    status: int,
    text: str,
) -> None:
    (tree / missing).unlink()
    assert run_command("ssi-top", words, monkeypatch) == status
    (line,) = capfd.readouterr().err.splitlines()
    assert text in line


@pytest.mark.parametrize("count", [1, 3, 12, 125])
def test_a_screen_of_any_size_is_filled_and_never_overrun(tmp_path: Path, count: int) -> None:
    write_figures(make_tree(tmp_path, count), [make_load(number) for number in range(1, count + 1)])
    snapshot = replace(watching.watch_once(tmp_path), warnings=["語" * 50])
    for width, height in ((1, 1), (7, 3), (20, 6), (41, 9), (80, 24), (250, 70)):
        for choices in (Choices(), Choices(node=count), Choices(shows_help=True, prompt="語" * 50)):
            lines = screen.draw_screen(snapshot, choices, Look(styles=False), (width, height), is_live=True)
            assert len(lines) == height
            assert max(map(cell_len, lines)) <= width


def test_a_pid_that_means_another_process_here_is_sent_to_its_node(tree: Path) -> None:
    def address() -> list[str]:
        snapshot = watching.watch_once(tree)
        return [" ".join(actions.address_process(snapshot, process, ["kill"])) for process in PROCESSES[:3]]

    assert address() == ["kill 33412", "kill 99140", "onnode 3 kill 812"]
    write_figures(tree, [replace(make_load(number), has_pid_range=number > 1) for number in (1, 2, 3)])
    assert address() == ["kill 33412", "onnode 3 kill 99140", "onnode 3 kill 812"]


def test_a_key_s_sequence_may_arrive_in_pieces() -> None:
    assert keys.split_keys("s\x1b[A\x1b[6", is_complete=False) == (["s", "up"], "\x1b[6")
    assert keys.split_keys("\x1b[6~\x1b[1;5Dq\x1b", is_complete=True) == (["page-down", "\x1b[1;5D", "q", "\x1b"], "")


def test_utilisation_is_that_since_the_last_load(tmp_path: Path) -> None:
    (tmp_path / "proc").mkdir()
    meter, figures = load_figures.ProcessorMeter(tmp_path), []
    for ticks in ("900 0 0 100 0 0 0 0 0 0", "920 0 5 165 10 0 0 0 20 0", "920 0 5 165 10 0 0 0 20 0"):
        (tmp_path / "proc/stat").write_text(f"cpu  {ticks}\ncpu0 1 1 1 1\n")
        figures.append(meter.measure_busy())
    assert figures == [None, 0.25, 0.25]
    with pytest.raises(ValueError, match="busy"):
        load_figures.decode_load(load_figures.encode_load(replace(make_load(1), busy=1.5)), 0.0)
