"""Load levelling: its settings, and on which node the next program runs.

The library of the package openssi-loadlevel asks at each exec; the answer counts what this node has placed and not seen end,
because the pressure of a burst of programs is only measured seconds later.
"""

from __future__ import annotations

import json
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from openssi.cluster.membership.load_figures import Load
from openssi.core import config, files
from openssi.core.text.toml_edits import keep_comments

LIST = "cluster/etc/loadlevellist"
SETTINGS = "cluster/etc/loadlevel.toml"
DEFAULT_LIST = "usr/lib/openssi/loadlevel/loadlevellist"
STAY = "usr/lib/openssi/loadlevel/stay"  # programs of Debian that are never placed
_MIGRATE_AFTER_S = 60


@dataclass(frozen=True)
class LoadlevelSettings:
    """/cluster/etc/loadlevel.toml: ``off`` are nodes that place nothing elsewhere, ``refuse`` those that take nothing."""

    on: bool = True
    off: tuple[int, ...] = ()
    refuse: tuple[int, ...] = ()
    stay: tuple[str, ...] = ()  # further programs that run where they are started
    migrate: bool = False  # openssi-migrate also moves levelled programs that run
    migrate_after_s: int = _MIGRATE_AFTER_S

    def __post_init__(self) -> None:
        """Raise ValueError for a negative time."""
        if self.migrate_after_s < 0:
            raise ValueError(f"migrate-after-s {self.migrate_after_s}: expected seconds, 0 or more")

    def levels(self, number: int) -> bool:
        """True if node ``number`` places programs on others."""
        return self.on and number not in self.off

    def without_node(self, number: int) -> LoadlevelSettings:
        """Return the settings without node ``number``."""
        off, refuse = (tuple(node for node in nodes if node != number) for nodes in (self.off, self.refuse))
        return replace(self, off=off, refuse=refuse)

    @property
    def text(self) -> str:
        """The settings as the text of loadlevel.toml."""
        return (
            "# Load levelling, see loadlevel(8), which writes this file. Every node reads it within two seconds.\n"
            f"on = {'true' if self.on else 'false'}\n"
            f"off = {list(self.off)} # nodes that place nothing elsewhere\n"
            f"refuse = {list(self.refuse)} # nodes that take nothing from others\n"
            f"stay = [{', '.join(map(json.dumps, self.stay))}] # programs that run where they are started\n"
            + ("migrate = true # move running programs, too\n" if self.migrate else "")
            + (f"migrate-after-s = {self.migrate_after_s}\n" if self.migrate_after_s != _MIGRATE_AFTER_S else "")
        )


def read_loadlevel_settings(root: Path) -> LoadlevelSettings:
    """Return the settings; without a file, levelling is on for every node."""
    path = root / SETTINGS
    return config.read_toml(path, LoadlevelSettings) if path.exists() else LoadlevelSettings()


def write_loadlevel_settings(root: Path, settings: LoadlevelSettings) -> None:
    """Write the file; the caller holds the cluster lock."""
    files.write_if_changed(root / SETTINGS, keep_comments(root / SETTINGS, settings.text))


def choose_node(own: int, loads: Mapping[int, Load], jobs: Mapping[int, int], refuse: tuple[int, ...] = ()) -> int:
    """Return the node for the next program that ``own`` starts: the one with the least pressure, ``own`` if that is no worse.

    ``jobs`` are the programs that ``own`` has placed and that still run, by node, its own included. Each beyond the number
    of processors weighs as much as the pressure it will cause.
    """
    if own not in loads or loads[own].pressure is None:
        return own

    def burden(load: Load) -> tuple[float, bool, float, int]:
        running = jobs.get(load.number, 0)
        waiting = max(0, running + 1 - load.cpus) / load.cpus
        return round(waiting + (load.pressure or 0.0), 1), load.number != own, running / load.cpus, load.number

    able = [load for load in loads.values() if load.pressure is not None and load.number not in refuse]
    return min([loads[own], *able], key=burden).number


def count_staying(
    own: int, loads: Mapping[int, Load], jobs: Mapping[int, int], refuse: tuple[int, ...], most: int
) -> int:
    """Return for how many further programs, up to ``most``, choose_node() would return ``own`` while no job ends."""
    rival = choose_node(own, loads, {**jobs, own: jobs.get(own, 0) + most}, refuse)
    if rival == own:
        return most
    both = {number: loads[number] for number in (own, rival)}

    def leaves(more: int) -> bool:
        return choose_node(own, both, {**jobs, own: jobs.get(own, 0) + more}) != own

    return bisect_left(range(most), True, key=leaves)
