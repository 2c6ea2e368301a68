"""The busiest processes of a node, and their report."""

from __future__ import annotations

import json
import os
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.waiting import eventually

from openssi.cluster.processes import pid_ranges
from openssi.migrate.keeper_links import keeper_command
from openssi.top import process_reports, process_scan
from openssi.top.process_exchange import ProcessExchange
from openssi.top.process_scan import BusyProcess, ProcessScanner

PROCESS = BusyProcess(70000, 2, 2, "alice", "R", 0.5, 100, "make")


def put_process(
    root: Path, pid: int, ticks: int = 0, *, pages: int = 1, start: int = 1, cgroup: str = "/", inner: str = ""
) -> None:
    (directory := root / f"proc/{pid}").mkdir(parents=True, exist_ok=True)
    (directory / "stat").write_text(f"{pid} (a) (b) R {'0 ' * 10}{ticks} 0 {'0 ' * 6}{start} 0 {pages} 0\n")
    (directory / "status").write_text(f"Name:\ta\nUid:\t0\t4711\t0\t0\nNSpid:\t{pid}\t{inner}\n")
    (directory / "cgroup").write_text(f"0::{cgroup}\n")
    (directory / "cmdline").write_bytes(b"run\0\xff\0" if pages else b"")


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(process_scan, "time", Mock(monotonic=(clock := Mock(return_value=0.0))))
    return clock


def test_a_scan_that_hangs_counts_the_time_for_which_it_has(tmp_path: Path, clock: Mock) -> None:
    put_process(tmp_path, 10)
    scanner = ProcessScanner(tmp_path, 2)
    put_process(tmp_path, 10, 1000)
    clock.side_effect = [2.0, 10.0]
    assert scanner.list_busiest()[0].cpu == 1


def test_processor_time_counts_since_the_last_scan(tmp_path: Path, clock: Mock) -> None:
    for pid, ticks in ((10, 9000), (11, 100), (12, 5000), (13, 0), (14, 0)):
        put_process(tmp_path, pid, ticks, pages=int(pid < 13))
    scanner = ProcessScanner(tmp_path, 2)
    put_process(tmp_path, 11, 150)
    put_process(tmp_path, 12, 80, start=2)  # another process with that number
    put_process(tmp_path, 13, 20, pages=0)
    clock.return_value = 2.0
    found = scanner.list_busiest()
    assert [(one.pid, one.user, one.command) for one in found] == [
        (12, "4711", "run \ufffd"), (11, "4711", "run \ufffd"), (13, "4711", "[a) (b]"), (10, "4711", "run \ufffd"),
    ]  # fmt: skip
    assert [one.cpu for one in found] == [0.4, 0.25, 0.1, 0]


def test_an_idle_process_with_much_memory_is_among_them(tmp_path: Path, clock: Mock) -> None:
    scanner = ProcessScanner(tmp_path, 2)
    for pid in range(10, 40):
        put_process(tmp_path, pid, pid)
    put_process(tmp_path, 5, pages=1000)
    assert [process.pid for process in scanner.list_busiest()][:10] == [*range(39, 30, -1), 5]


def test_a_moved_job_has_the_pid_of_its_home_and_its_stand_in_is_left_out(tmp_path: Path) -> None:
    (unit,) = (word.removeprefix("--unit=") for word in keeper_command(1, 33412, 1000) if word.startswith("--unit="))
    group = f"/user.slice/{unit}.service"
    put_process(tmp_path, 40001, cgroup=f"{group}/job", inner="33412")
    put_process(tmp_path, 40002, cgroup=f"{group}/job", inner="1001")
    put_process(tmp_path, 33412)
    (tmp_path / pid_ranges.AWAY).mkdir(parents=True)
    (tmp_path / pid_ranges.AWAY / "33412").write_text("1 1 33412\n")
    assert sorted((one.pid, one.home) for one in ProcessScanner(tmp_path, 2).list_busiest()) == [(33412, 1), (40002, 2)]


@pytest.mark.parametrize(("options", "mode"), [("rw", 0o644), ("rw,hidepid=invisible", 0o600)])
def test_with_hidepid_only_root_can_read_the_reports(tmp_path: Path, options: str, mode: int) -> None:
    put_process(tmp_path, 1)
    (tmp_path / "proc/1/mounts").write_text(f"/dev/sda1 / ext4 rw 0 0\nproc /proc proc {options} 0 0\n")
    (tmp_path / "run/ssi").mkdir(parents=True)
    with ProcessExchange(tmp_path, 1, print):
        (tmp_path / process_reports.DOOR).write_text("\n")
        eventually((tmp_path / process_reports.FILE).exists, "the reports")
        assert (tmp_path / process_reports.FILE).stat().st_mode & 0o777 == mode


def test_this_machine_s_processes_make_a_valid_report() -> None:
    found = ProcessScanner(Path("/"), 2).list_busiest()
    report = process_reports.decode_report(process_reports.encode_report(found, hidden=False), 2, 0.0)
    assert [process.pid for process in report.processes] == [process.pid for process in found] != []
    assert os.sysconf("SC_PHYS_PAGES") * 64 > max(process.memory_kib for process in found) > 0


@pytest.mark.parametrize("letter", ["x", "語", "\x01"])
def test_a_report_fits_into_one_frame(letter: str) -> None:
    processes = [PROCESS._replace(command=letter * 200)] * (process_scan.BY_CPU + process_scan.BY_MEMORY)
    datagram = process_reports.encode_report(processes, hidden=False)
    assert process_reports.LARGEST - 200 < len(datagram) <= process_reports.LARGEST
    assert process_reports.decode_report(datagram, 2, 0.0).processes[0].command.startswith(letter * 10)


@pytest.mark.parametrize(
    "rows",
    [
        7,
        [7],
        [PROCESS[:3]],
        *([PROCESS._replace(**change)] for change in ({"pid": -1}, {"node": 3}, {"cpu": float("nan")}, {"user": 0})),
    ],
)
def test_a_malformed_report_is_refused(rows: object) -> None:
    with pytest.raises(ValueError, match="process"):
        process_reports.decode_report(json.dumps({"hidden": False, "processes": rows}).encode(), 2, 0.0)


def test_a_newer_release_may_report_more() -> None:
    datagram = json.dumps({"hidden": False, "processes": [[*PROCESS, "new"]], "more": 1}).encode()
    assert process_reports.decode_report(datagram, 2, 0.0).processes == [PROCESS]
