"""Corruption of a published tree, or of a cache, by somebody who can write there and has no key: random changes, the same for the same seed."""

from __future__ import annotations

import json
import os
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from openssi_build.publish.publisher import OWN, STATE

# Values in the place of any other in a JSON document, as they are written there.
_JSON = (
    "null", "true", "-1", "0", "1.5", "NaN", "-Infinity", "1e999", "9" * 400, "9" * 5000, '""', "[]", "{}", "[null]",
    '"../../tasks.py"', '"/etc/passwd"', '"\\u0000"', '"\\u001b[2J"', '"\\ud800"', '"a\\nb"', "[" * 3000 + "]" * 3000,
    '{"a": ' * 3000 + "1" + "}" * 3000, "", "'", "1, 2",
)  # fmt: skip
_MARK = "a value to replace"
_NAMES = (
    "evil.deb", "Packages.gz", "Packages", "InRelease", "Release.gpg", "5", "new\nline", "\x1b[2J", "-rf", " ", "x" * 255, "\udcff",
    "\u202e", "SHA256SUMS", "01-02-00-00-00-00-01.ipxe", "snapshot.json", "%2e%2e", "a\\b", "*", "0" * 64, "cloud.toml",
)  # fmt: skip
_FORMS = ("", ".gz", ".xz", ".zst", ".bz2", ".lzma")


class Mutator:
    """Changes files below ``top``, each of which may be a hard link to one that must stay: none is written to.

    ``earlier`` are the states of the tree that were published before, oldest first.
    """

    def __init__(self, top: Path, earlier: list[Path], outside: Path) -> None:
        self.top = top
        self.earlier = earlier
        self.outside = outside  # a directory to which links may lead
        self.kinds: tuple[Callable[[random.Random, Path], str], ...] = (
            self._flip, self._flip, self._change_range, self._truncate, self._append, self._remove, self._remove_directory,
            self._add, self._add, self._replace_by_link, self._replace_directory_by_link, self._replace_by_directory,
            self._replace_by_pipe, self._rename_form, self._replace_by_older, self._replace_by_older, self._swap,
            self._change_json, self._change_json, self._change_json, self._replay_part, self._replay_all,
            self._change_and_record, self._change_and_record,
        )  # fmt: skip

    def change_some(self, chance: random.Random) -> str:
        """Make one to three changes; return a line about them."""
        changes = [self.change(chance)]
        for _ in range(chance.choice((0, 0, 1, 2))):
            try:
                changes.append(self.change(chance))
            except (
                OSError,
                LookupError,
                ValueError,
                RecursionError,
            ):  # what the first one left has no content, or there is nothing left
                break
        return "; ".join(changes)

    def change(self, chance: random.Random) -> str:
        """Make one change; return a line about it."""
        paths = self._list_files()
        kind = chance.choice(self.kinds)
        path = Path(chance.choice(paths))
        done = kind(chance, path)
        return f"{kind.__name__.strip('_')} {str(path.relative_to(self.top))!r} {done}".rstrip()

    def _list_files(self) -> list[str]:
        """Return all files and links, sorted, without the lock."""
        found = []
        for top, directories, names in os.walk(self.top):
            found += [f"{top}/{name}" for name in names if name != ".publish.lock"]
            found += [f"{top}/{name}" for name in directories if Path(top, name).is_symlink()]
        return sorted(found)

    def _write(self, path: Path, content: bytes) -> None:
        path.unlink()
        path.write_bytes(content)

    def _read(self, path: Path) -> bytes:
        return path.read_bytes() if path.is_file() else os.fsencode(path.readlink())

    def _flip(self, chance: random.Random, path: Path) -> str:
        body = self._read(path) or b"\0"
        at = chance.randrange(len(body))
        changed = body[at] ^ (1 << chance.randrange(8))
        self._write(path, body[:at] + bytes([changed]) + body[at + 1 :])
        return f"byte {at}"

    def _change_range(self, chance: random.Random, path: Path) -> str:
        body = self._read(path)
        begin, end = sorted(chance.randrange(len(body) + 1) for _ in range(2))
        self._write(path, body[:begin] + chance.randbytes(chance.choice((0, 1, end - begin, 4096))) + body[end:])
        return f"bytes {begin} to {end}"

    def _truncate(self, chance: random.Random, path: Path) -> str:
        body = self._read(path)
        size = chance.choice((0, len(body) // 2, max(0, len(body) - 1)))
        self._write(path, body[:size])
        return f"to {size} bytes"

    def _append(self, chance: random.Random, path: Path) -> str:
        more = chance.choice((b"\n", b"\0", b" ", b"SHA256:\n " + b"0" * 64 + b" 1 Packages.xz\n", self._read(path)))
        self._write(path, self._read(path) + more)
        return f"{more[:20]!r}"

    def _remove(self, chance: random.Random, path: Path) -> str:
        path.unlink()
        return ""

    def _remove_directory(self, chance: random.Random, path: Path) -> str:
        directory = chance.choice([parent for parent in path.parents if parent.is_relative_to(self.top)])
        shutil.rmtree(directory)
        self.top.mkdir(exist_ok=True)
        return f"with {str(directory.relative_to(self.top))!r}"

    def _add(self, chance: random.Random, path: Path) -> str:
        added = path.parent / chance.choice(_NAMES)
        if chance.random() < 0.2:
            added = added.parent / "more" / added.name
        if not added.exists():
            added.parent.mkdir(exist_ok=True)
            added.write_bytes(chance.choice((b"", b"x", self._read(path))))
        return f"{str(added.relative_to(self.top))!r}"

    def _replace_by_link(self, chance: random.Random, path: Path) -> str:
        copy = self.outside / "copy"
        copy.unlink(missing_ok=True)
        copy.write_bytes(self._read(path))
        text = chance.choice((str(copy), "/nonexistent", ".", path.name, "/dev/zero", "/etc", "../" * 9 + "etc/passwd"))
        path.unlink()
        path.symlink_to(text)
        return f"to {text!r}"

    def _replace_directory_by_link(self, chance: random.Random, path: Path) -> str:
        copy = self.outside / "directory"
        shutil.rmtree(copy, ignore_errors=True)
        if path.parent != self.top:
            path.parent.rename(copy)
            path.parent.symlink_to(copy)
        return ""

    def _replace_by_directory(self, chance: random.Random, path: Path) -> str:
        path.unlink()
        path.mkdir()
        if chance.random() < 0.5:
            (path / "x").write_bytes(b"x")
        return ""

    def _replace_by_pipe(self, chance: random.Random, path: Path) -> str:
        path.unlink()
        os.mkfifo(path)
        return ""

    def _rename_form(self, chance: random.Random, path: Path) -> str:
        """Put the content under the name of another compression, beside the file or instead of it."""
        stem = path.with_suffix("") if path.suffix in _FORMS else path
        other = stem.with_name(stem.name + chance.choice(_FORMS))
        if not other.exists() and not other.is_symlink():
            other.write_bytes(self._read(path))
            if chance.random() < 0.5:
                path.unlink()
        return f"as {other.name!r}"

    def _replace_by_older(self, chance: random.Random, path: Path) -> str:
        """Replace the file by that of an older snapshot, or of an older state of the whole tree."""
        name = path.relative_to(self.top)
        inner = Path(*name.parts[2:]) if name.parts[0] == "snapshots" and len(name.parts) > 2 else name
        places = [*sorted((self.top / "snapshots").glob("[0-9]*")), self.top]
        candidates = [place / inner for place in places] + [state / name for state in self.earlier]
        older = [
            candidate for candidate in candidates if candidate.is_file() and self._read(candidate) != self._read(path)
        ]
        if older:
            chosen = chance.choice(older)
            self._write(path, self._read(chosen))
            return f"by {'/'.join(chosen.parts[-5:])}"
        return "has no older one"

    def _swap(self, chance: random.Random, path: Path) -> str:
        other = Path(chance.choice(self._list_files()))
        if other != path:
            kept = self.top / ".swap"
            path.rename(kept)
            other.rename(path)
            kept.rename(other)
        return f"with {str(other.relative_to(self.top))!r}"

    def _change_json(self, chance: random.Random, _: Path) -> str:
        """Replace a value or a key, however deep, in one of the JSON documents by a hostile one."""
        documents = [*sorted(self.top.rglob("*.json")), *sorted(self.top.rglob("tables")), self.top / OWN]
        path = chance.choice(
            [path for path in documents if path.is_file()]
        )  # an earlier change may have put a pipe there
        document: Any = json.loads(path.read_bytes())
        places = list(_list_places(document))
        if not places:
            return "is empty"
        holder, key = chance.choice(places)
        value = chance.choice(_JSON)
        if isinstance(holder, dict) and chance.random() < 0.2:
            holder[_MARK] = holder.pop(key)
        else:
            holder[key] = _MARK
        own = {"indent": 1, "sort_keys": True} if path.name == "snapshot.json" else {}
        text = json.dumps(document, **own) + "\n"  # type: ignore[arg-type]
        self._write(path, text.replace(f'"{_MARK}"', value).encode())
        return f"-> {path.relative_to(self.top)!s}: {key!r}: {value[:30]}"

    def _change_and_record(self, chance: random.Random, path: Path) -> str:
        """Change or add a file, and name it in the records of the publisher, which nobody has signed."""
        before = self._list_files()
        kind = chance.choice((self._add, self._rename_form, self._replace_by_link, self._replace_by_pipe, self._flip))
        done = kind(chance, path)
        names = [str(Path(name).relative_to(self.top)) for name in {*self._list_files()} - {*before}]
        names.append(str(path.relative_to(self.top)))
        (self.top / STATE).unlink(missing_ok=True)
        (self.top / STATE).write_text(json.dumps({"doomed": dict.fromkeys(names, 0)}))
        return f"and record: {kind.__name__.strip('_')} {done}"

    def _replay_part(self, chance: random.Random, path: Path) -> str:
        """Replace a directory by that of an older state."""
        state = chance.choice(self.earlier)
        directory = chance.choice(
            [parent for parent in path.parents if parent.is_relative_to(self.top)][:-1] or [self.top]
        )
        name = directory.relative_to(self.top)
        if directory != self.top and (state / name).is_dir():
            shutil.rmtree(directory)
            shutil.copytree(state / name, directory, symlinks=True)
        return f"{str(name)!r} of {state.name}"

    def _replay_all(self, chance: random.Random, _: Path) -> str:
        """Replace the whole tree by an older state, sometimes with the newest pool."""
        state = chance.choice(self.earlier)
        kept = chance.choice(("", "", "pool", "snapshots", "dists"))
        for path in list(self.top.iterdir()):
            if path.name != kept:
                shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
        for path in state.iterdir():
            if path.name != kept:
                copy = partial_copy(path, self.top / path.name)
                assert copy
        return f"by {state.name} but {kept or 'nothing'}"


def partial_copy(source: Path, target: Path) -> Path:
    """Copy a file, a link or a directory."""
    if source.is_dir() and not source.is_symlink():
        return Path(shutil.copytree(source, target, symlinks=True))
    return Path(shutil.copy2(source, target, follow_symlinks=False))


def _list_places(value: Any) -> list[tuple[Any, Any]]:
    """Return every container and key in a JSON document."""
    keys: Any = value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    places: list[tuple[Any, Any]] = []
    for key in keys:
        places.append((value, key))
        places += _list_places(value[key])
    return places
