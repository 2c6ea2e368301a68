"""Which node a connection is sent to: that of its user's desktop, else one with little CPU pressure."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from openssi.cluster.membership.load_figures import Load
from openssi.desktop.running import DesktopReport

_FULL_WEIGHT = 256  # the most that HAProxy takes
_STEP = 0.10  # of CPU pressure, which halves a weight; within one, nodes are equal and a class is spread evenly
_CUT = 9  # characters of the name that Windows sends
_PLAIN = re.compile(r"[\w.@$-]+")  # a name that is one word in a map, and in a command to HAProxy


@dataclass(frozen=True)
class Routes:
    """The node of each user's name, and address and weight of each node that serves; with weight 0 it gets no new desktop."""

    users: dict[str, int]
    servers: dict[int, tuple[str, int]]


def plan_routes(
    reports: Mapping[int, DesktopReport],
    addresses: Mapping[int, str],
    loads: Mapping[int, Load],
    drained: Collection[int],
) -> Routes:
    """Return the routes to those nodes of ``reports`` that serve and have one of ``addresses``."""
    serving = {number: reports[number] for number in sorted(reports) if reports[number].serves and number in addresses}
    pressures = {number: _read_pressure(loads.get(number)) for number in serving if number not in drained}
    least = min(pressures.values(), default=0.0)
    weights = {
        number: max(1, _FULL_WEIGHT >> int((pressure - least) / _STEP)) for number, pressure in pressures.items()
    }
    return Routes(_map_users(serving), {number: (addresses[number], weights.get(number, 0)) for number in serving})


def _read_pressure(load: Load | None) -> float:
    """Return the CPU pressure, 0 to 1. A node that sends no load counts as busy."""
    if load is None:
        return 1.0
    return min(1.0, load.load / 2) if load.pressure is None else load.pressure


def _map_users(reports: Mapping[int, DesktopReport]) -> dict[str, int]:
    """Return the node of each name, in lower case, and of each cut name that leads to one node only."""
    users = {
        desktop.user.lower(): number
        for number, report in reports.items()
        for desktop in report.desktops
        if not desktop.on_screen and _PLAIN.fullmatch(desktop.user)
    }
    cut: dict[str, set[int]] = defaultdict(set)
    for user, number in users.items():
        cut[user[:_CUT]].add(number)
    return {**{name: min(numbers) for name, numbers in cut.items() if len(numbers) == 1}, **users}
