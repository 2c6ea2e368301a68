"""A new key for the membership agents while they run.

By serf's RPC (serf.io, "RPC protocol"): in the command line of serf every user of the node could read the key.
"""

from __future__ import annotations

import base64
import json
import secrets
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgpack

from openssi.cluster.config import configuration
from openssi.core import files, run
from openssi.core.errors import Error

_CONFIGURATION = "run/ssi/serf.json"  # of this node's agent: see /usr/lib/openssi/membership


def make_agent_key() -> str:
    """Return a new key: 32 random bytes in base64."""
    return base64.b64encode(secrets.token_bytes(32)).decode()


def replace_agent_key(root: Path) -> None:
    """Give all agents a new key, and the cluster on the tree ``root``; the caller holds the cluster's lock.

    Every agent knows the new key before one uses it, and one that starts meanwhile knows all that are in use. Error when one does
    not answer; the next call makes it right, as it does after one that was killed.
    """
    try:
        settings = json.loads((root / _CONFIGURATION).read_text())
        host, _, port = settings["rpc_addr"].rpartition(":")
        connection = socket.create_connection((host, int(port)), timeout=run.PATIENCE_S)
    except (FileNotFoundError, ConnectionRefusedError):
        raise Error(
            "no membership agent runs on this node", hint="systemctl restart openssi-membership starts it"
        ) from None
    path, new = root / configuration.SERF_KEY, make_agent_key()
    files.remove_temporaries([path])
    with connection:
        agent = _Agent(connection)
        agent.call("handshake", {"Version": 1}, answers=False)
        agent.call("auth", {"AuthKey": settings["rpc_auth"]}, answers=False)
        former = files.read_text_or_empty(path).split()
        _write_keys(path, [*former, new])
        agent.call("install-key", {"Key": new})
        _write_keys(path, [new, *former])
        agent.call("use-key", {"Key": new})
        _write_keys(path, [new])
        for old in agent.call("list-keys")["Keys"].keys() - {new}:
            agent.call("remove-key", {"Key": old})


def _write_keys(path: Path, keys: Sequence[str]) -> None:
    """Write the keys for agents that start, which encrypt by the first one."""
    files.write_file(path, "".join(f"{key}\n" for key in keys), mode=0o600)


class _Agent:
    """The agent of this node at the other end of ``connection``."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._answers = msgpack.Unpacker(connection.makefile("rb", buffering=0))
        self._calls = 0

    def call(self, command: str, words: Mapping[str, object] | None = None, *, answers: bool = True) -> dict[str, Any]:
        """Send ``command`` and return its answer, {} for one that has none; Error with the agent's own words if it fails."""
        self._calls += 1
        parts = [{"Command": command, "Seq": self._calls}, *([words] if words else [])]
        # The agent reads the older form only.
        try:
            self._connection.sendall(b"".join(msgpack.packb(part, use_bin_type=False) for part in parts))
            header = self._answers.unpack()
            answer: dict[str, Any] = self._answers.unpack() if answers else {}
        except (OSError, msgpack.OutOfData):
            raise Error(f"membership: {command}: the agent has gone", hint="call it again when it runs") from None
        if header["Error"]:
            raise Error(
                f"membership: {command}: {header['Error']}", hint="call it again when cluster -v shows no change"
            )
        return answer
