"""The packages that a publish refuses: all of them are named in one run, though each check stops at the first."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
from typing import TypeVar

from openssi.core.errors import Error
from openssi_build.repository.index.store import StaleCache
from openssi_build.repository.pool import IncomingPackage

Plan = TypeVar("Plan")
PlacedPackages = Mapping[str, Sequence[IncomingPackage]]  # by SUITE/COMPONENT
_Placed = tuple[str, IncomingPackage]


class Refusals:
    """The faults that were found so far; ``say`` prints them."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._faults: dict[
            str, tuple[Error, int]
        ] = {}  # by file or text, each with the number of packages that it names

    def note(self, fault: Error, count: int = 1, *, file: str = "") -> None:
        """Add a ``fault`` that names ``count`` packages, unless it is known, or another one of that ``file``."""
        self._faults.setdefault(file or str(fault), (fault, count))

    def try_plan(self, packages: PlacedPackages, make_plan: Callable[[PlacedPackages], Plan]) -> Plan | None:
        """Return the plan for ``packages``; None if ``make_plan``, which writes nothing, refuses some: each of them is noted."""
        try:
            return make_plan(packages)
        except StaleCache:
            raise
        except Error as problem:
            first = problem
        by_name: dict[bytes, list[_Placed]] = {}
        for place, own in packages.items():
            for package in own:
                by_name.setdefault(package.identity[0], []).append((place, package))
        faults = list(_find_faults(list(by_name.values()), make_plan))
        if str(first) not in {str(fault) for _, fault in faults}:  # it names several, as that of unknown names does
            words = set(re.split("[ ,;]", first.message))
            others = [(name, fault) for name, fault in faults if fault.hint != first.hint or name not in words]
            self.note(first, max(1, len(faults) - len(others)))
            faults = others
        for _, fault in faults:
            self.note(fault)
        return None

    def raise_any(self) -> None:
        """Raise the only fault; of several print a line for each, and raise Error with their number."""
        if len(self._faults) > 1:
            for fault, _ in self._faults.values():
                self._say(f"refused: {fault}")
            total = sum(count for _, count in self._faults.values())
            raise Error(f"{total} packages are refused", hint="nothing was published")
        for fault, _ in self._faults.values():
            raise fault


def _find_faults(
    groups: Sequence[Sequence[_Placed]], make_plan: Callable[[PlacedPackages], object]
) -> Iterator[tuple[str, Error]]:
    """Yield name and fault of each refused package of ``groups``, by bisection; only those of one group, one name, can clash."""
    if len(groups) > 1:
        for half in (groups[: len(groups) // 2], groups[len(groups) // 2 :]):
            if _find_fault(list(chain.from_iterable(half)), make_plan):
                yield from _find_faults(half, make_plan)
        return
    accepted: list[_Placed] = []
    for place, package in chain.from_iterable(groups):
        if fault := _find_fault([*accepted, (place, package)], make_plan):
            yield package.identity[0].decode(), fault
        else:
            accepted.append((place, package))


def _find_fault(placed: Sequence[_Placed], make_plan: Callable[[PlacedPackages], object]) -> Error | None:
    packages: dict[str, list[IncomingPackage]] = {}
    for place, package in placed:
        packages.setdefault(place, []).append(package)
    try:
        make_plan(packages)
    except StaleCache:
        raise
    except Error as problem:
        return problem
    return None
