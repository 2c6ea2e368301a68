"""A node that may take over the root, but has no boot device yet: when it is refused, what it is asked, and who counts it."""

from __future__ import annotations

import io
from dataclasses import replace

import pytest
from support.cluster import machine_tree
from support.ha.played_engine import SETTINGS, Engine, call

from openssi.cluster.checks import failover_checks
from openssi.cluster.config import configuration
from openssi.cluster.failover import enable
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.core import prompt
from openssi.core.errors import Error

ADD = "ssi-addnode --mac 52:54:00:00:00:05 --node-number 5 --ip 10.0.0.5 --boot-protocol P --nodename pluto"
PAIR = replace(SETTINGS, witnesses=())
WITH_WITNESS_HOST = replace(PAIR, witness_host="10.0.0.9")
MIRRORED = replace(SETTINGS, copies=tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2)))


def restart_with(settings: FailoverSettings, engine: Engine) -> None:
    """Let the engine run with ``settings``, and the members boot with them."""
    enable.write_configuration(configuration.load_cluster(engine.root), settings, [], [], print)
    engine.start("node1 node2")


def type_at_console(text: str, patch: pytest.MonkeyPatch) -> None:
    patch.setattr(prompt, "at_console", lambda: True)
    patch.setattr("sys.stdin", io.StringIO(text))


@pytest.mark.parametrize("line", [f"{ADD} --yes --failover", "ssi-chnode 4 --failover"])
def test_no_node_waits_to_join_two_nodes_alone_once_they_run(
    line: str, engine: Engine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    restart_with(PAIR, engine)
    before = machine_tree.picture(engine.root)
    assert call(line, monkeypatch) == 1
    assert "runs as a two-node cluster" in capsys.readouterr().err
    assert machine_tree.picture(engine.root) == before
    engine.view = ""  # before the first restart
    assert call(line, monkeypatch) == 0


def test_a_third_member_takes_the_place_of_a_witness_outside(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    restart_with(WITH_WITNESS_HOST, engine)
    (engine.root / failover_settings.SETTINGS).write_text(PAIR.text)
    assert call("ssi-chnode 4 --failover", monkeypatch) == 0
    assert call("ssi-chnode 4 --device UUID=4", monkeypatch) == 0


@pytest.mark.parametrize(("settings", "is_asked"), [(SETTINGS, True), (PAIR, False), (MIRRORED, False)])
def test_a_new_node_is_asked_about_the_root_only_if_it_can_serve_it(
    settings: FailoverSettings, is_asked: bool, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart_with(settings, engine)
    type_at_console("y\ny\n", monkeypatch)
    assert call(ADD, monkeypatch) == 0
    assert configuration.load_cluster(engine.root).node(5).initnode == is_asked


@pytest.mark.parametrize(("answer", "device"), [("UUID=4", "UUID=4"), ("", None)])
def test_a_node_that_may_take_the_root_is_asked_for_its_boot_device(
    answer: str, device: str | None, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    type_at_console(f"{answer}\n", monkeypatch)
    assert call("ssi-chnode 4 --failover", monkeypatch) == 0
    node = configuration.load_cluster(engine.root).node(4)
    assert (node.initnode, node.bootdev, 4 in engine.asked("boot device")) == (True, device, bool(device))


@pytest.mark.parametrize("settings", [SETTINGS, WITH_WITNESS_HOST])
def test_the_status_names_a_node_that_waits_for_its_boot_device(
    settings: FailoverSettings, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart_with(settings, engine)

    def list_problems() -> set[tuple[str, str]]:
        return set(failover_checks.list_failover_problems(configuration.load_cluster(engine.root), thorough=True))

    before = list_problems()
    assert call("ssi-chnode 4 --failover", monkeypatch) == 0
    ((text, remedy),) = list_problems() - before
    assert text.startswith("node 4: has no boot device") and remedy == "ssi-chnode 4 --device DEVICE, or --no-failover"


def test_a_node_without_a_boot_device_has_no_vote_after_a_restart(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert call("ssi-chnode 4 --failover", monkeypatch) == 0
    failover_members.require_members_for_start(configuration.load_cluster(engine.root), [1, 2])
    assert call(f"{ADD} --yes --failover", monkeypatch) == 0
    with pytest.raises(Error, match="node 2-3: not up"):
        failover_members.require_members_for_start(configuration.load_cluster(engine.root), [1, 4, 5])
