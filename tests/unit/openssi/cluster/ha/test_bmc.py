"""Management boards: the list that names them, what a member needs to switch them, and who may read the passwords."""

from __future__ import annotations

import re
from pathlib import Path
from xml.etree import ElementTree

import pytest
from support.cluster import clusters
from support.tools import HA_DATA, HA_RUNTIME

from openssi.cluster.config import configuration
from openssi.cluster.failover import enable
from openssi.cluster.ha import bmc, failover_settings
from openssi.cluster.ha.bmc import Board
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core import files
from openssi.core.errors import Error
from openssi.initrd.formats import codecs

LIST = """# the boards
1 ipmi 10.9.0.1 admin sec#ret

2 redfish https://10.9.0.2/redfish/v1/Systems/1 admin secret
3 command /usr/local/sbin/switch
"""


def write_boards(root: Path, text: str, mode: int = 0o600) -> None:
    """Write the list of a cluster's boards."""
    (root / bmc.BOARDS).parent.mkdir(parents=True, exist_ok=True)
    files.write_file(root / bmc.BOARDS, text, mode=mode)


def test_each_line_names_a_board_and_the_program_that_switches_it(tmp_path: Path) -> None:
    assert bmc.read_boards(tmp_path) == []
    write_boards(tmp_path, LIST)
    boards = bmc.read_boards(tmp_path)
    assert boards[0] == Board(1, "ipmi", ("10.9.0.1", "admin", "sec#ret"))
    assert "".join(board.line for board in boards) == "".join(
        line + "\n" for line in LIST.splitlines() if line[:1].isdigit()
    )
    assert bmc.list_board_programs(boards) == ["/usr/bin/curl", "/usr/bin/ipmitool"]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("1\n", r":1: expected the number of a node, and one of: ipmi ADDRESS USER PASSWORD"),
        ("1 ipmi 10.9.0.1 admin\n", ":1: expected"),
        ("\n1 ilo 10.9.0.1 admin secret\n", ":2: expected"),
        ("1 ipmi board1 admin secret\n", "board1: expected an IPv4 address"),
        ("1 redfish https://board1/redfish/v1/Systems/1 admin secret\n", "expected an IPv4 address"),
        ("1 ipmi 10.9.0.1 admin two words\n", r"^(?!.*words).*:1: expected only power-s=SECONDS and answer-s="),
        ("1 command /a power=60\n", "expected only power-s=SECONDS and answer-s=SECONDS after PROGRAM"),
        ("1 command /a power-s=60s\n", "power-s=60s: expected power-s=SECONDS once, a whole number from 1 to 3600"),
        ("1 command /a power-s = 60\n", "power-s: expected power-s=SECONDS"),
        ("1 command /a answer-s=0\n", "answer-s=0: expected"),
        ("1 command /a answer-s=20000\n", "from 1 to 600"),
        ("1 command /a answer-s=2 answer-s=3\n", "answer-s=3: expected answer-s=SECONDS once"),
        ("1 ipmi https://10.9.0.1 admin secret\n", r"expected ADDRESS\[:PORT"),
        ("1 command switch\n", ":1: switch: expected an absolute path"),
        ("earth command /bin/switch\n", "earth: expected the number"),
        ("1 command /a\n1 command /b\n", ":2: 1: expected the number of a node, once each"),
    ],
)
def test_a_wrong_line_is_named(tmp_path: Path, text: str, says: str) -> None:
    write_boards(tmp_path, text)
    with pytest.raises(Error, match=says):
        bmc.read_boards(tmp_path)


def test_timeouts_follow_the_password_whatever_that_looks_like(tmp_path: Path) -> None:
    write_boards(tmp_path, "1 redfish 10.9.0.1 admin power-s=5 answer-s=30 power-s=90 # answer-s=1\n")
    (board,) = bmc.read_boards(tmp_path)
    assert board == Board(1, "redfish", ("10.9.0.1", "admin", "power-s=5"), power_s=90, answer_s=30)
    assert board.line == "1 redfish 10.9.0.1 admin power-s=5 power-s=90 answer-s=30\n"


def test_pacemaker_waits_longer_than_the_agent_of_each_node(tmp_path: Path) -> None:
    root = clusters.make_members(tmp_path).root
    write_boards(root, "1 ipmi 10.9.0.1 admin secret\n2 redfish 10.9.0.2 admin secret power-s=900 answer-s=100\n")
    settings = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
    texts = failover_settings.engine_files(configuration.load_cluster(root), settings, HA_DATA / "templates")
    cib = ElementTree.fromstring(texts["etc/failover.cib"])
    for number, status, switch in ((1, "68s", "176s"), (2, "420s", "1720s")):
        (agent,) = cib.iterfind(f".//primitive[@id='power-{number}']")
        values = {pair.get("name"): pair.get("value") for pair in agent.iter("nvpair")}
        assert {values[f"pcmk_{action}_timeout"] for action in ("reboot", "off", "on")} == {switch}
        assert {op.get("name"): op.get("timeout") for op in agent.iter("op")} == {"start": status, "monitor": status}


def test_the_agent_has_the_same_default_timeouts() -> None:
    agent = (HA_RUNTIME / "usr/sbin/fence_power").read_text()
    assert {kind: int(seconds) for kind, seconds in re.findall(r"(\w+):\*\) answer_s=(\d+)", agent)} == bmc.ANSWER_S
    assert re.findall(r"power_s=(\d+)", agent) == [str(bmc.POWER_S)]


def test_the_check_prints_the_agents_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    said = b"fence_power: node 2: ipmi 10.9.0.2: wrong password for user admin\n"
    monkeypatch.setattr(parallel_commands, "run_on_nodes", lambda *_, **__: [NodeResult(1, 1, said)])
    with pytest.raises(Error, match=r"^node 1: cannot control the power of node 2: ipmi 10\.9\.0\.2: wrong password"):
        bmc.check_boards([1, 2], [Board(2, "ipmi", ("10.9.0.2", "admin", "secret"))])


def test_the_programs_that_a_command_names_go_into_the_runtime_unless_they_are_secret(tmp_path: Path) -> None:
    script = "#!/bin/sh\n# /usr/bin/ssh\n/usr/bin/snmpset || /usr/bin/absent || echo usage: /usr/bin/switch\n"
    (tmp_path / "usr/bin").mkdir(parents=True)
    for name, text, mode in (("switch", script, 0o700), ("ssh", "", 0o755), ("snmpset", "", 0o755)):
        files.write_file(tmp_path / "usr/bin" / name, text, mode=mode)
    write_boards(tmp_path, "2 command /usr/bin/switch\n")
    settings = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
    assert enable.list_programs(tmp_path, settings) == ["/usr/bin/snmpset"]
    (tmp_path / "usr/bin/snmpset").chmod(0o700)
    with pytest.raises(Error, match="switch: /usr/bin/snmpset: expected a file that all users can read"):
        enable.list_programs(tmp_path, settings)


def test_a_list_that_users_can_read_is_refused(tmp_path: Path) -> None:
    write_boards(tmp_path, LIST, mode=0o644)
    with pytest.raises(Error, match=r"other users can read the passwords.*chmod 600"):
        bmc.read_boards(tmp_path)


def test_the_engine_asks_a_board_before_it_waits_for_the_watchdog_and_gets_the_passwords_with_its_key(
    tmp_path: Path,
) -> None:
    root = clusters.make_members(tmp_path).root
    settings = FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a", (3,))
    (root / "usr/local/sbin").mkdir(parents=True, exist_ok=True)
    (root / "usr/local/sbin/switch").write_text("#!/bin/sh\n")
    keys = []
    for text in ("", LIST):
        write_boards(root, text)
        texts = failover_settings.engine_files(configuration.load_cluster(root), settings, HA_DATA / "templates")
        assert ("fencing-topology" in texts["etc/failover.cib"]) == bool(text)
        assert "secret" not in "".join(texts.values())
        image = enable.pack_secrets(root)
        (root / failover_settings.KEY).write_bytes(image)
        secrets = {entry.name: entry for segment in codecs.read_segments(image, "key") for entry in segment.entries}
        keys.append(secrets["etc/corosync/authkey"].content)
        assert ("etc/failover.power" in secrets) == bool(text)
        assert ("usr/local/sbin/switch" in secrets) == bool(text), "it may have a password"
    assert keys[0] == keys[1], "the members that run have the key already"


def test_a_command_in_sbin_leaves_the_link_by_which_the_kernel_finds_modprobe(tmp_path: Path) -> None:
    (tmp_path / "sbin").mkdir()
    (tmp_path / "sbin/switch").write_text("#!/bin/sh\n")
    write_boards(tmp_path, "2 command /sbin/switch\n")
    (segment,) = codecs.read_segments(enable.pack_secrets(tmp_path), "key")
    assert [entry.name for entry in segment.entries if "bin" in entry.name] == ["bin", "bin/switch"]
