"""The names that modules below openssi had in 3.0.0: they stay importable for other people's programs. Ours use the new ones."""

from __future__ import annotations

import sys

TYPE_CHECKING = False  # every command loads this module: it imports nothing until an old name is used
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

MOVED = {
    "cluster.agent_key": "cluster.keys.agent_key",
    "cluster.answers": "cluster.provision.answers",
    "cluster.blocks": "cluster.etc.blocks",
    "cluster.boot_services": "cluster.boot.boot_services",
    "cluster.cdsl": "cluster.cdsl.cdsl",
    "cluster.changes": "cluster.etc.changes",
    "cluster.cluster_view": "cluster.membership.cluster_view",
    "cluster.clustertab": "cluster.config.clustertab",
    "cluster.configuration": "cluster.config.configuration",
    "cluster.derived_files": "cluster.etc.derived_files",
    "cluster.differences": "cluster.provision.dry_runs",
    "cluster.directory_events": "cluster.cdsl.directory_events",
    "cluster.disk_login": "cluster.ha.iscsi",
    "cluster.ending_nodes": "cluster.membership.ending_nodes",
    "cluster.engine_members": "cluster.ha.engine_members",
    "cluster.engine_votes": "cluster.ha.quorum",
    "cluster.failover": "cluster.failover.enable",
    "cluster.failover_checks": "cluster.checks.failover_checks",
    "cluster.failover_engine": "cluster.ha.pacemaker",
    "cluster.failover_members": "cluster.ha.failover_members",
    "cluster.failover_settings": "cluster.ha.failover_settings",
    "cluster.failover_state": "cluster.failover.failover_state",
    "cluster.failover_update": "cluster.failover.failover_update",
    "cluster.fence_trial": "cluster.failover.fence_trial",
    "cluster.first_node": "cluster.provision.first_node",
    "cluster.first_node_plan": "cluster.provision.first_node_plan",
    "cluster.fstab": "cluster.config.fstab",
    "cluster.guest_groups": "cluster.loadlevel.cgroups",
    "cluster.health": "cluster.checks.health",
    "cluster.host_keys": "cluster.keys.host_keys",
    "cluster.interfaces": "cluster.config.interfaces",
    "cluster.journal": "cluster.etc.journal",
    "cluster.kept_files": "cluster.nfsroot.kept_files",
    "cluster.kernel_choice": "cluster.boot.kernel_choice",
    "cluster.link_repair": "cluster.cdsl.link_repair",
    "cluster.load_figures": "cluster.membership.load_figures",
    "cluster.localboot": "cluster.boot.localboot",
    "cluster.membership": "cluster.membership.serf",
    "cluster.moved_filesystems": "cluster.ha.moved_filesystems",
    "cluster.node_datagrams": "cluster.membership.node_datagrams",
    "cluster.node_directories": "cluster.provision.node_directories",
    "cluster.node_lists": "cluster.provision.node_lists",
    "cluster.node_mentions": "cluster.provision.node_mentions",
    "cluster.node_requests": "cluster.provision.node_requests",
    "cluster.node_sets": "cluster.membership.node_sets",
    "cluster.nodes": "cluster.provision.nodes",
    "cluster.obstacles": "cluster.checks.preflight",
    "cluster.parallel_commands": "cluster.remote.parallel_commands",
    "cluster.placement": "cluster.loadlevel.placement",
    "cluster.power_control": "cluster.ha.bmc",
    "cluster.program_placer": "cluster.loadlevel.program_placer",
    "cluster.program_table": "cluster.loadlevel.program_table",
    "cluster.remote_commands": "cluster.remote.remote_commands",
    "cluster.root_conversion": "cluster.failover.drbd_metadata",
    "cluster.root_copies": "cluster.failover.drbd",
    "cluster.root_disk_boot": "cluster.boot.root_disk_boot",
    "cluster.service_address": "cluster.nfsroot.service_address",
    "cluster.services": "cluster.config.services",
    "cluster.stay_tokens": "cluster.loadlevel.stay_tokens",
    "cluster.witness_keys": "cluster.ha.qdevice",
    "core.addresses": "core.network.addresses",
    "core.link_probes": "core.network.link_probes",
    "core.listen_events": "core.network.listen_events",
    "core.listening_sockets": "core.network.listening_sockets",
    "core.network_links": "core.network.network_links",
    "core.templates": "core.text.templates",
    "core.toml_edits": "core.text.toml_edits",
    "core.unified_diff": "core.text.unified_diff",
    "initrd.codecs": "initrd.formats.codecs",
    "initrd.cpio": "initrd.formats.cpio",
    "initrd.elf": "initrd.formats.elf",
}
_TOP = "openssi."


def _import_moved(old_name: str) -> ModuleType:
    from importlib import import_module

    return import_module(_TOP + MOVED[old_name.removeprefix(_TOP)])


class _Finder:
    """Finds and loads an old name as the very module that has the new one."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith(_TOP) or name.removeprefix(_TOP) not in MOVED:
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
        if name.startswith("_") or f"{package.removeprefix(_TOP)}.{name}" in MOVED.values():
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(_import_moved(package), name)

    vars(sys.modules[package])["__getattr__"] = look_up
