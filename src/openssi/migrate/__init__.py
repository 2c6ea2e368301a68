"""Process migration: a job is checkpointed by CRIU and restored on another node. docs/dev/migration.md has the design."""

from pathlib import Path

PROGRAMS = Path("/usr/lib/openssi/migrate")
RUNTIME = Path("/run/openssi-migrate")
