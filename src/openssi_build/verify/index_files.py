"""Checking the index files of a repository: every listed hash, the by-hash links, and every file that the indexes name."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator

from openssi.core.compression import CODECS, decompress_bytes, decompress_stream
from openssi.core.errors import Error
from openssi_build.repository.formats import deb822, own_stanzas
from openssi_build.repository.formats.release import ListedFile
from openssi_build.verify import published_tree
from openssi_build.verify.published_tree import PublishedTree
from openssi_build.verify.release_rules import COMPRESSED, HASHES, STRONG, Release

# Size and hash by path and algorithm; None for a missing file.
Digests = dict[tuple[str, str], tuple[int, str] | None]
_LARGEST = 1 << 20  # bytes of an entry
_TABLES = re.compile(r"(?:.*/)?(Packages|Sources)")


def unpack_index(packed: bytes, form: str) -> bytes:
    """Decompress an index in ``form`` (``xz``, ``gz`` …) as apt does; Error when apt could not read it."""
    if form == "lz4":
        return _decompress_lz4(packed)
    if form != "xz":
        return decompress_bytes(packed, CODECS[f".{form}"], "damaged")
    text, end = decompress_stream(packed, "xz", "damaged")
    if end < len(packed):
        raise Error("has several xz streams: apt reads the first alone")
    return text


def _decompress_lz4(packed: bytes) -> bytes:
    import lz4.frame  # the form of files; the kernel's, which initrd/codecs reads, is another

    try:
        text: bytes = lz4.frame.decompress(packed)
    except (EOFError, RuntimeError) as problem:
        raise Error(f"damaged: {problem}") from None
    return text


def find_file_fault(tree: PublishedTree, path: str, expected: str, digests: Digests) -> str:
    """Return the fault of a file whose SHA256 must be ``expected``, empty if it has none."""
    if (path, "sha256") not in digests:
        digests[path, "sha256"] = published_tree.hash_tree_file(tree, path, "sha256")
    size_and_hash = digests[path, "sha256"]
    if size_and_hash is None:
        return "gone"
    return "" if size_and_hash[1] == expected else f"hash {size_and_hash[1][:16]}… instead of {expected[:16]}…"


class IndexChecker:
    """Checks the indexes of one Release below ``prefix`` of ``tree``; after check() it has their texts and packages.

    ``digests`` holds the hashes of files read before: a file that two Releases name is read once.
    """

    def __init__(self, tree: PublishedTree, prefix: str, release: Release, digests: Digests | None = None) -> None:
        self.tree = tree
        self.prefix = prefix
        self.release = release
        self.faults: list[str] = []
        self.files = 0
        self.paths: set[str] = set()  # of the files that apt may request, below the tree
        self.texts: dict[str, bytes] = {}  # of Packages and Sources by path below the prefix
        self.packages: dict[tuple[str, str, str], bytes] = {}  # stanzas by package, version and architecture
        self._digests: Digests = {} if digests is None else digests
        self._pool: dict[str, tuple[int, str, str]] = {}  # size, algorithm and hash by path below the tree

    def check(self) -> list[str]:
        """Return all faults of the indexes and of the files that they name."""
        plain = sorted({_plain(name) for name in self.release.indexes})
        for name in plain:
            self._index(name)
        self._check_all()
        for path, (size, algorithm, expected) in sorted(self._pool.items()):
            if (path, algorithm) not in self._digests:
                self._digests[path, algorithm] = published_tree.hash_tree_file(self.tree, path, algorithm)
            self._same(path, self._digests[path, algorithm], size, expected)
        self.paths |= self._pool.keys()
        return self.faults

    def _index(self, plain: str) -> None:
        """Check an index in all its forms; the plain form may be missing if a compressed one exists."""
        forms = [form for form in ("", *COMPRESSED) if _name(plain, form) in self.release.indexes]
        present = [form for form in forms if self._form(plain, form)]
        if forms == [""] and not present and self.release.indexes[plain].size:
            self.faults.append(f"{self.prefix}{plain}: listed, but not there")

    def _form(self, plain: str, form: str) -> bool:
        """Check one form of an index; return True if it exists, by name or by hash."""
        name = _name(plain, form)
        where, by_hash = f"{self.prefix}{name}", self._by_hash_path(name)
        content = published_tree.read_tree_file(self.tree, where)
        hashed = published_tree.read_tree_file(self.tree, by_hash) if self.release.by_hash else None
        self.paths |= {path for path, data in ((where, content), (by_hash, hashed)) if data is not None}
        if content is None and hashed is None:
            if form:
                self.faults.append(f"{where}: listed, but not there")
            return False
        if self.release.by_hash and hashed is None:
            hint = f"apt asks for by-hash/{self.release.strongest}/{self.release.indexes[name].sha256[:16]}…"
            self.faults.append(f"{where}: missing in by-hash: {hint}")
        self.files += 1
        for data in (content, hashed):
            if data is not None:
                self._hashes(where, name, data)
        packed = content if content is not None else hashed
        assert packed is not None
        try:
            text = unpack_index(packed, form) if form else packed
        except Error as problem:
            self.faults.append(f"{where}: {problem}")
            return True
        if form and plain in self.release.indexes:
            self._hashes(f"{where} unpacked", plain, text)
        if _TABLES.fullmatch(plain) and plain not in self.texts:
            self.texts[plain] = text
            self._stanzas(where, text)
        return True

    def _hashes(self, where: str, name: str, content: bytes) -> None:
        for label, listed_files in self.release.listed.items():
            if name in listed_files:
                digest = hashlib.new(HASHES[label], content, usedforsecurity=False).hexdigest()
                if ListedFile(len(content), digest) != listed_files[name]:
                    self.faults.append(
                        f"{where}: {len(content)} bytes, {label} {digest[:16]}…: {_listed_text(listed_files[name])}"
                    )

    def _by_hash_path(self, name: str) -> str:
        directory = f"{self.prefix}{name}".rpartition("/")[0]
        place = f"{directory}/by-hash" if directory else "by-hash"
        return f"{place}/{self.release.strongest}/{self.release.indexes[name].sha256}"

    def _stanzas(self, where: str, text: bytes) -> None:
        for stanza in filter(None, text.strip(b"\n").split(b"\n\n")):
            try:
                if where.rpartition("/")[2].startswith("Sources"):
                    self._source(stanza)
                else:
                    self._package(stanza)
            except Error as problem:
                self.faults.append(f"{where}: {problem}")

    def _package(self, stanza: bytes) -> None:
        name, version, architecture = (_field(stanza, key) for key in (b"Package", b"Version", b"Architecture"))
        path, size = _field(stanza, b"Filename"), _parse_size(_field(stanza, b"Size"), f"{name} {version}")
        self.packages[name, version, architecture] = stanza
        _check_entry(stanza, f"{name} {version}")
        for label in STRONG:
            digest = own_stanzas.stanza_value(stanza, label.encode()).decode()
            if digest:
                self._name(path, size, HASHES[label], digest)
                return
        raise Error(f"{name} {version}: neither SHA256 nor SHA512: apt refuses to download it")

    def _source(self, stanza: bytes) -> None:
        name, directory = _field(stanza, b"Package"), _field(stanza, b"Directory")
        _check_entry(stanza, name)
        match = re.search(rb"^Checksums-Sha256:[^\n]*\n((?: [^\n]+(?:\n|$))+)", stanza, re.M)
        if not match:
            raise Error(f"{name}: source without Checksums-Sha256")
        for line in match[1].decode("utf-8", "replace").strip("\n").split("\n"):
            words = line.split()
            if len(words) != 3:
                raise Error(f"{name}: Checksums-Sha256: not a checksum, a size and a name: {line[:80]!r}")
            digest, size, base = words
            path = f"{directory}/{base}" if directory != "." else base
            self._name(path, _parse_size(size, f"{name}: Checksums-Sha256"), "sha256", digest)

    def _name(self, path: str, size: int, algorithm: str, digest: str) -> None:
        path = path.removeprefix("./")
        if path.startswith("/") or ".." in path.split("/"):
            raise Error(f"{path}: leads out of the repository")
        self._pool[path] = (size, algorithm, digest)

    def _same(self, path: str, size_and_hash: tuple[int, str] | None, size: int, digest: str) -> None:
        self.files += 1
        if size_and_hash is None:
            self.faults.append(f"{path}: an index names it, but it is gone")
        elif size_and_hash != (size, digest):
            self.faults.append(
                f"{path}: {size_and_hash[0]} bytes, hash {size_and_hash[1][:16]}…: {_listed_text(ListedFile(size, digest))}"
            )

    def _check_all(self) -> None:
        """Check that packages of ``all`` reach every architecture: apt would ignore them without a message."""
        texts = {name: text for name, text in self.texts.items() if "/binary-" in name}
        split = {name for name in texts if "/binary-all/" in name}
        reads_all = "all" in self.release.words("Architectures")
        reads_all &= "Packages" not in self.release.words("No-Support-for-Architecture-all")
        alone = {name.partition("/binary-")[0]: _identities([texts[name]]) for name in split}  # by component
        for name in sorted(set(texts) - split):
            lacking = alone.get(name.partition("/binary-")[0], set()) - _identities([texts[name]])
            if lacking and not reads_all:
                examples = ", ".join(sorted(lacking)[:3])
                self.faults.append(
                    f"{self.prefix}{name}: lacks {examples} of binary-all, which apt does not read: Architectures in "
                    "Release lacks 'all', or No-Support-for-Architecture-all is set"
                )
        if self.prefix:
            expected = {name for name in self.release.words("Architectures") if name != "all"}
            for architecture in sorted(expected - {_architecture(name) for name in texts}):
                self.faults.append(f"{self.prefix}Release: has architecture {architecture}, but no Packages of it")


def _check_entry(stanza: bytes, where: str) -> None:
    """Raise Error if some apt or dpkg cannot read the ``stanza`` of an index."""
    if len(stanza) > _LARGEST:
        raise Error(f"{where}: an entry of {len(stanza)} bytes: apt reads at most {_LARGEST}")
    fields = deb822.parse_stanza(stanza, where)
    if not fields.get(b"Provides", b"x").strip():
        raise Error(f"{where}: an empty Provides: apt 2.6 cannot parse it, nor any other package then")
    deb822.check_entry(fields, where)


def _listed_text(index: ListedFile) -> str:
    return f"listed are {index.size} bytes and {index.sha256[:16]}…"


def _field(stanza: bytes, name: bytes) -> str:
    value = own_stanzas.stanza_value(stanza, name).decode("utf-8", "replace")
    if not value:
        raise Error(f"a stanza without {name.decode()}: {stanza[:60].decode('utf-8', 'replace')!r}")
    return value


def _parse_size(text: str, where: str) -> int:
    if not re.fullmatch("[0-9]{1,15}", text):
        raise Error(f"{where}: not a size in bytes: {text[:80]!r}")
    return int(text)


def _identities(texts: Iterable[bytes]) -> set[str]:
    return set(_each_identity(texts))


def _each_identity(texts: Iterable[bytes]) -> Iterator[str]:
    for text in texts:
        for stanza in filter(None, text.strip(b"\n").split(b"\n\n")):
            yield f"{own_stanzas.stanza_value(stanza, b'Package').decode()} {own_stanzas.stanza_value(stanza, b'Version').decode()}"


def _architecture(name: str) -> str:
    match = re.search(r"/binary-([^/]+)/", name)
    return match[1] if match else ""


def _plain(name: str) -> str:
    stem, dot, form = name.rpartition(".")
    return stem if dot and form in COMPRESSED else name


def _name(plain: str, form: str) -> str:
    return f"{plain}.{form}" if form else plain
