"""The console of a machine that does not run: a test is the guest."""

from __future__ import annotations

import os
import pty
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

from openssi.core.qemu import Machine


@contextmanager
def guest_console(machine: Machine) -> Iterator[tuple[BinaryIO, BinaryIO]]:
    """Attach ``machine``, whose directory exists, to a console; yield the guest's input and output."""
    os.mkfifo(machine.console_input)
    with (
        os.fdopen(os.open(machine.console_input, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as keys,
        machine.log.open("ab", buffering=0) as screen,
        socket.socket(socket.AF_UNIX) as monitor,
    ):
        os.set_blocking(keys.fileno(), True)
        monitor.bind(str(machine.monitor_socket))
        monitor.listen()
        machine.attach()
        try:
            yield keys, screen
        finally:
            machine.detach()


@contextmanager
def shell_console(machine: Machine) -> Iterator[None]:
    """Attach ``machine`` to a real terminal with a shell, whose prompt is that of root."""
    terminal, inside = pty.openpty()
    with guest_console(machine) as (keys, screen):
        shell = subprocess.Popen(
            ["setsid", "--ctty", "sh"], stdin=inside, stdout=inside, stderr=inside, env={**os.environ, "PS1": "# "}
        )
        os.close(inside)

        def typed() -> None:
            while text := keys.read(4096):
                os.write(terminal, text)

        def printed() -> None:
            try:
                while text := os.read(terminal, 4096):
                    screen.write(text)
            except OSError:  # the shell has ended
                pass

        threads = [threading.Thread(target=target) for target in (typed, printed)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            shell.kill()
            shell.wait()
            machine.detach()
            for thread in threads:
                thread.join()
            os.close(terminal)
