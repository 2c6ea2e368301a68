"""A machine's management board: OpenIPMI's simulator in a chroot, or sushy-tools' emulator of Redfish.

What it is told to do is done by the test.
"""

from __future__ import annotations

import contextlib
import json
import socket
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Event, Thread

import bcrypt

from openssi.core import files, run
from openssi_build.upstream.chroot import Chroot
from support.servers import listening
from support.tools import ROOT
from support.waiting import eventually

USER, PASSWORD = "admin", "secret"
SYSTEM = "/redfish/v1/Systems/da69abcc-dae0-4913-9a7b-d344043097c0"
_NETWORK = """name "board"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 {port}
    priv_limit operator
    allowed_auths_operator none md2 md5 straight
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "{directory}/switch_machine {directory} 0x20"
  user 2 true "{user}" "{password}" operator 10 none md2 md5 straight
"""
_CONTROLLER = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
mc_enable 0x20
"""


@dataclass
class SimulatedBoard:
    """A board on ``port`` of the loopback, whose files are in ``directory``; ``switch_off`` ends its machine.

    One of IPMI ignores an "on" for ``deaf_s`` seconds after an "off".
    """

    port: int
    directory: Path
    switch_off: Callable[[], None] = lambda: None
    deaf_s: float = 0

    @property
    def orders(self) -> list[str]:
        """Each 'off' and 'on' so far."""
        path = self.directory / "orders"
        return [("off", "on")[int(line)] for line in path.read_text().split()] if path.exists() else []

    @property
    def is_on(self) -> bool:
        """Whether the board says that its machine is on."""
        return (self.directory / "power").read_text() == "1"

    def set_power(self, on: bool) -> None:
        """Let the board say that its machine is on, or off."""
        files.write_file(self.directory / "power", str(int(on)), durable=False)

    def obey(self, ended: Event) -> None:
        """Carry out orders until ``ended``."""
        done, hears_at = 0, 0.0
        while not ended.wait(0.05):
            for order in self.orders[done:]:
                if order == "off":
                    self.switch_off()
                    self.set_power(False)
                    hears_at = time.monotonic() + self.deaf_s
                elif time.monotonic() >= hears_at:
                    self.set_power(True)
                done += 1


@contextlib.contextmanager
def started_board(debian: Chroot, name: str) -> Iterator[SimulatedBoard]:
    """Run the board ``name`` of a machine that is on until the block ends."""
    inside = f"/boards/{name}"
    program = debian.copy_in(ROOT / "tests/support/programs/switch_machine", f"{inside}/switch_machine")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listener:
        listener.bind(("127.0.0.1", 0))
        port = listener.getsockname()[1]
    board = SimulatedBoard(port, program.parent)
    board.set_power(True)
    texts = {"directory": inside, "port": port, "user": USER, "password": PASSWORD}
    (board.directory / "lan.conf").write_text(_NETWORK.format(**texts))
    (board.directory / "sim.emu").write_text(_CONTROLLER)
    words = ["-n", "-c", f"{inside}/lan.conf", "-f", f"{inside}/sim.emu", "-s", f"{inside}/state"]
    log = board.directory / "log"
    process = run.start_program(debian.command(["ipmi_sim", *words], network=True), log_to=log)
    ended = Event()
    servant = Thread(target=board.obey, args=[ended])
    servant.start()
    ask = ["ipmitool", "-C", "3", "-I", "lanplus", "-H", "127.0.0.1", "-p", str(port), "-U", USER, "-P", PASSWORD]
    ask += ["-L", "OPERATOR"]
    try:
        eventually(
            lambda: debian.status([*ask, "chassis", "power", "status"], network=True)[0] == 0, "the board", log=log
        )
        yield board
    finally:
        ended.set()
        servant.join()
        run.stop_program(process)


@contextlib.contextmanager
def started_redfish_board(
    debian: Chroot, name: str, password: str = PASSWORD, *, prompt: bool = False
) -> Iterator[SimulatedBoard]:
    """Run the board ``name`` of a machine that is on until the block ends; it has SYSTEM, by HTTPS with a certificate of its own.

    The power changes after 1 to 11 s, by chance; if ``prompt``, at once.
    """
    inside = f"/boards/{name}"
    board = SimulatedBoard(0, debian.path / inside.lstrip("/"))
    board.directory.mkdir(parents=True)
    board.set_power(True)
    make = f"cd {inside} && openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=board -keyout key -out certificate"
    assert debian.status(["sh", "-c", make])[0] == 0

    class Notified(BaseHTTPRequestHandler):
        """The emulator waits for this before it reports a new state."""

        def do_PUT(self) -> None:
            system = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if not system["pending_power"]:
                on = system["power_state"] == "On"
                if not on:
                    board.switch_off()
                board.set_power(on)
                with (board.directory / "orders").open("a") as orders:
                    print(int(on), file=orders)
            self.send_response(204)
            self.end_headers()

    def command(port: int) -> list[str | Path]:
        program = Path(sys.executable).parent / "sushy-emulator"
        return [program, "--config", settings, "--fake", "--interface", "127.0.0.1", "--port", str(port)]

    users, settings = board.directory / "users", board.directory / "settings"
    users.write_text(f"{USER}:{bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)).decode()}\n")
    system = {"uuid": Path(SYSTEM).name, "name": name, "power_state": "On", "nics": [], "external_notifier": True}
    with HTTPServer(("127.0.0.1", 0), Notified) as server:
        values = {
            "SUSHY_EMULATOR_AUTH_FILE": str(users),
            "SUSHY_EMULATOR_STATE_DIR": str(board.directory),
            "SUSHY_EMULATOR_SSL_CERT": str(board.directory / "certificate"),
            "SUSHY_EMULATOR_SSL_KEY": str(board.directory / "key"),
            "SUSHY_EMULATOR_FAKE_SYSTEMS": [system],
            "EXTERNAL_NOTIFICATION_URL": f"http://127.0.0.1:{server.server_port}",
        }
        no_delay = "import random\nrandom.randint = lambda *_: 0\n" if prompt else ""  # it has no setting for that
        settings.write_text(no_delay + "".join(f"{key} = {value!r}\n" for key, value in values.items()))
        Thread(target=server.serve_forever).start()
        try:
            with listening(command, "Running on https", board.directory / "log") as board.port:
                yield board
        finally:
            server.shutdown()
