"""The tasks for a trial cluster that runs: look at it, use its consoles, switch a machine off and on, end it."""

from __future__ import annotations

import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi_build.lab import processes, ssh_access, transcript
from openssi_build.lab.machines import Lab
from openssi_build.lab.processes import RunningMachine
from openssi_build.lab.walk import BOOT_S

_TAIL = 4096


def trial_directory(root: Path) -> Path:
    """Return the directory of the trial cluster of the tree ``root``."""
    return root / "out/lab"


def clear_trial(root: Path) -> None:
    """Remove the directory of an ended trial cluster."""
    shutil.rmtree(trial_directory(root), ignore_errors=True)


def hand_over_trial(lab: Lab) -> None:
    """Prepare the cluster for people: consoles as wide as their terminal, names in the prompts, reboots that come back, ssh."""
    size = shutil.get_terminal_size()
    lines = [f"stty rows {size.lines} columns {size.columns} 2>/dev/null", r"PS1='\h# '"]
    one = lab.machines[1]
    one.command("printf '%s\\n' " + " ".join(run.format_command([line]) for line in lines) + " >/root/.profile")
    running = [machine for machine in lab.machines.values() if machine.running]
    for machine in running:
        machine.send(". /root/.profile\n")
    for machine in running:
        machine.wait(r"^\S+# ", BOOT_S)
        # While it was made, a reboot had to end the machine: see Lab.rebooted().
        machine.monitor("set-action", reboot="reset")
    ssh_access.write_ssh_config(one, lab.machines)


def stop_trial(root: Path) -> str:
    """Cut the power of the trial cluster and remove its disks; return the line that names the machines that ran. The logs of the consoles move to out/log/lab."""
    where = trial_directory(root)
    numbers = processes.end_machines(where)
    logs = root / "out/log/lab"
    logs.mkdir(parents=True, exist_ok=True)
    for log in where.glob("*.log"):
        log.replace(logs / log.name)
    clear_trial(root)
    return f"ended: {', '.join(f'node{number}' for number in numbers) or 'nothing ran'}"


def last_console_line(log: Path) -> str:
    """Return the last line with words in it of a console's log, as plain text."""
    with log.open("rb") as stream:
        stream.seek(max(0, log.stat().st_size - _TAIL))
        text = transcript.strip_controls(stream.read().decode("utf-8", "replace"))
    lines = [line.strip() for line in text.splitlines() if re.search(r"\w", line)]
    return lines[-1] if lines else ""


def format_status(root: Path, *, as_json: bool = False) -> list[str]:
    """Return a line for each machine and helper: whether it runs, its place in the cluster, the last line of its console."""
    rows = _status_rows(trial_directory(root))
    if as_json:
        return [json.dumps(rows, indent=2)]
    if not rows:
        return ["no trial cluster: inv lab starts one"]
    heading = {"name": "machine", "power": "power", "cluster": "cluster", "console": "console says"}
    return [
        f"{row['name']:<11} {row['power']:<6} {row.get('cluster', ''):<9} {row.get('console', '')}".rstrip()
        for row in [heading, *rows]
    ]


def _status_rows(where: Path) -> list[dict[str, str]]:
    """Return the machines of the trial cluster in ``where``, then its helpers, which have a name and power alone."""
    state = processes.read_state(where)
    if not state.machines:
        return []
    alive = processes.list_running_machines(where)
    logs = [*sorted(where.glob("node1.[0-9]*.log"), key=lambda log: int(log.suffixes[0][1:])), where / "node1.log"]
    heard = transcript.strip_controls("".join(log.read_text(errors="replace") for log in logs))
    rows = []
    for number in sorted(state.machines):
        events = re.findall(rf"\b(nodeup|nodedown) {number}\b", heard)
        rows.append(
            {
                "name": f"node{number}",
                "power": "on" if number in alive else "off",
                "cluster": "init node" if number == 1 else events[-1] if events else "",
                "console": last_console_line(where / f"node{number}.log")[:100],
            }
        )
    helpers = {name: processes.is_lab_process(pid, where) for name, pid in state.helpers.items()}
    return rows + [{"name": name, "power": "on" if runs else "off"} for name, runs in helpers.items()]


def _known(where: Path, number: int) -> RunningMachine:
    machines = processes.read_state(where).machines
    if number not in machines:
        choices = ", ".join(map(str, sorted(machines)))
        hint = f"there are {choices}" if choices else "inv lab starts a trial cluster"
        raise Error(f"node {number}: no such machine" if number else "expected the number of a machine", hint=hint)
    return machines[number]


def open_console(root: Path, number: int) -> int:
    """Join our terminal to the console of a machine until Ctrl-]; return the exit status."""
    where = trial_directory(root)
    entry = _known(where, number)
    if number not in processes.list_running_machines(where):
        raise Error(f"node {number}: it is switched off", hint=f"inv lab-power {number} switches it on")
    machine = Machine(f"node{number}", [], where, lasting=True)
    follow = f"tail --follow --pid={entry.pid} --bytes=+{machine.log.stat().st_size + 1} {machine.log.name}"
    console = f"EXEC:{follow}!!OPEN:{machine.console_input.name}"
    print(f"Console of node {number}; Ctrl-] leaves it, Return shows the prompt.")  # noqa: T201 - for a terminal
    return run.run_interactive(["socat", "-,raw,echo=0,escape=0x1d", console], cwd=where)


def switch_power(root: Path, number: int) -> str:
    """Switch a machine off if it is on, then on; return the report line."""
    where = trial_directory(root)
    entry = _known(where, number)
    was_on = number in processes.list_running_machines(where)
    processes.kill_processes([entry.pid], where)
    machine = Machine(f"node{number}", entry.argv, where, lasting=True)
    machine.start()
    machine.monitor("set-action", reboot="reset")
    state = processes.read_state(where)
    machines = {**state.machines, number: replace(entry, pid=machine.pid)}
    processes.write_state(where, replace(state, machines=machines))
    ssh_access.close_connection(where, number)
    if number == 1:  # the port has gone with its qemu
        ssh_access.write_ssh_config(machine, machines)
    machine.detach()
    return f"node{number}: switched {'off and on' if was_on else 'on'}"
