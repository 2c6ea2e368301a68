"""Whether this node can take a job: what the job needs is measured where it runs, and compared here."""

from __future__ import annotations

import ctypes
import os
import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from openssi.core.errors import Error
from openssi.migrate.processes import parse_fields
from openssi.migrate.verdict import Verdict

_MIB = 2**20
_RESERVE = 32 * _MIB  # for CRIU, the keeper and ssh
_AT_MINSIGSTKSZ = 51  # it follows from the size of the registers that XSAVE stores
# Flags of /proc/cpuinfo that only the kernel uses: they differ with firmware, microcode and virtualisation.
_KERNEL_FLAGS = re.compile(
    r".*(ibrs|ibpb|stibp|ssbd|_tsc|tsc_|apic|hwp|cqm|topology|pebs|perfctr|perfmon|topoext).*"
    r"|acpi|aperfmperf|arat|arch_capabilities|bts|c[ad][tp]_l\d|cpb|cpuid_fault|dca|ds_cpl|dtes64|dtherm|dts|ep[bt](_ad)?|est"
    r"|flexpriority|flush_l1d|ht|hw_pstate|hypervisor|ida|invpcid(_single)?|mba|md_clear|monitor|pbe|pcid|pdcm|pln|pt[is]|rdt_a"
    r"|sdbg|smx|ss|svm|tm2?|tpr_shadow|up|vmx|vnmi|vpid|xtpr"
)


@dataclass(frozen=True)
class Needs:
    """What a job needs of a node. ``memory`` is in bytes, ``numbers`` are those of its threads, ``directories`` as in Holdings."""

    uid: int
    memory: int
    numbers: list[int]
    directories: dict[str, int]
    kernel: str
    flags: list[str]
    registers: int


def measure_needs(verdict: Verdict) -> Needs:
    """Return the needs of a job that runs here: it may have looked for any instruction that this processor has."""
    tree = verdict.tree
    numbers = [thread for process in tree for thread in process.threads]
    memory = sum(process.memory for process in tree) + sum(verdict.holdings.memory_files.values())
    return Needs(tree[0].uids[0], memory, numbers, verdict.holdings.directories, *_describe_machine())


def admit_job(needs: Needs, node: int, *, has_checkpoint: bool = False) -> None:
    """Raise an Error if this node, whose number is ``node``, does not meet ``needs``; the checkpoint is as large as the job."""
    kernel, flags, registers = _describe_machine()
    if needs.kernel != kernel:
        raise Error(f"node {node} runs Linux {kernel}, the job {needs.kernel}")
    if lacking := sorted(set(needs.flags) - set(flags)):
        raise Error(f"the processor of node {node} lacks {' '.join(lacking)}")
    if needs.registers != registers:
        raise Error(f"the processor of node {node} has another set of registers (XSAVE)")
    for name, device in needs.directories.items():
        if Path(name).stat().st_dev != device:
            raise Error(f"it has the directory {name} open, whose device number is another on node {node}")
    if needs.uid and any(Path(name).exists() for name in ("/run/nologin", "/etc/nologin")):
        raise Error(f"node {node} allows no logins")
    require_memory(needs.memory * (1 if has_checkpoint else 2), needs.uid, node)


def require_memory(size: int, uid: int, node: int) -> None:
    """Raise an Error unless ``size`` bytes are free here, in the node ``node``, for the user ``uid``."""
    if (free := measure_free_memory(uid)) < size:
        raise Error(f"the move needs {-(-size // _MIB)} MiB on node {node}, which has {free // _MIB} MiB free")


def measure_free_memory(uid: int) -> int:
    """Return the bytes that a move may take on this node: within the limit of the user's slice, and leaving a reserve."""
    free = int(parse_fields(Path("/proc/meminfo").read_text())["MemAvailable"].split()[0]) * 1024
    group = Path(f"/sys/fs/cgroup/user.slice/user-{uid}.slice")
    with suppress(OSError, ValueError):  # "max"
        used = dict(line.split() for line in (group / "memory.stat").read_text().splitlines())
        free = min(free, int((group / "memory.max").read_text()) - int(used["anon"]) - int(used["shmem"]))
    return max(0, free - _RESERVE)


def _describe_machine() -> tuple[str, list[str], int]:
    """Return the kernel's release, the processor's instruction sets, and a number that differs with the size of its registers."""
    flags = parse_fields(Path("/proc/cpuinfo").read_text().partition("\n\n")[0])["flags"].split()
    instructions = sorted(flag for flag in flags if not _KERNEL_FLAGS.fullmatch(flag))
    return os.uname().release, instructions, ctypes.CDLL(None).getauxval(_AT_MINSIGSTKSZ)
