"""The program that starts the membership agent, with a stand-in for serf."""

from __future__ import annotations

import json
import re
from pathlib import Path

from support.tools import ROOT
from support.waiting import PATIENCE_S

from openssi.core import run


def prepare_agent(tmp_path: Path) -> list[str]:
    """Return the command that starts the agent of node 2 on the tree ``tmp_path``."""
    for path, text in {
        "bin/serf": '#!/bin/sh\necho "$@"\n',
        "cluster/etc/serf-key": "new=\nold+/=\n",
        # The last line has no newline: some editors leave it so.
        "etc/clustertab": "1 10.0.0.1 52:54:00:00:00:01 P 1 -\n2 10.0.0.2 52:54:00:00:00:02 P 0 -",
        "run/ssi/nodenum": "2\n",
        "run/ssi/role": "node\n",
    }.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    (tmp_path / "bin/serf").chmod(0o755)
    script = (ROOT / "node/tools/usr/lib/openssi/membership").read_text()
    script = re.sub(r"(?<=[ <>=\"])/(?=(cluster|etc|run|var)/)", f"{tmp_path}/", script)
    return ["sh", "-c", f"systemctl() {{ :; }}\nPATH={tmp_path}/bin:$PATH\n{script}"]


def test_after_a_takeover_the_agent_of_the_init_node_joins_by_way_of_any_node(tmp_path: Path) -> None:
    argv = prepare_agent(tmp_path)
    with (tmp_path / "etc/clustertab").open("a") as table:
        table.write("\n3 10.0.0.3 52:54:00:00:00:03 P 0 -\n")
    (tmp_path / "run/ssi/failover").touch()
    for role, ways in (("node", ["10.0.0.1"]), ("init", ["10.0.0.1", "10.0.0.3"])):
        (tmp_path / "run/ssi/role").write_text(f"{role}\n")
        run.output(argv, timeout=PATIENCE_S)
        assert json.loads((tmp_path / "run/ssi/serf.json").read_text())["retry_join"] == ways


def test_an_agent_starts_with_all_keys_of_the_cluster_and_nobody_else_can_read_them(tmp_path: Path) -> None:
    argv = prepare_agent(tmp_path)
    configuration = tmp_path / "run/ssi/serf.json"
    assert run.output(argv, timeout=PATIENCE_S).decode() == f"agent -config-file={configuration}\n"
    settings = json.loads(configuration.read_text())
    keyring = Path(settings["keyring_file"])
    assert json.loads(keyring.read_text()) == ["new=", "old+/="]
    assert [path.stat().st_mode & 0o777 for path in (configuration, keyring)] == [0o600, 0o600]
    assert settings["retry_join"] == ["10.0.0.1"]
    # Clients send the password to whoever listens on the agent's port.
    run.output(argv, timeout=PATIENCE_S)
    assert json.loads(configuration.read_text())["rpc_auth"] != settings["rpc_auth"]
    assert len(settings["rpc_auth"]) >= 32
