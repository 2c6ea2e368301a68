"""Object storage of any provider as target: parallel uploads that are read back, and conditional writes.

Each file is uploaded by one request, from a memory map: an interrupted upload in parts leaves them in the bucket, where
they cost money, and obstore cannot list or abort them. For a file of 150 MB this took 12 MB of memory, 284 MB when obstore read the file.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import mmap
import os
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

from obstore.exceptions import AlreadyExistsError, BaseError, PreconditionError

from openssi.core.errors import Error
from openssi_build import settings
from openssi_build.publish.places import is_listed
from openssi_build.publish.targets.base import LOCK, Advance, check_fetched_size, check_record_size
from openssi_build.publish.targets.object_providers import OpenStore, Store
from openssi_build.publish.tree import TreeItem

if TYPE_CHECKING:
    from obstore import ObjectMeta, PutMode, PutResult, UpdateVersion

_CLOCK = ".publish.clock"  # an empty object whose date shows the time of the server
_RENEW = 20  # seconds between two renewals of the lock
_STALE = 120  # seconds without a renewal after which the lock may be taken over
_REQUEST = 60  # seconds that a request for a small object may take
_TRANSFER = 3600  # seconds that the upload or download of a file may take
_REFUSALS = 4  # of a lock that nobody has, in a row: then it was no other publisher's short turn
_LIMIT = 5000 << 20  # the biggest upload by one request: 5000 MiB to Azure, 5 GiB to Amazon

# The reason why a request got no response; obstore puts it into its debug output alone.
_REASON = re.compile(r'(?:message|error): "([^"]+)"|InvalidCertificate\(\s*(\w+)|kind: (TimedOut)')
# An answer by which a server refuses a request as such; 412 and 409 say that its condition does not hold.
_REFUSAL = re.compile(r"status code: ((?:400|403|405|501) [A-Za-z ]+)")


class ObjectStoreTarget:
    """The objects below a prefix of a bucket, at the address SCHEME://BUCKET/PREFIX."""

    links = False

    def __init__(self, table: settings.PublishSettings, open_store: OpenStore) -> None:
        self.name = table.name
        self._table = table
        self._open_store = open_store
        scheme, _, place = table.to.partition("://")
        self._bucket, _, self._prefix = place.strip("/").partition("/")
        if not self._bucket:
            raise Error(f"{table.to}: expected {scheme}://BUCKET/PREFIX")
        self._lost = threading.Event()
        self._read: dict[str, ObjectMeta] = {}  # of the objects that read() returned
        self._versions: dict[str, UpdateVersion | None] = {}  # of those that read() or write() saw last; None: absent
        self._clock: float | None = None  # the server's time less time.monotonic()

    def __enter__(self) -> ObjectStoreTarget:
        with self._named("connecting"):
            self._store = self._open(_REQUEST)
            self._files = self._open(_TRANSFER)
        return self

    def _open(self, timeout_s: int) -> Store:
        return self._open_store(self._table, self._bucket, self._prefix, timeout_s)

    def __exit__(self, *problem: object) -> None:
        del self._store, self._files

    @contextlib.contextmanager
    def _named(self, subject: str) -> Iterator[None]:
        try:
            yield
        except (BaseError, OSError) as problem:
            raise Error(
                f"{self.name}: {subject}: {_summary(problem)}",
                hint="repair it and run again: it continues where it stopped",
            ) from problem

    @contextlib.contextmanager
    def lock(self, waiting: Callable[[str], None]) -> Iterator[None]:
        """See Target. The lock is an object that is created only if it is absent, and renewed until it is deleted."""
        version = self._take_lock(waiting)
        stop = threading.Event()
        self._lost.clear()
        thread = threading.Thread(target=self._renew_lock, args=(version, stop), daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
            if not self._lost.is_set():
                self.delete([LOCK])

    def _take_lock(self, waiting: Callable[[str], None]) -> UpdateVersion:
        end = time.monotonic() + self._table.wait_s
        reported = False
        refusals = 0
        while True:
            if version := self._write_lock("create"):
                return self._require_conditions(version)
            holder, meta = self._lock_holder()
            refusals = 0 if meta else refusals + 1
            if refusals == _REFUSALS:
                raise self._unfit("refuses If-None-Match for an object that does not exist")
            if meta and self._server_time() - meta["last_modified"].timestamp() > _STALE:
                if version := self._write_lock(_version(meta)):
                    return self._require_conditions(version)
                if self._lock_holder() == (holder, meta):
                    raise self._unfit("refuses If-Match for an object that has not changed")
            if meta and not reported:
                waiting(holder)
                reported = True
            if meta and time.monotonic() >= end:
                raise Error(f"{self.name}: locked by {holder}", hint="wait for it to end, or end it")
            time.sleep(0.5)

    def _require_conditions(self, first: UpdateVersion) -> UpdateVersion:
        """Try both conditions on our lock, of version ``first``, where they hold and where they do not; return its new version.

        Raises Error, and gives the lock up, unless the storage obeys them: each publisher would believe to have the lock, or fail
        after its upload.
        """
        try:
            if self._write_lock("create"):
                raise self._unfit("ignores If-None-Match")
            _, meta = self._lock_holder()  # as replace() does: a server may name a version otherwise when it is read
            version = self._write_lock(_version(meta) if meta else first)
            if version is None:
                raise self._unfit("refuses If-Match for an object that has not changed")
            if self._write_lock(first):
                raise self._unfit("ignores If-Match")
        except Error:
            with contextlib.suppress(Error):
                self.delete([LOCK])
            raise
        return version

    def _unfit(self, defect: str) -> Error:
        return Error(
            f"{self.name}: the storage {defect}, so that publishers cannot exclude each other",
            hint="use one that supports conditional writes, or publish to a directory or over ssh; nothing was uploaded",
        )

    def _write_lock(self, mode: PutMode) -> UpdateVersion | None:
        """Write the lock; return its version, or None if the condition ``mode`` does not hold."""
        text = f"{os.uname().nodename} pid {os.getpid()} {time.time_ns()}"
        try:
            if result := self._put(LOCK, json.dumps({"holder": text}).encode(), mode):
                return _version(result)
        except Error as problem:
            if not (refusal := _REFUSAL.search(problem.message)):
                raise
            try:
                self._put(_CLOCK, b"", "overwrite")
            except Error:
                raise problem from None  # it takes no write at all
            header = "If-None-Match" if mode == "create" else "If-Match"
            raise self._unfit(f"answers {refusal[1]} to a write with {header}") from problem
        # The response to our own first attempt may have been lost.
        holder, meta = self._lock_holder()
        return _version(meta) if meta and holder == text else None

    def _lock_holder(self) -> tuple[str, ObjectMeta | None]:
        """Return the holder of the lock, and the lock's metadata (None if it is gone)."""
        content = self.read(LOCK)
        try:
            holder = str(json.loads(content or b"")["holder"])
        except (ValueError, KeyError, TypeError):
            holder = "another publisher"
        return holder, None if content is None else self._read[LOCK]

    def _renew_lock(self, version: UpdateVersion, stop: threading.Event) -> None:
        renewed_at = time.monotonic()
        while not stop.wait(_RENEW):
            try:
                renewed = self._write_lock(version)
            except Error:
                if time.monotonic() - renewed_at < _STALE / 2:
                    continue
                renewed = None
            if renewed is None:
                self._lost.set()
                return
            version, renewed_at = renewed, time.monotonic()

    def _server_time(self) -> float:
        """Return the server's time, late by up to a second and a request: the clocks of two publishers may differ."""
        if self._clock is None:
            self._put(_CLOCK, b"", "overwrite")
            with self._named(_CLOCK):
                self._clock = self._store.head(_CLOCK)["last_modified"].timestamp() - time.monotonic()
        return time.monotonic() + self._clock

    def _put(self, path: str, content: bytes, mode: PutMode) -> PutResult | None:
        """Write a small object of our own; return None if the condition ``mode`` does not hold."""
        with self._named(path):
            try:
                return self._store.put(
                    path, content, mode=mode, attributes={"Cache-Control": "no-store"}, use_multipart=False
                )
            except (AlreadyExistsError, PreconditionError):
                return None

    def _put_file(self, item: TreeItem, mode: PutMode) -> bool:
        """Upload a file; return False if the condition ``mode`` does not hold."""
        if item.size > _LIMIT:
            raise Error(f"{self.name}: {item.path} has {item.size} bytes: object storage takes at most {_LIMIT}")
        if self._lost.is_set():
            raise Error(
                f"{self.name}: the lock was lost to another publisher", hint="run again: it continues where it stopped"
            )
        with self._named(item.path):
            try:
                self._files.put(
                    item.path,
                    _map(item.source),
                    mode=mode,
                    attributes={"Cache-Control": item.cache_control, "Content-Type": item.content_type},
                    use_multipart=False,
                )
            except (AlreadyExistsError, PreconditionError):
                return False
        return True

    def listing(self) -> dict[str, int]:
        """See Target."""
        with self._named("listing"):
            metas = [meta for page in self._store.list(chunk_size=1000) for meta in page]
        return {meta["path"]: meta["size"] for meta in metas if is_listed(meta["path"])}

    def directories(self, paths: Sequence[str]) -> set[str]:
        """See Target."""
        return set()

    def grant_access(self, paths: Sequence[str]) -> list[str]:
        """See Target. The policy of the bucket decides."""
        return []

    def read(self, path: str) -> bytes | None:
        """See Target."""
        with self._named(path):
            try:
                result = self._store.get(path)
            except FileNotFoundError:
                self._versions[path] = None
                return None
            self._read[path] = result.meta
            self._versions[path] = _version(result.meta)
            check_record_size(self.name, path, result.meta["size"])
            return bytes(result.bytes())

    def put(self, items: Sequence[TreeItem], advance: Advance) -> None:
        """See Target. An immutable name is never written twice."""
        self._in_parallel(
            lambda item: self._put_file(item, "create" if item.immutable else "overwrite"), items, advance
        )

    def _in_parallel(self, act: Callable[[TreeItem], object], items: Sequence[TreeItem], advance: Advance) -> None:
        with ThreadPoolExecutor(self._table.uploads) as pool:
            futures = [(item, pool.submit(act, item)) for item in items]
            try:
                for item, future in futures:
                    future.result()
                    advance(item.size)
            except BaseException:
                pool.shutdown(cancel_futures=True)
                raise

    def replace(self, item: TreeItem, expected: bytes | None) -> None:
        """See Target. The server compares: a publisher that lost its lock overwrites no other's file."""
        mode: PutMode = "create"
        if expected is not None:
            if self.read(item.path) != expected:
                raise Error(f"{self.name}: {item.path} was changed by another publisher")
            meta = self._read[item.path]
            mode = _version(meta)
            # Last-Modified has one-second resolution: apt would treat two uploads in the same second as unchanged.
            time.sleep(max(0.0, meta["last_modified"].timestamp() + 1 - self._server_time()))
        # The response to our own first attempt may have been lost.
        if not self._put_file(item, mode) and self.read(item.path) != item.source.read_bytes():
            raise Error(f"{self.name}: {item.path} was changed by another publisher", hint="run again")

    def write(self, path: str, content: bytes) -> None:
        """See Target. An object that was read before must not have changed since."""
        result = self._put(path, content, self._versions[path] or "create" if path in self._versions else "overwrite")
        if result:
            self._versions[path] = _version(result)
        elif self.read(path) != content:  # else the response to our own first attempt was lost
            raise Error(f"{self.name}: {path} was changed by another publisher", hint="run again")

    def digests(self, items: Sequence[TreeItem]) -> dict[str, str]:
        """See Target."""
        digests: dict[str, str] = {}

        def read_back(item: TreeItem) -> None:
            digest = hashlib.sha256()
            with self._named(item.path), contextlib.suppress(FileNotFoundError):
                for block in self._files.get(item.path):
                    digest.update(block)
                digests[item.path] = digest.hexdigest()

        self._in_parallel(read_back, items, lambda _: None)
        return digests

    def fetch(self, sizes: Mapping[str, int], destination: Path, advance: Advance) -> None:
        """See Target."""

        def fetch_file(item: TreeItem) -> None:
            item.source.parent.mkdir(parents=True, exist_ok=True)
            with self._named(item.path), item.source.open("wb") as stream:
                for block in self._files.get(item.path):
                    check_fetched_size(self.name, item.path, stream.tell() + len(block), item.size)
                    stream.write(block)
            advance(item.source.stat().st_size)

        self._in_parallel(
            fetch_file, [TreeItem(path, destination / path, size) for path, size in sizes.items()], lambda _: None
        )

    def delete(self, paths: Iterable[str]) -> None:
        """See Target."""
        names = list(paths)
        with self._named("deleting"):
            try:
                self._store.delete(names)
            except FileNotFoundError:  # Google and Azure refuse where Amazon does not
                for name in names:
                    with contextlib.suppress(FileNotFoundError):
                        self._store.delete(name)

    def remove_directories(self, paths: Sequence[str]) -> None:
        """See Target."""


def _version(result: ObjectMeta | PutResult) -> UpdateVersion:
    """Return the condition that an object still is the one of ``result``: Google compares versions, the others ETags."""
    version: UpdateVersion = {}
    if e_tag := result["e_tag"]:
        version["e_tag"] = e_tag
    if number := result["version"]:
        version["version"] = number
    return version


def _map(path: Path) -> bytes | mmap.mmap:
    """Return the content of a file without reading it into memory."""
    with path.open("rb") as stream:
        return mmap.mmap(stream.fileno(), 0, access=mmap.ACCESS_READ) if path.stat().st_size else b""


def _summary(problem: Exception) -> str:
    """Return a message of obstore in one line: of an XML document the message, of the debug output the reason."""
    text, _, debug = str(problem).partition("\n\nDebug source")
    message = re.search(r"<Message>(.*?)</Message>", text, re.DOTALL)
    if message and "<?xml" in text:
        text = text[: text.index("<?xml")] + message[1]
    if text.endswith("error sending request") and (reasons := _REASON.findall(debug)):
        text += ": " + "".join(reasons[-1])
    return " ".join(text.split())
