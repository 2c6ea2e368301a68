"""A process that publishes one made-up package after the other, each with boot images of its name: BASE GPG-HOME NAME FIRST COUNT BYTES."""

from __future__ import annotations

import random
import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[2]), str(Path(__file__).resolve().parents[3] / "src")]

from support.repository.gpg_signer import EphemeralSigner  # noqa: E402
from support.repository.repositories import SmallRepository  # noqa: E402

from openssi_build.repository.writer import RepositoryWriter  # noqa: E402


def main(base: Path, home: Path, name: str, first: int, count: int, size: int) -> None:
    """Publish packages NAME-FIRST and so on; print each lock holder that it waits for, and each package that is public."""
    site = SmallRepository(base, EphemeralSigner(home))
    for number in range(first, first + count):
        new = [site.deb(f"{name}-{number}", body=random.Random(number).randbytes(size))]
        writer = RepositoryWriter(
            site.repo, site.settings, base / "cache", site.signer, say=lambda line: print(line, flush=True)
        )
        snapshot = writer.publish(new, [site.images(f"{name}-{number}")])
        print(f"{name}-{number} is in snapshot {snapshot.number}", flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3], *(int(word) for word in sys.argv[4:7]))
