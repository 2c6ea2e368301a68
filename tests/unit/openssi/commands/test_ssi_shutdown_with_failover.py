"""ssi-shutdown with root failover: the votes that must stay, the root that moves, and the restart with which it begins or ends."""

from __future__ import annotations

import pytest
from support.cluster import clusters
from support.cluster.commands import invoke
from support.cluster.played_machines import VERBS, Machines

from openssi.cluster.boot import localboot, root_disk_boot
from openssi.cluster.checks import failover_checks
from openssi.cluster.config import configuration, fstab
from openssi.cluster.failover import failover_update
from openssi.cluster.ha import failover_settings, pacemaker
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.membership import serf
from openssi.cluster.membership.serf import DOWN, Member
from openssi.cluster.remote import parallel_commands, remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import ssi_shutdown
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.initrd.formats import cpio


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
    monkeypatch.setattr(pacemaker, "end_takeovers", lambda _: [])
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


def test_the_restart_waits_for_a_boot_device_that_is_being_written(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    machines.use_failover()
    (machines.root / "run/ssi/failover").unlink()
    lock = machines.root / failover_settings.LOCK  # whoever gets it finds the update finished
    assert not lock.exists()
    monkeypatch.setattr(localboot, "has_unfinished_update", lambda *_: not lock.exists())
    assert invoke(monkeypatch, ssi_shutdown, "-r") == 0


def test_root_failover_does_not_begin_while_the_root_s_disk_can_start_a_machine(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    (machines.root / "run/ssi/failover").unlink()
    (machines.root / "boot/grub").mkdir(parents=True)
    (machines.root / "boot/grub/grub.cfg").touch()
    assert invoke(monkeypatch, ssi_shutdown, "-r", "--dry-run") == 1
    assert "is still bootable" in capsys.readouterr().err
    problems = failover_checks.list_failover_problems(configuration.load_cluster(machines.root), thorough=False)
    assert (root_disk_boot.STILL_STARTS, "ssi-failover update") in problems


@pytest.mark.parametrize(
    ("words", "events"),
    [("-r", "write"), ("-r --force", "write, reboot 2"), ("-h", "poweroff 2, poweroff 3"), ("-r -n 4", "reboot 4")],
)
def test_new_settings_are_written_before_all_nodes_restart_which_a_failure_stops(
    words: str, events: str, machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write(*_: object, force: bool, **__: object) -> None:
        machines.events.append("write")
        if not force:
            raise Error("node 2: has no watchdog")

    machines.use_failover()
    monkeypatch.setattr(pacemaker, "end_takeovers", lambda _: [])
    monkeypatch.setattr(failover_update, "apply_deferred_update", write)
    invoke(monkeypatch, ssi_shutdown, *words.split())
    assert ", ".join(machines.events[:2]) == events


def test_takeovers_end_whenever_all_nodes_that_are_up_go(machines: Machines, monkeypatch: pytest.MonkeyPatch) -> None:
    machines.use_failover()
    machines.off = {4}

    def end_takeovers(_: object) -> list[str]:
        machines.events.append("end")
        return []

    monkeypatch.setattr(pacemaker, "end_takeovers", end_takeovers)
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
    members = machines.read_members(machines.root) | {3: Member(3, DOWN, serf.LEFT, "node", "")}
    monkeypatch.setattr(serf, "read_members", lambda _: members)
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
    clusters.give_boot_devices(machines.root)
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


def test_after_off_a_node_without_the_engine_reboots_no_member(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    (machines.root / "run/ssi/nodenum").write_text("4\n")
    files.write_file(machines.root / fstab.MOVED_LIST, "")
    assert invoke(monkeypatch, ssi_shutdown, "--rolling") == 1
    assert machines.events == []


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
    monkeypatch.setattr(pacemaker, "end_takeovers", lambda _: [])
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-t", "0.01") == 1
    monkeypatch.setattr("time.sleep", lambda _: (machines.root / configuration.INITNODE).write_text("2\n"))
    monkeypatch.setattr(run, "run_interactive", run_interactive)
    monkeypatch.setattr(remote_commands, "ask_node", lambda *_: [])
    assert invoke(monkeypatch, ssi_shutdown, "-h") == 0
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-n", "1") == 0
    assert machines.events == ["2", "systemd-run", "2", "ssi-shutdown"]


@pytest.mark.parametrize("cause", [serf.LEFT, ""])
def test_no_engine_is_left_behind_on_a_member_that_still_boots(
    cause: str, machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.use_failover()
    members = machines.read_members(machines.root)
    monkeypatch.setattr(pacemaker, "end_takeovers", lambda _: [])
    monkeypatch.setattr(serf, "read_members", lambda _: members | {2: Member(2, DOWN, cause, "node", "")})
    assert invoke(monkeypatch, ssi_shutdown, "-h", "-t", "0.01") == 1
    assert "node 2: not up, but its HA stack runs" in capsys.readouterr().err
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
