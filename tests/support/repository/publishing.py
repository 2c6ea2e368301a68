"""Real servers and clients for the publishing tests, on loopback: sshd, an S3-compatible server, a web server, a proxy that cuts, apt clients."""

from __future__ import annotations

import contextlib
import http.server
import json
import os
import pwd
import shlex
import socket
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import formatdate
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

from openssi.core import run
from openssi_build import settings
from openssi_build.publish.targets.base import Target
from openssi_build.publish.targets.registry import open_target
from openssi_build.repository.formats import release
from openssi_build.repository.writer import RepositoryWriter
from openssi_build.upstream.chroot import Chroot
from support.repository.gpg_signer import EphemeralSigner
from support.repository.repositories import SmallRepository
from support.servers import listening
from support.waiting import eventually


class SignedRepository(SmallRepository):
    """A repository that grows, signed by a key of its own at the present time."""

    def __init__(self, base: Path, signer: release.ReleaseSigner | None = None) -> None:
        super().__init__(base, signer or EphemeralSigner(base / "gpg"))
        self.settings = settings.RepositorySettings(packages=("*",))
        self.date = int(time.time()) - 600  # each publish adds a second, and apt 3 refuses a signature of the future
        self.keyring = base / "keyring.gpg"
        self.keyring.write_bytes(self.signer.public_keys())

    def add(self, name: str, version: str, body: bytes = b"x") -> None:
        """Publish one more package here."""
        new = [self.deb(name, version, body=body)]
        RepositoryWriter(self.repo, self.settings, self.base / "cache", self.signer).publish(new)

    def add_images(self, version: str) -> None:
        """Publish boot images of ``version`` here."""
        RepositoryWriter(self.repo, self.settings, self.base / "cache", self.signer).publish([], [self.images(version)])


@dataclass
class End:
    """A target, and how clients reach it."""

    table: settings.PublishSettings
    uri: str

    def open(self) -> Target:
        """Return the target, not yet connected."""
        return open_target(self.table, Path("/nonexistent"))

    def directory(self) -> Path | None:
        """Return the directory on this machine that holds the target's files; None for object storage."""
        if self.table.to.startswith("/"):
            return Path(self.table.to)
        return Path("/" + self.table.to.split("/", 3)[3]) if self.table.to.startswith("ssh://") else None

    def bucket(self) -> tuple[Any, str, str]:
        """Return a client of the object storage, the bucket and the prefix."""
        bucket, _, prefix = self.table.to.removeprefix("s3://").partition("/")
        return object_client(self.table.endpoint or ""), bucket, prefix


_WAIT_S = 600  # for another publisher: as long as a test waits for anything


class _SilentHandler(http.server.SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextlib.contextmanager
def web_server(directory: Path) -> Iterator[str]:
    """Serve ``directory``; yield its URI."""
    directory.mkdir(parents=True, exist_ok=True)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), partial(_SilentHandler, directory=str(directory)))
    thread = threading.Thread(target=server.serve_forever, daemon=True)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


@contextlib.contextmanager
def ssh_server(directory: Path) -> Iterator[settings.PublishSettings]:
    """Run a real sshd with keys of its own; yield a target at ``directory``/site on it."""
    directory.mkdir(parents=True, exist_ok=True)
    for name in ("host", "user"):
        run.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name])
    (directory / "authorized").write_bytes((directory / "user.pub").read_bytes())
    config = (
        f"ListenAddress 127.0.0.1\nHostKey {directory}/host\nAuthorizedKeysFile {directory}/authorized\n"
        "StrictModes no\nUsePAM no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nPidFile none\n"
        "SetEnv SHLVL=1\n"  # with it bash does not read ~/.bashrc, which is the developer's and may take half a second
    )
    (directory / "config").write_text(config)
    argv = ["/usr/sbin/sshd", "-D", "-e", "-f", str(directory / "config"), "-p"]
    if os.geteuid() == 0:
        # Root's sshd wants a directory below /run; it gets one that nobody else sees.
        script = f'mount -t tmpfs none /run && mkdir -m 0755 /run/sshd && exec {shlex.join(argv)} "$1"'
        argv = ["unshare", "--mount", "sh", "-c", script, "sh"]
    with listening(lambda port: [*argv, str(port)], r"^Server listening on ", directory / "log") as port:
        host_key = (directory / "host.pub").read_text().split()
        (directory / "known").write_text(f"[127.0.0.1]:{port} {host_key[0]} {host_key[1]}\n")
        user = pwd.getpwuid(os.geteuid()).pw_name
        to = f"ssh://{user}@127.0.0.1:{port}{directory}/site"
        yield settings.PublishSettings(
            "ssh", to, identity=directory / "user", known_hosts=directory / "known", wait_s=_WAIT_S
        )


def object_client(endpoint: str) -> Any:
    """Return a client of Amazon's own library for the S3-compatible server at ``endpoint``."""
    import boto3

    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    return boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", **keys)


@contextlib.contextmanager
def object_server() -> Iterator[settings.PublishSettings]:
    """Run an S3-compatible server; yield a target in a bucket of it. It takes any credentials."""
    from moto.server import ThreadedMotoServer

    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    try:
        host, port = server.get_host_and_port()
        endpoint = f"http://{host}:{port}"
        client = object_client(endpoint)
        bucket = f"bucket-{port}-{time.monotonic_ns()}"  # servers of one process share what they hold
        client.create_bucket(Bucket=bucket)
        allowed = {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": f"arn:aws:s3:::{bucket}/*",
        }
        client.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [allowed]}))
        client.close()
        yield settings.PublishSettings(
            "s3", f"s3://{bucket}/deep/site", endpoint=endpoint, region="us-east-1", wait_s=_WAIT_S
        )
    finally:
        server.stop()


class _GoogleHandler(_SilentHandler):
    """The part of Google Cloud Storage's XML API that publishing needs, as its reference describes it.

    https://cloud.google.com/storage/docs/xml-api/overview
    """

    server: _GoogleServer

    def do_PUT(self) -> None:
        content = self.rfile.read(int(self.headers["Content-Length"]))
        with self.server.guard:
            condition = self.headers["x-goog-if-generation-match"]
            stored = self.server.objects.get(self.path)
            if condition is not None and int(condition) != (stored.generation if stored else 0):
                return self._answer(412)
            self.server.generation += 1
            headers = {name: self.headers[name] for name in ("Cache-Control", "Content-Type") if self.headers[name]}
            stored = _GoogleObject(content, self.server.generation, int(time.time()), headers)
            self.server.objects[self.path] = stored
        return self._answer(200, headers=stored.all_headers())

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path.count("/") == 1:
            return self._answer(200, self._listing(url.path, parse_qs(url.query)["prefix"][0]))
        stored = self.server.objects.get(self.path)
        return self._answer(200, stored.content, stored.all_headers()) if stored else self._answer(404)

    do_HEAD = do_GET  # noqa: N815

    def do_DELETE(self) -> None:
        self._answer(204 if self.server.objects.pop(self.path, None) else 404)

    def _listing(self, bucket: str, prefix: str) -> bytes:
        names = {unquote(path.removeprefix(f"{bucket}/")): stored for path, stored in self.server.objects.items()}
        rows = "".join(
            f"<Contents><Key>{escape(name)}</Key><Size>{len(stored.content)}</Size><ETag>{stored.generation}</ETag>"
            f"<LastModified>{datetime.fromtimestamp(stored.date, UTC):%Y-%m-%dT%H:%M:%SZ}</LastModified></Contents>"
            for name, stored in names.items()
            if name.startswith(prefix)
        )
        return f"<ListBucketResult>{rows}</ListBucketResult>".encode()

    def _answer(self, status: int, content: bytes = b"", headers: Mapping[str, str] = MappingProxyType({})) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content)


@dataclass
class _GoogleObject:
    content: bytes
    generation: int
    date: int
    headers: dict[str, str]

    def all_headers(self) -> dict[str, str]:
        date = formatdate(self.date, usegmt=True)
        own = {"ETag": f'"{self.generation}"', "x-goog-generation": str(self.generation), "Last-Modified": date}
        return self.headers | own


class _GoogleServer(http.server.ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _GoogleHandler)
        self.guard = threading.Lock()
        self.generation = 0
        self.objects: dict[str, _GoogleObject] = {}


@contextlib.contextmanager
def google_server() -> Iterator[settings.PublishSettings]:
    """Run a stand-in for Google Cloud Storage; yield a target in a bucket of it. It takes any token."""
    server = _GoogleServer()
    thread = threading.Thread(target=server.serve_forever, daemon=True)
    thread.start()
    try:
        endpoint = f"http://127.0.0.1:{server.server_port}"
        yield settings.PublishSettings("gs", "gs://bucket/deep/site", endpoint=endpoint, wait_s=_WAIT_S)
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


class Proxy:
    """Passes TCP connections on to ``port`` until it has passed ``budget`` bytes towards it; then it cuts them all."""

    def __init__(self, port: int, budget: int) -> None:
        self._to = port
        self.budget = budget
        self._sockets: list[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = int(self._listener.getsockname()[1])
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Proxy:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.close()
        self._cut()

    def _accept(self) -> None:
        while True:
            try:
                inner = self._listener.accept()[0]
            except OSError:
                return
            if self.budget <= 0:
                inner.close()
                continue
            outer = socket.create_connection(("127.0.0.1", self._to))
            self._sockets += [inner, outer]
            threading.Thread(target=self._pass, args=(inner, outer, True), daemon=True).start()
            threading.Thread(target=self._pass, args=(outer, inner, False), daemon=True).start()

    def _pass(self, source: socket.socket, sink: socket.socket, counted: bool) -> None:
        with contextlib.suppress(OSError):
            while block := source.recv(16384):
                if counted:
                    self.budget -= len(block)
                    if self.budget <= 0:
                        self._cut()
                        return
                sink.sendall(block)
            sink.shutdown(socket.SHUT_WR)

    def _cut(self) -> None:
        for connection in self._sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
            connection.close()


_LOOP = """
cd /tmp
while ! test -e /stop; do
    apt-get -qq update -o APT::Update::Error-Mode=any 2>&1 || echo "status $?"
    apt-get -qq download probe 2>&1 || echo "status $?"
    dpkg-deb -f "$(ls -t probe_*.deb | head -n 1)" Version >/seen.new && mv /seen.new /seen
    rm -f probe_*.deb
    echo >>/count
done
"""


class Client:
    """An apt in a chroot that updates and downloads in a loop until its block ends."""

    def __init__(self, chroot: Chroot, uri: str, keyring: Path, suites: str = "trixie") -> None:
        self.chroot = chroot
        components = "" if suites == "./" else "Components: main\n"
        chroot.copy_in(keyring, "/usr/share/keyrings/site.gpg")
        chroot.path.joinpath("usr/share/keyrings/site.gpg").chmod(0o644)
        for sources in (*chroot.path.glob("etc/apt/sources.list.d/*"), chroot.path / "etc/apt/sources.list"):
            sources.unlink(missing_ok=True)
        (chroot.path / "etc/apt/sources.list.d/site.sources").write_text(
            f"Types: deb\nURIs: {uri}\nSuites: {suites}\n{components}Signed-By: /usr/share/keyrings/site.gpg\n"
        )
        options = 'Acquire::http::Proxy::127.0.0.1 "DIRECT";\nAcquire::Retries "0";\nAPT::Sandbox::User "root";\n'
        (chroot.path / "etc/apt/apt.conf.d/99site").write_text(options)
        self._thread = ThreadPoolExecutor(1)
        self._loop: Future[bytes] | None = None
        self.said = b""

    def __enter__(self) -> Client:
        self._loop = self._thread.submit(self.chroot.output, ["sh", "-c", _LOOP], network=True)
        return self

    def __exit__(self, *_: object) -> None:
        (self.chroot.path / "stop").touch()
        assert self._loop
        self.said = self._loop.result()
        self._thread.shutdown()

    @property
    def rounds(self) -> int:
        """The number of rounds so far."""
        with contextlib.suppress(FileNotFoundError):
            return len((self.chroot.path / "count").read_bytes())
        return 0

    def seen(self) -> str:
        """The version it has downloaded last."""
        return (self.chroot.path / "seen").read_text().strip()

    def go_round(self, times: int) -> None:
        """Wait until it has done ``times`` more rounds."""
        goal, loop = self.rounds + times, self._loop
        assert loop
        # An error of the loop comes when the block ends.
        eventually(lambda: self.rounds >= goal or loop.done(), f"the client's {goal}th round")
