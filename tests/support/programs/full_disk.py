"""Run in a mount namespace: publish to a filesystem that is too small, then make it bigger and publish again."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[2]), str(Path(__file__).resolve().parents[3] / "src")]

from support.repository.publishing import ssh_server  # noqa: E402

from openssi.core import run  # noqa: E402
from openssi.core.errors import Error  # noqa: E402
from openssi_build import settings  # noqa: E402
from openssi_build.publish.publisher import publish_tree  # noqa: E402
from openssi_build.publish.targets.registry import open_target  # noqa: E402


def main(kind: str, base: Path) -> None:
    """Print one line when all checks pass."""
    top = base / "small/site"
    top.mkdir(parents=True)
    run.run(["mount", "-t", "tmpfs", "-o", "size=8m", "none", top])
    with contextlib.ExitStack() as stack:
        table = settings.PublishSettings("here", str(top))
        if kind == "ssh":
            table = stack.enter_context(ssh_server(base / "small"))
        with open_target(table, base) as target:
            publish_tree(base / "old", target, settings.RepositorySettings())
            before = (top / "dists/trixie/InRelease").read_bytes()
            try:
                publish_tree(base / "repo", target, settings.RepositorySettings())
            except Error as problem:
                assert "No space left on device" in str(problem), problem
                assert "\n" not in str(problem), problem
            else:
                raise AssertionError("12 MB fit into 8")
            assert (top / "dists/trixie/InRelease").read_bytes() == before
            run.run(["mount", "-o", "remount,size=40m", top])
            result = publish_tree(base / "repo", target, settings.RepositorySettings())
            assert result.unchanged_count > 0
        assert (top / "dists/trixie/InRelease").read_bytes() == (base / "repo/dists/trixie/InRelease").read_bytes()
    print("the old one stayed, then the new one came")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
