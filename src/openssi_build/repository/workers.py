"""Reading many packages on all processors.

Not by multiprocessing: its pools wait forever for a worker that was killed, and its executors leave workers behind a killed writer.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import signal
from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

_LEAST = 200  # items that are worth a process
_MOST = 8  # processes: with more, the disk and the rest of a publish decide
_Item = TypeVar("_Item")
_Result = TypeVar("_Result")


def map_in_workers(function: Callable[[_Item], _Result], items: Sequence[_Item]) -> list[_Result]:
    """Return ``function`` of each of ``items``, in their order; many are divided among this process and copies of it.

    ``function`` must change nothing, and pickle must take its results. Whatever a copy fails at is done here again, so that
    exceptions are raised as without copies.
    """
    count = max(1, min(len(os.sched_getaffinity(0)), _MOST, len(items) // _LEAST))
    shares = [items[len(items) * number // count : len(items) * (number + 1) // count] for number in range(count)]
    with contextlib.ExitStack() as stack:
        workers = [stack.enter_context(_start_worker(function, share)) for share in shares[1:]]
        results = list(map(function, shares[0]))
        for share, finish in zip(shares[1:], workers, strict=True):
            results += finish() or map(function, share)
    return results


@contextlib.contextmanager
def _start_worker(
    function: Callable[[_Item], _Result], items: Sequence[_Item]
) -> Iterator[Callable[[], list[_Result]]]:
    """Yield a function that waits for the results of a copy of this process, none if that fails; the copy ends with the block."""
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb") as source:
        with os.fdopen(writing, "wb") as sink:
            try:
                worker = os.fork()
            except OSError:  # a limit of processes or of memory
                worker = -1
            if worker == 0:
                try:
                    source.close()  # else it would wait for itself if this process is killed
                    pickle.dump(list(map(function, items)), sink)
                    sink.flush()
                finally:
                    os._exit(0)

        def finish() -> list[_Result]:
            try:
                results: list[_Result] = pickle.load(source)  # noqa: S301 - of our own copy
            except (EOFError, pickle.UnpicklingError):
                return []
            return results

        try:
            yield finish
        finally:
            if worker > 0:
                os.kill(worker, signal.SIGKILL)
                os.waitpid(worker, 0)
