"""Typing at a console, which here is a terminal with a shell."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.machines.consoles import shell_console
from support.waiting import PATIENCE_S

from openssi.core.qemu import Machine
from openssi_build.lab.guide import GuideSteps
from openssi_build.lab.machines import Lab
from openssi_build.lab.walk import PROMPT, Walk

# Before each question it drops what was typed too early, as apt does before it starts dpkg.
_ASKS = """
import termios
answers = []
for question in ("Name", "Number", "Right"):
    termios.tcflush(0, termios.TCIFLUSH)
    answers.append(input(question + "? "))
print("answers:", *answers)
"""


@pytest.fixture
def walk(tmp_path: Path) -> Iterator[Walk]:
    machine = Machine("node1", [], tmp_path)
    with shell_console(machine):
        machine.wait(PROMPT, PATIENCE_S)
        yield Walk(Lab(tmp_path, tmp_path, machines={1: machine}), GuideSteps())


def test_each_question_gets_its_answer(walk: Walk, tmp_path: Path) -> None:
    (tmp_path / "asks.py").write_text(_ASKS)
    questions = [(r"^Name\? ", "beta"), (r"^Number\? ", "2"), (r"^Right\? ", "yes")]
    line = shlex.join([sys.executable, str(tmp_path / "asks.py")])
    walk.dialogue(line, questions, r"^answers: beta 2 yes\s", PATIENCE_S)


def test_lines_are_appended_to_a_file(walk: Walk, tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_text("one\n")
    walk.append(str(path), ["two $HOME", "  three"])
    assert path.read_text() == "one\ntwo $HOME\n  three\n"
