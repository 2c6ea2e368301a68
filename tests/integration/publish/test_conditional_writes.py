"""Object storage that cannot do conditional writes: an S3 server on loopback that has one defect at a time."""

from __future__ import annotations

import http.server
import re
import threading
import time
from collections.abc import Iterator
from email.utils import formatdate
from hashlib import sha256
from pathlib import Path

import pytest
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.targets import object_providers
from openssi_build.publish.targets.base import LOCK, Target
from openssi_build.publish.targets.registry import open_target
from openssi_build.settings import PublishSettings

pytestmark = pytest.mark.integration
IGNORE = 0


class Handler(http.server.BaseHTTPRequestHandler):
    server: Storage

    def log_message(self, format: str, *args: object) -> None:
        pass

    def do_PUT(self) -> None:
        content = self.rfile.read(int(self.headers["Content-Length"]))
        name = self.path.removeprefix("/bucket/")
        holds = {
            "If-None-Match": name not in self.server.objects,
            "If-Match": self.headers["If-Match"] == self.tag(name),
        }
        for header in filter(self.headers.__contains__, ("Host", *holds)):
            if status := self.server.defects.get(header, 0 if holds.get(header, True) else 412):
                return self.answer(status, b'<?xml version="1.0"?><Error><Message>no</Message></Error>')
        self.server.objects[name] = content, time.time()
        return self.answer(200, name=name)

    def do_GET(self) -> None:
        name = self.path.removeprefix("/bucket/")
        return self.answer(200, self.server.objects[name][0], name) if name in self.server.objects else self.answer(404)

    do_HEAD = do_GET  # noqa: N815

    def do_POST(self) -> None:
        names = re.findall("<Key>(.*?)</Key>", self.rfile.read(int(self.headers["Content-Length"])).decode())
        for name in names:
            self.server.objects.pop(name, None)
        rows = "".join(f"<Deleted><Key>{name}</Key></Deleted>" for name in names)
        self.answer(200, f"<DeleteResult>{rows}</DeleteResult>".encode())

    def tag(self, name: str) -> str:
        return f'"{sha256(self.server.objects.get(name, (b"",))[0]).hexdigest()}"'

    def answer(self, status: int, content: bytes = b"", name: str = "") -> None:
        self.send_response(status)
        if name:
            self.send_header("ETag", self.tag(name))
            self.send_header("Last-Modified", formatdate(self.server.objects[name][1], usegmt=True))
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)


class Storage(http.server.ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects: dict[str, tuple[bytes, float]] = {}
        self.defects: dict[str, int] = {}  # the answer to each write with this header

    def open(self) -> Target:
        endpoint = f"http://127.0.0.1:{self.server_port}"
        return open_target(PublishSettings("site", "s3://bucket", endpoint=endpoint, wait_s=1), Path("/nonexistent"))


@pytest.fixture
def storage(monkeypatch: pytest.MonkeyPatch) -> Iterator[Storage]:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    monkeypatch.setitem(object_providers._RETRY, "max_retries", 1)
    with Storage() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("header", "status", "defect"),
    [
        ("If-None-Match", 501, "answers 501 Not Implemented to a write with If-None-Match"),
        ("If-None-Match", 400, "answers 400 Bad Request to a write with If-None-Match"),
        ("If-None-Match", 412, "refuses If-None-Match for an object that does not exist"),
        ("If-None-Match", IGNORE, "ignores If-None-Match"),
        ("If-Match", 501, "answers 501 Not Implemented to a write with If-Match"),
        ("If-Match", 403, "answers 403 Forbidden to a write with If-Match"),
        ("If-Match", 412, "refuses If-Match for an object that has not changed"),
        ("If-Match", IGNORE, "ignores If-Match"),
    ],
)
def test_the_defect_is_named_before_the_upload(
    storage: Storage, tmp_path: Path, header: str, status: int, defect: str
) -> None:
    site = SmallRepository(tmp_path)
    site.publish(site.deb("one"))
    storage.defects[header] = status
    line = rf"^site: the storage {defect}, .* \(use one that supports conditional writes, .*nothing was uploaded\)$"
    with storage.open() as target, pytest.raises(Error, match=line):
        publish_tree(site.repo, target, site.settings)
    assert storage.objects.keys() <= {".publish.clock"}


def test_a_lock_of_a_dead_publisher_is_taken_over_or_the_defect_is_named(storage: Storage) -> None:
    storage.objects[LOCK] = b"{}", 0
    storage.defects["If-Match"] = 412
    with storage.open() as target:
        with pytest.raises(Error, match="refuses If-Match"), target.lock(print):
            pass
        storage.defects.clear()
        with target.lock(print):
            assert b"pid" in storage.objects[LOCK][0]
    assert LOCK not in storage.objects


def test_missing_rights_are_not_taken_for_missing_conditions(storage: Storage) -> None:
    storage.defects["Host"] = 403
    with storage.open() as target, pytest.raises(Error, match=rf"^site: {LOCK}: .*403 Forbidden"), target.lock(print):
        pass
