"""Suites of Debian's nfstest on node 3, while the root goes to another node.

Its suite for delegations is left out: it expects to get some, and the root's server gives none.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager

from openssi_build.lab.walk import BOOT_S
from support.ha.installed_members import Members
from support.tools import ROOT

# open and chmod try thousands of modes, and open expects of O_CREAT|O_DIRECTORY what Linux has refused since 6.4.
# read expects a new access time of a file that the client has in its cache: see nfs(5).
POSIX = "posix --runtest=^open,chmod,read"


def lock_suite(other: int) -> str:
    """Return the suite for locks, against node ``other``, whose requests may wait for a takeover."""
    tests = "btest01,nctest01,octest01,octest02,octest06,octest07"
    return f"lock --client=node{other} --runtest={tests} --opentype=rdwr --opentype2=rdwr --lockw-timeout={BOOT_S}"


def install_nfstest(members: Members) -> None:
    """Install what run_suite() needs."""
    members.ok("apt-get install --yes nfstest >/dev/null && mkdir /srv/nfstest")
    members.append("/srv/run_nfstest.py", (ROOT / "tests/support/programs/run_nfstest.py").read_text().splitlines())


@contextmanager
def run_suite(members: Members, suite: str) -> Iterator[None]:
    """Repeat ``suite`` from before the block until after it; fail unless each of its tests has passed."""
    name = f"/run/{suite.split()[0]}"
    rounds = f"until [ -e {name}.enough ]; do python3 -u /srv/run_nfstest.py {suite}; echo status $?; done; echo END"
    members.ok(f"rm -f {name}.*; ( ({rounds}) </dev/null >{name}.log 2>&1 & )", on=3)
    begin = members.until(f"tail -n 30 {name}.log", r"PASS|^status", BOOT_S, on=3)
    assert "PASS" in begin, begin
    yield
    members.ok(f"touch {name}.enough", on=3)
    members.until(f"tail -n 1 {name}.log", r"^END", BOOT_S, on=3)
    report = members.ok(f"grep -v PASS: {name}.log", on=3)
    assert set(re.findall(r"status (\d+)", report)) == {"0"}, report
    assert re.search(r"[1-9]\d* passed, 0 failed", report), report
