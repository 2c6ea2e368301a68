"""The module tables that depmod writes (modules.dep(5)), read the way libkmod reads them."""

import fnmatch
import mmap
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from openssi.core.errors import Error
from openssi.kernel import modinfo
from openssi.kernel.modprobe_configuration import read_modprobe_configuration

_SUFFIXES = ("", ".xz", ".zst", ".gz")
_KEY = len("v00008086")
# Modules that drive nothing, and so request no firmware: the largest of an initrd.
WITHOUT_DEVICE = ("kernel/fs/", "kernel/net/sunrpc/")
_WILDCARD = re.compile(r"[*?\[]")
# PCI ids of virtio devices: 0x1040 and the device's number, or an old one ("Virtual I/O Device", 4.1.2).
_VIRTIO = 0x1AF4
_VIRTIO_OF_OLD = {0x1000: 1, 0x1001: 2, 0x1002: 5, 0x1003: 3, 0x1004: 8, 0x1005: 4, 0x1009: 9}


def normalize_module_name(path: str) -> str:
    """Return the module name of a file name or of a name as a user writes it; ``-`` and ``_`` are equal."""
    stem, ko, suffix = path[path.rfind("/") + 1 :].replace("-", "_").rpartition(".ko")
    return stem if ko and suffix in _SUFFIXES else stem + ko + suffix


def _lines_with(start: str, text: bytes | mmap.mmap) -> Iterator[str]:
    """Yield the lines of ``text`` that begin with ``start``, but not the first line; a regular expression takes ten times as long."""
    prefix = f"\n{start}".encode("utf-8", "replace")
    at = text.find(prefix)
    while at >= 0:
        end = text.find(b"\n", at + 1)
        yield text[at + 1 : end if end >= 0 else None].decode("utf-8", "replace")
        at = text.find(prefix, at + 1)


class ModuleMatch(NamedTuple):
    """The modules that a name refers to; none, and ``builtin``, if the kernel image contains it."""

    modules: tuple[str, ...]
    builtin: bool = False


class DependencyTable(Mapping[str, tuple[str, tuple[str, ...]]]):
    """The lines of modules.dep by module name; one is split when it is asked for."""

    def __init__(self, lines: dict[str, str], paths: str) -> None:
        self._lines = lines
        self._paths = f"\n{paths}".encode()
        self._split: dict[str, tuple[str, tuple[str, ...]]] = {}

    def __getitem__(self, name: str) -> tuple[str, tuple[str, ...]]:
        if name not in self._split:
            path, _, needed = self._lines[name].partition(":")
            self._split[name] = (path, tuple(needed.split()))
        return self._split[name]

    def __contains__(self, name: object) -> bool:
        return name in self._lines

    def __iter__(self) -> Iterator[str]:
        return iter(self._lines)

    def __len__(self) -> int:
        return len(self._lines)

    def list_directory(self, directory: str) -> list[str]:
        """Return the sorted names of the modules whose files lie below ``directory``."""
        return sorted(normalize_module_name(path) for path in _lines_with(directory, self._paths))


class Modules:
    """The modules of one kernel, in ``directory`` (``…/lib/modules/<version>``); each table is read on first use.

    ``configuration`` are lines of modprobe.d as words.
    """

    def __init__(self, directory: Path, configuration: Sequence[Sequence[str]] = ()) -> None:
        self.directory = directory
        self.configuration = configuration
        self.version = directory.name
        self._plain_aliases: dict[str, list[str]] = {}
        self._paths: dict[str, Path] = {}
        if not (directory / "modules.dep").is_file():
            raise Error(f"{directory}: no modules.dep", hint="is the kernel installed? else: depmod VERSION")

    def _text(self, table: str) -> str:
        try:
            return (self.directory / table).read_bytes().decode("utf-8", "replace")  # read_text() looks for \r
        except FileNotFoundError:
            return ""

    def _lines(self, table: str) -> Iterator[str]:
        for line in self._text(table).splitlines():
            if line and not line.startswith("#"):
                yield line

    @cached_property
    def dependencies(self) -> DependencyTable:
        """By module name: its file relative to ``directory``, and the files that it needs, in reverse loading order."""
        lines = [line for line in self._text("modules.dep").split("\n") if line and line[0] != "#"]
        try:
            paths = "\n".join([line[: line.index(":")] for line in lines])
        except ValueError:
            odd = next(line for line in lines if ":" not in line)
            raise Error(f"{self.directory}/modules.dep: expected 'file: files…', got: {odd[:60]!r}") from None
        if ".." in paths or "\n/" in paths or paths.startswith("/"):
            self._refuse_outside(paths.split("\n"))
        # normalize_module_name() for all at once: by itself it takes a tenth of a run.
        names = [path[path.rfind("/") + 1 :].partition(".ko")[0] for path in paths.replace("-", "_").split("\n")]
        return DependencyTable(dict(zip(names, lines, strict=False)), paths)

    def _refuse_outside(self, files: Iterable[str]) -> None:
        for file in files:
            if file.startswith("/") or ".." in file.split("/"):
                raise Error(f"{self.directory}/modules.dep: {file!r}: expected a path inside the directory")

    @cached_property
    def builtin(self) -> frozenset[str]:
        """The names of the modules that the kernel image contains."""
        return frozenset(normalize_module_name(line) for line in self._lines("modules.builtin"))

    @cached_property
    def softdeps(self) -> dict[str, tuple[tuple[str, ...], tuple[str, ...]]]:
        """By module name: the names to load before it and after it (modprobe.d(5))."""
        table: dict[str, tuple[tuple[str, ...], tuple[str, ...]]] = {}
        for words in (*self.configuration, *(line.split() for line in self._lines("modules.softdep"))):
            if len(words) < 3 or words[0] != "softdep":
                continue
            earlier_entry = table.get(normalize_module_name(words[1]), ((), ()))
            before, after = list(earlier_entry[0]), list(earlier_entry[1])
            target = before  # libkmod treats names without "pre:" as pre
            for word in words[2:]:
                if word in ("pre:", "post:"):
                    target = before if word == "pre:" else after
                else:
                    target.append(word)
            table[normalize_module_name(words[1])] = (tuple(before), tuple(after))
        return table

    def _alias_table(self, table: str) -> list[tuple[str, str]]:
        aliases = []
        for line in self._lines(table):
            words = line.split()
            if len(words) == 3 and words[0] == "alias":
                aliases.append((words[1], normalize_module_name(words[2])))
        return aliases

    @cached_property
    def blacklist(self) -> frozenset[str]:
        """The modules that modprobe.d keeps devices from loading, by ``blacklist`` or by the usual ``install … /bin/false``."""
        return frozenset(
            normalize_module_name(words[1])
            for words in self.configuration
            if (len(words) > 1 and words[0] == "blacklist")
            or (len(words) > 2 and words[0] == "install" and words[2].endswith(("/false", "/true")))
        )

    @cached_property
    def own_aliases(self) -> tuple[tuple[str, str], ...]:
        """``(pattern, module)`` of the aliases in modprobe.d, for modules that this kernel has."""
        aliases = (words[1:] for words in self.configuration if words[0] == "alias" and len(words) == 3)
        return tuple((pattern, normalize_module_name(name)) for pattern, name in aliases
                     if normalize_module_name(name) in self.dependencies)  # fmt: skip

    def find_replacements(self, name: str, aliases: Iterable[str]) -> list[str]:
        """Return the modules that modprobe.d lets drive devices of module ``name``, which has these ``aliases``, in its place."""
        if not self.own_aliases and name not in self.blacklist:
            return []
        replacements: dict[str, None] = {}
        for alias in aliases:
            providers = [module for pattern, module in self.own_aliases if pattern == alias]
            if not providers and name in self.blacklist:
                providers = self._plain_alias(alias)
            replacements |= dict.fromkeys(providers)
        return [module for module in replacements if module != name and module not in self.blacklist]

    @cached_property
    def _alias_text(self) -> bytes | mmap.mmap:
        own = "".join(f"\nalias {pattern} {name}" for pattern, name in self.own_aliases)
        path = self.directory / "modules.alias"
        if not own and path.is_file():
            with path.open("rb") as table:
                if table.read(1) == b"#":  # depmod's, which it replaces by a rename: a megabyte that need not be copied
                    return mmap.mmap(table.fileno(), 0, access=mmap.ACCESS_READ)
        return f"{own}\n{self._text(path.name)}".encode()

    def _plain_alias(self, name: str) -> list[str]:
        """Return the modules of an alias without wildcards; a search in the text is faster than parsing it once."""
        if name not in self._plain_aliases:
            plain = name.replace("-", "_")  # libkmod treats hyphen and underscore as equal
            aliases = self._aliases(plain.partition("_")[0])
            self._plain_aliases[name] = [module for pattern, module in aliases if pattern.replace("-", "_") == plain]
        return self._plain_aliases[name]

    def _aliases(self, start: str) -> Iterator[tuple[str, str]]:
        """Yield ``(pattern, module)`` of modules.alias, in file order, if the pattern begins with ``start``."""
        for line in _lines_with(f"alias {start}", self._alias_text):
            words = line.split()
            if len(words) > 2:
                yield words[1], normalize_module_name(words[2])

    def _patterns(self, start: str) -> Iterator[tuple[str, str]]:
        """Yield ``(pattern, module)`` of modules.alias, in file order, if a name beginning with ``start`` may match.

        ``start`` contains the bus, such as ``pci:v00008086``. Searching the text takes a few ms, parsing the table forty.
        """
        bus, _, key = start.partition(":")
        same_bus = rf"{re.escape(bus)}:(?:{re.escape(key)}|[^\s*?\[]{{0,{len(key)}}}[*?\[])\S*"
        any_bus = r"[^\s:*?\[]*[*?\[]\S*"  # such as dmi*:
        line = rf"\nalias ({same_bus}|{any_bus})[ \t]+(\S+)".encode("utf-8", "replace")
        for pattern, module in re.findall(line, self._alias_text):
            yield pattern.decode("utf-8", "replace"), normalize_module_name(module.decode("utf-8", "replace"))

    @cached_property
    def auxiliary_drivers(self) -> dict[str, tuple[str, ...]]:
        """By the module that makes devices of the auxiliary bus: the other modules that drive one of them."""
        table: dict[str, dict[str, None]] = {}
        for device, driver in self._aliases("auxiliary:"):
            maker = normalize_module_name(device.removeprefix("auxiliary:").partition(".")[0])
            if maker != driver:
                table.setdefault(maker, {})[driver] = None
        return {maker: tuple(drivers) for maker, drivers in table.items()}

    def list_directory(self, directory: str) -> list[str]:
        """Return the names of the modules whose files lie below ``directory``, such as ``kernel/drivers/net/phy/``."""
        return self.dependencies.list_directory(directory)

    @cached_property
    def _symbols(self) -> dict[str, str]:
        return dict(self._alias_table("modules.symbols"))

    @cached_property
    def _builtin_aliases(self) -> list[str]:
        path = self.directory / "modules.builtin.modinfo"
        if not path.is_file():
            return []
        words = (line.partition(b".alias=")[2] for line in path.read_bytes().split(b"\0") if b".alias=" in line)
        return [word.decode("utf-8", "replace") for word in words]

    def find(self, name: str) -> ModuleMatch | None:
        """Return the match of ``name`` (a module, an alias or a modalias), or None.

        In the order of libkmod: modules.dep, modules.symbols, modules.alias, the builtin kernel's aliases, modules.builtin.
        """
        plain = normalize_module_name(name)
        if plain in self.dependencies:
            return ModuleMatch((plain,))
        if name.startswith("symbol:") and name in self._symbols:
            return ModuleMatch((self._symbols[name],))
        by_alias = self._by_alias(name)
        if by_alias:
            return ModuleMatch(by_alias)
        if plain in self.builtin or any(fnmatch.fnmatchcase(name, pattern) for pattern in self._builtin_aliases):
            return ModuleMatch((), builtin=True)
        return None

    def _by_alias(self, name: str) -> tuple[str, ...]:
        plain = self._plain_alias(name)
        if ":" not in name:
            return tuple(dict.fromkeys(plain))
        # A modalias such as pci:v…; the bus and nine letters, a PCI vendor, leave few patterns.
        start = name[: name.index(":") + 1 + _KEY]
        matching = (
            module
            for pattern, module in self._patterns(start)
            if name.startswith(_WILDCARD.split(pattern, maxsplit=1)[0]) and fnmatch.fnmatchcase(name, pattern)
        )
        return tuple(dict.fromkeys([*plain, *matching]))

    def of_device(self, vendor: int, device: int) -> tuple[str, ...]:
        """Return the modules for the PCI or USB device, for any subsystem and class.

        Debian's kernel contains the PCI driver of virtio devices; their modules are those of the virtio bus.
        """
        if vendor == _VIRTIO and (number := _VIRTIO_OF_OLD.get(device, device - 0x1040)) > 0:
            return self._by_alias(f"virtio:d{number:08X}v{vendor:08X}")
        starts = (f"pci:v{vendor:08X}d{device:08X}s", f"usb:v{vendor:04X}p{device:04X}d")
        return tuple(dict.fromkeys(module for start in starts for _, module in self._aliases(start)))

    def path(self, name: str) -> Path:
        """Return the file of module ``name``."""
        if name not in self._paths:  # pathlib parses each new one
            self._paths[name] = self.directory / self.dependencies[normalize_module_name(name)][0]
        return self._paths[name]

    def closure(self, names: Iterable[str], *, without: Iterable[str] = ()) -> list[str]:
        """Return modules ``names`` and all their dependencies, in loading order; the set of ``modprobe --show-depends``.

        A softdep on a module that the kernel does not have is ignored, as by modprobe. The modules ``without`` are left out.
        """
        order: dict[str, None] = {}
        for name in names:
            self._visit(normalize_module_name(name), order, set(without))
        return list(order)

    def _visit(self, name: str, order: dict[str, None], open_: set[str]) -> None:
        if name in order or name in open_:
            return
        open_.add(name)
        if name not in self.dependencies:
            raise Error(
                f"{self.directory}/modules.dep: {name}: another module depends on it, but it is not listed",
                hint="depmod VERSION",
            )
        before, after = self.softdeps.get(name, ((), ()))
        for soft in before:
            self._visit_soft(soft, order, open_)
        for file in reversed(self.dependencies[name][1]):
            self._visit(normalize_module_name(file), order, open_)
        order[name] = None
        for soft in after:
            self._visit_soft(soft, order, open_)

    def _visit_soft(self, name: str, order: dict[str, None], open_: set[str]) -> None:
        match = self.find(name)
        for module in match.modules if match else ():
            self._visit(module, order, open_)

    def requests(self, name: str) -> dict[str, list[str]]:
        """Return the aliases and the firmware in .modinfo of module ``name``, by the keys ``alias`` and ``firmware``."""
        if self.dependencies[name][0].startswith(WITHOUT_DEVICE):  # modules.alias has all that there is
            return {"alias": list(self._aliases_of(name))}
        return self.information(name)

    def _aliases_of(self, name: str) -> Iterator[str]:
        text, end = self._alias_text, f" {name}\n".encode()
        at = text.find(end)
        while at >= 0:
            yield text[text.rfind(b" ", 0, at) + 1 : at].decode("utf-8", "replace")
            at = text.find(end, at + 1)

    def information(self, name: str) -> dict[str, list[str]]:
        """Return .modinfo of module ``name``: description, firmware, alias …, by key."""
        path = self.path(name)
        return modinfo.parse_modinfo(modinfo.read_module(path), str(path))


def find_kernel_modules(root: Path, version: str) -> Modules:
    """Return the modules of kernel ``version`` below ``root``; raises Error with the installed versions if there are none."""
    top = root / "usr/lib/modules"
    if not top.is_dir():
        top = root / "lib/modules"
    if not (top / version).is_dir():
        versions = sorted(path.name for path in top.iterdir()) if top.is_dir() else []
        hint = f"installed: {', '.join(versions) or 'none'}; apt install linux-image-{version}"
        raise Error(f"{top / version}: no such kernel", hint=hint)
    return Modules(top / version, read_modprobe_configuration(root))
