"""A node's range of PIDs against the real kernel, in a PID namespace: entered as by an initrd, kept by the daemon."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from support.tools import ROOT, needs, unshare
from support.waiting import PATIENCE_S

from openssi.core import run

pytestmark = pytest.mark.integration

_PROGRAMS = ROOT / "node/tools/usr/lib/openssi"
_FUNCTIONS = f"""set -eu
mount -t tmpfs run /run
mkdir /run/ssi
enter() {{ sh {_PROGRAMS}/enter-pid-range "$root" "$1"; }}
# The daemon, with the one capability of its unit. It has opened its files when it has brought the cursor back.
keep() {{
    setpriv --bounding-set=-all,+checkpoint_restore {sys.executable} {_PROGRAMS}/keep-pid-range >/run/said &
    cursor 10
}}
cursor() {{ echo "$1" >/proc/sys/kernel/ns_last_pid; }}
# reaches FIRST LAST: wait until the cursor is between these, without using a number
reaches() {{
    until read -r now </proc/sys/kernel/ns_last_pid && [ "$now" -ge $(($1 - 1)) ] && [ "$now" -le "$2" ]; do :; done
    echo "$now"
}}
"""


def _run_on_a_node(script: str, root: Path) -> list[str]:
    needs("unshare", "setpriv")
    words = [*unshare("--mount", "--pid"), "bash", "-c", f"root={root}\n{_FUNCTIONS}{script}"]
    return run.output(words, env={"PYTHONPATH": str(ROOT / "src")}, timeout=PATIENCE_S).decode().splitlines()


@pytest.mark.parametrize("number", [1, 125])
def test_the_next_process_has_the_first_number_of_the_range(tmp_path: Path, number: int) -> None:
    script = f"enter {number}; sh -c 'echo $$'; cat /run/ssi/pid-range; readlink /proc/self/ns/pid"
    pid, marker, namespace = _run_on_a_node(script, tmp_path)
    assert int(pid) == number * 32768
    assert marker == f"{number * 32768} {number * 32768 + 32767} {namespace}"


def test_the_setting_leaves_a_node_without_a_range(tmp_path: Path) -> None:
    (tmp_path / "cluster/etc").mkdir(parents=True)
    (tmp_path / "cluster/etc/cluster-pids").write_text("false\n")
    (pid,) = _run_on_a_node("enter 2; sh -c 'echo $$'; ls /run/ssi", tmp_path)
    assert int(pid) < 300


def test_the_cursor_is_rewound_at_half_of_the_range_and_from_outside_also_without_a_path_to_proc(
    tmp_path: Path,
) -> None:
    lines = _run_on_a_node(
        """enter 2; keep; reaches 65536 65536
        mkdir /run/proc; mount --rbind /proc /run/proc; mount -t tmpfs gone /proc
        for outside in 81919 98304 4194000; do
            echo $outside >/run/proc/sys/kernel/ns_last_pid
            until read -r now </run/proc/sys/kernel/ns_last_pid && [ "$now" != $outside ]; do :; done
            echo "$now"
        done""",
        tmp_path,
    )
    assert lines == ["65535"] * 4


def test_a_crowded_node_takes_spare_numbers_and_returns_to_its_range(tmp_path: Path) -> None:
    """The range is one of 64 numbers here."""
    lines = _run_on_a_node(
        """enter 2; echo 65536 65599 >/run/ssi/pid-range; keep; reaches 65536 65599 >/dev/null
        for _ in {1..100}; do sleep 7200 & sleepers+=($!); done
        reaches 4128768 4194303 >/dev/null
        sh -c 'echo $$'
        cursor 4190000; reaches 4128768 4128768
        kill "${sleepers[@]}"; wait "${sleepers[@]}" || true
        reaches 65536 65599 >/dev/null
        until grep -q again /run/said; do :; done; cat /run/said""",
        tmp_path,
    )
    assert int(lines[0]) >= 126 * 32768
    assert lines[1] == str(126 * 32768 - 1)
    assert [line.split(":")[0].split(" is ")[1] for line in lines[2:]] == ["nearly full", "in use again"]


def test_a_range_above_pid_max_is_given_up(tmp_path: Path) -> None:
    lines = _run_on_a_node(
        "echo 5000000 5032767 >/run/ssi/pid-range; keep; wait $!; ls /run/ssi; cat /run/said", tmp_path
    )
    assert [line.partition(",")[0] for line in lines] == ["kernel.pid_max is below this node's PIDs"]
