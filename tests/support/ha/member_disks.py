"""The root's disk of a small member, slowed down by qemu."""

from __future__ import annotations

from openssi.core.qemu import Machine


def limit_disk(machine: Machine, **limits: int) -> None:
    """Give the disk these ``limits`` of block_set_io_throttle, such as ``iops``, and no others."""
    unlimited = dict.fromkeys(("bps", "bps_rd", "bps_wr", "iops", "iops_rd", "iops_wr"), 0)
    machine.monitor("block_set_io_throttle", device="disk", **(unlimited | limits))


def freeze_disk(machine: Machine) -> None:
    """Let the disk complete one more request, and then none for many minutes, without an error."""
    limit_disk(machine, bps=1)
