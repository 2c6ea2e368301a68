"""A machine's management board: OpenIPMI's simulator, in a chroot. What it is told to do is done by the test."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from threading import Event, Thread

from openssi.core import run
from openssi_build.upstream.chroot import Chroot
from support.tools import ROOT
from support.waiting import eventually

USER, PASSWORD = "admin", "secret"
_NETWORK = """name "board"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 {port}
    priv_limit admin
    allowed_auths_admin none md2 md5 straight
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "{directory}/switch_machine {directory} 0x20"
  user 2 true "{user}" "{password}" admin 10 none md2 md5 straight
"""
_CONTROLLER = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
mc_enable 0x20
"""


@dataclass
class SimulatedBoard:
    """A board on UDP ``port`` of the loopback, whose files are in ``directory``; ``switch_off`` ends its machine."""

    port: int
    directory: Path
    switch_off: Callable[[], None] = lambda: None

    @property
    def orders(self) -> list[str]:
        """Each 'off' and 'on' so far."""
        path = self.directory / "orders"
        return [("off", "on")[int(line)] for line in path.read_text().split()] if path.exists() else []

    def set_power(self, on: bool) -> None:
        """Let the board say that its machine is on, or off."""
        (self.directory / "power").write_text(str(int(on)))

    def obey(self, ended: Event) -> None:
        """Carry out orders until ``ended``."""
        done = 0
        while not ended.wait(0.05):
            for order in self.orders[done:]:
                if order == "off":
                    self.switch_off()
                self.set_power(order == "on")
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
    try:
        eventually(
            lambda: debian.status([*ask, "chassis", "power", "status"], network=True)[0] == 0, "the board", log=log
        )
        yield board
    finally:
        ended.set()
        servant.join()
        run.stop_program(process)
