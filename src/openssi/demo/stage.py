"""What the acts of the demo use: the terminal, a directory on the shared root, and commands that are shown as they run."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import termios
import textwrap
import time
import tty
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from openssi.core import run
from openssi.core.errors import Error
from openssi.demo.programs import RUNNING

_PROGRAMS = "usr/lib/openssi/demo"
_Result = TypeVar("_Result")


@dataclass
class Stage:
    """The demo on node ``own``, with the ``others`` that are UP; its files lie in ``directory``."""

    root: Path
    own: int
    others: list[int]
    directory: Path
    is_attended: bool
    _started: list[run.Process] = field(default_factory=list)

    def say(self, text: str, style: str = "") -> None:
        """Print ``text``, at a terminal in the SGR ``style``, over what a counter has left in the line."""
        text = "".join(char if char.isprintable() else " " for char in text)
        if sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb":
            style = "" if os.environ.get("NO_COLOR") else style
            text = f"\r\x1b[K\x1b[{style}m{text}\x1b[m"
        sys.stdout.write(f"{text}\n")
        sys.stdout.flush()

    def explain(self, text: str) -> None:
        """Print a paragraph."""
        for line in textwrap.wrap(text, min(100, shutil.get_terminal_size().columns - 1)):
            self.say(line)

    def read_key(self, prompt: str) -> str:
        """Return the next key; q at the end of the input."""
        before = termios.tcgetattr(0)
        try:
            tty.setcbreak(0)  # drops what was typed so far
            self.say(prompt, "2")
            return os.read(0, 8).decode(errors="replace")[:1].replace("\x04", "") or "q"
        finally:
            termios.tcsetattr(0, termios.TCSANOW, before)

    @property
    def _environment(self) -> dict[str, str]:
        variables = {name: value for name, value in os.environ.items() if name != "OPENSSI_LOADLEVEL"}
        path = f"{self.root / _PROGRAMS}:{os.environ.get('PATH', run.PATH)}"
        return {**variables, "PATH": path, "OPENSSI_NO_X11": "1"}

    def ask(self, line: str) -> tuple[int, list[str]]:
        """Return the exit status and the output of the shell ``line``, without showing either."""
        words = ["sh", "-c", f"exec 2>&1; {line}"]
        status, output, _ = run.run_status(words, cwd=self.directory, env=self._environment, timeout=run.PATIENCE_S)
        return status, output.decode(errors="replace").splitlines()

    def type(self, line: str) -> list[str]:
        """Show the shell ``line``, run it, show its output and return that; Error if it fails."""
        self.say(f"$ {line}", "1")
        status, lines = self.ask(line)
        for text in lines:
            self.say(text)
        if status:
            raise Error(f"{line}: exit status {status}")
        return lines

    def start(self, line: str, *, is_heard: bool = False) -> run.Process:
        """Show the command ``line`` and start it in the background; if it ``is_heard``, it writes to our output."""
        self.say(f"$ {line} &", "1")
        process = run.start_program(
            [*run.ENDING, "sh", "-c", f"exec {line}"], cwd=self.directory, env=self._environment, stdout=1 if is_heard else None,
            in_our_session=True,
        )  # fmt: skip
        self._started.append(process)
        return process

    def wait_for(
        self, condition: Callable[[], _Result | None], event: str, patience: float = run.PATIENCE_S
    ) -> _Result:
        """Return the first result of ``condition`` that is true; Error if there is none in ``patience`` seconds."""
        end = time.monotonic() + patience
        while not (result := condition()):
            if time.monotonic() > end:
                raise Error(f"{event}: not within {patience:.0f} s")
            time.sleep(1)
        return result

    @contextmanager
    def scene(self) -> Iterator[None]:
        """End all that the block has started."""
        (self.directory / RUNNING).touch()
        try:
            yield
        finally:
            (self.directory / RUNNING).unlink()
            while self._started:
                process = self._started.pop()
                if not run.has_ended(process, within=30):
                    run.stop_program(process)


@contextmanager
def open_stage(root: Path, own: int, others: list[int], *, is_attended: bool) -> Iterator[Stage]:
    """Yield a stage whose directory is in the user's home, which all nodes share, and remove that afterwards."""
    try:
        directory = Path(tempfile.mkdtemp(prefix="ssi-demo.", dir=Path.home()))
    except OSError as problem:
        raise Error(
            f"{Path.home()}: {problem.strerror}", hint="the demo needs a home directory that you can write"
        ) from None
    try:
        yield Stage(root, own, others, directory, is_attended)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
