"""The trial cluster's plan, its transcript, and the file that says what of it runs."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from support.waiting import exit_status

from openssi.core import qemu
from openssi.core.errors import Error
from openssi.core.platforms import host_architecture
from openssi_build import keep
from openssi_build.lab import machines, processes, transcript, trial, watch
from openssi_build.lab.machines import Lab
from openssi_build.lab.processes import LabState, RunningMachine
from openssi_build.lab.transcript import Transcript
from openssi_build.project import Project
from openssi_build.settings import Settings


def test_machines_boot_by_one_way_or_by_each_in_turn() -> None:
    assert trial.choose_boot_ways(3, "uefi") == ["uefi", "uefi"]
    assert trial.choose_boot_ways(5, "mixed") == ["pxe", "uefi", "etherboot", "pxe"]
    assert trial.choose_boot_ways(1, "pxe") == []


def test_every_machine_is_of_the_architecture_that_the_cluster_has(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("openssi.core.qemu.find_accelerator", lambda: "tcg")  # it would start a machine
    firmware = tmp_path / "code.fd"
    firmware.touch()
    own = host_architecture()._replace(qemu="qemu-system-m68k", uefi_code=firmware, uefi_variables=firmware)
    lab = Lab(tmp_path, tmp_path, platform=own)
    (tmp_path / "dists/a/b/netboot-1/current/images").mkdir(parents=True)
    (tmp_path / "dists/a/b/netboot-1/current/images/etherboot.dsk").touch()
    commands = [lab.command(2, way) for way in ("pxe", "uefi", "etherboot")]
    commands.append(machines.first_node_command(tmp_path, tmp_path, platform=own))
    assert {argv[0] for argv in commands} == {"qemu-system-m68k"}
    assert any(str(firmware) in word for word in commands[1])


@pytest.mark.parametrize(
    ("nodes", "boot", "message"),
    [
        (0, "pxe", "--nodes 0: expected 1 to 9"),
        (10, "pxe", "--nodes 10: expected 1 to 9"),
        (3, "tape", "--boot tape: expected "),
    ],
)
def test_what_no_lab_can_have_is_refused(nodes: int, boot: str, message: str) -> None:
    with pytest.raises(Error, match=message):
        trial.choose_boot_ways(nodes, boot)


def test_etherboot_takes_the_floppy_of_the_repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(qemu, "find_accelerator", lambda: "tcg")  # without starting a machine
    lab = Lab(tmp_path, tmp_path / "repo")
    with pytest.raises(Error, match=r"etherboot\.dsk \(inv build-repo\)"):
        lab.command(2, "etherboot")
    floppy = tmp_path / "repo/dists/trixie/main" / machines.FLOPPY.replace("*", "amd64")
    floppy.parent.mkdir(parents=True)
    floppy.touch()
    command = lab.command(2, "etherboot")
    assert any(f"file={floppy}" in word for word in command)
    assert "virtio-net-pci,id=card,netdev=inside,mac=52:54:00:0a:0a:02,romfile=" in command


def test_a_recording_that_has_no_place_is_refused_before_anything_starts(tmp_path: Path) -> None:
    with pytest.raises(Error, match="no such directory"):
        trial.start_trial(Project(tmp_path, tmp_path, Settings()), record=tmp_path / "no/where.md")
    assert list(tmp_path.iterdir()) == []


def test_a_process_that_is_not_of_the_lab_is_left_alone(tmp_path: Path) -> None:
    argv = [sys.executable, "-uc", "print('runs'); input()"]
    stranger = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    ours = subprocess.Popen([*argv, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        # A process has its own command line only some time after Popen() has returned.
        for process in (stranger, ours):
            assert process.stdout and process.stdout.readline() == b"runs\n"
        state = LabState(
            {"switch": stranger.pid}, {1: RunningMachine(ours.pid, ["qemu"]), 2: RunningMachine(stranger.pid, ["qemu"])}
        )
        processes.write_state(tmp_path, state)
        assert processes.read_state(tmp_path) == state
        assert processes.list_running_machines(tmp_path) == [1]
        assert processes.end_machines(tmp_path) == [1]
        assert exit_status(ours) != 0
        assert stranger.poll() is None
        assert processes.read_state(tmp_path) == LabState()
    finally:
        for process in (stranger, ours):
            process.kill()
            process.communicate()


class _Switched:
    """A machine that runs."""

    power = "on"

    def kill(self) -> None:
        self.power = "off"

    def detach(self) -> None:
        pass


@pytest.mark.parametrize(
    ("lasting", "kept", "power"), [(True, "1", "on"), (True, "", "off"), (False, "1", "off"), (False, "", "off")]
)
def test_machines_of_a_failed_step_go_on_only_when_they_are_to_be_kept(
    lasting: bool,
    kept: str,
    power: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv(keep.VARIABLE, kept)
    for name in ("_start_switch", "_serve", "_remember"):
        monkeypatch.setattr(Lab, name, lambda _: None)
    machine: Any = _Switched()
    with pytest.raises(Error, match="step"), Lab(tmp_path, tmp_path / "repo", lasting=lasting) as lab:
        lab.machines[1] = machine
        raise Error("a step failed")
    assert machine.power == power
    ways = "  enter   ./inv lab-console 1\n  remove  ./inv lab-stop\n"
    assert capsys.readouterr().err == (f"kept: {tmp_path}\n{ways}" if power == "on" else "")


def test_the_tasks_say_what_is_not_there(tmp_path: Path) -> None:
    assert watch.format_status(tmp_path) == ["no trial cluster: inv lab starts one"]
    assert watch.format_status(tmp_path, as_json=True) == ["[]"]
    for task in (watch.open_console, watch.switch_power):
        with pytest.raises(Error, match=r"node 1: no such machine \(inv lab starts a trial cluster\)"):
            task(tmp_path, 1)
    where = watch.trial_directory(tmp_path)
    where.mkdir(parents=True)
    processes.write_state(where, LabState({}, {1: RunningMachine(2**22, ["qemu"])}))
    with pytest.raises(Error, match=r"node 1: it is switched off \(inv lab-power 1 switches it on\)"):
        watch.open_console(tmp_path, 1)
    with pytest.raises(Error, match=r"node 2: no such machine \(there are 1\)"):
        watch.switch_power(tmp_path, 2)


def test_status_reads_the_membership_from_the_first_nodes_console(tmp_path: Path) -> None:
    where = watch.trial_directory(tmp_path)
    where.mkdir(parents=True)
    gone = {number: RunningMachine(2**22, []) for number in (1, 2, 3)}
    processes.write_state(where, LabState({"switch": 2**22}, gone))
    (where / "node1.log").write_bytes(b"nodeup 2\r\nnodeup 3\r\nnodedown 2\r\n\x1b[1m# \x1b[0m\r\n")
    (where / "node2.log").write_bytes(b"ssi: mounting\r\n# \r\n")
    (where / "node3.log").touch()
    assert watch.format_status(tmp_path)[1:] == [
        "node1       off    init node nodedown 2",
        "node2       off    nodedown  ssi: mounting",
        "node3       off    nodeup",
        "switch      off",
    ]
    first, *_, last = json.loads("\n".join(watch.format_status(tmp_path, as_json=True)))
    assert first == {"name": "node1", "power": "off", "cluster": "init node", "console": "nodedown 2"}
    assert last == {"name": "switch", "power": "off"}


def test_a_transcript_is_plain_and_leaves_out_the_middle_of_what_is_long() -> None:
    assert transcript.strip_controls("\x1b[=3h\x1b[1mbold\x1b[0m\r\n 10%\r100%\r\n\x07end \r\n") == "bold\n100%\nend\n"
    boot = [f"[ {n}.0] kernel" for n in range(20)] + ["[ 20.0] ssi: waiting"] + [f"systemd {n}" for n in range(20)]
    output = transcript.abridge_output("\n".join(boot) + "\n# ", keep=["ssi: "]).split("\n")
    assert output[:12] == boot[:12]
    assert output[12:15] == ["[… 8 lines …]", "[ 20.0] ssi: waiting", "[… 8 lines …]"]
    assert output[15:] == boot[-12:]
    for few in (5, 24, 28):
        assert transcript.abridge_output("\n".join(boot[:few])) == "\n".join(boot[:few])


def test_how_a_status_is_asked_for_is_no_part_of_a_transcript() -> None:
    heard = "# # echo R''123; cat /etc/x; echo R''123=$?=\r\nR123\r\nhello\r\nR123=0=\r\n"
    assert transcript.abridge_output(heard) == "# cat /etc/x\nhello"


def test_a_transcript_is_a_document_with_the_time_of_each_step() -> None:
    made = Transcript()
    made.add("node1", "what comes before the first step is left out")
    made.heading("first step")
    made.add("node1", "cluster -v\r\n1: UP\r\n# ")
    made.add("node1", "id -u\r\n0\r\n# ")
    made.add("node2", "ssi: waiting\r\n")
    assert made.markdown("Title", "What it is.").split("\n") == [
        "% Title", "", "What it is.", "", "# 0:00 first step", "", "At the console of node1:", "", "~~~",
        "cluster -v", "1: UP", "id -u", "0", "~~~", "", "At the console of node2:", "", "~~~", "ssi: waiting", "~~~", "",
    ]  # fmt: skip
