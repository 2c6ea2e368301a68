"""ssi-rotate-keys: replace the secrets that the nodes share, while the cluster runs."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.keys import agent_key, host_keys
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import remote_commands
from openssi.commands import root_directory
from openssi.commands.parsers import Parser, make_parser
from openssi.core import run


def _parser() -> Parser:
    return make_parser("ssi-rotate-keys", "Replace the ssh host keys and the membership key on all nodes.", writes=True)


def main(argv: Sequence[str]) -> int:
    """Replace the keys; return 1 when a node keeps the old ones."""
    options = _parser().parse_args(argv)
    root = root_directory()
    cluster = configuration.load_cluster(root)
    public = [path.with_suffix(".pub") for path in host_keys.list_host_keys(root)]
    if options.dry_run:
        for path in [root / configuration.SERF_KEY, *host_keys.list_host_keys(root), *public]:
            print(f"~ /{path.relative_to(root)} (a new key)")
        print(f"~ /{derived_files.KNOWN_HOSTS} (the new keys)")
        return 0
    with configuration.lock_cluster(root):
        agent_key.replace_agent_key(root)
        print("the membership has a new key")
        all_reached = host_keys.replace_host_keys(root, lambda line: print(line, file=sys.stderr))
    if not all_reached:
        print("ssi-rotate-keys: run it again when these nodes are up or off", file=sys.stderr)
    print("sshd has new host keys; whoever connects from outside is asked about them:")
    for path in public:
        print(run.output(["ssh-keygen", "-l", "-f", path], timeout=run.PATIENCE_S).decode().strip())
    if down := node_sets.find_nodes(cluster, "@down"):
        nodes = remote_commands.format_ranges(down)
        print(f"down: {nodes} (restart any of them that runs all the same: it has the old keys)", file=sys.stderr)
    return 0 if all_reached else 1
