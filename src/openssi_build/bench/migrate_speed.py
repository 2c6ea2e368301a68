"""`inv bench migrate`: what moving a process costs and gains, in the trial cluster."""

from __future__ import annotations

import json
from pathlib import Path

from openssi.core import run
from openssi_build.bench.measure import BenchRow, print_rows
from openssi_build.lab import ssh_access, trial, watch
from openssi_build.project import Project

_INSTALL = (
    "DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends openssi-migrate openssi-loadlevel"
    " && ssi-service set loadlevel every --now && ln /bin/bash /bin/bash-ll"
)


def bench_migrate(project: Project) -> bool:
    """Measure, print the table and return True; raises Error if a move fails, or a trial cluster runs already."""
    trial.start_trial(project)
    try:
        ssh = ["ssh", "-F", str(watch.trial_directory(project.root) / ssh_access.CONFIG), "node1"]
        project.say("installing openssi-migrate, then moving jobs: 20 minutes without KVM")
        run.run([*ssh, _INSTALL], log_to=project.log / "bench-migrate.log")
        rows = run.output([*ssh, "python3 -"], input=Path(__file__).with_name("migrated_jobs.py").read_bytes())
    finally:
        watch.stop_trial(project.root)
    print_rows(
        "process migration from node 1 to node 2: wall time", [BenchRow(*json.loads(row)) for row in rows.splitlines()]
    )
    return True
