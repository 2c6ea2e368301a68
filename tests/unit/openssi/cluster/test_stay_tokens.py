"""The pipe of tokens, into which every user can write."""

import os
import struct
import subprocess
import time
from pathlib import Path

import pytest

from openssi.cluster.stay_tokens import StayTokens


def test_only_a_young_process_that_runs_is_a_job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tokens = StayTokens(tmp_path / "tokens")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as job, subprocess.Popen(["true"]) as zombie:
        os.waitid(os.P_PID, zombie.pid, os.WEXITED | os.WNOWAIT)
        now = time.clock_gettime(time.CLOCK_BOOTTIME)
        for later, jobs in ((0, {job.pid}), (61, set())):
            monkeypatch.setattr(time, "clock_gettime", lambda _, later=later: now + later)
            (tmp_path / "tokens").write_bytes(struct.pack("5i", 0, -1, 2**31 - 1, zombie.pid, job.pid) + b"x")
            assert tokens.collect() == jobs


def test_a_pipe_that_was_filled_is_emptied(tmp_path: Path) -> None:
    tokens = StayTokens(tmp_path / "tokens")
    with os.fdopen(os.open(tmp_path / "tokens", os.O_RDWR | os.O_NONBLOCK), "r+b", buffering=0) as pipe:
        pipe.write(b"x" * 2**20)
        tokens.lend(2)
        assert (tokens.lent, tokens.collect()) == (0, set())
        tokens.lend(2)
        assert pipe.read(100) == bytes(8)
