"""The first process of a session: chroot_session.py [--confined] [--closed] ROOT USER COMMAND [ARGUMENT…].

Run as a program in namespaces of its own (see chroot.py), so every mount ends with it. It makes ROOT the root directory, unmounts this
machine's, and runs COMMAND as USER, a name, a number or uid:gid of the chroot. No program of the chroot is started before that.

With ``--confined`` root has the rights of root in a container: it cannot mount, make devices or change the kernel. With
``--closed`` the command does not get the environment. It imports no other module of ours, and starts in a fraction of
the time that the programs mount(8) and ln(1) take for the same.
"""

import ctypes
import fcntl
import os
import struct
import sys

# linux/mount.h, linux/fcntl.h, linux/capability.h, linux/prctl.h, linux/sockios.h, seccomp.h and bits/signum-generic.h
_RDONLY, _NOSUID, _NODEV, _BIND, _REC = 0x1, 0x2, 0x4, 0x1000, 0x4000
_DETACH = 2
_AT_FDCWD, _AT_RECURSIVE = -100, 0x8000
_CAPABILITIES = {
    "CHOWN": 0, "DAC_OVERRIDE": 1, "FOWNER": 3, "FSETID": 4, "KILL": 5, "SETGID": 6, "SETUID": 7, "SETPCAP": 8,
    "NET_BIND_SERVICE": 10, "SYS_CHROOT": 18, "AUDIT_WRITE": 29, "SETFCAP": 31,
}  # fmt: skip
_CAPABILITY_VERSION = 0x20080522
_PR_CAPBSET_DROP = 24
_SIOCGIFFLAGS, _SIOCSIFFLAGS, _IFF_UP = 0x8913, 0x8914, 1
_SIGPIPE, _SIGXFSZ = 13, 25
_ALLOW, _REFUSE = 0x7FFF0000, 0x50001  # the latter with EPERM
_NO_NEW_PRIVILEGES = 3

_DEVICES = ("null", "zero", "full", "random", "urandom", "tty")
# No capability guards them: in a user namespace of its own root could mount this machine's control groups, and it has the kernel's
# keys of this machine's root.
_REFUSED_CALLS = (b"mount", b"fsopen", b"add_key", b"keyctl", b"request_key")

_libc = ctypes.CDLL(None, use_errno=True)


def _call(name: str, *arguments: object) -> int:
    """Call a function of the C library; raises OSError with its name if it fails."""
    result = int(getattr(_libc, name)(*(os.fsencode(word) if isinstance(word, str) else word for word in arguments)))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(
            number, os.strerror(number), " ".join([name, *(word for word in arguments if isinstance(word, str))])
        )
    return result


def _mount(source: str, target: str, kind: str | None = None, flags: int = 0, options: str | None = None) -> None:
    _call("mount", source, target, kind, ctypes.c_ulong(flags), options)


def _protect_mount(target: str) -> None:
    """Make the mount ``target`` and those below it read-only; a device there can still be written to."""
    attributes = struct.pack("4Q", _RDONLY, 0, 0, 0)
    _call("mount_setattr", _AT_FDCWD, target, _AT_RECURSIVE, attributes, ctypes.c_size_t(len(attributes)))


def _refuse_links(target: str) -> None:
    """Exit if the way to the mount point ``target`` has a link: an earlier command could have any place covered by it."""
    if os.path.realpath(target) != os.path.abspath(target):
        sys.exit(f"{os.path.abspath(target)}: a symbolic link: expected a directory")


def _mount_devices() -> None:
    """Mount a /dev in the working directory, the new root."""
    _mount("dev", "dev", "tmpfs", 0, "mode=755,size=1m")
    # Without privileges no device can be made: the host's are bound in.
    for name in _DEVICES:
        os.close(os.open(f"dev/{name}", os.O_CREAT | os.O_WRONLY))
        _mount(f"/dev/{name}", f"dev/{name}", None, _BIND)
    for name in ("pts", "shm"):
        os.mkdir(f"dev/{name}")
    _mount("devpts", "dev/pts", "devpts", 0, "newinstance,ptmxmode=666,mode=620,gid=5")
    _mount("shm", "dev/shm", "tmpfs", _NOSUID | _NODEV, "mode=1777")
    links = {"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"}
    for name, text in links.items():
        os.symlink(text, f"dev/{name}")


def _protect_devices() -> None:
    """Keep the modes of this machine's devices from changes, also through a descriptor that was opened outside."""
    for name in _DEVICES:
        _protect_mount(f"dev/{name}")
    null = os.open("dev/null", os.O_RDWR)
    for descriptor in range(3):
        if os.path.sameopenfile(descriptor, null):
            os.dup2(null, descriptor)


def _mount_directories(root: str) -> None:
    """Mount the mirrors that are a directory of this machine; chroot_apt.py has made the places."""
    with open(f"{root}/../directories", encoding="utf-8", errors="surrogateescape") as stream:
        directories = stream.read().splitlines()
    for directory in directories:
        _refuse_links(f".{directory}")
        _mount(directory, f".{directory}", None, _BIND | _REC)
        _protect_mount(f".{directory}")


def _start_loopback() -> None:
    """Bring loopback up: in a network namespace of its own it is down."""
    descriptor = _call("socket", 2, 2, 0)  # AF_INET, SOCK_DGRAM
    request = bytearray(struct.pack("16sh22x", b"lo", 0))
    fcntl.ioctl(descriptor, _SIOCGIFFLAGS, request)
    (flags,) = struct.unpack_from("h", request, 16)
    if not flags & _IFF_UP:
        struct.pack_into("h", request, 16, flags | _IFF_UP)
        fcntl.ioctl(descriptor, _SIOCSIFFLAGS, request)
    os.close(descriptor)


def _enter_root() -> None:
    """Make the working directory the root of the mount namespace, and unmount the old one."""
    # It is no chroot then: programs there can make namespaces too, and nothing leads out.
    _call("pivot_root", ".", ".")
    _call("umount2", ".", _DETACH)
    os.chdir("/")


def _drop_capabilities() -> None:
    """Take every capability from the programs that are started from now on, but those that installing packages needs."""
    with open("/proc/sys/kernel/cap_last_cap", encoding="ascii") as stream:
        last = int(stream.read())
    for number in set(range(last + 1)) - set(_CAPABILITIES.values()):
        _call("prctl", _PR_CAPBSET_DROP, number, 0, 0, 0)
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0), (ctypes.c_uint32 * 6)()
    _call("capget", header, sets)
    sets[2] = sets[5] = 0  # those that programs inherit
    _call("capset", header, sets)


def _filter_calls() -> None:
    """Let _REFUSED_CALLS fail from now on, by the library that apt needs too."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(_ALLOW))
    library.seccomp_attr_set(rules, _NO_NEW_PRIVILEGES, 0)
    for name in (b"x86", b"arm"):  # else programs of 32 bits are killed
        library.seccomp_arch_add(rules, library.seccomp_arch_resolve_name(name))
    numbers = map(library.seccomp_syscall_resolve_name, _REFUSED_CALLS)
    if any(library.seccomp_rule_add(rules, _REFUSE, number, 0) for number in numbers) or library.seccomp_load(rules):
        sys.exit("seccomp: this kernel cannot filter system calls")


def main(words: list[str]) -> None:
    """Make the session that the command line ``words`` describes, and become its first process."""
    options = set()
    while words[0].startswith("--"):
        options.add(words.pop(0))
    root, user, *command = words
    _mount(root, root, None, _BIND | _REC)  # only a mount can become the root
    os.chdir(root)
    for name in ("proc", "dev"):
        _refuse_links(name)
    _mount("proc", "proc", "proc", _RDONLY if "--confined" in options else 0)
    _mount_devices()
    _mount_directories(root)
    _start_loopback()
    if "--confined" in options:
        _protect_devices()
        _drop_capabilities()
        _filter_calls()
    _enter_root()
    for number in (_SIGPIPE, _SIGXFSZ):  # Python ignores them, and programs would inherit that
        _libc.signal(number, None)
    # A shell waits for the command instead of becoming it: the first process of a pid namespace ignores SIGTERM.
    waiting = ["sh", "-c", '"$@"; exit', "sh", "chroot", f"--userspec={user}", "/", *command]
    environment = {"PATH": os.environ["PATH"]} if "--closed" in options else os.environ
    os.execve("/bin/sh", waiting, environment)


if __name__ == "__main__":
    main(sys.argv[1:])
