#!/usr/bin/python3
"""pid_nodes.py SCRIPT: run SCRIPT on node 1 of three, which are PID namespaces of one chroot, each with its /run/ssi and its range.

Called as ssh, it takes the place of that for the real onnode: the command goes to a small sshd on a socket in /run/nodes, which
runs it as the caller. Each call adds the address to /run/nodes/calls.
"""

import json
import os
import socket
import struct
import subprocess
import sys
from pathlib import Path

NODES = Path("/run/nodes")


def call(address: str, line: str) -> int:
    with (NODES / "calls").open("a") as calls:
        print(address, file=calls)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        if connection.connect_ex(str(NODES / address)):
            print(f"ssh: connect to host {address} port 22: No route to host", file=sys.stderr)
            return 255
        socket.send_fds(connection, [json.dumps([line, os.environ.get("OPENSSI_ENVIRONMENT", "")]).encode()], [0, 1, 2])
        return int(connection.recv(16) or 255)


def run_session(connection: socket.socket) -> None:
    Path("/proc/self/comm").write_text("sshd-session")
    _, uid, gid = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    message, (stdin, stdout, stderr), _, _ = socket.recv_fds(connection, 2**17, 3)
    line, environment = json.loads(message)
    os.setgid(gid)
    os.setuid(uid)
    variables = {"PATH": "/usr/bin", "OPENSSI_ENVIRONMENT": environment}
    argv = ["sh", "-c", line]
    status = subprocess.call(argv, stdin=stdin, stdout=stdout, stderr=stderr, env=variables, start_new_session=True)
    connection.send(b"%d" % (status if status >= 0 else 255))


def boot(number: str) -> None:
    subprocess.run(["busybox", "mount", "-t", "tmpfs", "-o", "mode=755", "ssi", "/run/ssi"], check=True)
    Path("/run/ssi/nodenum").write_text(f"{number}\n")
    subprocess.run(["sh", "/usr/lib/openssi/enter-pid-range", "", number], check=True)
    if os.fork():
        while True:
            os.wait()
    Path("/proc/self/comm").write_text("sshd")
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    listener.bind(str(NODES / f"10.0.0.{number}"))
    (NODES / f"10.0.0.{number}").chmod(0o666)
    listener.listen()
    print(flush=True)
    while True:
        with listener.accept()[0] as connection:
            if not os.fork():
                run_session(connection)
                os._exit(0)


def main() -> int:
    if sys.argv[0].endswith("ssh"):
        return call(*sys.argv[-2:])
    if sys.argv[1] == "--boot":
        boot(sys.argv[2])
    for directory in (NODES, Path("/run/ssi")):
        directory.mkdir(exist_ok=True)
    subprocess.run(["busybox", "mount", "-t", "tmpfs", "nodes", NODES], check=True)
    (NODES / "calls").touch()
    (NODES / "calls").chmod(0o666)
    # In a file, so that its words are in no command line.
    (NODES / "script").write_text(sys.argv[1])
    words = ["unshare", "--pid", "--fork", "--mount-proc", sys.executable, __file__, "--boot"]
    for node in [subprocess.Popen([*words, number], stdout=subprocess.PIPE) for number in "123"]:
        assert node.stdout and node.stdout.readline()
    return call("10.0.0.1", f"exec sh {NODES}/script")


sys.exit(main())
