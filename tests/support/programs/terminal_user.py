"""terminal_user.py PROMPT: a user at the real prompt and RDP client of a terminal, in front of a real xrdp; prints what he sees as JSON.

Runs as root in a chroot with a network of its own. A relay in the place of HAProxy notes each connection's cookie.
"""

import hashlib
import json
import os
import re
import select
import socket
import ssl
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

cookies: list[str] = []
connections: list[socket.socket] = []
XRDP_LOG = Path("/var/log/xrdp.log")


def wait(condition) -> None:
    while not condition():  # the test has the timeout
        time.sleep(0.05)


def relay(client: socket.socket) -> None:
    with suppress(OSError), client, socket.create_connection(("127.0.0.1", 3390)) as server:
        first = client.recv(4096)
        cookies.extend(name.decode() for name in re.findall(rb"mstshash=(.*)\r\n", first))
        server.sendall(first)
        while content := (source := select.select([client, server], [], [])[0][0]).recv(65536):
            (server if source is client else client).sendall(content)


def serve(listener: socket.socket) -> None:
    while True:
        connections.append(listener.accept()[0])
        threading.Thread(target=relay, args=connections[-1:], daemon=True).start()


def start_prompt(fingerprint: str) -> subprocess.Popen[str]:
    settings = f"quiet ssi.cvip=127.0.0.1 ssi.fingerprint={fingerprint} ssi.cluster=galaxy ssi.layout=de\n"
    Path("/tmp/cmdline").write_text(settings)
    prompt = subprocess.Popen(
        ["python3", "-I", sys.argv[1], "/tmp/cmdline"], stdout=subprocess.PIPE, text=True, user="nobody"
    )
    hear(prompt)
    return prompt


def hear(prompt: subprocess.Popen[str]) -> str:
    """Return the next thing that the prompt tells, other than that it connects."""
    return next(line[8:].strip() for line in prompt.stdout if re.match("prompt: (?!Connecting)", line))


def enter(name: str) -> None:
    subprocess.run(["xdotool", "type", "--", f"{name}\r"], check=True)


def count_dialogs() -> int:
    return XRDP_LOG.read_text().count("Loading keymap file")


def shows_dialog() -> bool:
    """Return True if the screen is no longer the prompt, and has xrdp's picture on it."""
    screen = subprocess.check_output(["xwd", "-root", "-silent"])[-(2**22) :]
    return screen.count(bytes.fromhex("46321d")) < 1000 and len(set(screen)) > 10


def cancel_dialog(prompt: subprocess.Popen[str]) -> str:
    """Press Escape until the client has ended: it does so only if keys reach xrdp's dialog."""
    while subprocess.run(["xdotool", "search", "--class", "xfreerdp"], stdout=subprocess.DEVNULL).returncode == 0:
        subprocess.run(["xdotool", "key", "Escape"], check=True)
        time.sleep(0.2)
    return hear(prompt)


def main() -> None:
    os.environ["DISPLAY"] = ":1"
    reading, writing = os.pipe()
    subprocess.Popen(["Xvfb", ":1", "-noreset", "-displayfd", str(writing)], pass_fds=[writing])
    os.read(reading, 10)
    subprocess.run(["sh", "/usr/share/xrdp/socksetup"], check=True)
    subprocess.Popen(["xrdp", "--nodaemon", "--port", "3390"], stdout=subprocess.DEVNULL)
    wait(lambda: XRDP_LOG.exists() and "listening to port" in XRDP_LOG.read_text())
    right = hashlib.sha256(ssl.PEM_cert_to_DER_cert(Path("/etc/xrdp/cert.pem").read_text())).digest().hex(":")
    seen: dict[str, object] = {}

    prompt = start_prompt(right)
    seen["layout"] = subprocess.check_output(["setxkbmap", "-query"], text=True).partition("layout:")[2].split()[0]
    enter("alice")
    seen["unreachable"] = hear(prompt)
    threading.Thread(target=serve, args=[socket.create_server(("127.0.0.1", 3389))], daemon=True).start()
    seen["odd"] = []
    for name in ("-x", "a /cert:ignore", "$(id)"):
        enter(name)
        seen["odd"].append(hear(prompt))
    enter("bob.smith")
    wait(shows_dialog)
    connections[-1].shutdown(socket.SHUT_RDWR)
    wait(lambda: count_dialogs() >= 2)
    seen["cancelled"] = cancel_dialog(prompt)
    seen["cookies"] = list(cookies)
    enter("$")
    seen["afterwards"] = hear(prompt)
    prompt.kill()
    prompt.wait()

    prompt = start_prompt(hashlib.sha256(b"another").digest().hex(":"))
    before = count_dialogs()
    enter("carol")
    seen["stranger"] = hear(prompt)
    seen["strangers_dialogs"] = count_dialogs() - before
    print(json.dumps(seen))


main()
