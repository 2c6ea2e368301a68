"""ssh and scp from this machine to the nodes of a trial cluster, as root: by a port on the loopback, and through the first node."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.qemu import Machine
from openssi_build.lab.machines import NETWORK
from openssi_build.lab.walk import BOOT_S

CONFIG = "ssh_config"  # in the lab's directory
_KEY = "ssh_key"
# A handshake takes an emulated machine seconds, so connections are shared. Host keys change with ssi-rotate-keys.
_OPTIONS = """\
Host *
    User root
    IdentityFile "{directory}/{key}"
    IdentitiesOnly yes
    StrictHostKeyChecking no
    UserKnownHostsFile /dev/null
    LogLevel ERROR
    ControlMaster auto
    ControlPath "{directory}/%n"
    ControlPersist 10m
    ServerAliveInterval 30
"""


def authorize_key(first: Machine) -> None:
    """Make a key in the directory of the machine ``first``, by which root logs in on it and on all that share its root."""
    key = first.directory / _KEY
    run.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", key])
    public = key.with_suffix(".pub").read_text().strip()
    first.output(f"mkdir -p -m 700 /root/.ssh && echo {public} >>/root/.ssh/authorized_keys", BOOT_S)


def write_ssh_config(first: Machine, numbers: Iterable[int] = ()) -> Path:
    """Return ssh's configuration for the first node and the nodes ``numbers``, written into the directory of ``first``."""
    hosts = [f"Host node1\n    HostName 127.0.0.1\n    Port {_forward_port(first)}\n"]
    hosts += [f"Host node{n}\n    HostName {NETWORK}.{n}\n    ProxyJump node1\n" for n in sorted(set(numbers) - {1})]
    options = _OPTIONS.format(directory=str(first.directory.absolute()).replace("%", "%%"), key=_KEY)
    files.write_file(first.directory / CONFIG, "\n".join([*hosts, options]))
    return first.directory / CONFIG


def _forward_port(first: Machine) -> int:
    """Return the port of the loopback that leads to the machine's sshd; qemu opens a free one if there is none."""
    for lines in (["info usernet"], ["hostfwd_add outside tcp:127.0.0.1:0-:22", "info usernet"]):
        text = "".join(str(first.monitor("human-monitor-command", **{"command-line": line})) for line in lines)
        if match := re.search(r"HOST_FORWARD\] +\d+ +127\.0\.0\.1 +(\d+) +\S+ +22 ", text):
            return int(match[1])
    raise Error(f"{first.name}: qemu forwards no port to its sshd: {text.strip()}")


def close_connection(directory: Path, number: int) -> None:
    """End the shared connection to node ``number`` of the lab in ``directory``, which would hang after a power cut."""
    if (directory / f"node{number}").is_socket():
        run.run_status(["ssh", "-F", directory / CONFIG, "-O", "exit", f"node{number}"], timeout=run.PATIENCE_S)
