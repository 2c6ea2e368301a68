"""ssi-failover: its warnings, and --dry-run, with which each action says what it would do, and neither writes a file nor tells the engine."""

from __future__ import annotations

import io
import json
import signal
from pathlib import Path

import pytest
from support.cluster import clusters, machine_tree
from support.cluster.commands import run_command

from openssi.cluster.config import configuration
from openssi.cluster.failover import enable, fence_trial
from openssi.cluster.ha import bmc, engine_members, failover_settings, iscsi, pacemaker, quorum
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.ha.pacemaker import EngineMember
from openssi.cluster.membership import serf
from openssi.cluster.membership.serf import DOWN, UP, Member
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core import files, prompt, run

DISK = "UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a"
IMAGES = "! node 1, 2, 3: boot image with the HA runtime and i6300esb, onto their boot devices"
REPORT = b"""<pacemaker-result><summary><cluster_options maintenance-mode="%b"/></summary>
<nodes><node name="node1" id="1" online="true"/><node name="node2" id="2" online="true"/><node name="node3" id="3" online="true"/></nodes>
<resources><resource id="root" role="Started"><node name="node1"/></resource></resources></pacemaker-result>"""


def list_warnings(capsys: pytest.CaptureFixture[str]) -> list[str]:
    """Those of a first on, beside the one that each played node gets, since none has started from its boot device."""
    lines = capsys.readouterr().err.splitlines()
    others = [line for line in lines if "has not started from its boot device" not in line]
    assert others != lines
    return others


@pytest.fixture(autouse=True)
def members(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes 1 and 2 may serve the root, and all three have a boot device; root failover is off."""
    clusters.make_members(tmp_path)
    (tmp_path / "etc/fstab").write_text("")
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    monkeypatch.setattr(enable, "find_root_device", lambda: DISK)


@pytest.mark.parametrize(
    ("words", "line"),
    [
        ("on --witness 3", IMAGES),
        ("update", IMAGES),
        ("off", "! nodes boot without the HA runtime, the init node from the root disk"),
        ("move", "would move the root to node 2"),
        ("standby 1", "would be: node 1 does not serve the root until it restarts, or ssi-failover unstandby"),
        ("unstandby 2", "would be: node 2 may serve the root"),
    ],
)
def test_a_dry_run_changes_nothing(
    words: str, line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    if not words.startswith("on"):
        (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,), reserve_disk=True).text)
    monkeypatch.setattr(enable, "require_reservations", lambda *_: pytest.fail("wrote a key to the disk"))
    monkeypatch.setattr(pacemaker, "read_engine_report", lambda: REPORT % b"false")
    monkeypatch.setattr(serf, "read_members", lambda _: {})
    monkeypatch.setattr(quorum, "query_votes", lambda *_: quorum.Votes(frozenset({1, 2, 3}), frozenset(), 3, 2))
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: ["i6300esb"])
    monkeypatch.setattr(run, "run", lambda argv, **_: pytest.fail(f"ran {argv}"))
    before = machine_tree.picture(tmp_path)
    assert run_command("ssi-failover", [*words.split(), "--dry-run"], monkeypatch) == 0
    assert capsys.readouterr().out == f"{line}\n"
    assert machine_tree.picture(tmp_path) == before


@pytest.mark.parametrize("words", ["move", "move 2 --dry-run", "standby 1"])
def test_an_engine_in_maintenance_mode_gets_no_order_to_move(
    words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,)).text)
    monkeypatch.setattr(pacemaker, "read_engine_report", lambda: REPORT % b"true")
    monkeypatch.setattr(run, "run", lambda argv, **_: pytest.fail(f"ran {argv}"))
    assert run_command("ssi-failover", words.split(), monkeypatch) == 1
    assert "maintenance mode" in capsys.readouterr().err


def record_mirror_orders(root: Path, patch: pytest.MonkeyPatch) -> list[tuple[int, str]]:
    """Give nodes 1 and 2 a copy of the root, and return the list that gets each node and action of the layer's mirror."""
    copies = (Copy(1, "PARTUUID=61-01"), Copy(2, "PARTUUID=62-01"))
    (root / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,), copies=copies).text)
    orders = []

    def ask(number: int, argv: list[str], **_: object) -> list[str]:
        if "cat" in argv:
            return ["2 10.0.0.2 PARTUUID=62-01 internal"]
        orders.append((number, argv[2]))
        return ["/dev/sdb1"]

    patch.setattr(remote_commands, "ask_node", ask)
    return orders


@pytest.mark.parametrize(
    ("option", "answer", "status", "discards"),
    [
        ("--yes", "", 0, True),
        ("--yes --dry-run", "", 0, False),
        ("", "", 1, False),
        ("", "\n", 1, False),
        ("", "y\n", 0, True),
    ],
)
def test_a_copy_is_discarded_only_when_the_loss_is_named_and_accepted(
    option: str, answer: str, status: int, discards: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        orders = record_mirror_orders(tmp_path, patch)
        patch.setattr(prompt, "at_console", lambda: bool(answer))
        patch.setattr("sys.stdin", io.StringIO(answer))
        assert run_command("ssi-failover", ["discard", "2", *option.split()], patch) == status
    assert "node 2 loses all that was written to /dev/sdb1 (the root)" in capsys.readouterr().out
    assert orders == [
        (2, "check-discard"),
        *([(2, "discard"), (1, "reconnect"), (2, "await-filling")] if discards else []),
    ]


@pytest.mark.parametrize("off", [False, True], ids=["another-disk", "off"])
def test_no_copy_is_discarded_if_the_settings_change_before_the_answer(
    off: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / failover_settings.SETTINGS

    def answer(*_: object, **__: object) -> bool:
        path.write_text(path.read_text().replace("62-01", "63-01"))
        if off:
            path.unlink()
        return True

    orders = record_mirror_orders(tmp_path, monkeypatch)
    monkeypatch.setattr(prompt, "at_console", lambda: True)
    monkeypatch.setattr(prompt.Console, "yes", answer)
    assert run_command("ssi-failover", ["discard", "2"], monkeypatch) == 1
    assert "nothing is discarded" in capsys.readouterr().err
    assert orders == [(2, "check-discard")]


def test_on_warns_of_a_file_that_the_login_script_would_miss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    files.write_file(tmp_path / iscsi.LOGIN, "cat /etc/fstab\n", mode=0o600)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: ["i6300esb"])
    assert run_command("ssi-failover", ["on", "--witness", "3", "--dry-run"], monkeypatch) == 0
    assert "/etc/fstab: will not be in the boot image" in capsys.readouterr().err


@pytest.mark.parametrize("late", [False, True])
def test_a_move_returns_when_the_former_init_node_has_ended_its_services(
    late: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,)).text)
    (tmp_path / serf.MEMBERS).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / serf.MEMBERS).touch()
    roles = ["node", "init", "init"]
    monkeypatch.setattr(pacemaker, "move_root", lambda *_, **__: "moved")
    monkeypatch.setattr(pacemaker, "query_engine", lambda: [EngineMember(2, online=True, serves=True)])
    monkeypatch.setattr(pacemaker, "_HANDOVER_S", 0 if late else 3600)
    monkeypatch.setattr(
        serf, "read_members", lambda _: {1: Member(1, UP, "", roles.pop(), ""), 2: Member(2, UP, "", "init", "")}
    )
    monkeypatch.setattr("time.sleep", lambda _: None)
    assert run_command("ssi-failover", ["move"], monkeypatch) == 0
    assert (len(roles), "node 1: has not ended" in capsys.readouterr().err) == ((2, True) if late else (0, False))


@pytest.mark.parametrize("words", ["on --copy 2:/dev/sda2", "off"])
def test_what_depends_on_a_running_engine_is_done_on_the_init_node(
    words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,)).text)
    monkeypatch.setattr(configuration, "this_node_number", lambda _: 3)
    calls = []

    def fail_there(argv: list[str], **_: object) -> int:
        calls.append(" ".join(argv))
        return 7

    monkeypatch.setattr(run, "run_interactive", fail_there)
    before = machine_tree.picture(tmp_path)
    assert run_command("ssi-failover", words.split(), monkeypatch) == 7
    assert calls == [f"onnode 1 ssi-failover {words}"]
    assert machine_tree.picture(tmp_path) == before


@pytest.mark.parametrize(
    ("driver", "says"),
    [
        ("softdog", "node 2: its watchdog is softdog"),
        ("ipmi_watchdog", "the watchdogs differ (node 1 iTCO_wdt, node 2 ipmi_watchdog, node 3 iTCO_wdt)"),
    ],
)
def test_a_member_whose_watchdog_may_not_reset_it_is_named(
    driver: str, says: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def answer(number: int, argv: list[str]) -> list[str]:
        return [driver if number == 2 else "iTCO_wdt"] if "watchdog" in argv else []

    monkeypatch.setattr(remote_commands, "ask_node", answer)
    assert run_command("ssi-failover", ["on", "--witness", "3", "--dry-run"], monkeypatch) == 0
    (line,) = list_warnings(capsys)
    assert line.startswith(f"warning: {says}")


@pytest.mark.parametrize(
    ("words", "trouble", "orders", "status", "says"),
    [
        ("2", "", ["off 2", "on 2"], 0, "node 2: was reset by its BMC"),
        ("3", "", ["watchdog 3"], 0, "node 3: was reset by its watchdog"),
        ("3", "back at once", ["watchdog 3"], 0, "node 3: was reset by its watchdog"),
        ("2", "runs on", ["off 2", "on 2"], 1, "node 2: still runs: its BMC"),
        ("3", "runs on", ["watchdog 3"], 1, "node 3: still runs: its watchdog"),
        ("2", "cut off", ["off 2", "on 2"], 1, "node 2: still runs"),
        ("3", "hangs", ["watchdog 3"], 1, "node 3: not back"),
        ("2", "off", ["on 2"], 1, "may its user control power"),
        ("2 --dry-run", "", [], 0, "its BMC answers node 1\nwould reset node 2"),
        ("3 --dry-run", "", [], 0, "node 3: has a watchdog: iTCO_wdt\nwould reset node 3"),
        ("1", "", [], 0, "node 1: serves the root, so it is not reset"),
        ("2", "says off", [], 1, "node 2: ipmi 10.9.0.2 says that it is off"),
        ("2", "hangup", ["off 2", "on 2"], 130, "interrupted"),
        ("2", "status", [], 1, "node 1: cannot control the power of node 2"),
        ("3", "watchdog", [], 1, "node 3: no watchdog"),
        ("2", "watchdog", ["off 2", "on 2"], 0, "node 2: was reset by its BMC"),
        ("2", "down", [], 1, "node 2: not up"),
        ("2", "typed there", [], 1, "node 2: cannot watch its own reset"),
        ("2", "engine", [], 1, "the HA stack runs"),
    ],
)
def test_a_node_is_reset_by_its_fence_before_root_failover_is_on(
    words: str,
    trouble: str,
    orders: list[str],
    status: int,
    says: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    given = []
    # the id of the node's boot at each look; -: down
    lives = {"back at once": "ab", "runs on": "aa", "cut off": "a-a", "hangs": "a--", "down": "-"}
    boots = iter(lives.get(trouble, "a-b"))

    def answer(number: int, argv: list[str], **_: object) -> NodeResult:
        if trouble in argv:
            return NodeResult(number, 1, f"no {trouble}".encode())
        if "/dev/watchdog" in " ".join(argv):
            given.append(f"watchdog {number}")
        elif argv[0] == bmc.AGENT and argv[1] != "status":
            given.append(" ".join(argv[1:]))
            if trouble == "hangup":
                signal.raise_signal(signal.SIGHUP)
        return NodeResult(number, 0, b"off\n" if trouble == "says off" else b"iTCO_wdt")

    def read_members(_: Path) -> dict[int, Member]:
        boot = next(boots)
        return {number: Member(number, DOWN if boot == "-" else UP, "", "node", boot) for number in (2, 3)}

    lines = [f"{number} ipmi 10.9.0.{number} admin secret\n" for number in (1, 2)]
    files.write_file(tmp_path / bmc.BOARDS, "".join(lines), mode=0o600)
    monkeypatch.setattr(remote_commands, "run_on_node", answer)
    monkeypatch.setattr(parallel_commands, "run_on_nodes", lambda nodes, argv, **_: [answer(n, argv) for n in nodes])
    monkeypatch.setattr(serf, "read_members", read_members)
    monkeypatch.setattr(configuration, "this_node_number", lambda _: 2 if trouble == "typed there" else 1)
    monkeypatch.setattr(engine_members, "query_engine_view", lambda number: number == 1 and trouble == "engine")
    monkeypatch.setattr(fence_trial, "_NOTICED_S", 0)
    monkeypatch.setattr(fence_trial, "_BOOT_S", 0)
    assert run_command("ssi-failover", ["test", *words.split()], monkeypatch) == status
    assert says in capsys.readouterr()[bool(status)]
    assert given == orders


@pytest.mark.parametrize(
    ("words", "resets", "orders", "says"),
    [
        ("2", "2", "fence_power", "node 2 was fenced after"),
        ("3", "3", "stonith_admin", "node 3 was fenced after"),
        ("2", "", "fence_power", "node 2: still runs"),
        ("2", "3", "fence_power", "node 3: was lost when node 2 was fenced"),
        ("2", "", "fence_power", "node 2: not fenced: no answer"),
        ("3", "", "stonith_admin", "node 3: still runs"),
        ("2", "", "", "node 2: Pacemaker has a different BMC"),
        ("2 --dry-run", "", "", "would reset node 2"),
        ("1", "", "", "node 1: serves the root"),
        ("2", "", "", "node 2: expected an HA node that is ready"),
        ("2", "", "", "node 2: cannot watch its own reset"),
        ("2", "", "", "did not boot with the HA runtime"),
    ],
)
def test_a_node_is_fenced_by_the_engine_which_must_not_hide_a_wrong_board(
    words: str,
    resets: str,
    orders: str,
    says: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    given: list[str] = []

    def answer(argv: list[str], **_: object) -> tuple[int, bytes, bytes]:
        given.append(argv[argv.index(failover_settings.IN_LAYER) + 1])
        return int("not fenced" in says), b"", b"no answer\n"

    def list_members(*_: object, **__: object) -> bytes:
        states = {number: "left" if given and number == resets else "joined" for number in "123"}
        lines = "runtime.members.{0}.join_count (u32) = 1\nruntime.members.{0}.status (str) = {1}\n"
        return "".join(lines.format(*member) for member in states.items()).encode()

    members = [EngineMember(number, online="ready" not in says, serves=number == 1) for number in (1, 2, 3)]
    (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,)).text)
    files.write_file(tmp_path / bmc.BOARDS, "2 ipmi 10.9.0.2 admin secret\n", mode=0o600)
    line = f"2 ipmi 10.9.0.{3 if 'different BMC' in says else 2} admin secret\n"
    path = failover_settings.find_layer_root(tmp_path) / bmc.IN_IMAGE
    path.parent.mkdir(parents=True)
    path.write_text(line)
    monkeypatch.setattr(failover_settings, "is_member", lambda _: "HA runtime" not in says)
    monkeypatch.setattr(configuration, "is_init_node", lambda _: "HA runtime" not in says)
    monkeypatch.setattr(pacemaker, "query_engine", lambda: members)
    monkeypatch.setattr(quorum, "require_majority_without", lambda *_: None)
    monkeypatch.setattr(configuration, "this_node_number", lambda _: 2 if "its own" in says else 1)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: [])
    monkeypatch.setattr(run, "run_status", answer)
    monkeypatch.setattr(run, "output", list_members)
    monkeypatch.setattr(fence_trial, "_LOST_S", 0)
    before = machine_tree.picture(tmp_path)
    status = run_command("ssi-failover", ["test", *words.split()], monkeypatch)
    assert machine_tree.picture(tmp_path) == before
    printed = capsys.readouterr()
    assert says in printed[status]
    assert ("no answer" in printed.err) == bool(orders)  # also what an agent says that has done its work
    assert given == orders.split()


def test_no_node_must_reach_its_own_board(monkeypatch: pytest.MonkeyPatch) -> None:
    def answer(nodes: list[int], argv: list[str], **_: object) -> list[NodeResult]:
        return [NodeResult(number, int(argv[-1] == str(number)), b"") for number in nodes]

    monkeypatch.setattr(parallel_commands, "run_on_nodes", answer)
    bmc.check_boards([1, 2], [bmc.Board(number, "command", ("/switch",)) for number in (1, 2)])


def test_a_filesystem_that_moves_must_fall_to_the_first_node_after_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,)).text)
    for nodes, status in (("1:2", 0), ("2:1", 1)):
        (tmp_path / "etc/fstab").write_text(f"UUID=a /home ext4 chard,x-ssi.node={nodes}\n")
        assert run_command("ssi-failover", ["off", "--dry-run"], monkeypatch) == status
    assert "/home: expected node 1 first" in capsys.readouterr().err


@pytest.mark.parametrize("action", ["move", "update", "standby", "unstandby"])
def test_an_order_for_the_engine_fails_while_root_failover_is_off(
    action: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command("ssi-failover", [action, "2"] if "standby" in action else [action], monkeypatch) == 1
    assert f"{action}: root failover is disabled" in capsys.readouterr().err


def test_a_node_that_may_take_the_root_without_a_card_for_the_cvip_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def answer(number: int, argv: list[str]) -> list[str]:
        address = {"family": "inet", "local": "192.0.2.1" if number == 1 else f"10.0.0.{number}", "prefixlen": 24}
        return [json.dumps([{"ifname": "eth0", "addr_info": [address]}]) if argv[0] == "ip" else "i6300esb"]

    path = tmp_path / configuration.SETTINGS
    path.write_text(f'cvip = "192.0.2.100"\n{path.read_text()}')
    monkeypatch.setattr(remote_commands, "ask_node", answer)
    assert run_command("ssi-failover", ["on", "--witness", "3", "--dry-run"], monkeypatch) == 0
    (line,) = list_warnings(capsys)
    assert line.startswith("warning: node 2: has no interface in the network of the CVIP 192.0.2.100")


def test_of_two_nodes_alone_the_one_without_a_board_is_named_and_none_needs_a_watchdog(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    files.write_file(tmp_path / bmc.BOARDS, "1 ipmi 10.9.0.1 admin secret\n", mode=0o600)
    monkeypatch.setattr(bmc, "check_boards", lambda *_: None)
    monkeypatch.setattr(remote_commands, "ask_node", lambda _, argv: ["softdog"] if "watchdog" in argv else [])
    assert run_command("ssi-failover", ["on", "--dry-run"], monkeypatch) == 0
    (line,) = list_warnings(capsys)
    assert line.startswith("warning: node 2: needs manual fencing")


@pytest.mark.parametrize(
    ("words", "status", "file"),
    [
        ("--i-have-switched-it-off 2", 0, "switched-off.2"),
        ("--i-have-switched-it-off 2 --dry-run", 0, "unfenced.2"),
        ("--i-have-switched-it-off 1", 1, "unfenced.2"),
        ("2", 2, "unfenced.2"),
    ],
)
def test_a_node_counts_as_switched_off_only_if_the_engine_has_asked_for_it(
    words: str, status: int, file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, text in (("run/ssi/layer.pid", "77\n"), ("proc/77/root/var/run/unfenced.2", "")):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    assert run_command("ssi-failover", ["takeover", *words.split()], monkeypatch) == status
    assert [path.name for path in tmp_path.glob("proc/77/root/var/run/*")] == [file]
