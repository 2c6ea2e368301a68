"""The program that starts the membership agent, with a stand-in for serf."""

from __future__ import annotations

import json
import re
from pathlib import Path

from support.tools import ROOT
from support.waiting import PATIENCE_S

from openssi.core import run


def test_an_agent_starts_with_all_keys_of_the_cluster_and_nobody_else_can_read_them(tmp_path: Path) -> None:
    for path, text in {
        "bin/serf": '#!/bin/sh\necho "$@"\n',
        "cluster/etc/serf-key": "new=\nold+/=\n",
        "etc/clustertab": "1 10.0.0.1 52:54:00:00:00:01 P 1 -\n2 10.0.0.2 52:54:00:00:00:02 P 0 -",
        "run/ssi/nodenum": "2\n",
        "run/ssi/role": "node\n",
    }.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    (tmp_path / "bin/serf").chmod(0o755)
    script = (ROOT / "node/usr/lib/openssi/membership").read_text()
    script = re.sub(r"(?<=[ <>=\"])/(?=(cluster|etc|run)/)", f"{tmp_path}/", script)
    # The table's last line has no newline: some editors leave it so.
    argv = ["sh", "-c", f"PATH={tmp_path}/bin:$PATH\n{script}"]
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
