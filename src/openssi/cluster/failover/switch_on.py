"""ssi-failover on and update, from what the administrator asks for to the line to type next."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import drbd, enable, failover_update, setup, setup_plan, switching
from openssi.cluster.ha import failover_members, failover_settings
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.cluster.membership import node_sets
from openssi.core.errors import Error
from openssi.core.network.addresses import parse_ipv4
from openssi.core.prompt import Say


@dataclass(frozen=True)
class OnRequest:
    """The options of ssi-failover on, as they are typed."""

    boots: Sequence[str]
    copies: Sequence[str]
    witnesses: Sequence[str]
    witness_host: str | None
    reserve_disk: bool
    token_ms: int | None
    watchdog_s: int | None
    yes: bool
    dry: bool


@dataclass(frozen=True)
class OnReport:
    """Where progress and warnings go. ``list_losses`` names what features built on the cluster lose at a failover."""

    say: Say
    warn: Say
    list_losses: Callable[[Cluster], Iterable[str]]

    def warn_of_losses(self, cluster: Cluster) -> None:
        """Warn of all that does not follow the root of ``cluster`` to another node."""
        for line in (*switching.list_losses(cluster), *self.list_losses(cluster)):
            self.warn(line)


def set_up_failover(root: Path, request: OnRequest, report: OnReport, confirm: Callable[[], bool]) -> int:
    """Enable root failover with the boot devices of --boot, after the plan; return 1 without ``confirm``."""
    plan, report = _plan_setup(root, request), replace(report, warn=cache(report.warn))
    report.say("\n".join(setup_plan.describe_setup(plan)))
    report.warn_of_losses(plan.target)
    if request.dry:
        return 0
    if not confirm():
        return 1
    if not request.yes and _plan_setup(root, request) != plan:  # the answer may take hours
        raise Error("the nodes or their disks have changed meanwhile, so nothing is done", hint="repeat the command")
    request = replace(request, copies=setup.prepare_nodes(plan, report.say))
    with failover_settings.lock_members(root):
        failover_settings.require_off(root)
        _carry_out(configuration.load_cluster(root), plan.settings, request, report, is_first=True)
    report.say("\n".join(("", *setup_plan.list_last_steps(plan))))
    return 0


def apply_request(cluster: Cluster, present: FailoverSettings | None, request: OnRequest, report: OnReport) -> None:
    """Change the ``present`` settings, or enable root failover on nodes that have their roles. The caller locks the members."""
    if present is None:
        if not cluster.settings.root_failover:
            raise Error("on: expected the boot device of each HA node", hint=failover_members.format_on_line(cluster))
        _require_no_pending_end(cluster.root)
    settings = _derive_settings(cluster, present or FailoverSettings(enable.find_root_device()), request)
    _carry_out(cluster, settings, request, report, is_first=present is None)


def _require_no_pending_end(root: Path) -> None:
    if failover_settings.is_member(root):
        raise Error(failover_members.PENDING_END, hint="ssi-shutdown -r first")


def _derive_settings(cluster: Cluster, settings: FailoverSettings, request: OnRequest) -> FailoverSettings:
    """Return ``settings`` with what ``request`` changes, but for the replicas."""
    if request.witnesses:
        settings = replace(settings, witnesses=tuple(node_sets.choose_nodes(cluster, request.witnesses, [], [])))
    if request.witness_host:
        settings = replace(settings, witness_host=parse_ipv4(request.witness_host))
    if request.reserve_disk:
        if settings.copies:
            raise Error(
                "--reserve-disk: expected shared storage, but the nodes have DRBD replicas", hint="see README.drbd"
            )
        settings = replace(settings, reserve_disk=True)
    times = {name: value for name in ("token_ms", "watchdog_s") if (value := getattr(request, name)) is not None}
    try:
        return replace(settings, **times)
    except ValueError as problem:
        raise Error(str(problem).replace("key '", "--").replace("':", ":")) from None


def _plan_setup(root: Path, request: OnRequest) -> setup_plan.SetupPlan:
    if (root / failover_settings.SETTINGS).exists():
        raise Error(
            "--boot: root failover is already enabled",
            hint="ssi-failover update completes an on that was cut short; ssi-chnode NODE --device changes a boot device",
        )
    _require_no_pending_end(root)
    cluster = configuration.load_cluster(root)
    settings = _derive_settings(cluster, FailoverSettings(enable.find_root_device()), request)
    return setup_plan.plan_setup(cluster, settings, request.boots, request.copies)


def _carry_out(
    cluster: Cluster, settings: FailoverSettings, request: OnRequest, report: OnReport, *, is_first: bool
) -> None:
    """Check that each member can take part with the new replicas, then write what it boots from; undo it all if this ``is_first``, and fails."""
    copies, dry = request.copies, request.dry
    if copies:
        settings = drbd.find_copies(cluster, settings, copies)
    update = failover_update.plan_failover_update(cluster, settings, report.warn, dry=dry, new_copies=bool(copies))
    report.warn_of_losses(cluster)
    for line in switching.list_untried_devices(update) if is_first else ():
        report.warn(line)
    with switching.undo_on_failure(cluster, report.say, report.warn) if is_first and not dry else nullcontext():
        switching.carry_out(update, copies, report.say, report.warn, new_witness=bool(request.witness_host), dry=dry)
