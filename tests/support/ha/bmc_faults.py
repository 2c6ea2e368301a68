"""Proxies on the loopback that give a simulated BMC the faults of real ones."""

from __future__ import annotations

import contextlib
import http.client
import json
import select
import socket
import ssl
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread, Timer
from typing import Any

from support.ha.management_board import PASSWORD, SYSTEM, USER, SimulatedBoard

RESET = f"{SYSTEM}/Actions/ComputerSystem.Reset"
_RAKP_2, _UNAUTHORIZED_ROLE = b"\x06\x13", b"\x0a"  # IPMI 2.0: the type of that message, and a status in it
_LOGIN = "Basic " + b64encode(f"{USER}:{PASSWORD}".encode()).decode()


@dataclass(frozen=True)
class IpmiFault:
    """What happens to the datagrams of a BMC, and to its power; times are seconds."""

    lost: tuple[int, ...] = ()  # of its answers, counted from 0
    lost_after: tuple[str, int] = ("off", 0)  # so many answers, from that to the first such order on
    mute_after_off_s: float = 0
    off_answer_s: float = 0
    answer_s: float = 0
    off_s: float = 0
    deaf_s: float = 0
    refuses_role: bool = False  # the simulator itself gives each user the privilege that he asks for


@contextlib.contextmanager
def ipmi_proxy(board: SimulatedBoard, fault: IpmiFault) -> Iterator[int]:
    """Yield the port at which ``board`` has the ``fault``. The datagrams are encrypted: the board's orders tell which one is which."""
    board.deaf_s, board.switch_off = fault.deaf_s, lambda: time.sleep(fault.off_s)
    ended, timers = Event(), []

    def relay(front: socket.socket, stack: contextlib.ExitStack) -> None:
        clients: dict[socket.socket, Any] = {}
        count, off_at, (order, to_lose) = 0, 0.0, fault.lost_after
        while not ended.is_set():
            for source in select.select([front, *clients], [], [], 0.05)[0]:
                datagram, sender = source.recvfrom(4096)
                if source is front:
                    if sender not in clients.values():
                        clients[stack.enter_context(_bind_datagrams())] = sender
                    back = next(back for back, client in clients.items() if client == sender)
                    back.sendto(datagram, ("127.0.0.1", board.port))
                    continue
                if fault.refuses_role and datagram[4:6] == _RAKP_2:
                    datagram = datagram[:17] + _UNAUTHORIZED_ROLE + datagram[18:]
                delay, count = fault.answer_s, count + 1
                if not off_at and "off" in board.orders:
                    delay, off_at = delay + fault.off_answer_s, time.monotonic()
                if to_lose and order in board.orders:
                    to_lose -= 1
                elif count - 1 not in fault.lost and time.monotonic() >= off_at + fault.mute_after_off_s:
                    timers.append(Timer(delay, front.sendto, [datagram, clients[source]]))
                    timers[-1].start()

    with contextlib.ExitStack() as stack:
        front = stack.enter_context(_bind_datagrams())
        thread = Thread(target=relay, args=[front, stack])
        thread.start()
        try:
            yield front.getsockname()[1]
        finally:
            ended.set()
            for each in (thread, *timers):
                each.join()


def _bind_datagrams() -> socket.socket:
    endpoint = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    endpoint.bind(("127.0.0.1", 0))
    return endpoint


@dataclass(frozen=True)
class Request:
    """A request of Redfish; with a ``body`` it is a POST."""

    path: str
    body: bytes = b""
    login: str = _LOGIN

    @property
    def order(self) -> str:
        """Its ResetType, if it has one."""
        return json.loads(self.body)["ResetType"] if self.body else ""


@dataclass(frozen=True)
class Answer:
    """An answer of Redfish."""

    status: int
    body: str = ""
    location: str = ""


@dataclass
class RedfishProxy:
    """Stands before ``board`` on ``port``, and has had the ``requests``."""

    board: SimulatedBoard
    port: int = 0
    requests: list[Request] = field(default_factory=list)
    timers: list[Timer] = field(default_factory=list)
    off_at: float = 0  # when the board got ForceOff

    def ask(self, request: Request) -> Answer:
        """Return the board's own answer."""
        context = ssl.create_default_context(cafile=self.board.directory / "certificate")
        context.check_hostname = False
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.board.port, context=context)) as link:
            headers = {"Authorization": request.login, "Content-Type": "application/json"}
            link.request("POST" if request.body else "GET", request.path, request.body or None, headers)
            response = link.getresponse()
            answer = Answer(response.status, response.read().decode(), response.getheader("Location", ""))
        if request.order:
            self.ask(Request(SYSTEM))  # the emulator acts when it is asked
            self.off_at = time.monotonic() if request.order == "ForceOff" else self.off_at
        return replace(answer, location=answer.location.replace(f":{self.board.port}", f":{self.port}"))

    def count(self, order: str) -> int:
        """Return how many requests had this ResetType; with "", how many were questions."""
        return [request.order for request in self.requests].count(order)


RedfishFault = Callable[[RedfishProxy, Request], Answer | None]  # None: the connection is closed without an answer


@contextlib.contextmanager
def redfish_proxy(board: SimulatedBoard, fault: RedfishFault, *, tls: bool = True) -> Iterator[RedfishProxy]:
    """Yield a proxy whose answers are those of ``fault``. The machine is on at first, and the board has had no orders."""
    proxy = RedfishProxy(board)
    if not board.is_on:
        proxy.ask(Request(RESET, b'{"ResetType": "On"}'))
    (board.directory / "orders").unlink(missing_ok=True)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            proxy.requests.append(request := Request(self.path, body, self.headers.get("Authorization", "")))
            if answer := fault(proxy, request):
                self.send_response(answer.status)
                self.send_header("Content-Length", str(len(answer.body.encode())))
                if answer.location:
                    self.send_header("Location", answer.location)
                self.end_headers()
                self.wfile.write(answer.body.encode())

        def do_POST(self) -> None:
            self.do_GET()

        def log_message(self, *_: object) -> None:
            """Print nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(board.directory / "certificate", board.directory / "key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        proxy.port = server.server_port
        Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield proxy
        finally:
            server.shutdown()
            for timer in proxy.timers:
                timer.join()


def healthy(proxy: RedfishProxy, request: Request) -> Answer:
    """No fault."""
    return proxy.ask(request)


def slow(seconds: float) -> RedfishFault:
    """Each answer takes ``seconds``."""

    def answer(proxy: RedfishProxy, request: Request) -> Answer:
        time.sleep(seconds)
        return proxy.ask(request)

    return answer


def after_off(seconds: float, answer: Answer | None, order: str = "On") -> RedfishFault:
    """For ``seconds`` after ForceOff, this ``order``, or with "" each question, has no effect and gets that ``answer``."""
    return lambda proxy, request: (
        answer if request.order == order and time.monotonic() < proxy.off_at + seconds else proxy.ask(request)
    )


def late_off(seconds: float) -> RedfishFault:
    """The power goes ``seconds`` after the order; meanwhile the state is PoweringOff."""

    def answer(proxy: RedfishProxy, request: Request) -> Answer:
        if request.order == "ForceOff":
            proxy.timers.append(Timer(seconds, proxy.ask, [request]))
            proxy.timers[-1].start()
            return Answer(204)
        real = proxy.ask(request)
        return (
            replace(real, body=real.body.replace('"On"', '"PoweringOff"', 1))
            if proxy.timers and not proxy.off_at
            else real
        )

    return answer


def first(order: str, answer: Answer | None, *, obeyed: bool = False) -> RedfishFault:
    """The first such ``order``, or with "" the first question, gets that ``answer``."""

    def fault(proxy: RedfishProxy, request: Request) -> Answer | None:
        if request.order != order or proxy.count(order) > 1:
            return proxy.ask(request)
        if obeyed:
            proxy.ask(request)
        return answer

    return fault


def wants_slash(status: int, origin: str = "") -> RedfishFault:
    """An address without a slash at its end is redirected by ``status``, to ``origin``, which may have {port}."""
    return lambda proxy, request: (
        proxy.ask(replace(request, path=request.path.rstrip("/")))
        if request.path.endswith("/")
        else Answer(status, location=f"{origin.format(port=proxy.port)}{request.path}/")
    )


def renamed(ours: str, theirs: str) -> RedfishFault:
    """What the emulator calls ``ours`` in its addresses is called ``theirs``."""

    def answer(proxy: RedfishProxy, request: Request) -> Answer:
        if ours in request.path:
            return Answer(404)
        real = proxy.ask(replace(request, path=request.path.replace(theirs, ours)))
        return replace(real, body=real.body.replace(ours, theirs))

    return answer


def rewritten(path: str, write: Callable[[dict[str, Any]], str]) -> RedfishFault:
    """The resource ``path`` has the text that ``write`` makes of it."""

    def answer(proxy: RedfishProxy, request: Request) -> Answer:
        real = proxy.ask(request)
        return replace(real, body=write(json.loads(real.body))) if request.path == path else real

    return answer


def with_decoys(system: dict[str, Any]) -> str:
    """Return ``system`` in one line, with escaped slashes, amid other things that are off and have targets."""
    decoy = {"PowerState": "Off", "Actions": {"#ComputerSystem.Reset": {"target": "/no"}}, "List": [{}, [1, None], "}"]}
    texts = {"AssetTag": '","PowerState":"Off', "HostName": "c:\\", "Model": "", "Name": "{"}
    whole = (
        {"Oem": {"Vendor": decoy}}
        | texts
        | {key: system[key] for key in system.keys() - {"Oem", *texts}}
        | {"Last": decoy}
    )
    return json.dumps(whole, separators=(",", ":")).replace("/", "\\/")
