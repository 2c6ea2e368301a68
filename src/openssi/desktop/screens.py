"""LightDM on the nodes' own screens, each with its own logs and state."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration, services
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import node_sets
from openssi.cluster.remote import parallel_commands
from openssi.cluster.state import splitting
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.desktop import node_units, servers, xrdp_settings

UNIT = "lightdm.service"
_SETTINGS = "etc/lightdm/lightdm.conf.d/50-openssi.conf"
_TEXT = f"""# Written by ssi-desktop screens; settings of your own belong into a later file.
[Seat:*]
xserver-command=X -logfile /var/log/lightdm/Xorg.%s.log
session-wrapper={xrdp_settings.HOLDER}
"""
# In the last one every X server compiles its keymap, under the number of its display.
_STATE = ("/var/cache/lightdm", "/var/lib/lightdm", "/var/log/lightdm", "/var/lib/xkb")
_DEFAULT = "etc/X11/default-display-manager"


def list_screens(cluster: Cluster) -> set[int]:
    """Return the nodes that have been given a display manager."""
    return node_units.list_unit_nodes(cluster, UNIT) if (cluster.root / _SETTINGS).exists() else set()


def list_shared_state(root: Path) -> list[Path]:
    """Return the directories of which each node still needs its own."""
    return [path for path in map(Path, _STATE) if cdsl.is_shared_path(root, path)]


def plan_screens(cluster: Cluster, numbers: Collection[int]) -> dict[str, str]:
    """Return the files by which exactly ``numbers`` show a greeter; Error if they cannot."""
    root = cluster.root
    if numbers:
        if not services.is_installed(root, UNIT):
            raise Error("lightdm is not installed", hint="apt-get install lightdm")
        if (default := Path(files.read_text_or_empty(root / _DEFAULT).strip()).name) not in ("", "lightdm"):
            raise Error(f"/{_DEFAULT}: {default}: only lightdm is supported", hint="dpkg-reconfigure lightdm")
        servers.require_desktop_environment(root)
        node_units.require_space(root)
    return {
        _SETTINGS: _TEXT if numbers else "",
        **node_units.plan_rules(root, {UNIT: node_units.format_scope(numbers)}),
    }


def list_interrupted(cluster: Cluster, numbers: Collection[int]) -> list[int]:
    """Return the nodes whose running display manager set_screens() would stop, with the session on their screen."""
    unaffected = list_screens(cluster) & set(numbers)
    others = set(node_sets.living_nodes(cluster)) - unaffected
    results = parallel_commands.run_on_nodes(
        others, ["systemctl", "is-active", "--quiet", UNIT], timeout=run.PATIENCE_S
    )
    return [result.number for result in results if result.status == 0]


def set_screens(cluster: Cluster, numbers: Collection[int], say: Callable[[str], None]) -> None:
    """Let exactly ``numbers`` show a greeter; Error as plan_screens(), or if a node fails."""
    plan_screens(cluster, numbers)
    node_units.run_where_up(cluster, list_interrupted(cluster, numbers), f"systemctl stop {UNIT}", saved=False)
    if numbers and (places := list_shared_state(cluster.root)):
        splitting.split_service_state(cluster.root, UNIT, places, say)
    with configuration.lock_cluster(cluster.root):
        node_units.write_texts(cluster.root, plan_screens(cluster, numbers))
    node_units.run_where_up(cluster, node_sets.living_nodes(cluster), node_units.RELOAD)
    node_units.run_where_up(cluster, numbers, f"systemctl start {UNIT}")
