"""ssi-shutdown on some nodes, and on one after the other, in a cluster of four that is played here."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from support.commands import invoke

from openssi.cluster import (
    configuration,
    ending_nodes,
    engine_votes,
    failover_checks,
    failover_engine,
    failover_settings,
    fstab,
    localboot,
    membership,
    parallel_commands,
    remote_commands,
    root_disk_boot,
)
from openssi.cluster.failover_settings import Copy, FailoverSettings
from openssi.cluster.membership import DOWN, UP, Member
from openssi.cluster.remote_commands import NodeResult
from openssi.commands import ssi_shutdown
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.initrd import cpio

VERBS = ("reboot", "poweroff")


@dataclass
class Machines:
    """Nodes 1 to 3 vote, 1 and 2 can serve the root. A node that reboots is down for one look, and then votes late."""

    root: Path
    server: int = 1
    failures: int = 0
    witness: bool | None = None
    down: set[int] = field(default_factory=set)
    absent: set[int] = field(default_factory=set)
    off: set[int] = field(default_factory=set)
    inhibited: set[int] = field(default_factory=set)
    copies: list[str] = field(default_factory=list)
    events: list[str] = field(default_factory=list)

    def read_members(self, _: Path) -> dict[int, Member]:
        down, self.down = self.down | self.off, set()
        return {
            n: Member(
                n,
                DOWN if n in down else UP,
                membership.LEFT if n in down else "",
                "init" if n == self.server else "node",
                "",
            )
            for n in (1, 2, 3, 4)
        }

    def run_on_nodes(self, numbers: Iterable[int], argv: list[str], **_: object) -> list[NodeResult]:
        if argv[0] == "busctl":
            return [NodeResult(n, 0, b's "shutdown"' if n in self.inhibited else b's "sleep"') for n in numbers]
        if argv[-1] in VERBS:
            if refused := self.inhibited.intersection(numbers if argv[0] == "systemctl" else ()):
                return [NodeResult(number, 1, b"inhibited") for number in refused]
            self.events += [f"{argv[-1]} {number}" for number in numbers]
            self.down, self.absent = set(numbers), set(numbers)
        return []

    def query_votes(self) -> engine_votes.Votes:
        return engine_votes.Votes(frozenset({1, 2, 3} - self.off), False, 3, 2)

    def ask_node(self, number: int, argv: list[str], **_: object) -> list[str]:
        assert number == self.server
        if argv[0] == failover_settings.IN_LAYER:
            return ["1 10.0.0.1 1", "fixed=running"]
        if self.failures and self.events:
            self.failures -= 1
            raise Error("no answer")
        if argv == ["ssi-failover", "move"]:
            assert not self.absent and not self.copies
            self.server = 3 - self.server
            self.events.append(f"move to {self.server}")
            return ["moved"]
        absent, self.absent = self.absent | self.off, set()
        members = [vars(failover_engine.EngineMember(n, n not in absent, n == self.server)) for n in (1, 2, 3)]
        copy = self.copies.pop() if self.copies else None
        return [
            json.dumps(
                {
                    "on": (self.root / failover_settings.SETTINGS).exists(),
                    "members": members,
                    "other-copy": copy,
                    "witness-votes": self.witness,
                }
            )
        ]

    def use_failover(self) -> None:
        (self.root / failover_settings.SETTINGS).write_text('device = "UUID=1"\n')
        (self.root / "run/ssi/failover").touch()


@pytest.fixture
def machines(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Machines:
    monkeypatch.setattr(ending_nodes, "is_answering", lambda _: False)
    with (cluster_tree / configuration.TABLE).open("a") as table:
        table.writelines(f"{n}\t10.0.0.{n}\t52:54:00:00:00:0{n}\tP\t0\t-\n" for n in (3, 4))
    played = Machines(cluster_tree)
    monkeypatch.setattr(membership, "read_members", played.read_members)
    monkeypatch.setattr(parallel_commands, "run_on_nodes", played.run_on_nodes)
    monkeypatch.setattr(remote_commands, "ask_node", played.ask_node)
    monkeypatch.setattr(engine_votes, "query_votes", played.query_votes)
    monkeypatch.setattr("time.sleep", lambda _: None)
    (cluster_tree / failover_settings.SERVED_HERE).parent.mkdir(parents=True)
    (cluster_tree / failover_settings.SERVED_HERE).touch()
    return played


@pytest.mark.parametrize(
    "line", ["--rolling -x 4", "--rolling -w @up -x 4", "--rolling -w 1-3", "-r -x 4", "-r -w @up -x 4"]
)
def test_the_init_node_stays_up_with_the_nodes_that_are_left_out(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 0
    assert machines.events == ["reboot 2", "reboot 3"]


@pytest.mark.parametrize("line", ["--rolling -w 1", "-r -w 1-3", "-r -x 2-4"])
def test_the_init_node_is_refused_while_others_need_it(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 1
    assert machines.events == []


def test_after_off_the_nodes_keep_their_filesystems_until_they_are_down(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("run/ssi/failover", fstab.MOVED_LIST):
        files.write_file(machines.root / name, "")
    lists = []

    def run_on_nodes(numbers: list[int], argv: list[str], **_: object) -> list[NodeResult]:
        if argv[-1] in VERBS:
            lists.append((numbers, (machines.root / fstab.MOVED_LIST).exists()))
        return machines.run_on_nodes(numbers, argv)

    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    monkeypatch.setattr(failover_engine, "end_takeovers", lambda _: [])
    assert invoke(monkeypatch, ssi_shutdown, "-r") == 0
    assert lists == [([2, 3, 4], True), ([1], False)]


@pytest.mark.parametrize("name", ["run/ssi/failover", failover_settings.SETTINGS], ids=["on", "off"])
def test_root_failover_does_not_begin_or_end_with_an_old_boot_device(
    name: str, machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    monkeypatch.setattr(localboot, "has_unfinished_update", lambda _, node: node.number == 2)
    assert invoke(monkeypatch, ssi_shutdown, "-r", "--dry-run") == 0
    (machines.root / name).unlink()
    assert invoke(monkeypatch, ssi_shutdown, "-r", "--dry-run") == 1
    assert "node 2: the last update of its boot device" in capsys.readouterr().err
    assert invoke(monkeypatch, ssi_shutdown, "-r", "--dry-run", "--force") == 0


def test_root_failover_does_not_begin_while_the_root_s_disk_can_start_a_machine(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    (machines.root / "run/ssi/failover").unlink()
    (machines.root / "boot/grub").mkdir(parents=True)
    (machines.root / "boot/grub/grub.cfg").touch()
    assert invoke(monkeypatch, ssi_shutdown, "-r", "--dry-run") == 1
    assert "can still start a machine" in capsys.readouterr().err
    problems = failover_checks.list_failover_problems(configuration.load_cluster(machines.root), thorough=False)
    assert (root_disk_boot.STILL_STARTS, "ssi-failover update") in problems


def test_takeovers_end_whenever_all_nodes_that_are_up_go(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    machines.use_failover()
    machines.off = {4}

    def end_takeovers(_: object) -> list[str]:
        machines.events.append("end")
        return []

    monkeypatch.setattr(failover_engine, "end_takeovers", end_takeovers)
    assert invoke(monkeypatch, ssi_shutdown, "-r", "-x", "4") == 0
    assert machines.events == ["end", "reboot 2", "reboot 3", "reboot 1"]


@pytest.mark.parametrize(
    ("own", "events"),
    [
        (1, "reboot 2, reboot 3, reboot 4, move to 2, reboot 1"),
        (2, "reboot 3, reboot 4, move to 2, reboot 1, move to 1, reboot 2"),
        (4, "reboot 2, reboot 3, move to 2, reboot 1, reboot 4"),
    ],
)
def test_with_root_failover_every_node_is_rebooted_and_none_while_it_serves(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, own: int, events: str
) -> None:
    machines.use_failover()
    machines.copies = ["50 % are copied"] * 8
    (machines.root / "run/ssi/nodenum").write_text(f"{own}\n")
    if own != 1:
        (machines.root / failover_settings.SERVED_HERE).unlink()
    if own == 4:
        (machines.root / "run/ssi/failover").unlink()
    assert invoke(monkeypatch, ssi_shutdown, "--rolling", "--dry-run") == 0
    assert machines.events == []
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 0
    assert ", ".join(machines.events) == events


@pytest.mark.parametrize(
    ("line", "off", "status"),
    [
        ("-r -x 1", set(), 1),
        ("-r -x 1 --dry-run", set(), 1),
        ("-r -x 1 --force", set(), 0),
        ("-h -n 2,4", set(), 0),
        ("-h -n 2", {3}, 1),
        ("-h -n 4", {3}, 0),
    ],
)
def test_the_nodes_that_stay_up_keep_the_majority(
    line: str, off: set[int], status: int, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    machines.use_failover()
    machines.off = off
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == status
    assert bool(machines.events) == (status == 0)


@pytest.mark.parametrize("line", ["-r -n 2", "--rolling -n 2 --force"])
def test_the_vote_of_a_member_that_shuts_down_is_not_counted_on(
    line: str, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    machines.use_failover()
    members = machines.read_members(machines.root) | {3: Member(3, DOWN, membership.LEFT, "node", "")}
    monkeypatch.setattr(membership, "read_members", lambda _: members)
    monkeypatch.setattr(ssi_shutdown, "_UP_S", 0.0)
    assert invoke(monkeypatch, ssi_shutdown, *line.split(), "-t", "0.1") == 1
    assert machines.events == []


@pytest.mark.parametrize(
    ("settings", "line", "status"),
    [
        (FailoverSettings("UUID=1"), "-r", 1),
        (FailoverSettings("UUID=1"), "-r --force", 0),
        (FailoverSettings("UUID=1"), "-h", 0),
        (FailoverSettings("UUID=1", (3,)), "-r", 0),
        (FailoverSettings("UUID=1", witness_host="10.0.0.9"), "-r", 0),
        (FailoverSettings("UUID=1", (3,), copies=(Copy(1, "PARTUUID=1"), Copy(2, "PARTUUID=2"))), "-r", 1),
    ],
)
def test_the_cluster_is_not_restarted_if_it_would_wait_for_a_lost_member(
    settings: FailoverSettings,
    line: str,
    status: int,
    machines: Machines,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (machines.root / failover_settings.SETTINGS).write_text(settings.text)
    monkeypatch.setattr(failover_settings, "takes_part", lambda _, node: node.number in (1, 2, *settings.witnesses))
    machines.off = {2}
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == status
    assert bool(machines.events) != ("node 2: not up, and the cluster would wait" in capsys.readouterr().err)


def test_a_rolling_reboot_waits_for_an_engine_that_does_not_answer(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    machines.failures = 3
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 0
    assert capsys.readouterr().out.count("node 3: waiting: no answer") == 1
    assert machines.events[-1] == "reboot 1"


def test_a_rolling_reboot_does_not_wait_for_an_engine_that_has_never_started(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    (machines.root / "run/ssi/failover").unlink()
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 1
    assert "needs a restart of the whole cluster" in capsys.readouterr().err
    assert machines.events == []


def test_no_member_is_rebooted_without_the_witness(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    machines.witness = False
    monkeypatch.setattr(ssi_shutdown, "_UP_S", 0.0)
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 1
    assert "node 2: not rebooted: the witness does not vote" in capsys.readouterr().err
    assert machines.events == []


def test_no_member_is_rebooted_while_another_is_missing_or_failover_is_about_to_end(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    machines.off = {3}
    monkeypatch.setattr(ssi_shutdown, "_UP_S", 0.0)
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 1
    assert "node 2: not rebooted: node 3 does not vote" in capsys.readouterr().err
    (machines.root / failover_settings.SETTINGS).unlink()
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 1
    assert "needs a restart of the whole cluster" in capsys.readouterr().err
    assert machines.events == []


@pytest.mark.parametrize(
    ("line", "program"), [("-h", "systemd-run"), ("-h -n 3", "ssi-shutdown"), ("-h --dry-run", "ssi-shutdown")]
)
def test_the_end_of_the_cluster_does_not_depend_on_the_node_where_it_is_typed(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, line: str, program: str
) -> None:
    (machines.root / "run/ssi/nodenum").write_text("2\n")

    def run_interactive(argv: list[str], **_: object) -> int:
        machines.events += argv[1:3]
        return 0

    monkeypatch.setattr("openssi.core.run.run_interactive", run_interactive)
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 0
    assert machines.events == ["1", program]


def test_a_refusal_of_the_init_node_is_shown_where_the_command_is_typed(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(number: int, argv: list[str]) -> list[str]:
        raise Error(f"node {number}: {' '.join(argv)}")

    (machines.root / "run/ssi/nodenum").write_text("4\n")
    monkeypatch.setattr(remote_commands, "ask_node", refuse)
    monkeypatch.setattr("openssi.core.run.run_interactive", lambda *_, **__: 0)
    assert invoke(monkeypatch, ssi_shutdown, "-r") == 1
    assert "node 1: ssi-shutdown --dry-run -r" in capsys.readouterr().err


def test_after_off_a_node_without_the_engine_reboots_no_member(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    (machines.root / "run/ssi/nodenum").write_text("4\n")
    files.write_file(machines.root / fstab.MOVED_LIST, "")
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 1
    assert machines.events == []


@pytest.mark.parametrize(("line", "looks"), [("-h", 3), ("-h -t 0.000001", 1), ("-r", 1)])
def test_the_init_node_waits_for_a_node_that_is_down_but_still_runs(
    line: str, looks: int, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_answering(address: str) -> bool:
        if address != "10.0.0.3":
            return False
        if line != "-r":  # then it is up again
            machines.off.add(3)
        machines.events.append("look")
        return machines.events.count("look") < 3

    monkeypatch.setattr(ending_nodes, "is_answering", is_answering)
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 0
    assert machines.events[3:] == [*["look"] * looks, "reboot 1" if line == "-r" else "poweroff 1"]


def test_the_init_node_waits_for_a_node_that_has_left_before_the_command(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.off.add(3)
    monkeypatch.setattr(ending_nodes, "is_answering", lambda address: address == "10.0.0.3")
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-t", "0.000001") == 0
    assert capsys.readouterr().out.endswith("node 3: still runs: going on without it\nnode 1: poweroff\n")


@pytest.mark.parametrize(("more", "status"), [("", 0), ("-t 0.000001", 1), ("-t 0.000001 --force", 0)])
def test_the_power_off_of_one_node_is_waited_for(
    more: str, status: int, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = [False, True, True]

    def is_answering(_: str) -> bool:
        machines.off.add(3)
        return answers.pop()

    monkeypatch.setattr(ending_nodes, "is_answering", is_answering)
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-n", "3", *more.split()) == status
    assert len(answers) == (2 if more else 0)


@pytest.mark.parametrize(("line", "number"), [("-h", 1), ("-r", 3), ("-r -n 3", 3), ("--rolling", 3)])
def test_a_program_that_inhibits_a_shutdown_stops_it_before_it_begins_unless_it_is_forced(
    line: str, number: int, machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.inhibited = {number}
    assert invoke(monkeypatch, ssi_shutdown, *line.split()) == 1
    assert f"node {number}: a program inhibits" in capsys.readouterr().err
    assert machines.events == []
    assert invoke(monkeypatch, ssi_shutdown, *line.split(), "--force") == 0
    assert any(event.endswith(f" {number}") for event in machines.events)


def test_an_init_node_that_stays_up_is_no_success(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_on_nodes(numbers: list[int], argv: list[str], **_: object) -> list[NodeResult]:
        return [NodeResult(1, 1, b"refused")] if numbers == [1] else machines.run_on_nodes(numbers, argv)

    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    assert invoke(monkeypatch, ssi_shutdown, "-h", "--force") == 1


def test_right_after_a_move_the_new_server_takes_the_cluster_down(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run_interactive(argv: list[str], **_: object) -> int:
        machines.events += argv[1:3]
        return 0

    machines.use_failover()
    table = machines.root / configuration.TABLE
    table.write_text(table.read_text().replace("\tP\t0", "\tP\t1", 1))  # node 2 can serve the root
    (machines.root / failover_settings.SERVED_HERE).unlink()
    monkeypatch.setattr(failover_engine, "end_takeovers", lambda _: [])
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-t", "0.01") == 1
    monkeypatch.setattr("time.sleep", lambda _: (machines.root / configuration.INITNODE).write_text("2\n"))
    monkeypatch.setattr(run, "run_interactive", run_interactive)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: [])
    assert invoke(monkeypatch, ssi_shutdown, "-h") == 0
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-n", "1") == 0
    assert machines.events == ["2", "systemd-run", "2", "ssi-shutdown"]


@pytest.mark.parametrize("cause", [membership.LEFT, ""])
def test_no_engine_is_left_behind_on_a_member_that_still_boots(
    cause: str, machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    members = machines.read_members(machines.root)
    monkeypatch.setattr(failover_engine, "end_takeovers", lambda _: [])
    monkeypatch.setattr(membership, "read_members", lambda _: members | {2: Member(2, DOWN, cause, "node", "")})
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-t", "0.01") == 1
    assert "node 2: not up, but its engine runs" in capsys.readouterr().err
    assert machines.events == []


@pytest.mark.parametrize(
    ("fixed", "more", "status"), [("running", "", 0), ("other", "", 1), ("running", "4 10.0.0.4 0\n", 1)]
)
def test_settings_that_all_members_must_have_are_not_rolled_out(
    fixed: str, more: str, status: int, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    machines.use_failover()
    settings = cpio.file_entry(failover_settings.LAYER_SETTINGS, f"fixed={fixed}\n".encode())
    members = cpio.file_entry(failover_settings.MEMBERS, f"1 10.0.0.1 1\n{more}".encode())
    files.write_file(machines.root / failover_settings.LAYER, cpio.pack_cpio([settings, members], date=0))
    # The cluster does not restart with them while one member would keep the old ones.
    monkeypatch.setattr(localboot, "has_unfinished_update", lambda _, node: node.number == 2)
    assert invoke(monkeypatch, ssi_shutdown, "-r", "--dry-run") == status
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == status
    assert bool(machines.events) == (status == 0)


def test_a_kernel_answers_with_or_without_a_server() -> None:
    assert ending_nodes.is_answering("127.0.0.9")
    assert not ending_nodes.is_answering("224.0.0.1")  # TCP sends nothing there


def test_a_forwarded_command_leaves_the_rest_of_a_script_alone(tmp_path: Path) -> None:
    files.write_file(tmp_path / remote_commands.ONNODE, "#!/bin/sh\ncat >/dev/null\n", mode=0o755)
    program = "from openssi.cluster.remote_commands import *; forward_command(1, []); print(input())"
    environment = {"PATH": f"{tmp_path}:{os.defpath}", "PYTHONPATH": os.pathsep.join(sys.path)}
    assert run.output([sys.executable, "-c", program], env=environment, input=b"next line\n") == b"next line\n"
