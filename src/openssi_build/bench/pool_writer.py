"""Our side of `inv bench repo`, as a process of its own: index a pool, publish, or promote."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path


def find_debs(pool: Path) -> list[str]:
    """Return the .debs below ``pool``, sorted."""
    names: list[str] = []
    directories = [str(pool)]
    while directories:
        with os.scandir(directories.pop()) as entries:
            for entry in entries:
                if entry.name.endswith(".deb"):
                    names.append(entry.path)
                elif entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
    return sorted(names)


def index_pool(pool: Path, output: Path) -> None:
    """Write the stanzas of Packages of all .debs below ``pool``, sorted, to ``output``.

    Like apt-ftparchive packages, it reads the control file and hashes the whole; a publish also unpacks both members to their ends.
    """
    from openssi_build.repository.pool import read_deb, without_garbage_collection
    from openssi_build.repository.workers import map_in_workers

    top = f"{pool.absolute().parent}/"
    with without_garbage_collection():
        stanzas = map_in_workers(
            lambda path: read_deb(path, top, "main", contents=False).stanza, find_debs(pool.absolute())
        )
        output.write_bytes(b"".join(sorted(stanzas)))  # each begins with the name


def publish_pool(command: str, repo: Path, cache: Path, home: Path, fingerprint: str, words: Sequence[str]) -> None:
    """Publish the .debs ``words`` in ``repo``, or without any all of its pool, with Contents, as .xz and .gz, signed.

    ``command`` is ``publish``, in the only suite; ``with-page``, the same and the web page, which no peer makes; ``stage``, in the second of two; ``everywhere``, in two suites of three
    architectures; ``renew``; or ``promote``: then ``words`` are names of packages of the second suite. With ``words`` the writer is that of inv add
    and inv promote, without that of inv build-repo, which looks at every file of the pool.
    """
    from openssi_build.repository.writer import RepositoryWriter
    from openssi_build.settings import RepositorySettings, SigningSettings, SuiteSettings
    from openssi_build.signing import signers

    testing, single = SuiteSettings("testing"), command in ("publish", "with-page", "renew")
    settings = RepositorySettings(
        architectures=("amd64", "arm64", *(["riscv64"] if command == "everywhere" else [])),
        compress=("xz", "gz"),
        packages=("*",),
        suite_tables=() if single else (testing,),
    )
    with signers.open_signer(SigningSettings(keys=(fingerprint,), home=home), repo) as signer:
        writer = RepositoryWriter(
            repo, settings, cache, signer, pages=command == "with-page", checks_pool=not words and command != "renew"
        )
        if command == "renew":
            snapshot = writer.renew()
        elif command == "promote":
            snapshot = writer.promote(words, testing.codename, settings.suite)
        else:
            paths = words or find_debs(repo.absolute() / "pool")
            first = () if command == "stage" else paths
            second = () if single or (words and command == "everywhere") else paths
            snapshot = writer.publish(first, others={f"{testing.codename}/main": second} if second else None)
    print(f"snapshot {snapshot.number}: {snapshot.packages} packages{'' if snapshot.new else ', unchanged'}")  # noqa: T201


def main(argv: Sequence[str]) -> None:
    """Run ``argv``: ``index POOL OUTPUT``, or a command of publish_pool() with ``REPO CACHE GNUPGHOME FINGERPRINT [WORD…]``."""
    command, *words = argv
    if command == "index":
        index_pool(Path(words[0]), Path(words[1]))
    else:
        publish_pool(command, Path(words[0]), Path(words[1]), Path(words[2]), words[3], words[4:])


if __name__ == "__main__":
    main(sys.argv[1:])
