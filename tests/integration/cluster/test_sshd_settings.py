"""What an administrator's sshd_config does to onnode, by the settings of the real sshd with ours included."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from support.tools import needs

from openssi.cluster.checks import health, preflight
from openssi.cluster.provision import first_node_plan
from openssi.core import run

pytestmark = pytest.mark.integration

INCLUDE = "Include /etc/ssh/sshd_config.d/*.conf\n"
KEPT_OUT = "sshd does not let root in from the nodes: "


@pytest.fixture
def key(tmp_path: Path) -> Path:
    needs("sshd", "ssh-keygen")
    run.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"])
    if os.geteuid() == 0:  # otherwise sshd does not need it
        Path("/run/sshd").mkdir(exist_ok=True)
    return tmp_path / "key"


def _planned(root: Path) -> str:
    """Return sshd_config with our settings, but for those that sshd does not know on a Debian 12."""
    ours = first_node_plan.sshd_text(root, "10.0.0.0/24")
    if "persourcepenalties" not in health.sshd_settings("10.0.0.2", f"HostKey {root}/key\n"):
        ours = ours.replace("PerSourcePenaltyExemptList", "#").replace("PAMServiceName", "#")
    return preflight.planned_sshd_config(root, ours)


@pytest.mark.parametrize(
    ("configuration", "texts"),
    [
        (
            f"{INCLUDE}PermitRootLogin no\nPort 22\nPort 2222\nMatch User root\nAuthenticationMethods hostbased\n"
            "Match LocalAddress 192.168.1.5\nAllowUsers bob",
            [],
        ),
        ("Port 22", [KEPT_OUT + "hostbasedauthentication is no", KEPT_OUT + "ignorerhosts is yes"]),
        (
            f"{INCLUDE}Port 2222",
            ["sshd listens on [::]:2222, 0.0.0.0:2222 only: onnode uses port 22 of each node's address"],
        ),
        (
            f"{INCLUDE}ListenAddress 192.168.1.5",
            ["sshd listens on 192.168.1.5:22 only: onnode uses port 22 of each node's address"],
        ),
        (f"{INCLUDE}AuthenticationMethods publickey", [KEPT_OUT + "authenticationmethods is publickey"]),
        (f"Match User root\nPermitRootLogin no\nMatch All\n{INCLUDE}", [KEPT_OUT + "permitrootlogin is no"]),
    ],
    ids=["harmless", "not included", "port", "address", "methods", "earlier Match"],
)
def test_hardening_that_keeps_the_nodes_out_is_named(
    tmp_path: Path, key: Path, configuration: str, texts: list[str]
) -> None:
    (tmp_path / "etc/ssh").mkdir(parents=True)
    (tmp_path / "etc/ssh/sshd_config").write_text(f"HostKey {key}\n{configuration}\n")
    planned = _planned(tmp_path)
    problems = health.ssh_problems(health.sshd_settings("10.0.0.2", planned), "10.0.0.2")
    assert [problem.text for problem in problems] == texts


@pytest.mark.parametrize(
    ("value", "methods"),
    [("no", "hostbased"), ('"no"', "hostbased"), ("forced-commands-only", "hostbased"), ("prohibit-password", "any")],
)
def test_where_root_may_not_log_in_the_nodes_alone_are_let_in(
    tmp_path: Path, key: Path, value: str, methods: str
) -> None:
    (tmp_path / "etc/ssh").mkdir(parents=True)
    (tmp_path / "etc/ssh/sshd_config").write_text(
        f"HostKey {key}\n{INCLUDE}PermitRootLogin {value}\nMatch User bob\nPermitRootLogin yes\n"
    )
    planned = _planned(tmp_path)
    settings = health.sshd_settings("10.0.0.2", planned).splitlines()
    assert {"permitrootlogin without-password", f"authenticationmethods {methods}"} <= set(settings)
    assert "permitrootlogin " + value.strip('"').replace("prohibit", "without") in health.sshd_settings(
        "192.0.2.1", planned
    )


@pytest.mark.parametrize(("line", "kept"), [("", ""), ("PerSourcePenaltyExemptList 192.0.2.0/24", ",192.0.2.0/24")])
def test_failed_logins_lock_no_node_out(tmp_path: Path, line: str, kept: str) -> None:
    ours = tmp_path / first_node_plan.SSHD
    ours.parent.mkdir(parents=True)
    (tmp_path / "etc/ssh/sshd_config").write_text(f"{INCLUDE}{line}\n")
    for _ in range(2):
        ours.write_text(first_node_plan.sshd_text(tmp_path, "10.0.0.0/24"))
        assert f"\nPerSourcePenaltyExemptList 10.0.0.0/24{kept}\n" in ours.read_text().partition("Match")[0]
