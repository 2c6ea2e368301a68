"""Name a commit as a release, and record what it offers: record_release.py COMMIT [KIND...].

It writes tests/releases; run it with the Python of out/venv. Without a KIND of support.releases.offers all are recorded.
"""

import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "src")]
# In a process of its own, which imports the release's packages.
_LIST = "import pathlib, sys; from support.releases.offers import *; print(format_offers(list_offers(pathlib.Path.cwd(), sys.argv[1:] or KINDS)), end='')"


def main(name: str, *kinds: str) -> None:
    """Write the list of offers and the files of a cluster, then the release's table."""
    import tomlkit
    from support.releases.named_releases import NAMED, RECORDS, describe_sources, export_commit
    from support.releases.recorded_clusters import record_cluster

    from openssi.core import files, run

    commit = run.output(["git", "rev-parse", "--verify", f"{name}^{{commit}}"], cwd=TESTS).decode().strip()
    name = name if commit.startswith(name) or name.startswith("v") else commit[:8]
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory, "tree")
        export_commit(commit, tree)
        env = {"PYTHONPATH": f"{tree / 'src'}:{TESTS}", "OPENSSI_ROOT": directory}
        files.write_file(RECORDS / f"{name}.txt", run.output([sys.executable, "-c", _LIST, *kinds], cwd=tree, env=env))
        files.write_file(RECORDS / f"{name}.json", record_cluster(tree, Path(directory, "root")))
        sources = describe_sources(tree)
    named = tomlkit.parse(NAMED.read_text())
    named[name] = {"commit": commit}
    for source, state in sources.items():
        named[name].add(tomlkit.key(["sources", source]), tomlkit.item(list(state)))
    files.write_file(NAMED, tomlkit.dumps(named))
    print(f"{name}: named in {NAMED}; commit it with {name}.txt and {name}.json")


main(*sys.argv[1:])
