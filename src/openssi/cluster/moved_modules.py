"""The names that modules of openssi.cluster had in 3.0.0: they stay importable for other people's programs. Ours use the new ones."""

from __future__ import annotations

import sys

TYPE_CHECKING = False  # every command loads this module: it imports nothing until an old name is used
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

MOVED = {
    "agent_key": "keys.agent_key",
    "answers": "provision.answers",
    "blocks": "etc.blocks",
    "boot_services": "boot.boot_services",
    "cdsl": "cdsl.cdsl",
    "changes": "etc.changes",
    "cluster_view": "membership.cluster_view",
    "clustertab": "config.clustertab",
    "configuration": "config.configuration",
    "derived_files": "etc.derived_files",
    "differences": "provision.dry_runs",
    "directory_events": "cdsl.directory_events",
    "disk_login": "ha.iscsi",
    "ending_nodes": "membership.ending_nodes",
    "engine_members": "ha.engine_members",
    "engine_votes": "ha.quorum",
    "failover": "failover.enable",
    "failover_checks": "checks.failover_checks",
    "failover_engine": "ha.pacemaker",
    "failover_members": "ha.failover_members",
    "failover_settings": "ha.failover_settings",
    "failover_state": "failover.failover_state",
    "failover_update": "failover.failover_update",
    "fence_trial": "failover.fence_trial",
    "first_node": "provision.first_node",
    "first_node_plan": "provision.first_node_plan",
    "fstab": "config.fstab",
    "guest_groups": "loadlevel.cgroups",
    "health": "checks.health",
    "host_keys": "keys.host_keys",
    "interfaces": "config.interfaces",
    "journal": "etc.journal",
    "kept_files": "nfsroot.kept_files",
    "kernel_choice": "boot.kernel_choice",
    "link_repair": "cdsl.link_repair",
    "load_figures": "membership.load_figures",
    "localboot": "boot.localboot",
    "membership": "membership.serf",
    "moved_filesystems": "ha.moved_filesystems",
    "node_datagrams": "membership.node_datagrams",
    "node_directories": "provision.node_directories",
    "node_lists": "provision.node_lists",
    "node_mentions": "provision.node_mentions",
    "node_requests": "provision.node_requests",
    "node_sets": "membership.node_sets",
    "nodes": "provision.nodes",
    "obstacles": "checks.preflight",
    "parallel_commands": "remote.parallel_commands",
    "placement": "loadlevel.placement",
    "power_control": "ha.bmc",
    "program_placer": "loadlevel.program_placer",
    "program_table": "loadlevel.program_table",
    "remote_commands": "remote.remote_commands",
    "root_conversion": "failover.drbd_metadata",
    "root_copies": "failover.drbd",
    "root_disk_boot": "boot.root_disk_boot",
    "service_address": "nfsroot.service_address",
    "services": "config.services",
    "stay_tokens": "loadlevel.stay_tokens",
    "witness_keys": "ha.qdevice",
}
_PACKAGE = "openssi.cluster"


def _import_moved(old_name: str) -> ModuleType:
    from importlib import import_module

    return import_module(f"{_PACKAGE}.{MOVED[old_name.rpartition('.')[2]]}")


class _Finder:
    """Finds and loads an old name as the very module that has the new one."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, module = name.rpartition(".")
        if package != _PACKAGE or module not in MOVED:
            return None
        from importlib.machinery import ModuleSpec

        return ModuleSpec(name, self)  # type: ignore[arg-type]  # a loader needs no base class

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = _import_moved(module.__name__)


def install_finder() -> None:
    """Make the old names of MOVED importable; the finder is the last one, so it is asked only for what does not exist."""
    sys.meta_path.append(_Finder())


def forward_names(package: str) -> None:
    """Let ``package``, which has the name of a former module, give the public names of that module."""

    def look_up(name: str) -> object:
        if name == "__all__":
            return [public for public in vars(_import_moved(package)) if not public.startswith("_")]
        # `from package import module` asks here first, and must not load another module.
        if name.startswith("_") or f"{package.rpartition('.')[2]}.{name}" in MOVED.values():
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(_import_moved(package), name)

    vars(sys.modules[package])["__getattr__"] = look_up
