"""ssi-top on an emulated terminal: what a user sees, and what his keys do."""

from __future__ import annotations

import os
import re
import shlex
import signal
import time
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster.top_screens import (
    PROCESSES,
    TOP,
    make_load,
    make_tree,
    started_top,
    write_figures,
    write_members,
)
from support.waiting import eventually, exit_status

from openssi.cluster.config import configuration
from openssi.cluster.membership import serf
from openssi.core import files

pytestmark = pytest.mark.integration

DOWN, RIGHT = "\x1b[B", "\x1bOC"


def make_busy_tree(root: Path, count: int = 3, down: tuple[int, ...] = ()) -> Path:
    write_figures(make_tree(root, count, down=down), [make_load(number) for number in range(1, count + 1)])
    return root


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    return make_busy_tree(tmp_path)


def test_three_nodes_get_a_line_each(tree: Path) -> None:
    with started_top(tree, (100, 16)) as terminal:
        lines = terminal.expect("asked by alice", "q quit")
        assert re.fullmatch(r"galaxy  3 of 3 nodes up   cpu 41% of 12   memory 5.9G of 12G +\d\d:\d\d:\d\d", lines[0])
        assert lines[1:] == [
            "NODE NAME  STATE     ROLES               CPU                 MEMORY              PRESSURE",
            "   1 sun   UP        init,root,director  ▇▇▇▇▇········  37%  ▇▇▇··········  24%  ·············   3%",
            "   2 earth UP                            ▇▇▇▇▇▇▇▇▇▇···  74%  ▇▇▇▇▇▇·······  49%  ▇▇···········  12%",
            "   3 mars  UP                            ▇············  11%  ▇▇▇▇▇▇▇▇▇▇···  73%  ▇▇▇▇·········  27%",
            "    PID  NODE HOME USER       S   CPU*  MEMORY  COMMAND",
            "  33412     2    1 alice      R    98%    402M  ./simulate --steps 100000",
            "  99140     3      bob        R    61%     88M  cc1 -O2 parser.c",
            "    812     3      root       S     4%     30M  serf agent",
            "  32901     1      postgres   S     2%    1.2G  postgres -D /var/lib/postgresql",
            "",
            "EVENTS",
            "Jan  5   nodedown node 3 (mars) is down: not reachable",
            "Jan  5   nodeup   node 3 (mars) is up",
            "Feb  2   move     simulate (33412) from node 1 to 2: asked by alice",
            "Tab nodes  s sort  / filter  m move  k kill  d drain  ? help  q quit",
        ]
        assert terminal.screen.buffer[2][41].fg == "green"
        terminal.resize(80, 24)
        assert terminal.wait(lambda lines: "q quit" in lines[23], "the larger screen")[2].endswith("······   3%")
        terminal.type("q")
        assert exit_status(terminal.process) == 0
        assert terminal.is_restored()


def test_125_nodes_fit_into_80_by_24(tmp_path: Path) -> None:
    with started_top(make_busy_tree(tmp_path, 125, down=(17,))) as terminal:
        lines = terminal.expect("galaxy  124 of 125 nodes up", "asked by alice", "q quit")
        cells = [line[start : start + 7] for line in lines[2:15] for start in range(0, len(line), 8)]
        assert [int(cell[:3]) for cell in cells] == list(range(1, 126))
        assert [cells[0], cells[1], cells[16], cells[124]] == ["  1R▃▂▁", "  2 ▆▄▁", " 17 DWN", "125 ▂▂▂"]
        assert [line.split()[0] for line in lines[15:20]] == ["PID", "33412", "99140", "812", "32901"]
        terminal.type(f"\t{DOWN}{RIGHT}")
        terminal.expect("12 star12  UP  cpu 44%  mem 0%  psi 32%")
        terminal.resize(80, 16)
        terminal.type("\x1b[F")
        terminal.expect("125 star125  UP", "125 ▂▂▂", without="  2 ▆▄▁")


def test_a_serial_console_gets_ascii_without_colour_and_only_changed_lines(tmp_path: Path) -> None:
    with started_top(make_busy_tree(tmp_path, 125), reported=(0, 0), TERM="vt220") as terminal:
        lines = terminal.expect("asked by alice", "q quit")
        assert lines[2].startswith("  1R320   2:741")
        assert lines[14].endswith("125:222")
        assert terminal.raw.isascii()
        assert not re.search(rb"\x1b\[([0-9]+;)*[349][0-9](;[0-9]+)*m", terminal.raw)
        terminal.raw = b""
        terminal.await_next_screen()
        assert set(re.findall(rb"\x1b\[(\d+);1H", terminal.raw)) == {b"1"}


@pytest.mark.parametrize(("variables", "bar"), [({"NO_COLOR": "1"}, "▇▇··"), ({"LC_ALL": "", "LANG": "C"}, "##..")])
def test_colour_and_blocks_follow_the_environment(tree: Path, variables: dict[str, str], bar: str) -> None:
    with started_top(tree, **variables) as terminal:
        terminal.expect(bar, "sun", "q quit")
        colours = {char.fg for row in terminal.screen.buffer.values() for char in row.values()}
        assert (colours == {"default"}) == ("NO_COLOR" in variables)


def test_the_texts_of_other_users_stay_text(tree: Path) -> None:
    odd = [
        PROCESSES[0]._replace(user="山田太郎山田太郎", command="a\x1b]0;title\x07\x9b2J\r\n\u202e[red]b[/red]"),
        PROCESSES[1]._replace(command="語" * 90),
    ]
    write_figures(tree, [make_load(number) for number in (1, 2, 3)], odd)
    with started_top(tree) as terminal:
        lines = terminal.expect("sun", "q quit")
        assert lines[6].endswith("402M  a?]0;title??2J???[red]b[/red]")
        assert terminal.screen.buffer[6][30].data == terminal.screen.buffer[7][30].data == "R"
        assert (lines[7].count("語"), lines[8]) == (16, "")
        terminal.type(f"{DOWN}k")
        terminal.expect("run kill 33412? [y/N] (山田太郎山田太郎: a?]0;title?")
        assert terminal.screen.title == ""


def test_keys_sort_and_filter(tree: Path) -> None:
    with started_top(tree) as terminal:
        terminal.expect("sun", "q quit")
        terminal.type("s")
        terminal.wait(lambda lines: "MEMORY*" in lines[5] and "postgres" in lines[6], "sorted by memory")
        terminal.type("/MARS bx\x7fob\r")
        terminal.expect("filter: MARS bob", "cc1", without="serf agent")
        terminal.type("\x1b")
        terminal.expect("serf agent")
        terminal.type("\tss")
        terminal.wait(lambda lines: [line[:4] for line in lines[2:5]] == ["   3", "   2", "   1"], "nodes by memory")
        terminal.type("?")
        terminal.expect("switch between processes and nodes")


def test_a_confirmed_command_runs_beside_the_drawing_and_reports(tree: Path) -> None:
    (programs := tree / "bin").mkdir()
    os.mkfifo(tree / "go")
    scripts = {
        "migrate": f'read -r _ <{tree}/go; echo "$2 runs on node $1"',
        "kill": "echo 'kill: Operation not permitted' >&2; exit 1",
        "ssi-service": f'echo "drained = [$2]" >{tree}/cluster/etc/cvip.toml',
    }
    for name, script in scripts.items():
        files.write_file(programs / name, f'#!/bin/sh\necho "{name} $*" >>{tree}/calls\n{script}\n', mode=0o755)
    with started_top(tree, PATH=f"{programs}:/usr/bin:/bin") as terminal:
        terminal.expect("sun", "q quit")
        terminal.type("k")
        terminal.expect("select a process first")
        terminal.type(f"{DOWN}kn{DOWN}Ky")
        terminal.expect("kill: Operation not permitted")
        terminal.type("mpluto\r")
        terminal.expect("node pluto: not in this cluster")
        terminal.type("smearth\r")  # the selection stays with its process in another order
        terminal.expect("run migrate 2 99140? [y/N] (bob: cc1 -O2 parser.c)")
        terminal.type("y")
        terminal.expect("migrate 2 99140 ...")
        terminal.await_next_screen()
        (tree / "go").write_text("\n")
        terminal.expect("99140 runs on node 2")
        terminal.type(f"\t{DOWN}dy")
        terminal.expect("ssi-service drain 2: done", "earth UP        drained")
        terminal.type("d")
        terminal.expect("run ssi-service undrain 2?")
    assert (tree / "calls").read_text().splitlines() == ["kill -KILL 99140", "migrate 2 99140", "ssi-service drain 2"]


def test_it_draws_on_while_the_root_is_away_and_then_shows_the_takeover(tree: Path) -> None:
    with started_top(tree, (100, 24)) as terminal:
        terminal.expect("asked by alice")
        os.mkfifo(tree / "hanging")
        os.link(tree / "hanging", tree / "release")
        (tree / "hanging").replace(tree / serf.HISTORY)  # opening it hangs
        # No path leads to /run/ssi any more.
        (away := tree / "away").mkdir()
        (tree / "run").rename(away / "run")
        write_members(away, 3, down=[1], init=2)
        write_figures(away, [make_load(number, time.time() - 100) for number in (1, 2, 3)])
        lines = terminal.expect("the root filesystem has not answered for", "sun   DOWN", "74%", "cc1")
        assert re.search(r"the figures are \d{3} s old", lines[1])
        terminal.await_next_screen()
        terminal.type(f"{DOWN}k")
        terminal.expect("no command can start")
        files.write_file(tree / configuration.INITNODE, "2\n")
        files.write_file(tree / serf.HISTORY, "")
        (tree / "release").write_text("")
        write_figures(away, [replace(make_load(number), busy=1.0) for number in (1, 2, 3)])
        terminal.expect("node 2 serves the root filesystem in place of node 1", "init,root", "100%", without="answered")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_a_signal_leaves_the_terminal_as_it_was(tree: Path, number: int) -> None:
    with started_top(tree) as terminal:
        terminal.expect("q quit")
        assert not terminal.is_restored()
        terminal.process.send_signal(number)
        assert exit_status(terminal.process) == 128 + number
        assert terminal.is_restored()


def test_it_ends_with_its_terminal_even_under_nohup(tree: Path) -> None:
    with started_top(tree, argv=["env", "--ignore-signal=HUP", *TOP]) as terminal:
        terminal.expect("q quit")
        with Path(os.devnull).open() as nothing:
            os.dup2(nothing.fileno(), terminal.master)
        assert exit_status(terminal.process) == 128 + signal.SIGHUP


def test_ctrl_z_gives_the_terminal_back_and_fg_takes_it_again(tree: Path) -> None:
    script = f"set -m; {shlex.join(TOP)}; touch {tree}/stopped; read -r _; fg"
    with started_top(tree, argv=["sh", "-c", script]) as terminal:
        terminal.expect("q quit")
        terminal.type("\x1a")
        eventually((tree / "stopped").exists, "the shell goes on")
        assert terminal.is_restored()
        terminal.screen.reset()
        terminal.type("\n")
        terminal.expect("sun", "q quit")
        terminal.type("q")
        assert exit_status(terminal.process) == 0
        assert terminal.is_restored()
