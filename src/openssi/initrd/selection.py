"""The modules of an image: those of the driver list and of every image, with all that they and their devices need."""

from collections.abc import Iterable
from typing import NamedTuple

from openssi.core.errors import Error
from openssi.initrd.drivers import ChosenDrivers
from openssi.kernel.modinfo_cache import ModinfoCache
from openssi.kernel.modules import Modules, normalize_module_name
from openssi.kernel.partners import find_partners

ROOT_FILESYSTEM = "nfsv4"
NEEDED_BY = "needed by "  # begins the reason for a module that is loaded with another
# Modules of every image in addition to the drivers: the root's filesystem, the sockets of the DHCP client, and VLANs.
BASE = (ROOT_FILESYSTEM, "af_packet", "8021q")
# A kernel may be built without it; the initrd reports a VLAN that it can't make.
_VLANS = "8021q"


class SelectedModules(NamedTuple):
    """The modules of an image with the reason for each; ``partners`` are those that no module needs in order to load."""

    why: dict[str, str]
    partners: frozenset[str]


def select_modules(kernel: Modules, chosen: ChosenDrivers, information: ModinfoCache) -> SelectedModules:
    """Return the modules of ``kernel`` in the image for ``chosen``; raises Error if the list keeps out one that is needed."""
    why: dict[str, str] = {}
    requests = [
        *((name, "the driver list") for name in chosen.modules),
        *((name, "every image") for name in BASE if name not in chosen.excluded),
    ]
    for name, reason in requests:
        match = kernel.find(name)
        if match is None and name == _VLANS:
            continue
        if match is None:
            raise Error(f"kernel {kernel.version} has no module '{name}', which {reason} needs")
        for module in kernel.closure(match.modules, without=chosen.excluded):
            why.setdefault(module, reason if module in match.modules else f"{NEEDED_BY}{name}")
    needed_modules = frozenset(why)
    _add_partners(kernel, chosen, information, why)
    _refuse_missing(kernel, chosen, why)
    return SelectedModules(why, frozenset(why) - needed_modules)


def _add_partners(kernel: Modules, chosen: ChosenDrivers, information: ModinfoCache, why: dict[str, str]) -> None:
    """Add the partners of the modules in ``why``, and theirs, with all that they need."""
    examined: set[str] = set()
    while names := [name for name in why if name not in examined]:
        examined.update(names)
        for partner, reason in find_partners(kernel, names, lambda name: information.read_field(name, "alias")):
            for module in kernel.closure([partner], without=chosen.excluded):
                why.setdefault(module, reason if module == partner else f"{NEEDED_BY}{partner}")


def _refuse_missing(kernel: Modules, chosen: ChosenDrivers, modules: Iterable[str]) -> None:
    for name in BASE:
        if name != _VLANS and (where := chosen.excluded.get(name)):
            raise Error(f"{where}: '{name}' is kept out, but every image needs it", hint="change or remove the line")
    for name in modules:
        for file in kernel.dependencies[name][1]:
            if where := chosen.excluded.get(needed := normalize_module_name(file)):
                raise Error(f"{where}: '{needed}' is kept out, but {name} needs it", hint=f"keep out {name} too")
