"""Run as root in namespaces of its own, for mounts and IPC, with the library of load levelling and its daemon, on the first of three idle nodes.

For fork() and for posix_spawn(), prints whether the daemon was asked for twenty programs in a row, and where 48 at once ran.
Then, while the others are better: whether it was asked for a static program, for the same again, and when that has become a script.
"""

import ctypes
import os
import select
import signal
import subprocess
import sys
import time
from collections import Counter
from dataclasses import replace
from pathlib import Path

from support.runner import pidfd

from openssi.cluster.loadlevel import placement, program_placer
from openssi.cluster.membership import load_figures

SPAWN = "import os\nfor _ in range({}): os.posix_spawn('./job', ['job'], os.environ); {}"
STARTERS = {
    "fork": ("bash", "for _ in {1..20}; do ./job; done", "for _ in {1..48}; do ./job <&0 & done"),
    "spawn": (sys.executable, SPAWN.format(20, "os.wait()"), SPAWN.format(48, "")),
}
ENVIRONMENT = {"PATH": os.environ["PATH"], "LD_PRELOAD": sys.argv[1], "OPENSSI_LOADLEVEL": "1"}
ROOT = Path("/mnt")
LOADS = {n: load_figures.Load(n, 0.0, 4, 4, 1000, 500, 60, "", 50, time.time() + 3600, 0, 0.0) for n in (1, 2, 3)}
pidfd.provide_pidfd_open()
for directory in (ROOT, "/run"):
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", directory], check=True)
os.chdir(ROOT)
Path("run").symlink_to("/run")
Path(program_placer.DIRECTORY).mkdir()
# a job lasts until its input ends
for name, text in {
    placement.LIST: "bash-ll",
    placement.STAY: "",
    load_figures.FILE: load_figures.format_loads(LOADS),
    "job": "#!/bin/sh\necho 1; read _; exit 0",
    "bin/onnode": '#!/bin/sh\necho "$2"; read _',
}.items():
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)
    Path(name).chmod(0o755)
subprocess.run(["mount", "-t", "overlay", "-o", f"lowerdir={ROOT}/bin:/usr/bin", "none", "/usr/bin"], check=True)


def count_messages(placer: program_placer.Placer, argv: list[str]) -> int:
    """Run ``argv``, and return how many messages ``placer`` has got."""
    count = 0
    with subprocess.Popen(argv, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None or select.select([placer.socket], [], [], 0)[0]:
            if select.select([placer.socket], [], [], 0.05)[0]:
                placer.answer()
                count += 1
    return count


for name, (shell, in_a_row, at_once) in STARTERS.items():
    placer = program_placer.Placer(ROOT, 1, 1, print)
    placer.follow_settings()
    placer.refresh()
    subprocess.run([shell, "-c", in_a_row], env=ENVIRONMENT, input=b"", capture_output=True, check=True)
    print(name, "asked" if select.select([placer.socket], [], [], 0)[0] else "unasked", end=" ", flush=True)
    if not (daemon := os.fork()):
        ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG
        program_placer.place_programs(placer, None)
    with subprocess.Popen(
        [shell, "-c", at_once], env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as jobs:
        assert jobs.stdout
        nodes = Counter(int(jobs.stdout.readline()) for _ in range(48))
    os.kill(daemon, signal.SIGKILL)
    print(*(nodes[number] for number in LOADS))

Path(load_figures.FILE).write_text(load_figures.format_loads({**LOADS, 1: replace(LOADS[1], pressure=1.0)}))
for name, (shell, in_a_row, _) in STARTERS.items():
    placer = program_placer.Placer(ROOT, 1, 1, print)
    placer.refresh()
    subprocess.run(["cc", "-static", "-xc", "-", "-o", "job"], input=b"int main(void) {}", check=True)
    counts = [count_messages(placer, [shell, "-c", in_a_row]) for _ in range(2)]
    Path("job").write_text("#!/bin/sh\n")
    print(name, *map(bool, [*counts, count_messages(placer, [shell, "-c", in_a_row])]))
