"""How long the daemon of the CVIP pauses between two looks at the sockets."""

from __future__ import annotations

import pytest

from openssi.cvip import open_ports
from openssi.cvip.cvip_node import choose_pause


@pytest.mark.parametrize("directs", [False, True])
def test_a_slow_node_looks_less_often_and_still_reports_in_time(directs: bool) -> None:
    assert choose_pause(0.001, directs=directs) <= 0.1
    assert choose_pause(0.05, directs=directs) == pytest.approx(0.95)
    assert choose_pause(60, directs=directs) < open_ports.STALE_S / 2
