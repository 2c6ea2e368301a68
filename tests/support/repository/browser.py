"""A headless chromium, driven by its DevTools protocol over a pipe: JSON messages that end with a NUL byte."""

from __future__ import annotations

import base64
import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# Without the flags after --disable-quic it asks servers of its makers for updates and more.
_FLAGS = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync",
)  # fmt: skip


class Browser:
    """One tab; it writes requests to a descriptor and reads replies from another. ``events`` are those received so far: (method, parameters)."""

    def __init__(self, requests: int, replies: int) -> None:
        self.events: list[tuple[str, dict[str, Any]]] = []
        self._requests, self._replies = requests, replies
        self._received = b""
        self._session: dict[str, str] = {}
        self._number = 0
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        self._session = {"sessionId": session}
        for domain in ("Page", "Network", "Log", "Runtime"):
            self.call(f"{domain}.enable")

    def _receive(self) -> dict[str, Any]:
        while b"\0" not in self._received:
            more = os.read(self._replies, 1 << 20)
            assert more, "chromium has ended: see chromium.log"
            self._received += more
        message, _, self._received = self._received.partition(b"\0")
        reply: dict[str, Any] = json.loads(message)
        if "method" in reply:
            self.events.append((reply["method"], reply["params"]))
        return reply

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        """Call a method of the protocol and return its result."""
        self._number += 1
        message = {"id": self._number, "method": method, "params": parameters, **self._session}
        os.write(self._requests, json.dumps(message).encode() + b"\0")
        while (reply := self._receive()).get("id") != self._number:
            pass
        assert "error" not in reply, (method, reply["error"])
        result: dict[str, Any] = reply["result"]
        return result

    def open(self, uri: str, *, width: int, scheme: str) -> None:
        """Load ``uri`` in a window of ``width`` pixels, with the colour ``scheme`` that the user prefers: light or dark."""
        self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=width < 500
        )
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Page.navigate", url=uri)
        while self._receive().get("method") != "Page.loadEventFired":
            pass

    def evaluate(self, script: str) -> Any:
        """Return the value of a JavaScript expression in the page."""
        reply = self.call("Runtime.evaluate", expression=script, returnByValue=True)
        assert "exceptionDetails" not in reply, reply
        return reply["result"].get("value")

    def save_picture(self, path: Path) -> None:
        """Write a picture of the whole page, a PNG, for who looks at a failed test."""
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot", captureBeyondViewport=True)["data"]))

    def list_complaints(self) -> list[str]:
        """Return the messages on the console so far, and the requests that failed."""
        complaints = []
        for method, parameters in self.events:
            response = parameters.get("response", {})
            if method in (
                "Log.entryAdded",
                "Runtime.consoleAPICalled",
                "Runtime.exceptionThrown",
                "Network.loadingFailed",
            ):
                complaints.append(f"{method}: {parameters}")
            elif method == "Network.responseReceived" and response["status"] >= 400:
                complaints.append(f"{response['url']}: {response['status']}")
        return complaints


@contextlib.contextmanager
def start_browser(directory: Path) -> Iterator[Browser]:
    """Run chromium during the block; its profile and its log are in ``directory``."""
    requests, replies = os.pipe(), os.pipe()
    sandbox = ["--no-sandbox"] if os.geteuid() == 0 else []  # as root it does not start with one
    argv = ["chromium", *_FLAGS, *sandbox, f"--user-data-dir={directory / 'profile'}", "--remote-debugging-pipe"]
    descriptors = [
        (os.POSIX_SPAWN_OPEN, 1, directory / "chromium.log", os.O_WRONLY | os.O_CREAT, 0o644),
        (os.POSIX_SPAWN_DUP2, 1, 2),
        (os.POSIX_SPAWN_DUP2, requests[0], 3),  # from there it reads requests
        (os.POSIX_SPAWN_DUP2, replies[1], 4),
    ]
    process = os.posix_spawnp(argv[0], argv, os.environ, file_actions=descriptors)
    os.close(requests[0])
    os.close(replies[1])
    try:
        yield Browser(requests[1], replies[0])
    finally:
        os.close(requests[1])  # at its end chromium ends, too, with all its processes
        os.waitpid(process, 0)
        os.close(replies[0])
