"""Many serf agents in one network namespace, configured as a node's is: the time until a loss is seen, and the cost.

Run as a program inside of the namespace (see openssi_build.bench.cluster_speed): ``serf_agents SERF DIRECTORY COUNT``, where SERF
is the command as JSON. Agent N has the address 127.0.1.N; the first one reports events. The figures go to
standard output as JSON.
"""

from __future__ import annotations

import json
import os
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench.measure import PATIENCE_S

PROGRAM = Path(__file__).resolve().parents[3] / "node/tools/usr/lib/openssi/membership"
_TICKS = os.sysconf("SC_CLK_TCK")
_LOOPS = 6  # the load of the machine while losses are detected
_VARIABLE = re.compile(r"\$(?:\{(\w+)[^}]*\}|(\w+))")


def agent_configuration(number: int, key: str, keyring: str, script: str) -> dict[str, Any]:
    """Return the agent's configuration from the text of the program that starts it on a node.

    Only the values that must differ on one machine are replaced: addresses, the port of the commands, keyring, event handler.
    """
    text = script.split("<<EOT\n", 1)[1].split("\nEOT\n", 1)[0]
    values = {
        "number": str(number),
        "address": agent_address(number),
        "password": key,
        "role": "init" if number == 1 else "node",
        "state": "UP",
        "boot": f"{number:08x}",
        "snapshot": "",
        "others": "" if number == 1 else f'"{agent_address(1)}"',
        "silent": "true" if number == 1 else "false",
        "leaves": "false" if number == 1 else "true",
    }
    configuration: dict[str, Any] = json.loads(_VARIABLE.sub(lambda match: values[match[1] or match[2]], text))
    configuration["rpc_addr"] = f"{agent_address(number)}:7373"
    configuration["keyring_file"] = keyring
    configuration["event_handlers"] = []
    return configuration


def agent_address(number: int) -> str:
    """Return the address of agent ``number``."""
    return f"127.0.1.{number}"


class AgentRoom:
    """The agents of one run."""

    def __init__(self, serf: list[str], directory: Path) -> None:
        self.serf = serf
        self.directory = directory
        self.events = directory / "events"
        self.events.touch()
        self.key = run.output([*serf, "keygen"], timeout=PATIENCE_S).decode().strip()
        self.keyring = [self.key]  # of agents that start; their commands take the key alone
        self.agents: dict[int, run.Process] = {}
        handler = directory / "handler"
        handler.write_text(
            f'#!/bin/sh\nwhile read -r name _; do echo "$(date +%s.%N) $SERF_EVENT $name"; done >>{self.events}\n'
        )
        handler.chmod(0o755)
        self.handler = f"member-join,member-failed,member-leave={handler}"

    def start(self, number: int) -> None:
        """Start agent ``number``."""
        keyring = self.directory / f"{number}.keys"
        keyring.write_text(json.dumps(self.keyring))
        config = agent_configuration(number, self.key, str(keyring), PROGRAM.read_text())
        if number == 1:
            config["event_handlers"] = [self.handler]
        path = self.directory / f"{number}.json"
        path.write_text(json.dumps(config))
        log = self.directory / f"{number}.log"
        self.agents[number] = run.start_program([*self.serf, "agent", f"-config-file={path}"], log_to=log)

    def kill(self, numbers: list[int]) -> None:
        """Kill agents, as a power cut would."""
        for number in numbers:
            self.agents[number].send_signal(signal.SIGKILL)
        for number in numbers:
            self.agents.pop(number).wait()

    def end(self) -> None:
        """Kill all agents."""
        self.kill(list(self.agents))

    def seen(self) -> list[tuple[float, str, int]]:
        """Return ``(time, event, number)`` of the first agent's events so far."""
        words = (line.split() for line in self.events.read_text().splitlines())
        return [(float(when), event, int(name.removeprefix("node"))) for when, event, name in words]

    def alive(self) -> int:
        """Return how many members the first agent sees alive."""
        env = {"SERF_RPC_AUTH": self.key}
        argv = [*self.serf, "members", f"-rpc-addr={agent_address(1)}:7373", "-format=json", "-status=alive"]
        status, out, _ = run.run_status(argv, env=env, timeout=PATIENCE_S)
        return len(json.loads(out)["members"]) if status == 0 else 0

    def wait(self, event: str, numbers: set[int], since: float, seconds: float) -> float:
        """Return the seconds from ``since`` until ``event`` was reported for all ``numbers``; raises Error after ``seconds``."""
        while time.time() - since < seconds:
            times = {number: when for when, name, number in self.seen() if name == event and when >= since}
            if numbers <= times.keys():
                return max(times[number] for number in numbers) - since
            time.sleep(0.1)
        raise Error(f"{event} of {sorted(numbers)}: not reported within {seconds:.0f} s")

    def cpu_s(self) -> float:
        """Return the processor seconds of all agents."""
        fields = (
            Path(f"/proc/{agent.pid}/stat").read_text().rsplit(")", 1)[1].split() for agent in self.agents.values()
        )
        return sum(int(field[11]) + int(field[12]) for field in fields) / _TICKS

    def memory_mib(self) -> list[float]:
        """Return the resident memory of each agent."""
        texts = (Path(f"/proc/{agent.pid}/status").read_text() for agent in self.agents.values())
        return [int(match[1]) / 1024 for text in texts if (match := re.search(r"VmRSS:\s+(\d+)", text))]


def measure_room(room: AgentRoom, count: int) -> dict[str, float]:
    """Return the figures of a room of ``count`` agents: seconds, per cent of a processor, MiB, numbers of false alarms."""
    start_time = time.time()
    for number in range(1, count + 1):
        room.start(number)
        if number == 1:
            time.sleep(1)
    while room.alive() < count:
        for number, agent in room.agents.items():
            if agent.poll() is not None:
                raise Error(f"serf agent {number}: exit status {agent.returncode}, expected it to keep running")
        if time.time() - start_time > PATIENCE_S:
            raise Error(f"{room.alive()} of {count} agents alive after {PATIENCE_S} s")
        time.sleep(0.5)
    figures = {"all alive s": time.time() - start_time}
    figures |= _idle(room, count)
    killed: set[int] = set()
    loaded_time = time.time()
    with _load():
        ones = [_loss(room, {number}, killed) for number in (count, count - 1, count - 2)]
        figures["one killed, slowest of three s"] = max(ones)
        figures["ten killed at once, slowest s"] = _loss(room, set(range(count - 12, count - 2)), killed)
        back_time = time.time()
        room.start(count)
        figures["killed and back s"] = room.wait("member-join", {count}, back_time, PATIENCE_S)
        time.sleep(60)
    time.sleep(15)  # suspicions from the load are reported by then
    false_times = [
        when
        for when, event, number in room.seen()
        if event == "member-failed"
        and (number not in killed or when < loaded_time or (number == count and when >= back_time))
    ]
    figures["false downs under load"] = sum(when >= loaded_time for when in false_times)
    figures["false downs in all"] = len(false_times)
    return figures


def _idle(room: AgentRoom, count: int) -> dict[str, float]:
    time.sleep(15)
    before, since = room.cpu_s(), time.monotonic()
    time.sleep(30)
    used = (room.cpu_s() - before) / (time.monotonic() - since) * 100
    memory = room.memory_mib()
    return {
        "idle, an agent %": used / count,
        "memory, largest MiB": max(memory),
        "memory, mean MiB": sum(memory) / count,
    }


def _loss(room: AgentRoom, numbers: set[int], killed: set[int]) -> float:
    """Kill agents and return the seconds until the last of them is reported."""
    killed |= numbers
    since = time.time()
    room.kill(sorted(numbers))
    return room.wait("member-failed", numbers, since, PATIENCE_S)


@contextmanager
def _load() -> Iterator[None]:
    """Run six busy processes during the block."""
    loops = [run.start_program([sys.executable, "-c", "while True: pass"]) for _ in range(_LOOPS)]
    try:
        yield
    finally:
        for loop in loops:
            run.stop_program(loop)


def main(argv: list[str]) -> int:
    """Measure and print the figures."""
    serf, directory, count = json.loads(argv[0]), Path(argv[1]), int(argv[2])
    run.run(["ip", "link", "set", "lo", "up"], timeout=PATIENCE_S)
    room = AgentRoom(serf, directory)
    try:
        sys.stdout.write(json.dumps(measure_room(room, count)) + "\n")
    except Error as problem:
        sys.stderr.write(f"error: {problem}\n")
        return 1
    finally:
        room.end()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
