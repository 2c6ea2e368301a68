"""The tables of a bench, and a measured program that fails."""

import re

import pytest

from openssi.core.errors import Error
from openssi_build.bench.measure import BenchRow, measure_once, print_rows

LONG = " ".join(["a long title"] * 20)


def cells(text):
    return [[cell.strip() for cell in re.split("[│┃]", line)[1:-1]] for line in text.splitlines() if line[0] in "│┃"]


@pytest.mark.parametrize("variables", [{}, {"COLUMNS": "30"}, {"TERM": "dumb", "FORCE_COLOR": "1"}])
def test_a_log_has_each_row_whole_on_one_line(capsys, monkeypatch, variables):
    monkeypatch.delenv("FORCE_COLOR", raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    print_rows("title", [BenchRow(LONG, 3, "a [slow] peer", 2, "s"), BenchRow.alone("memory", 7, "MiB")])
    assert cells(capsys.readouterr().out) == [
        ["measurement", "ours", "peer", "theirs", "ratio"],
        [LONG, "3.000 s", "a [slow] peer", "2.000 s", "1.500"],
        ["memory", "7.000 MiB", "", "", ""],
    ]


def test_a_table_without_peers_has_two_columns_and_its_whole_title(capsys):
    print_rows(LONG, [BenchRow.alone("lost", 0, "")])
    text = capsys.readouterr().out
    assert LONG in text
    assert cells(text) == [["measurement", "ours"], ["lost", "0.000"]]


def test_a_narrow_terminal_wraps_and_cuts_nothing(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    print_rows("title", [BenchRow("x" * 90, 3, "peer", 2, "s")])
    rows = cells(capsys.readouterr().out)
    assert max(row[0].count("x") for row in rows) < 40
    assert sum(row[0].count("x") for row in rows) == 90


def test_a_program_that_fails_is_no_sample():
    with pytest.raises(Error, match="exit status 3: broken"):
        measure_once(["sh", "-c", "echo broken; exit 3"])
