"""without_ipv6.py COMMAND...: run it as on an x86-64 kernel with ipv6.disable=1, in a mount namespace that the caller has made.

That kernel has no /proc/sys/net/ipv6, and refuses sockets of the family with EAFNOSUPPORT.
"""

import ctypes
import errno
import os
import socket
import struct
import sys

_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06  # linux/bpf_common.h
_ERRNO, _ALLOW = 0x0005_0000, 0x7FFF_0000  # linux/seccomp.h
_SOCKET, _SET_SECCOMP, _FILTER = 41, 22, 2
_RULES = (
    (_LOAD, 0, 0, 0),  # the system call
    (_JUMP_IF_EQUAL, 0, 3, _SOCKET),
    (_LOAD, 0, 0, 16),  # its first argument
    (_JUMP_IF_EQUAL, 0, 1, socket.AF_INET6),
    (_RETURN, 0, 0, _ERRNO | errno.EAFNOSUPPORT),
    (_RETURN, 0, 0, _ALLOW),
)

if __name__ == "__main__":
    libc = ctypes.CDLL(None, use_errno=True)
    rules = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in _RULES))
    program = struct.pack("HP", len(_RULES), ctypes.addressof(rules))
    if libc.mount(b"none", b"/proc/sys", b"tmpfs", 0, None) or libc.prctl(_SET_SECCOMP, _FILTER, program, 0, 0):
        sys.exit(os.strerror(ctypes.get_errno()))
    os.execvp(sys.argv[1], sys.argv[1:])
