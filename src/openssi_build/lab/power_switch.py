"""The power switch of trial machines: an HTTP server on this host, which a machine asks by the program in PROGRAM."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from types import TracebackType
from typing import Self

from openssi.core import files
from openssi.core.qemu import Machine
from openssi_build.lab.machines import HOST

PROGRAM = "sbin/switch-power"  # on the machines' root; failover-power(5) names it as a command


class PowerSwitch:
    """Switches the ``machines`` off for who asks on a port of the loopback, until the block ends. A new start switches one on."""

    def __init__(self, machines: Mapping[int, Machine]) -> None:
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                order, number = self.path.strip("/").split("/")
                machine = machines[int(number)]
                if order == "off":
                    machine.kill()
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b"on\n" if machine.running else b"off\n")

            def log_message(self, *_: object) -> None:
                """Print nothing."""

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._thread = Thread(target=self._server.serve_forever)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    @property
    def script(self) -> str:
        """The text of the program, for a machine with busybox."""
        return f'#!/bin/sh\nexec busybox wget -q -O - "http://{HOST}:{self._server.server_port}/$1/$2"\n'

    def install(self, root: Path, numbers: Iterable[int]) -> str:
        """Write the program into the tree ``root``, and return the lines that name it as the board of the nodes ``numbers``."""
        (root / PROGRAM).parent.mkdir(exist_ok=True)
        files.write_file(root / PROGRAM, self.script)
        return "".join(f"{number} command /{PROGRAM}\n" for number in numbers)
