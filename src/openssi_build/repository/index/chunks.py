"""An index as a sorted sequence of items, divided by content-defined chunking.

A cut depends only on the items since the previous cut, so a new item changes the chunk it falls into and leaves the
others byte for byte as they were. Compressed chunks are cached by content and reused. No library is used: chunks
must end between items.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple, Protocol
from zlib import crc32

SortKey = bytes


class TableForm(NamedTuple):
    """How the text of an index is split into items, and the key that sorts them."""

    split: Callable[[bytes], list[bytes]]
    key: Callable[[bytes], SortKey]
    target: int  # mean bytes of a chunk: small chunks are cheap to change, large ones compress well
    effort: int  # of compression, 1 to 9


class Chunk(NamedTuple):
    """One chunk: the name of its text in the store, its size and the key of its first item."""

    name: str
    size: int
    first: SortKey


class Texts(Protocol):
    """A store of chunk texts by content."""

    def text(self, name: str) -> bytes:
        """Return the text that put() stored as ``name``."""

    def put(self, text: bytes) -> str:
        """Store ``text`` and return its name."""


def cut_chunks(items: Iterable[bytes], target: int) -> Iterator[list[bytes]]:
    """Divide ``items`` into chunks and yield the items of each."""
    half = target // 2
    size = 0
    chunk: list[bytes] = []
    for item in items:
        length = len(item)
        # The probability is proportional to the length of the item, so that the mean chunk size does not depend on it.
        if size >= half and (size + length > 2 * target or crc32(item) % half < length):
            yield chunk
            size = 0
            chunk = []
        chunk.append(item)
        size += length
    if chunk:
        yield chunk


class IndexTable:
    """A sorted index in chunks; it is immutable, edit() returns another one."""

    def __init__(self, form: TableForm, chunks: tuple[Chunk, ...], texts: Texts) -> None:
        self.form = form
        self.chunks = chunks
        self._texts = texts
        self._firsts = [chunk.first for chunk in chunks]

    @classmethod
    def build(cls, form: TableForm, items: Iterable[bytes], texts: Texts) -> IndexTable:
        """Return the table of ``items``, which must be sorted by key."""
        chunks = [_store_chunk(form, chunk, texts) for chunk in cut_chunks(items, form.target)]
        return cls(form, tuple(chunks), texts)

    def read_text(self, chunk: Chunk) -> bytes:
        """Return the text of one of the chunks."""
        return self._texts.text(chunk.name)

    def texts(self) -> Iterator[bytes]:
        """Yield the text of each chunk in order."""
        return map(self.read_text, self.chunks)

    def items(self) -> Iterator[bytes]:
        """Yield all items in order."""
        for chunk in self.chunks:
            yield from self._items(chunk)

    def _items(self, chunk: Chunk) -> list[bytes]:
        return self.form.split(self.read_text(chunk))

    def _span(self, key: SortKey) -> range:
        """Return the chunks that hold ``key``, or the one that it falls into."""
        first = max(bisect_left(self._firsts, key) - 1, 0)
        return range(first, max(bisect_right(self._firsts, key), first + 1))

    def find(self, keys: Iterable[SortKey]) -> dict[SortKey, list[bytes]]:
        """Return the items of each key, in table order; every chunk is read at most once."""
        items_by_key: dict[SortKey, list[bytes]] = {key: [] for key in keys}
        for number, chunk_keys in sorted(self._keys_by_chunk(items_by_key).items()):
            items = self._items(self.chunks[number])
            for key in chunk_keys:
                items_by_key[key] += items[_find_items(self.form, items, key)]
        return items_by_key

    def _keys_by_chunk(self, keys: Iterable[SortKey]) -> dict[int, list[SortKey]]:
        """Return the keys that each chunk holds, or that fall into it, by its number."""
        keys_by_chunk: dict[int, list[SortKey]] = {}
        for key in keys if self.chunks else ():
            for number in self._span(key):
                keys_by_chunk.setdefault(number, []).append(key)
        return keys_by_chunk

    def edit(self, changes: Mapping[SortKey, list[bytes]]) -> IndexTable:
        """Return the table with the items of each key in ``changes`` replaced by the given ones."""
        if not changes:
            return self
        if not self.chunks:
            items = [item for key in sorted(changes) for item in changes[key]]
            return IndexTable.build(self.form, items, self._texts)
        return IndexTable(self.form, tuple(self._edited(changes)), self._texts)

    def _edited(self, changes: Mapping[SortKey, list[bytes]]) -> Iterator[Chunk]:
        keys_by_chunk = self._keys_by_chunk(changes)
        placed: set[SortKey] = set()
        open_items: list[bytes] = []  # after the last certain cut
        for number, chunk in enumerate(self.chunks):
            items = self._items(chunk) if open_items or number in keys_by_chunk else []
            if number in keys_by_chunk:
                for key in keys_by_chunk[number]:
                    items[_find_items(self.form, items, key)] = [] if key in placed else changes[key]
                placed.update(keys_by_chunk[number])
            elif not open_items or not self._continues(open_items, items[0]):
                if open_items:
                    yield _store_chunk(self.form, open_items, self._texts)
                open_items = []
                yield chunk
                continue
            *closed_items, open_items = [*cut_chunks([*open_items, *items], self.form.target)] or [[]]
            yield from (_store_chunk(self.form, chunk_items, self._texts) for chunk_items in closed_items)
        if open_items:
            yield _store_chunk(self.form, open_items, self._texts)

    def _continues(self, items: list[bytes], following: bytes) -> bool:
        return len(list(cut_chunks([*items, following], self.form.target))) == 1


def _store_chunk(form: TableForm, items: list[bytes], texts: Texts) -> Chunk:
    text = b"".join(items)
    return Chunk(texts.put(text), len(text), form.key(items[0]))


def _find_items(form: TableForm, items: list[bytes], key: SortKey) -> slice:
    """Return the place of the items of ``key`` in the sorted ``items``, empty where they would be."""
    begin = bisect_left(items, key, key=form.key)
    return slice(begin, bisect_right(items, key, begin, key=form.key))
