"""The bench of membership, with agents and busy processes that are played."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from openssi.core.errors import Error
from openssi_build.bench import serf_agents


def test_losses_are_detected_beside_six_busy_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    loops: list[None] = []
    loads: list[int] = []

    def wait(*_: object) -> float:
        loads.append(len(loops))
        return 1.0

    monkeypatch.setattr("openssi.core.run.start_program", lambda _: loops.append(None))
    monkeypatch.setattr("openssi.core.run.stop_program", loops.remove)
    monkeypatch.setattr("time.sleep", lambda _: None)
    monkeypatch.setattr("time.time", lambda: 100.0)
    monkeypatch.setattr(serf_agents, "_idle", lambda *_: {})
    room = Mock(alive=lambda: 20, wait=wait)
    room.seen = lambda: [(50.0, "member-failed", 3), (100.0, "member-failed", 19), (100.0, "member-failed", 4)]
    figures = serf_agents.measure_room(room, 20)
    assert (loads, loops) == ([6] * 5, [])
    assert (figures["false downs under load"], figures["false downs in all"]) == (1, 2)


def test_an_agent_that_ends_is_not_waited_for(monkeypatch):
    monkeypatch.setattr("time.sleep", lambda _: None)
    room = Mock(alive=Mock(side_effect=[1]), agents={1: Mock(poll=lambda: None), 2: Mock(poll=lambda: 1, returncode=1)})
    with pytest.raises(Error, match="serf agent 2: exit status 1"):
        serf_agents.measure_room(room, 2)
