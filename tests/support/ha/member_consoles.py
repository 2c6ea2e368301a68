"""Small members of root failover, watched and given orders at their consoles."""

from __future__ import annotations

import re
import shlex
import time
from collections import Counter

from openssi.core.qemu import Machine
from openssi_build.lab.machines import Lab
from openssi_build.lab.small_members import SERVES, SETTLED, ask_engine
from support.waiting import PATIENCE_S, eventually


def wait_for_writers(lab: Lab) -> None:
    """Wait until each machine has written a further file."""
    for machine in lab.machines.values():
        wait_for_more(machine, "WRITTEN ", machine.text.count("WRITTEN "))


def wait_for_more(machine: Machine, words: str, count: int) -> None:
    """Wait until ``machine`` has printed ``words`` more than ``count`` times; fail if it ends."""
    eventually(
        lambda: machine.text.count(words) > count or not machine.running, f"{words} of {machine.name}", every=0.5
    )
    assert machine.running, machine.log


def is_alive(machine: Machine) -> bool:
    """Return False if ``machine`` is off, or its kernel has stopped, as when the root's disk refuses a write."""
    return machine.running and "Kernel panic - not syncing" not in machine.text


def list_servers(lab: Lab) -> list[int]:
    """Return the numbers of the running machines that serve the root, as they say."""
    texts = {number: machine.text for number, machine in lab.machines.items() if is_alive(machine)}
    return [number for number, text in texts.items() if text.rfind(SERVES) > text.rfind("has left the root")]


def find_server(lab: Lab) -> int:
    """Return the number of the one running machine that serves the root."""
    (server,) = list_servers(lab)
    return server


def type_in_layer(machine: Machine, line: str) -> None:
    """Run ``line`` in the HA layer of ``machine``, and wait for its success."""
    count = machine.text.count(f"{line}: 0")
    machine.send(f"{line}\n")
    wait_for_more(machine, f"{line}: 0", count)


def ask_layer(machine: Machine, script: str) -> list[str]:
    """Return the lines that ``script`` prints in the HA layer."""
    machine.send(f"""start echo "<5>LISTED $(/in-layer sh -c {shlex.quote(script)} | tr '\\n' ,)."\n""")
    return machine.wait(r"\] LISTED (.*,|)\.", PATIENCE_S)[1].split(",")[:-1]


def wait_in_layer(machine: Machine, condition: str) -> None:
    """Wait until the shell's ``condition`` holds in the HA layer of ``machine``."""
    eventually(lambda: ask_layer(machine, f"{condition}; echo $?") == ["0"], condition, every=5)


def expect_no_reset(lab: Lab, seconds: float) -> None:
    """Fail if a machine is reset within ``seconds``."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert [machine.log for machine in lab.machines.values() if not machine.running] == []
        time.sleep(1)


def wait_for_engine(machine: Machine, online: str) -> None:
    """Wait until the engine has the members ``online``, such as "node1 node2", and nothing left to do."""
    wait_for_more(machine, SETTLED, ask_engine(machine, online))


def read_consoles(lab: Lab) -> str:
    """Return what the machines have printed, since their first start."""
    return "".join(path.read_text(errors="replace") for path in lab.directory.glob("node*.log"))


def list_written(lab: Lab) -> list[str]:
    """Return the files that the machines have reported as written."""
    return re.findall(r"WRITTEN (\d-\d+)\.", read_consoles(lab))


def switch_all_off(lab: Lab) -> set[str]:
    """Take the cluster down in order, and return the files that its machines have ever reported as written."""
    alive = [machine for machine in lab.machines.values() if is_alive(machine)]
    lab.machines[find_server(lab)].send("off\n")
    for machine in lab.machines.values():
        machine.wait_end(PATIENCE_S)
    reset = [machine.log for machine in alive if "reboot: Power down" not in machine.text]
    assert not reset, "reset while the cluster went down"
    assert "THE LOCK WAS GIVEN TWICE" not in read_consoles(lab)
    written = Counter(list_written(lab))
    # A node that restarts goes on after its last file on the root.
    assert not [name for name, count in written.items() if count > 1], "lost, and written again"
    return set(written)
