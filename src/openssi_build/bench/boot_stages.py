"""The stages of a node's way from power-on to UP, timed in two clusters in turn."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence

from openssi_build.bench.measure import BenchRow
from openssi_build.lab.machines import Lab
from openssi_build.lab.walk import BOOT_S

_TOTAL = "power-on to UP"
# Each stage ends with a line on the node's console.
_STAGES = {
    "firmware and loader": "Linux version",
    "kernel": "ssi: openssi initrd",
    "initrd": "handing over to",
    "systemd until its first unit": "Queued start job",
    "sysinit.target": r"Reached target.*sysinit\.target",
}


def time_boot(lab: Lab, number: int, argv: Sequence[str]) -> dict[str, float]:
    """Start node ``number`` by the qemu command ``argv``, and cut its power when node 1 has it UP; return the seconds by stage, and their sum."""
    seconds: dict[str, float] = {}
    start = time.monotonic()
    node = lab.start(number, argv)
    for stage, line in _STAGES.items():
        node.wait(line, BOOT_S)
        seconds[stage] = time.monotonic() - start - sum(seconds.values())
    lab.machines[1].wait(rf"nodeup {number}\b", BOOT_S)
    total = time.monotonic() - start
    node.kill()
    lab.machines[1].wait(rf"nodedown {number}\b", BOOT_S)
    return {**seconds, "services, and the record on the init node": total - sum(seconds.values()), _TOTAL: total}


def compare_boots(
    sides: Mapping[str, Callable[[], dict[str, float]]], bar: float | None, times: int, say: Callable[[str], None]
) -> list[BenchRow]:
    """Return the stages of one of ``times`` pairs of time_boot() on two ``sides``; the second is the peer.

    It is the pair with the median ratio: a host changes its speed, so only boots that follow each other compare.
    ``bar`` becomes that of the sum's row.
    """
    boots = []
    for name in [*sides] * times:
        boots.append(sides[name]())
        say(f"{name}: {boots[-1][_TOTAL]:.0f} s")
    _, peer = sides
    pairs = sorted(zip(boots[::2], boots[1::2], strict=True), key=lambda pair: pair[0][_TOTAL] / pair[1][_TOTAL])
    ours, theirs = pairs[len(pairs) // 2]
    return [BenchRow(stage, ours[stage], peer, theirs[stage], "s", bar if stage == _TOTAL else None) for stage in ours]
