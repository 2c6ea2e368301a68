"""A new key for the membership agents: what happens when there is none to talk to; members.py has real ones."""

from __future__ import annotations

import json
import socket
import threading
from pathlib import Path

import pytest

from openssi.cluster.config import configuration
from openssi.cluster.keys import agent_key
from openssi.core.errors import Error


@pytest.mark.parametrize(
    ("ends", "problem"), [(False, "no membership agent runs"), (True, "handshake: the agent has gone")]
)
def test_an_agent_that_is_gone_is_named_and_the_key_stays(ends: bool, problem: str, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        if ends:
            threading.Thread(target=lambda: server.accept()[0].close(), daemon=True).start()
        else:
            server.close()
        agent_file = tmp_path / "run/ssi/serf.json"
        agent_file.parent.mkdir(parents=True)
        agent_file.write_text(json.dumps({"rpc_addr": f"127.0.0.1:{port}", "rpc_auth": "secret"}))
        with pytest.raises(Error, match=problem):
            agent_key.replace_agent_key(tmp_path)
    assert not (tmp_path / configuration.SERF_KEY).exists()
