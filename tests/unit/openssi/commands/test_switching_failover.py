"""ssi-failover on, update and off with an engine that is played here: what is refused, and what is left when they fail."""

from __future__ import annotations

import os
import re
import signal
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.cluster.node_scripts import NODE
from support.ha.played_engine import MEMBERS, SETTINGS, Engine, call

from openssi.cluster.boot import localboot
from openssi.cluster.checks import failover_checks
from openssi.cluster.config import configuration
from openssi.cluster.etc.journal import Journal
from openssi.cluster.failover import enable, failover_state, failover_update
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.ha.failover_settings import Copy
from openssi.cluster.ha.pacemaker import EngineMember
from openssi.cluster.remote import remote_commands
from openssi.commands import record_transitions, refresh, renew_layer
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.initrd import failover_layer


def test_a_separate_boot_filesystem_is_refused(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (engine.root / "etc/fstab").write_text("UUID=1 /boot/efi vfat x-ssi.node=1\n")
    assert call("ssi-failover update --dry-run", monkeypatch) == 0
    (engine.root / "etc/fstab").write_text("UUID=1 /boot ext2 x-ssi.node=1\n")
    assert call("ssi-failover update --dry-run", monkeypatch) == 1
    (engine.root / "etc/fstab").write_text("")
    monkeypatch.setattr(Path, "is_mount", lambda path: path.name == "boot")
    assert call("ssi-failover update --dry-run", monkeypatch) == 1
    assert capsys.readouterr().err.count("/boot: a separate filesystem") == 2


def test_an_update_leaves_its_quorum_to_a_node_that_serves_alone(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.start("node1")
    assert call("ssi-failover update", monkeypatch) == 0
    assert engine.asked("in-layer cibadmin") and not engine.asked("corosync-cfgtool")


def test_the_engine_is_told_nothing_while_one_member_runs_with_other_settings(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def answer(number: int, argv: list[str], **_: str) -> list[str]:
        return engine.answer(number, argv) + ["fixed=old"] * (number == 3)

    monkeypatch.setattr(remote_commands, "ask_node", answer)
    assert call("ssi-failover update", monkeypatch) == 0
    assert "ssi-shutdown -r" in capsys.readouterr().out and not engine.asked("in-layer cibadmin")


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_root_failover_stays_off_when_the_login_is_lost(
    number: int, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    enable.remove_configuration(engine.root)
    engine.view = ""
    monkeypatch.setattr(enable, "find_root_device", lambda: SETTINGS.device)
    monkeypatch.setattr(enable, "keep_card", lambda _: signal.raise_signal(number))
    monkeypatch.setattr("openssi.cluster.membership.node_sets.living_nodes", lambda _: [1, 2])
    monkeypatch.setattr(localboot, "release_boot_device", Mock(side_effect=Error("node 1: a write error")))
    assert call("ssi-failover on --witness 3", monkeypatch) == 130
    assert failover_settings.read_failover_settings(engine.root) is None
    warnings = capsys.readouterr().err
    assert (
        "UUID=1 may have the HA runtime" in warnings and "node 3: its boot device still has the HA runtime" in warnings
    )


@pytest.mark.parametrize("line", ["ssi-failover on", "ssi-failover update", "ssi-rmnode 3 --force"])
def test_copies_in_settings_that_were_saved_before_off_are_not_taken_for_equal(
    line: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    enable.remove_configuration(engine.root)
    engine.view = ""
    copies = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))
    (engine.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, copies=copies).text)
    assert call(line, monkeypatch) == 1
    assert "the other replica is outdated" in capsys.readouterr().err and not engine.asked("boot device")


def test_a_member_is_free_when_the_cluster_has_restarted_without_root_failover(
    failover_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    enable.remove_configuration(failover_tree)
    (failover_tree / "run/ssi").mkdir(parents=True)
    (failover_tree / "run/ssi/failover").touch()
    with monkeypatch.context() as patch:
        patch.setattr(run, "output", lambda *_, **__: MEMBERS)
        assert call("ssi-rmnode 2 --force", monkeypatch) == 1
    (failover_tree / "run/ssi/failover").unlink()
    assert call("ssi-rmnode 2 --force", monkeypatch) == 0


@pytest.mark.parametrize("line", ["ssi-ksync", "ssi-kernel set --arguments quiet", "ssi-failover off"])
def test_a_command_fails_if_a_boot_device_is_not_written(
    line: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("openssi.cluster.membership.node_sets.living_nodes", lambda _: [2, 3])
    engine.failing = "boot device"
    assert call(line, monkeypatch) == 1
    assert "node 2-3: the boot device is not up to date" in capsys.readouterr().err


def test_off_leaves_what_a_takeover_needs_and_names_a_member_that_keeps_the_engine(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    monkeypatch.setattr("openssi.cluster.membership.node_sets.living_nodes", lambda _: [1, 3])
    monkeypatch.setattr(failover_settings, "is_member", lambda _: True)
    assert call("ssi-failover off", monkeypatch) == 0
    assert "node 2: its boot device still has the HA runtime" in capsys.readouterr().err
    needed = [engine.root / "cluster/etc" / name for name in ("failover.fstab", "chrony-init.conf")]
    assert refresh.main([]) == 0
    assert all(path.exists() for path in needed)
    # The next boot, after a power cut.
    monkeypatch.setattr(failover_settings, "is_member", lambda _: False)
    assert refresh.main([]) == 0
    assert not any(path.exists() for path in needed)


def test_after_off_a_node_without_the_engine_takes_no_right_from_a_member(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    enable.remove_configuration(engine.root)
    assert call("ssi-chnode 2 --no-failover", monkeypatch) == 1
    assert "needs a restart of the whole cluster" in capsys.readouterr().err


def test_root_failover_stays_off_while_the_answer_to_it_is_no(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover on", monkeypatch) == 1
    assert "(ssi-failover on --boot 1:/dev/DISK --boot 2:/dev/DISK" in capsys.readouterr().err
    assert failover_settings.read_failover_settings(cluster_tree) is None


def test_root_failover_is_switched_on_where_the_root_is_a_disk(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    enable.remove_configuration(engine.root)
    monkeypatch.setattr(remote_commands, "forward_command", forward := Mock(return_value=0))
    (engine.root / "run/ssi").mkdir(parents=True)
    files.write_file(engine.root / "run/ssi/nodenum", "2\n")
    assert call("ssi-failover on --witness 3", monkeypatch) == 0
    forward.assert_called_once_with(1, ["ssi-failover", "on", "--witness", "3"])
    # After off, the engine still serves it.
    files.write_file(engine.root / "run/ssi/nodenum", "1\n")
    (engine.root / "run/ssi/failover").touch()
    assert call("ssi-failover on --witness 3", monkeypatch) == 1
    assert failover_members.PENDING_END in capsys.readouterr().err


@pytest.mark.parametrize(
    "line", ["ssi-failover on --witness 3", "ssi-chnode 4 --failover", "ssi-create --undo --force"]
)
def test_the_members_do_not_change_while_root_failover_is_switched_on(
    line: str, failover_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def plan(*_: object, **__: object) -> None:
        raise Error(f"held by {(failover_tree / failover_settings.LOCK).read_text()}")

    enable.remove_configuration(failover_tree)
    monkeypatch.setattr(enable, "find_root_device", lambda: SETTINGS.device)
    monkeypatch.setattr(failover_update, "plan_failover_update", plan)
    monkeypatch.setattr(failover_update, "plan_table_change", plan)
    monkeypatch.setattr(Journal, "undo", plan)
    assert call(line, monkeypatch) == 1
    assert re.search(f"held by .* pid {os.getpid()} ", capsys.readouterr().err)


def test_generators_and_rc_local_that_would_run_nowhere_are_named(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for directory in ("usr/lib/openssi", "usr/lib/systemd/system-generators"):
        (engine.root / directory).mkdir(parents=True, exist_ok=True)
    files.write_file(engine.root / "usr/lib/openssi/every-node", (NODE / "usr/lib/openssi/every-node").read_text())
    files.write_file(engine.root / "etc/rc.local", "", mode=0o755)
    for name in ("podman-system", "postgresql", "systemd-ssh", "nfs-server"):
        files.write_file(engine.root / f"usr/lib/systemd/system-generators/{name}-generator", "", mode=0o755)
    assert call("ssi-failover update --dry-run", monkeypatch) == 0
    assert re.findall(r"(\S+): runs on no node", capsys.readouterr().err) == [
        "/etc/rc.local",
        "podman-system-generator",
    ]


def test_the_status_names_one_member_that_runs_with_other_settings(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    state = Mock(members=[EngineMember(number, online=True, serves=number == 1) for number in (1, 2, 3)])
    monkeypatch.setattr(failover_settings, "awaits_restart", lambda _: False)
    monkeypatch.setattr(failover_state, "query_failover_state", lambda *_, **__: state)
    monkeypatch.setattr(failover_state, "list_failover_warnings", lambda *_, **__: [])

    def list_problems(old: int) -> list[str]:
        def answer(number: int, *_: object, **__: object) -> list[str]:
            return engine.view.splitlines() + ["fixed=old"] * (number == old)

        monkeypatch.setattr(remote_commands, "ask_node", answer)
        cluster = configuration.load_cluster(engine.root)
        return [text for text, _ in failover_checks.list_failover_problems(cluster, thorough=True)]

    assert failover_members.PENDING_SETTINGS not in list_problems(0)
    assert failover_members.PENDING_SETTINGS in list_problems(3)


def test_the_boot_device_of_a_node_that_comes_up_waits_for_a_change_of_the_members(
    failover_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    holders = []
    lock = failover_tree / failover_settings.LOCK
    monkeypatch.setattr(localboot, "refresh_boot_device", lambda *_: holders.append(lock.read_text()))
    record_transitions.renew_boot_devices(failover_tree, [2])
    assert holders == [f"{files.describe_holder()}\n"]


def test_the_engine_keeps_a_disk_that_it_has_reserved(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(enable, "list_programs", lambda *_: [])
    assert call("ssi-failover on --reserve-disk", monkeypatch) == 0
    assert engine.asked("fence_disk try") == [1, 2] and "ssi-shutdown -r" in capsys.readouterr().out
    engine.start("node1 node2 node3")
    (engine.root / failover_settings.SETTINGS).write_text(SETTINGS.text)
    assert call("ssi-failover update", monkeypatch) == 1
    assert "while the HA stack has the disk reserved" in capsys.readouterr().err and not engine.asked("boot device")


@pytest.mark.parametrize(("failing", "status"), [("nothing", 0), ("take", 1)])
def test_a_key_is_taken_from_a_node_before_root_failover_is_on_and_none_is_left(
    failing: str, status: int, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def answer(number: int, argv: list[str], **_: str) -> list[str]:
        return engine.answer(number, argv) + ["1"] * (argv[0] == "findmnt")

    monkeypatch.setattr(remote_commands, "ask_node", answer)
    assert call("ssi-failover test 2 --reserve-disk", monkeypatch) == 1
    enable.remove_configuration(engine.root)
    assert call("ssi-failover test 2 --reserve-disk", monkeypatch) == 1
    engine.view, engine.failing = "", failing
    assert [call(f"ssi-failover test {number} --reserve-disk", monkeypatch) for number in (1, 3)] == [1, 1]
    assert call("ssi-failover test 2 --reserve-disk --dry-run", monkeypatch) == 0
    assert not engine.asked("fence_disk")
    assert call("ssi-failover test 2 --reserve-disk", monkeypatch) == status
    assert engine.asked("fence_disk") == ([2, 2, 2] if status else [2, 2, 1, 2])


def test_the_lines_for_the_former_machine_of_a_node_are_named(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    lines = ["/ ext4 x-ssi.node=2", "/home ext4 chard,x-ssi.node=1:2", "/a ext4 x-ssi.node=1", "/b ext4 x-ssi.node=2"]
    (engine.root / "etc/fstab").write_text("".join(f"/dev/sdb1 {line}\n" for line in lines))
    (engine.root / "etc/crypttab").write_text("swap /dev/sdb2 /dev/urandom swap,x-ssi.node=2\n")
    files.write_file(engine.root / "cluster/etc/failover-power", "2 ipmi 10.9.0.2 admin secret\n", mode=0o600)
    assert call("ssi-chnode 2 --mac 52:54:00:00:00:22", monkeypatch) == 0
    places = re.findall(r"warning: (\S+: line \d)", capsys.readouterr().err)
    assert places == ["/etc/fstab: line 4", "/etc/crypttab: line 1", "/cluster/etc/failover-power: line 1"]
    assert call("ssi-chnode 1 --mac 52:54:00:00:00:11", monkeypatch) == 1
    assert "ssi-failover move first" in capsys.readouterr().err


def test_a_newer_library_is_named_and_reaches_the_images_without_a_change_of_settings(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def renew(_: Path, layer: Path) -> tuple[list[str], list[dict[str, bytes]]]:
        new = {"/lib/libssl.so.3": b"new"}
        return ([] if layer.read_bytes() == failover_layer.pack_files(new) else list(new)), [new]

    monkeypatch.setattr(failover_layer, "renew_programs", renew)
    monkeypatch.setattr(run, "run_interactive", make_images := Mock(return_value=0))
    call("ssi-ksync --check", monkeypatch)
    assert "failover.img: out of date (/lib/libssl.so.3)" in capsys.readouterr().out
    assert [renew_layer.main([]), renew_layer.main([]), make_images.call_count] == [0, 0, 1]
    assert not engine.orders


def test_a_member_that_restarts_alone_has_the_settings_of_the_others(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    before = failover_members.read_next_view(engine.root)
    for settings in (replace(SETTINGS, token_ms=10000), SETTINGS, replace(SETTINGS, watchdog_s=30)):
        (engine.root / failover_settings.SETTINGS).write_text(settings.text)
        assert call("ssi-failover update", monkeypatch) == 0
        assert failover_members.read_next_view(engine.root) == before
        with monkeypatch.context() as patch:
            patch.setattr(remote_commands, "ask_node", lambda *_, **__: engine.view.splitlines())
            assert failover_members.awaits_other_settings(engine.root, 1) == (settings != SETTINGS)
    assert len(engine.asked("failover/export")) == 4
    engine.orders.clear()
    restart = partial(failover_update.apply_deferred_update, engine.root, print, print)
    restart(dry=True)
    assert not engine.asked("boot device")
    engine.failing = "boot device"
    for force in (False, True):
        with pytest.raises(Error, match=r"not up to date.*may differ"):
            restart(dry=False, force=force)
    with monkeypatch.context() as patch:
        patch.setattr(enable, "list_drivers", Mock(side_effect=Error("node 2: has no watchdog")))
        with pytest.raises(Error, match="--force restarts without them"):
            restart(dry=False)
        restart(dry=False, force=True)
    engine.failing = "no word"
    for _ in range(2):
        restart(dry=False)
    assert engine.asked("boot device") == [1, 2, 3] and not engine.asked("cibadmin --modify")
    assert failover_members.read_next_view(engine.root) != before


def test_after_off_the_engine_is_only_switched_on_again_as_it_runs(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    enable.remove_configuration(engine.root)
    (engine.root / failover_settings.SETTINGS).write_text(SETTINGS.text)  # saved before
    assert call("ssi-failover on --witness 3 --reserve-disk", monkeypatch) == 1
    assert "ssi-shutdown -r first" in capsys.readouterr().err
    assert call("ssi-failover on --witness 3", monkeypatch) == 0


def test_a_node_that_joins_while_settings_wait_can_boot(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    (engine.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, token_ms=10000).text)
    assert call("ssi-chnode 4 --failover --device UUID=4", monkeypatch) == 0
    assert engine.asked("boot device") == [4]
