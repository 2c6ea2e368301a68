"""The list of drivers, /etc/mkinitrd/modules and modules.d/, and its translation into modules of a kernel."""

import contextlib
import fnmatch
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.kernel.modules import Modules, normalize_module_name

_PCI_ID = re.compile(r"(?:pci:|\[)?(?:0x)?([0-9A-Fa-f]{4}):(?:0x)?([0-9A-Fa-f]{4})]?")  # lspci -nn has brackets
# Places of modules that may drive a NIC; what DKMS or a vendor has installed may be anything.
_NIC_DRIVERS = re.compile(r"^(?!kernel/[^/]*/)|drivers/net/(?!bonding/|team/|phy/|mdio/|wireless/|netconsole|dummy)")
# Names of removed drivers, and the driver that replaced each; the old installation guide mentions eepro100.
RENAMED = {
    "eepro100": "e100",
    "bcm5700": "tg3",
    "rtl8139": "8139too",
    "sk98lin": "skge",
    "xircom_tulip_cb": "xircom_cb",
}


class UnknownDriverError(Error):
    """The kernel has no module of a name in the list."""


class DriverRequest(NamedTuple):
    """One line of the list: a name with options, and its place."""

    name: str
    options: tuple[str, ...]
    where: str  # file:line
    mark: str = ""  # "?": the kernel may lack it; "!": keep it out of the image


class ChosenDrivers(NamedTuple):
    """The modules of one kernel that a list selects."""

    modules: tuple[str, ...]  # in the order of the list
    options: Mapping[str, tuple[str, ...]] = {}
    builtin: tuple[str, ...] = ()
    excluded: Mapping[str, str] = {}  # modules to keep out, with the place that says so
    notes: tuple[str, ...] = ()  # for the user: renamed drivers, and drivers that the kernel image contains


def parse_driver_list(text: str, where: str) -> list[DriverRequest]:
    """Return the requests of a list: one name with its options on each line; ``#`` begins a comment."""
    requests = []
    for number, words in edited_files.split_lines(text):
        name = words[0].lstrip("?!") or words[0]
        mark = words[0].removesuffix(name)
        requests.append(DriverRequest(name, tuple(words[1:]), f"{where}:{number}", mark))
    return requests


def read_driver_list(path: Path) -> list[DriverRequest]:
    """Return the requests of the file ``path`` and of the files in ``<path>.d``, sorted by name; raises Error if a file is missing.

    If ``path`` is a symbolic link, the directory beside its target is read first.
    """
    requests = []
    for name in (path, *(name for name in _list_directories(path) if not files.is_left_over(name))):
        try:
            text = edited_files.read_edited_text(name)
        except FileNotFoundError:
            raise Error(f"{name}: no such file", hint="one driver a line; openssi-mkinitrd contains a list") from None
        requests += parse_driver_list(text, str(name))
    return requests


def _list_directories(path: Path) -> list[Path]:
    lists = [path.resolve(), path] if path.is_symlink() else [path]
    directories = [name.with_name(name.name + ".d") for name in lists]
    return [name for more in directories if more.exists() for name in sorted(more.iterdir())]


def list_network_warnings(chosen: ChosenDrivers, kernel: Modules, where: str) -> list[str]:
    """Return a warning about the list ``where`` if none of the drivers ``chosen`` can drive a NIC."""
    places = (kernel.dependencies[name][0] for name in chosen.modules)
    if chosen.builtin or any(_NIC_DRIVERS.search(place) for place in places):  # the kind of a built-in one is not known
        return []
    return [f"{where}: no network driver: no node can boot from the network (mkinitrd --list-drivers shows them)"]


def choose_drivers(requests: Sequence[DriverRequest], kernel: Modules) -> ChosenDrivers:
    """Return the modules of ``kernel`` that ``requests`` select.

    Raises Error with similar names if it does not have one, unless that one is optional.
    """
    module_names: dict[str, None] = {}
    options: dict[str, tuple[str, ...]] = {}
    builtin: list[str] = []
    lacking: list[str] = []
    notes: list[str] = []
    excluded = _excluded(requests, kernel)
    for request in requests:
        _check_mark(request)
        if request.mark == "!":
            continue
        name = RENAMED.get(request.name, request.name)
        if name != request.name and kernel.find(request.name) is None:
            notes.append(f"{request.where}: '{request.name}' is now called '{name}'")
        else:
            name = request.name
        words = _options(request, kernel)
        try:
            modules = _resolve(name, request, kernel)
        except UnknownDriverError:
            if request.mark != "?":
                raise
            lacking.append(request.name)
            continue
        _check_options(request)
        if not modules:
            builtin.append(name)
            notes.append(f"{request.where}: '{name}' is built into kernel {kernel.version}")
            if request.options:
                options_text = " ".join(f"{name}.{option}" for option in request.options)
                notes.append(
                    f"{request.where}: its options belong to the kernel's arguments, see ssi-kernel(8): {options_text}"
                )
        for module in modules:
            if module in excluded:
                continue
            module_names[module] = None
            if module in kernel.blacklist:
                notes.append(f"{request.where}: '{module}' is blacklisted in modprobe.d: no device will load it")
            if words:
                options[module] = options.get(module, ()) + words
    if lacking:
        notes.append(f"optional, and not in kernel {kernel.version}: {', '.join(lacking)}")
    return ChosenDrivers(tuple(module_names), options, tuple(builtin), excluded, tuple(notes))


def _check_mark(request: DriverRequest) -> None:
    word = request.mark + request.name
    if len(request.mark) > 1 or not word.strip("?!"):
        raise Error(f"{request.where}: '{word}': expected one mark and a name", hint="write ?NAME or !NAME")
    if request.mark == "!" and request.options:
        raise Error(f"{request.where}: expected nothing after '{word}'", hint="write one driver a line")


def _check_options(request: DriverRequest) -> None:
    """Raise Error for a word that is neither NAME nor NAME=VALUE, as in a line of lsmod or dmesg."""
    unquoted = "".join(" ".join(request.options).split('"')[::2])
    for word in unquoted.split():
        if not re.fullmatch(r"[\w.-]+=.*|[A-Za-z_][\w-]*", word):
            raise Error(
                f"{request.where}: '{word}' is not an option", hint=f"write {request.name} alone, or with NAME=VALUE"
            )


def _options(request: DriverRequest, kernel: Modules) -> tuple[str, ...]:
    """Return the options of a line, after those that modprobe.d has for its name if that is an alias: busybox ignores them."""
    for word in request.options:
        if normalize_module_name(word.lstrip("?!")) in kernel.dependencies:
            raise Error(f"{request.where}: '{word}' is a module, not an option", hint="write one driver a line")
    if normalize_module_name(request.name) in kernel.dependencies:
        return request.options
    lines = (words[2:] for words in kernel.configuration if list(words[:2]) == ["options", request.name])
    return (*(option for line in lines for option in line), *request.options)


def _excluded(requests: Iterable[DriverRequest], kernel: Modules) -> dict[str, str]:
    excluded: dict[str, str] = {}
    for request in requests:
        if request.mark == "!":
            with contextlib.suppress(UnknownDriverError):  # another kernel may have it
                excluded |= dict.fromkeys(_resolve(request.name, request, kernel), request.where)
    return excluded


def _resolve(name: str, request: DriverRequest, kernel: Modules) -> Sequence[str]:
    if pci := _PCI_ID.fullmatch(name):
        return _by_pci_id(pci[1], pci[2], request, kernel)
    if any(letter in name for letter in "*?["):
        matches = fnmatch.filter(sorted(kernel.dependencies), name.replace("-", "_"))
        if not matches:
            raise UnknownDriverError(f"{request.where}: no module of kernel {kernel.version} matches '{name}'")
        return matches
    match = kernel.find(name)
    if match is not None:
        return match.modules
    import difflib

    from openssi.kernel.card_ids import find_card_id

    if card := find_card_id(" ".join([name, *request.options])):  # a line of lspci or the like
        raise UnknownDriverError(f"{request.where}: '{name}' is not a driver", hint=f"write {card.id}")
    near = difflib.get_close_matches(normalize_module_name(name), [*kernel.dependencies, *kernel.builtin], 3)
    hint = f"did you mean {', '.join(near)}?" if near else "mkinitrd --list-drivers shows the network drivers"
    raise UnknownDriverError(f"{request.where}: kernel {kernel.version} has no module '{name}'", hint=hint)


def _by_pci_id(vendor: str, device: str, request: DriverRequest, kernel: Modules) -> Sequence[str]:
    modules = kernel.of_device(int(vendor, 16), int(device, 16))
    if not modules:
        raise UnknownDriverError(
            f"{request.where}: no module of kernel {kernel.version} drives the PCI device {vendor}:{device}"
        )
    return modules
