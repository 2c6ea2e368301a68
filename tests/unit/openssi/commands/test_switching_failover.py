"""ssi-failover on, update and off with an engine that is played here: what is refused, and what is left when they fail."""

from __future__ import annotations

import re
import signal
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.node_scripts import NODE
from support.played_engine import MEMBERS, SETTINGS, Engine, call

from openssi.cluster import (
    configuration,
    failover,
    failover_checks,
    failover_members,
    failover_settings,
    failover_state,
    localboot,
    remote_commands,
)
from openssi.cluster.failover_engine import EngineMember
from openssi.cluster.failover_settings import Copy
from openssi.commands import record_transitions, refresh
from openssi.core import files, run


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
    failover.remove_configuration(engine.root)
    engine.view = ""
    monkeypatch.setattr(failover, "find_root_device", lambda: SETTINGS.device)
    monkeypatch.setattr(failover, "keep_card", lambda _: signal.raise_signal(number))
    monkeypatch.setattr("openssi.cluster.node_sets.living_nodes", lambda _: [1, 2])
    assert call("ssi-failover on --witness 3", monkeypatch) == 130
    assert failover_settings.read_failover_settings(engine.root) is None
    warnings = capsys.readouterr().err
    assert "UUID=1 may have the engine" in warnings and "node 3: its boot device still has the engine" in warnings


@pytest.mark.parametrize("line", ["ssi-failover on", "ssi-failover update", "ssi-rmnode 3 --force"])
def test_copies_in_settings_that_were_saved_before_off_are_not_taken_for_equal(
    line: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    failover.remove_configuration(engine.root)
    engine.view = ""
    copies = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))
    (engine.root / failover_settings.SETTINGS).write_text(replace(SETTINGS, copies=copies).text)
    assert call(line, monkeypatch) == 1
    assert "the other copy is old" in capsys.readouterr().err and not engine.asked("boot device")


def test_a_member_is_free_when_the_cluster_has_restarted_without_root_failover(
    failover_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    failover.remove_configuration(failover_tree)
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
    monkeypatch.setattr("openssi.cluster.node_sets.living_nodes", lambda _: [2, 3])
    engine.failing = "boot device"
    assert call(line, monkeypatch) == 1
    assert "node 2-3: the boot device is not up to date" in capsys.readouterr().err


def test_off_leaves_what_a_takeover_needs_and_names_a_member_that_keeps_the_engine(
    engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover update", monkeypatch) == 0
    monkeypatch.setattr("openssi.cluster.node_sets.living_nodes", lambda _: [1, 3])
    monkeypatch.setattr(failover_settings, "is_member", lambda _: True)
    assert call("ssi-failover off", monkeypatch) == 0
    assert "node 2: its boot device still has the engine" in capsys.readouterr().err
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
    failover.remove_configuration(engine.root)
    assert call("ssi-chnode 2 --no-failover", monkeypatch) == 1
    assert "needs a restart of the whole cluster" in capsys.readouterr().err


def test_root_failover_stays_off_while_the_answer_to_it_is_no(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call("ssi-failover on", monkeypatch) == 1
    assert "ssi-create --root-failover yes" in capsys.readouterr().err
    assert failover_settings.read_failover_settings(cluster_tree) is None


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
