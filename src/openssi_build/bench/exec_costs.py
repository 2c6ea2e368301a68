"""Run in a chroot: print how much processor time it costs a program to have a library loaded, as JSON.

exec_costs.py TIMES LIBRARY...: microseconds of /bin/true without a library, and more than that with each; taken in turn.
"""

from __future__ import annotations

import json
import os
import statistics
import sys


def measure_costs(times: int, libraries: list[str]) -> list[float]:
    """Return the median without a library, then what each one adds."""
    costs: dict[str, list[float]] = {name: [] for name in ("", *libraries)}
    for _ in range(times):
        for library, values in costs.items():
            process = os.posix_spawn("/bin/true", ["true"], {"LD_PRELOAD": library} if library else {})
            usage = os.wait4(process, 0)[2]
            values.append((usage.ru_utime + usage.ru_stime) * 1e6)
    none, *more = (statistics.median(values) for values in costs.values())
    return [none, *(value - none for value in more)]


def main(words: list[str]) -> None:
    """Print the result of measure_costs() as JSON; ``words`` are its arguments."""
    sys.stdout.write(json.dumps(measure_costs(int(words[0]), words[1:])))


if __name__ == "__main__":
    main(sys.argv[1:])
