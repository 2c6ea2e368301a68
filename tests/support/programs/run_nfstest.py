"""Run on a node: run_nfstest.py SUITE OPTION... runs that suite of Debian's nfstest in /srv/nfstest, on the root as it is mounted.

No packets are captured, and a second client may take any time to start or to answer.
"""

import functools
import os
import runpy
import sys
import time

from nfstest import host, rexec  # type: ignore[import-not-found]

connect_once = rexec.Client


def connect(address: tuple[str, int]) -> object:
    """Return the connection to the second process or client, once it listens."""
    while True:
        try:
            return connect_once(address)
        except ConnectionRefusedError:
            time.sleep(0.5)


os.environ["HOSTNAME"] = os.uname().nodename
rexec.Client = connect
# Since Python 3.13 what exec() defines in a function is gone afterwards (PEP 667); nfstest's second process counts on it.
rexec.Rexec.rexec = lambda self, code: self._send_cmd("exec", f"exec({code!r}, globals())")
rexec.Rexec.__init__ = functools.partialmethod(rexec.Rexec.__init__, timeout=86400)
host.Host.trace_start = lambda *_, **__: None
sys.argv[:2] = [f"/usr/bin/nfstest_{sys.argv[1]}", "--server=localhost", "--nomount", "--mtpoint=/srv/nfstest"]
sys.argv += ["--notty", "--verbose=none", "--tverbose=group"]
runpy.run_path(sys.argv[0], run_name="__main__")
