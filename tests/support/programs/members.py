"""Three agents in a network namespace, the first of which ends and comes back: SERF (its command as JSON) DIRECTORY.

Prints how many members the first one sees: before, after, and each time the third one has started with the keys of a call
that replaces them, which is interrupted after its first write, its second, and so on until it ends.
"""

from __future__ import annotations

import json
import re
import shutil
import signal
import sys
from contextlib import suppress
from itertools import count
from pathlib import Path
from unittest.mock import patch

sys.path[:0] = [str(Path(__file__).resolve().parents[2]), str(Path(__file__).resolve().parents[3] / "src")]

from support.waiting import eventually, exit_status  # noqa: E402

from openssi.cluster.config import configuration  # noqa: E402
from openssi.cluster.keys import agent_key  # noqa: E402
from openssi.core import files, run  # noqa: E402
from openssi_build.bench.serf_agents import AgentRoom, agent_address  # noqa: E402


def replace_key(directory: Path, writes: int) -> bool:
    """Replace the key of the agents and interrupt that after its write number ``writes``; return True if it ended before."""
    write, left = files.write_file, iter(range(writes - 1))

    def write_and_stop(path: Path, content: str, *, mode: int) -> None:
        write(path, content, mode=mode)
        if next(left, None) is None:
            raise KeyboardInterrupt

    with patch.object(files, "write_file", write_and_stop), suppress(KeyboardInterrupt):
        agent_key.replace_agent_key(directory)
        return True
    return False


def main(serf: list[str], directory: Path) -> None:
    """Start agents 1 to 3, end agent 1 as systemd does when the machine reboots, and start it again."""
    run.run(["ip", "link", "set", "lo", "up"], timeout=600)
    room = AgentRoom(serf, directory)

    def tell_when_all_are_alive() -> None:
        eventually(lambda: room.alive() == 3, "agent 1 sees three members", log=directory / "1.log")
        print(room.alive())

    try:
        for number in (1, 2, 3):
            room.start(number)
        tell_when_all_are_alive()
        room.agents[1].send_signal(signal.SIGINT)
        exit_status(room.agents.pop(1), directory / "1.log")
        room.start(1)
        tell_when_all_are_alive()
        for path in (directory / configuration.SERF_KEY, directory / "run/ssi/serf.json"):
            path.parent.mkdir(parents=True)
        shutil.copy(directory / "1.json", directory / "run/ssi/serf.json")
        (directory / configuration.SERF_KEY).write_text(f"{room.key}\n")
        for writes in count(1):
            ended = replace_key(directory, writes)
            room.agents[3].send_signal(signal.SIGINT)
            exit_status(room.agents.pop(3), directory / "3.log")
            eventually(lambda: room.alive() == 2, "agent 3 has left", log=directory / "1.log")
            room.keyring = (directory / configuration.SERF_KEY).read_text().split()
            room.start(3)
            tell_when_all_are_alive()
            if ended:
                break
        argv = [*serf, "keys", "-list", f"-rpc-addr={agent_address(1)}:7373"]
        listing = run.output(argv, env={"SERF_RPC_AUTH": room.key}, timeout=600).decode()
        assert re.findall(r"^(\S+) +\[(./.)\]$", listing, re.MULTILINE) == [(room.keyring[0], "3/3")]
    finally:
        room.end()


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), Path(sys.argv[2]))
