"""A CI job as its own process: pull, add a package, publish; three times, beside another one that does the same."""

from __future__ import annotations

import json
import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[2]), str(Path(__file__).resolve().parents[3] / "src")]

from support.repository.gpg_signer import EphemeralSigner  # noqa: E402
from support.repository.publishing import SignedRepository  # noqa: E402

from openssi.core.errors import Error  # noqa: E402
from openssi_build import settings  # noqa: E402
from openssi_build.publish.publisher import PublishProgress, publish_tree  # noqa: E402
from openssi_build.publish.pull import pull_repository  # noqa: E402
from openssi_build.publish.targets.registry import open_target  # noqa: E402


class PrintedProgress(PublishProgress):
    """Prints the messages."""

    def say(self, line: str) -> None:
        print(line, flush=True)


def main(name: str, base: Path, gpg: Path) -> None:
    """Publish NAME0 to NAME2; raises Error if one of them fails ten times."""
    fields = json.loads((base / "target.json").read_text())
    paths = {key: Path(fields[key]) for key in ("identity", "known_hosts") if key in fields}
    numbers = {key: int(fields[key]) for key in ("uploads", "wait_s")}
    table = settings.PublishSettings(**{**fields, **paths, **numbers})
    (base / name).mkdir()
    site = SignedRepository(base / name, EphemeralSigner(gpg))
    for number in range(3):
        for attempt in range(10):
            try:
                with open_target(table, base) as target:
                    pull_repository(site.repo, target, site.settings, site.keyring, progress=PrintedProgress())
                    site.add(f"{name}{number}", "1.0")
                    publish_tree(site.repo, target, site.settings, progress=PrintedProgress())
                break
            except Error as problem:
                print(problem, flush=True)
                if "does not descend" not in str(problem) or attempt == 9:
                    raise


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
