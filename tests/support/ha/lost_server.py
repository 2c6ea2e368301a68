"""The node that serves the root is lost, and another one takes it over; what was written before must be there."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

from openssi.core import run
from openssi.core.qemu import Machine
from openssi_build.lab.small_members import SERVES, SmallMembers
from support.ha.member_consoles import is_alive, switch_all_off
from support.waiting import PATIENCE_S, eventually


def lose_the_server(
    members: SmallMembers, lose: Callable[[Machine], None] = Machine.kill, before_end: str = ""
) -> tuple[int, set[str]]:
    """Start all, move the root, ``lose`` the node that serves it then, by a power cut unless told, switch it on again, then all off in order.

    They go off when the new server has said ``before_end``, a regular expression.

    Return the number of the node that has taken over, and what the last one that stayed up had written before.
    """
    machines = {number: members.start(number) for number in members.numbers}
    machines[1].wait("node 1: on the root", PATIENCE_S)
    first = 1 if SERVES in machines[1].log.read_text(errors="replace") else 2
    serving = 3 - first
    other = machines[first]
    last = machines.get(3, other)
    for machine in machines.values():
        machine.wait(r"WRITTEN \d-2\.", PATIENCE_S)

    # It had the root's disk mounted before it was on the root itself, and must let go of it whole.
    other.send(f"crm_resource --resource root --move --node node{serving}\n")
    other.wait("failover: this node has left the root", PATIENCE_S)
    machines[serving].wait(SERVES, PATIENCE_S)
    other.send("crm_resource --resource root --clear\n")
    other.wait("--clear: 0", PATIENCE_S)

    _open_silent_connection(last, 3 if 3 in machines else first, machines[serving])
    other.send("start /in-layer httpd -p 0.0.0.0:2049; echo '<5>BOUND'\n")  # as a user who is against the takeover
    other.wait(r"\] BOUND", PATIENCE_S)
    fill_run_directory(other)
    lose(machines[serving])
    other.wait(SERVES, PATIENCE_S)
    empty_run_directory(other)
    eventually(lambda: "] RESET" in last.text, "the end of a connection to the lost server", every=0.5)
    written = set(re.findall(r"WRITTEN (\d-\d+)\.", last.log.read_text(errors="replace")))
    last.wait(rf"WRITTEN \d-{len(written) + 2}\.", PATIENCE_S)

    last.send("start echo >>/etc/clustertab\n")  # as ssi-addnode on a node that does not serve the root
    other.send("start until [ -e /run/ssi/table-changed ]; do sleep 1; done; echo '<5>CHANGED'\n")

    # The rules against users and machines outside guard the service address alone.
    other.send("grep -q 00000000:0801 /proc/net/tcp\n")  # port 2049 of all addresses
    assert other.wait(r"/proc/net/tcp: (\d)", PATIENCE_S)[1] == "1"
    other.send("grep -q /dev/shm /proc/1/mounts\n")  # the engine's, which users would fill
    assert other.wait(r"/proc/1/mounts: (\d)", PATIENCE_S)[1] == "1"
    other.send("grep -qE @(cib_rw|cpg) /proc/net/unix\n")  # abstract sockets, which each user reaches
    assert other.wait(r"/proc/net/unix: (\d)", PATIENCE_S)[1] == "1"
    other.send("grep -q /run/systemd/journal /proc/1/mounts\n")  # the layer's log, in the place of journald's
    assert other.wait(r"journal /proc/1/mounts: (\d)", PATIENCE_S)[1] == "1"
    other.send("grep -q ^fe80.*eth0 /proc/net/if_inet6\n")  # without it dnsmasq sends no router advertisement
    assert other.wait(r"/if_inet6: (\d)", PATIENCE_S)[1] == "0"
    assert not re.search(r"this node cannot mount [^/]", other.text)

    # It comes back as an ordinary node, and finds what the others have written.
    back = members.start(serving)
    back.wait(f"node {serving}: on the root", PATIENCE_S)
    back.wait(r"WRITTEN \d-\d+\.", PATIENCE_S)
    assert SERVES not in back.log.read_text(errors="replace")

    other.wait(before_end, PATIENCE_S)
    eventually(lambda: "] CHANGED" in other.text, "the layer's report of the changed table", every=0.5)

    # The whole cluster goes off: no watchdog ends a node that has lost the others, and the root is unmounted.
    _start_impostors(other)
    assert all(map(is_alive, (back, other, last)))
    switch_all_off(members.lab)
    assert other.text.count("failover: this node has left the root") == 2
    return 3 - serving, written


def _start_impostors(machine: Machine) -> None:
    """Start processes with the names of the engine's, as any user can."""
    machine.send(
        "start for name in pacemakerd pacemaker-based corosync; do "
        """(printf $name >/proc/self/comm; echo '<5>NAMED'; sleep 1d; :) & done\n"""
    )
    machine.wait(r"(\] NAMED[\s\S]*){3}", PATIENCE_S)


def fill_run_directory(machine: Machine) -> None:
    """Take all space and all inodes of /run, by files /run/flood*, as any user can where screen is installed."""
    machine.send(
        "start mount -o remount,size=1m,nr_inodes=300 /run && ! cat /dev/zero >/run/flood && "
        "while true >/run/flood$((i += 1)); do :; done && echo '<5>FULL'\n"
    )
    machine.wait(r"\] FULL", PATIENCE_S)


def empty_run_directory(server: Machine) -> None:
    """Undo fill_run_directory(), and wait until the HA layer has told the system that it serves the root."""
    server.send("start rm /run/flood*; until [ -e /run/ssi/root/served-here ]; do sleep 1; done; echo '<5>TOLD'\n")
    server.wait(r"\] TOLD", PATIENCE_S)


def _open_silent_connection(client: Machine, number: int, server: Machine) -> None:
    """Connect node ``number`` to the root's ``server``, and wait until that has noted it; ``client`` prints RESET when it ends.

    Nothing is ever sent on it: only the next server can end it.
    """
    client.send("""start /in-layer sh -c "sleep 1d | { nc 10.10.0.100 2049; echo '<5>RESET'; }"\n""")
    count = f"grep -cF 10.10.0.{number}: /srv/root/cluster/nfsd-state/connections"
    server.send(f"start /in-layer sh -c 'until {count} | grep -qx 2; do sleep 1; done; sync'; echo '<5>NOTED'\n")
    server.wait(r"\] NOTED", PATIENCE_S)
    assert "] RESET" not in client.text


def check_root(filesystem: Path | str, written: set[str], directory: str = "/written") -> None:
    """Fail unless the ``filesystem`` (IMAGE or IMAGE?offset=BYTES) is clean and has all that was ``written``, in ``directory``."""
    run.run(["e2fsck", "-f", "-n", filesystem])
    commands = "".join(f"cat {Path(directory, name)}\n" for name in written)
    output = run.output(["debugfs", "-f", "-", filesystem], input=commands.encode()).decode(errors="replace")
    # debugfs repeats each command. File N-I has the line I.
    assert written - {name for name, _ in re.findall(r"/(\d-(\d+))\n\2\n(?=debugfs: |\Z)", output)} == set()
