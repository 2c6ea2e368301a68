"""The tables of the modules in an image, in depmod's format: for busybox's modprobe, which the kernel calls as well.

It differs from kmod's: it ignores softdeps, loads the modules of an alias from the last line of the table to the first, and knows no
ranges of letters (``[0-9]``) in an alias.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from openssi.initrd.drivers import ChosenDrivers
from openssi.initrd.selection import NEEDED_BY, ROOT_FILESYSTEM
from openssi.kernel.modules import Modules, normalize_module_name

# Aliases with a colon that no device on a bus has.
_NO_DEVICE = ("devname:", "dmi", "input:", "ip_set_", "ledtrig:", "symbol:", "usbfunc:", "vfio_pci:")
_BRACKET = re.compile(r"\[[^]]*\]")
_RANGE = re.compile(r"(\w)-(\w)")


def image_file(kernel: Modules, name: str) -> str:
    """Return the file name of module ``name`` in the image, relative to the directory of the kernel's modules.

    Modules in zstd are unpacked: not every kernel reads them, and neither does busybox.
    """
    return kernel.dependencies[name][0].removesuffix(".zst")


def format_dependencies(kernel: Modules, names: Iterable[str]) -> str:
    """Return modules.dep (modules.dep(5)) of the modules ``names``."""
    return "".join(
        " ".join([f"{image_file(kernel, name)}:", *(image_file(kernel, needed) for needed in _needed(kernel, name))])
        + "\n"
        for name in names
    )


def format_aliases(kernel: Modules, aliases: Mapping[str, Sequence[str]]) -> str:
    """Return modules.alias of the modules in ``aliases``; the alias of a module with softdeps is one of those modules too.

    Aliases that modprobe.d gives to one of them are left out: format_settings() has these.
    """
    lines = []
    own_patterns = {pattern for pattern, module in kernel.own_aliases if module in aliases}
    for name, patterns in aliases.items():
        together = [module for module in _with_softdeps(kernel, name) if module in aliases]
        for pattern in dict.fromkeys(patterns):
            if pattern in own_patterns:
                continue
            lines += [f"alias {_without_ranges(pattern)} {module}\n" for module in reversed(together)]
    return "".join(lines)


def format_settings(kernel: Modules, names: Collection[str], options: Mapping[str, Sequence[str]]) -> str:
    """Return the lines of modprobe.d for the modules ``names``: the kernel's configuration, then ``options`` of the list."""
    lines = [
        f"alias {_without_ranges(pattern)} {module}"
        for pattern, name in kernel.own_aliases
        if name in names
        for module in reversed(_with_softdeps(kernel, name))
        if module in names
    ]
    lines += [f"blacklist {name}" for name in sorted(kernel.blacklist.intersection(names))]
    lines += [" ".join(words) for words in kernel.configuration
              if words[0] == "options" and len(words) > 2 and normalize_module_name(words[1]) in names]  # fmt: skip
    lines += [f"options {name} {' '.join(words)}" for name, words in sorted(options.items())]
    return "".join(f"{line}\n" for line in lines)


def always_loaded(kernel: Modules, chosen: ChosenDrivers, aliases: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield the listed modules that do not wait for a device, with their softdeps, in loading order.

    These are those that no device can load, and those with options, which may be what describes the device (``ipmi_si ports=``).
    The softdeps of the root's filesystem are among them: the initrd loads it by its name, for which busybox knows none.
    """
    for name in chosen.modules:
        if (name in chosen.options and name not in kernel.blacklist) or not _has_devices(aliases[name]):
            yield from (module for module in _with_softdeps(kernel, name) if module in aliases)
    if ROOT_FILESYSTEM in aliases and len(together := _with_softdeps(kernel, ROOT_FILESYSTEM)) > 1:
        yield from (module for module in together if module in aliases)


def describe_loading(
    kernel: Modules, why: Mapping[str, str], always: Collection[str], aliases: Mapping[str, Sequence[str]]
) -> dict[str, str]:
    """Return, for each module in ``why``, how the initrd comes to load it; ``always`` are those of always_loaded()."""
    loading = {}
    for name, reason in why.items():
        if name in always or name == ROOT_FILESYSTEM:
            loading[name] = "always"
        elif _has_devices(aliases[name]) and name not in kernel.blacklist:
            loading[name] = "when its device appears"
        elif reason.startswith(NEEDED_BY):
            loading[name] = f"with {reason.removeprefix(NEEDED_BY)}"
        else:
            loading[name] = "not by itself: blacklist" if name in kernel.blacklist else "when the kernel asks"
    return loading


def _has_devices(aliases: Iterable[str]) -> bool:
    return any(":" in alias and not alias.startswith(_NO_DEVICE) for alias in aliases)


def _needed(kernel: Modules, name: str) -> list[str]:
    return [normalize_module_name(file) for file in kernel.dependencies[name][1]]


def _with_softdeps(kernel: Modules, name: str) -> Sequence[str]:
    """Return module ``name`` and those of its softdeps in loading order, without those that modules.dep loads with them."""
    closure = kernel.closure([name])
    loaded = {needed for module in closure for needed in _needed(kernel, module)}
    return [module for module in closure if module not in loaded]


def _without_ranges(pattern: str) -> str:
    """Return the alias ``pattern`` with ``[0123]`` instead of ``[0-3]``."""

    def letters(ends: re.Match[str]) -> str:
        return "".join(map(chr, range(ord(ends[1]), ord(ends[2]) + 1)))

    return _BRACKET.sub(lambda bracket: _RANGE.sub(letters, bracket[0]), pattern) if "[" in pattern else pattern
