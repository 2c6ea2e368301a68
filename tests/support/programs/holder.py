"""holder.py THING [FILE]: take one thing that a process may have, print the PID that is to be judged, and wait."""

import ctypes
import fcntl
import mmap
import os
import select
import signal
import socket
import sys
import threading

LIBC = ctypes.CDLL(None, use_errno=True)
thing, path = [*sys.argv[1:], ""][:2]
kept = []


def call(*words):
    result = LIBC.syscall(*(ctypes.c_long(word) if isinstance(word, int) else word for word in words))
    assert result >= 0, os.strerror(ctypes.get_errno())
    return result


def go_on_as_child():
    """The parent stays outside the job, with all that is open now."""
    if os.fork():
        signal.pause()
    LIBC.prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG


def bind(kind):
    kept.append(socket.socket(socket.AF_INET, kind))
    kept[0].bind(("127.0.0.1", 0))
    return kept[0]


def confine():
    """Landlock needs no_new_privs first; a kernel without it has that alone."""
    LIBC.prctl(38, 1, 0, 0, 0)
    rules = LIBC.syscall(444, ctypes.byref(ctypes.c_uint64(1 << 7)), 8, 0)
    if rules >= 0:
        call(446, rules, 0)
        os.close(rules)


def attach_memory():
    number = LIBC.shmget(0, 4096, 0o600)
    LIBC.shmat(number, None, 0)
    LIBC.shmctl(number, 0, None)


def take_semaphore():
    number = LIBC.semget(0, 1, 0o600)
    signal.signal(signal.SIGTERM, lambda *_: (LIBC.semctl(number, 0, 0), os._exit(0)))


def map_file():
    with open(path, "r+b") as file:  # noqa: PTH123
        LIBC.mmap(None, ctypes.c_long(4096), mmap.PROT_WRITE, mmap.MAP_SHARED, file.fileno(), ctypes.c_long(0))


def take_events():
    kept.extend([select.epoll(), os.eventfd(0), os.memfd_create("m"), os.pipe(), mmap.mmap(-1, 4096), call(283, 1, 0)])
    threading.Thread(target=signal.pause, daemon=True).start()


THINGS = {
    "nothing": lambda: None,
    "events": take_events,
    "read": lambda: os.open(path, os.O_RDONLY),
    "append": lambda: os.open(path, os.O_WRONLY | os.O_APPEND),
    "map": map_file,
    "chdir": lambda: os.chdir(path),
    "deleted": lambda: (os.open(path, os.O_RDWR | os.O_CREAT), os.unlink(path)),  # noqa: PTH108
    "lockf": lambda: fcntl.lockf(os.open(path, os.O_RDWR), fcntl.LOCK_EX),
    "flock": lambda: fcntl.flock(os.open(path, os.O_RDWR), fcntl.LOCK_EX),
    "listen": lambda: bind(socket.SOCK_STREAM).listen(),
    "tcp": lambda: (bind(socket.SOCK_STREAM).listen(), kept.append(socket.create_connection(kept[0].getsockname()))),
    "udp": lambda: bind(socket.SOCK_DGRAM),
    "unix": lambda: kept.append(socket.socketpair()),
    "pipe": os.pipe,
    "memory": lambda: kept.append(mmap.mmap(-1, 4096)),
    "memfd": lambda: os.posix_fallocate(os.memfd_create("m"), 0, 40 * 2**20),
    "eventfd": lambda: os.eventfd(0),
    "sysv-memory": attach_memory,
    "semaphore": take_semaphore,
    "inotify": LIBC.inotify_init,
    "io_uring": lambda: call(425, 4, ctypes.create_string_buffer(120)),
    "timer": lambda: call(222, 1, 0, ctypes.byref(ctypes.c_int())),
    "landlock": confine,
    "undumpable": lambda: LIBC.prctl(4, 0, 0, 0, 0),
    "namespace": lambda: call(272, 0x04000000),  # unshare(CLONE_NEWUTS)
}

THINGS[thing.removeprefix("shared-")]()
if thing.startswith("shared-"):
    go_on_as_child()
print(os.getpid(), flush=True)
while True:
    signal.pause()
