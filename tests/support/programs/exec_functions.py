"""Run as root on node 3, with OPENSSI_LOADLEVEL=1: each function that executes a file brings the program to node 2, unless it is static or setuid.

In place of the daemon this process names node 2 for every program. The program prints its node and its words.
"""

import ctypes
import os
import shutil
import signal
import socket
import sys
from collections.abc import Callable
from pathlib import Path

from openssi.cluster.loadlevel import stay_tokens

WORDS = ["where", "a b", "it's"]
WHERE = "/srv/work/where"
library = ctypes.CDLL(None, use_errno=True)
encoded = [word.encode() for word in WORDS]
argv = (ctypes.c_char_p * 4)(*encoded, None)
os.environ["PATH"] += ":/srv/work"
environment = (ctypes.c_char_p * (len(os.environ) + 1))(*(f"{k}={v}".encode() for k, v in os.environ.items()), None)
opened = os.open(WHERE, os.O_RDONLY)
directory = os.open("/srv/work", os.O_RDONLY)
here = os.fsencode(WHERE)
# In a script: the name of a file below /run among its words would keep any program here.
Path("node").write_text("read node </run/ssi/nodenum; echo $node\n")
shutil.copy("/usr/bin/busybox", "busybox-static")
shutil.copy("/usr/bin/dash", "plain")
Path(shutil.copy("/usr/bin/dash", "setuid")).chmod(0o4755)

DAEMON = "/run/openssi-loadlevel/socket"
Path(DAEMON).unlink()
stay_tokens.remove_queue()
daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
daemon.bind(DAEMON)


answering = os.fork()
if not answering:
    while True:
        message, sender = daemon.recvfrom(64)
        if int.from_bytes(message[:4], sys.byteorder, signed=True) <= 0:  # a question
            daemon.sendto(b"2", sender)
CALLS: dict[str, Callable[[], object]] = {
    "execve": lambda: library.execve(here, argv, environment),
    "execv": lambda: library.execv(here, argv),
    "execvp": lambda: library.execvp(b"where", argv),
    "execvpe": lambda: library.execvpe(b"where", argv, environment),
    "execl": lambda: library.execl(here, *encoded, None),
    "execlp": lambda: library.execlp(b"where", *encoded, None),
    "execle": lambda: library.execle(here, *encoded, None, environment),
    "fexecve": lambda: library.fexecve(opened, argv, environment),
    "execveat": lambda: library.execveat(directory, b"where", argv, environment, 0),
    "posix_spawn": lambda: os.waitpid(os.posix_spawn(WHERE, WORDS, os.environ), 0),
    "posix_spawnp": lambda: os.waitpid(os.posix_spawnp("where", WORDS, os.environ), 0),
    "static": lambda: os.execv("./busybox-static", ["busybox-static", "sh", "node"]),
    "plain": lambda: os.execv("./plain", ["plain", "node"]),
    "setuid": lambda: os.execv("./setuid", ["setuid", "node"]),
}
for name, call in CALLS.items():
    print(name, end=" ", flush=True)
    child = os.fork()
    if not child:
        call()
        os._exit(0 if name.startswith("posix") else 9)
    if os.waitpid(child, 0)[1]:
        print("failed")
os.kill(answering, signal.SIGKILL)
