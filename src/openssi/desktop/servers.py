"""Enabling and disabling the nodes that serve desktops. Which ones do is the service rule of xrdp; nothing else is stored."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

from openssi.cluster.config import configuration, services
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.membership import node_sets
from openssi.core import files
from openssi.core.errors import Error
from openssi.cvip import port_weights
from openssi.desktop import certificate, node_units, running, xrdp_settings

XRDP_UNITS = ("xrdp.service", "xrdp-sesman.service")
DAEMON, PROXY = "openssi-desktop.service", "openssi-desktop-proxy.service"
_SESSIONS = ("etc/alternatives/x-session-manager", "etc/alternatives/x-window-manager")  # what Xsession(5) starts
_STOP_XRDP = f"systemctl stop {' '.join(XRDP_UNITS)}"
# Those on a screen have arguments.
_END_DESKTOPS = f"pkill --full --exact '/usr/bin/python3 {xrdp_settings.HOLDER}' || [ $? = 1 ]"


def is_enabled(cluster: Cluster) -> bool:
    """Return True if desktops are enabled, though their last node may have been removed."""
    return bool(node_units.list_unit_nodes(cluster, DAEMON))


def list_servers(cluster: Cluster) -> set[int]:
    """Return the nodes that are to serve desktops; none if desktops are not enabled."""
    return node_units.list_unit_nodes(cluster, XRDP_UNITS[0]) if is_enabled(cluster) else set()


def require_desktop_environment(root: Path) -> None:
    """Raise Error if a login would find no session to start."""
    if not any((root / name).is_symlink() for name in _SESSIONS):
        raise Error("no desktop environment is installed", hint="for example: apt-get install xfce4")


def plan_enabling(cluster: Cluster, numbers: Collection[int]) -> dict[str, str]:
    """Return the files that let ``numbers`` serve desktops, too; Error if the cluster cannot."""
    if cluster.settings.cvip is None:
        raise Error(
            f"/{configuration.SETTINGS}: no cvip: clients need the cluster's address", hint="set one: see README.CVIP"
        )
    if not services.is_installed(cluster.root, XRDP_UNITS[0]):
        raise Error("xrdp is not installed", hint="apt-get install openssi-desktop")
    require_desktop_environment(cluster.root)
    node_units.require_space(cluster.root)
    scope = node_units.format_scope({*list_servers(cluster), *numbers})
    scopes = {**dict.fromkeys(XRDP_UNITS, scope), DAEMON: "every", PROXY: "once"}
    return {**xrdp_settings.plan_settings(cluster.root), **node_units.plan_rules(cluster.root, scopes)}


def enable_servers(cluster: Cluster, numbers: Collection[int]) -> None:
    """Let ``numbers`` serve desktops, too; those that run go on. Error as plan_enabling(), or if a node fails."""
    everybody = node_sets.living_nodes(cluster)
    with configuration.lock_cluster(cluster.root):
        texts = plan_enabling(cluster, numbers)
        if not is_enabled(cluster):  # Debian has started one on the init node, at HAProxy's port
            node_units.run_where_up(cluster, everybody, _STOP_XRDP, saved=False)
        if xrdp_settings.CERTIFICATE in texts[xrdp_settings.XRDP]:
            certificate.make_certificate(cluster)
        node_units.write_texts(cluster.root, texts)
    node_units.run_where_up(cluster, everybody, f"{node_units.RELOAD}; systemctl start {DAEMON}")
    node_units.run_where_up(cluster, list_servers(cluster), f"systemctl start {XRDP_UNITS[0]}")
    node_units.run_where_up(cluster, [cluster.init_node.number], f"systemctl start {PROXY}")


def plan_disabling(cluster: Cluster, numbers: Collection[int]) -> dict[str, str]:
    """Return the files by which ``numbers`` serve no desktops; after the last node those of xrdp are as they were."""
    remaining = list_servers(cluster) - set(numbers)
    scopes: dict[str, str | None] = dict.fromkeys(XRDP_UNITS, node_units.format_scope(remaining))
    if remaining:
        return node_units.plan_rules(cluster.root, scopes)
    rules = node_units.plan_rules(cluster.root, {**scopes, DAEMON: None, PROXY: None})
    return {**rules, **xrdp_settings.plan_restored_settings(cluster.root)}


def disable_servers(cluster: Cluster, numbers: Collection[int]) -> None:
    """End the desktops on ``numbers``, and let them serve none; Error if a node fails."""
    everybody = node_sets.living_nodes(cluster)
    with configuration.lock_cluster(cluster.root):
        texts = plan_disabling(cluster, numbers)
        node_units.run_where_up(cluster, numbers, f"{_STOP_XRDP}; {_END_DESKTOPS}", saved=False)
        if xrdp_settings.XRDP in texts:
            stop = f"systemctl stop {PROXY} {DAEMON}; rm -f /{running.FILE}"
            node_units.run_where_up(cluster, everybody, stop, saved=False)
        node_units.write_texts(cluster.root, texts)
    node_units.run_where_up(cluster, everybody, node_units.RELOAD)


def list_problems(cluster: Cluster) -> Iterator[str]:
    """Yield a line, with its remedy, for each thing that keeps the enabled nodes from serving."""
    if not (servers := list_servers(cluster)):
        return
    for name, text in xrdp_settings.plan_settings(cluster.root).items():
        if files.read_text_or_empty(cluster.root / name) != text:
            yield f"/{name} lacks the cluster's settings (ssi-desktop enable {min(servers)}; then restart xrdp)"
    if cluster.settings.cvip is None:
        yield f"/{configuration.SETTINGS} has no cvip any more (see README.CVIP)"
    if servers <= set(port_weights.read_cvip_settings(cluster.root).drained):
        yield "all nodes that serve are drained: nobody gets a new desktop (ssi-service undrain NODES)"
    reports = running.read_reports(cluster.root)
    if (director := reports.get(cluster.init_node.number)) and not director.has_proxy:
        yield f"HAProxy does not listen: nobody can connect (onnode init systemctl status {PROXY})"
    for number in sorted(servers & set(node_sets.living_nodes(cluster))):
        if number not in reports:
            yield f"node {number} has not reported its desktops (onall systemctl status {DAEMON})"
        elif not reports[number].serves:
            yield f"node {number}: xrdp does not listen (onnode {number} systemctl status xrdp)"
