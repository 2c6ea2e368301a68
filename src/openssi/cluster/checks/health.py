"""Checks of a running init node: each finds problems with their remedies, and changes nothing."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from ipaddress import ip_address, ip_network
from pathlib import Path

from openssi.cluster.boot import boot_services, localboot
from openssi.cluster.cdsl import cdsl, link_repair
from openssi.cluster.checks import failover_checks, ltsp_leaks, shared_root
from openssi.cluster.config import configuration, fstab, hand_edits, interfaces, plain_tables
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.ha import failover_settings
from openssi.cluster.nfsroot import service_address
from openssi.cluster.nfsroot.service_address import CardAddress
from openssi.cluster.provision import dry_runs
from openssi.cluster.provision.answers import check_hostname
from openssi.cluster.provision.first_node_plan import ON_ROOT
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.network import link_probes
from openssi.netboot import dhcp
from openssi.netboot.network import HTTP_PORT

_ROOT_SERVERS = (
    "openssi-service-address.service",
    "nfs-server.service",
)  # with root failover the HA layer stands for them
UNITS = (
    *_ROOT_SERVERS, "openssi-membership.service", "openssi-dnsmasq.service",
    "openssi-httpd.service", "openssi-loads.service", "openssi-cdsl.service", "chrony.service", "ssh.service",
)  # fmt: skip
_LOW, _FULL = 0.10, 0.03  # free part of a filesystem: a warning, a failure soon
_JOURNALS = 0.15  # of the root's filesystem
_EXPORTS = "/var/lib/nfs/etab"  # the HA layer, which has a root of its own, exports /srv/root
_REFRESH = "systemctl restart openssi-refresh"
_TIMEOUT_S = 20
KERNEL = "the kernel"  # ss names no program then
_SERVERS = {
    "udp 67": ("dnsmasq",), "udp 69": ("dnsmasq",), f"tcp {HTTP_PORT}": ("busybox", "httpd"), "tcp 2049": (),
    "tcp 7946": ("serf",), "udp 7946": ("serf",),
}  # fmt: skip
_WILDCARDS = ("0.0.0.0", "*", "[::]")  # noqa: S104  # compared, not bound
_USER = re.compile(r'users:\(\("([^"]+)"')
_ON_DISK = {"zfs", "btrfs", "ext2", "ext3", "ext4", "xfs", "f2fs"}
_OWN = ("/boot", "/media", "/mnt", "/run", "/cluster")  # no node needs them from a disk of the first one
_INCLUDE = "include /etc/ssh/sshd_config.d/*.conf first in sshd_config"
_MATCH = "leave the interconnect out of your Match for root: Match Address *,!NETWORK"
_SSH_NEEDS = {
    "hostbasedauthentication": ({"yes"}, _INCLUDE),
    "ignorerhosts": ({"no", "shosts-only"}, _MATCH),
    "permitrootlogin": ({"yes", "prohibit-password", "without-password"}, _MATCH),
    "authenticationmethods": ({"any", "hostbased"}, "add the word hostbased to AuthenticationMethods"),
}  # sshd's setting: the values of which it needs one, and the remedy


@dataclass(frozen=True)
class Problem:
    """A problem with its remedy; ``critical`` when nodes lose something by it now."""

    area: str
    text: str
    remedy: str = ""
    critical: bool = False

    def __str__(self) -> str:
        """The problem as a line for the administrator."""
        return f"{'critical' if self.critical else 'warning'}: {self.line}"

    @property
    def line(self) -> str:
        """Area, text and remedy."""
        return f"{self.area}: {self.text}" + (f" ({self.remedy})" if self.remedy else "")


Check = Callable[[], Iterable[Problem]]


def check_cluster(cluster: Cluster) -> list[Problem]:
    """Return the problems of the running init node, the critical ones first."""
    return run_checks({area: partial(check, cluster) for area, check in _CHECKS.items()})


def run_checks(checks: Mapping[str, Check]) -> list[Problem]:
    """Return the problems that ``checks`` find, the critical ones first; a check that fails is a warning itself."""
    problems: list[Problem] = []
    for area, check in checks.items():
        try:
            problems += check()
        except (Error, OSError) as problem:
            problems.append(Problem(area, f"not checked: {problem}"))
    return sorted(problems, key=lambda problem: not problem.critical)


def _check_addresses(cluster: Cluster) -> Iterator[Problem]:
    yield from address_problems(cluster, service_address.list_addresses(cluster))
    card = interfaces.find_card_on(cluster.interconnect)
    if card is None:
        return
    ours = [cluster.service_address, cluster.init_node.ip]
    for address, mac in link_probes.find_owners(card.name, card.mac, ours).items():
        text = f"{mac} on {card.name} answers for {address}, too"
        yield Problem("addresses", text, "give that machine another address", critical=True)
    for address, mac in link_probes.find_dhcp_servers(card.name, card.mac).items():
        text = f"{address} ({mac}) leases addresses on {card.name}, too: machines that boot may follow it"
        yield Problem("dhcp", text, "disable that DHCP server, or separate the networks", critical=True)


def address_problems(cluster: Cluster, addresses: Sequence[CardAddress]) -> Iterator[Problem]:
    """Yield a problem for each address of the init node that is not in ``addresses``, or on a card with another name."""
    names = {str(address.ip): card for card, address in addresses}
    if not service_address.has_service_address(cluster, addresses):
        text = f"the service address {cluster.service_address} is not on the interconnect interface"
        yield Problem("addresses", text, "systemctl restart openssi-service-address", critical=True)
    if cluster.init_node.ip not in names:
        yield Problem(
            "addresses", f"{cluster.init_node.ip} is on no interface of the init node", "ip address", critical=True
        )
    name, expected = names.get(cluster.init_node.ip), cluster.settings.interface
    if name and name != expected:
        yield Problem("addresses", f"the interconnect interface is {name}, not {expected}", _REFRESH)


def _check_units(cluster: Cluster) -> Iterator[Problem]:
    absent = _ROOT_SERVERS if failover_settings.is_member(cluster.root) else ()
    units = [unit for unit in UNITS if unit not in absent]
    words = ["systemctl", "show", "--property=Id,LoadState,ActiveState", *units]
    yield from unit_problems(run.output(words, timeout=_TIMEOUT_S).decode())
    words = ["systemctl", "list-units", "--failed", "--plain", "--no-legend", "--no-pager"]
    for line in run.output(words, timeout=_TIMEOUT_S).decode().splitlines():
        unit = line.split()[0] if line.split() else ""
        if unit and unit not in UNITS:
            yield Problem("units", f"{unit} has failed", f"systemctl status {unit}")
    yield from (Problem("units", *problem) for problem in shared_root.list_failed_units(cluster.root))


def unit_problems(text: str) -> Iterator[Problem]:
    """Yield a problem for each unit in the output ``text`` of ``systemctl show`` that does not run."""
    for block in text.strip().split("\n\n"):
        unit = dict(line.partition("=")[::2] for line in block.splitlines())
        if unit.get("ActiveState") not in ("active", "reloading"):
            word = unit.get("ActiveState", "unknown") if unit.get("LoadState") == "loaded" else unit.get("LoadState")
            yield Problem("units", f"{unit.get('Id')} is {word}", f"systemctl status {unit.get('Id')}", critical=True)


def _check_files(cluster: Cluster) -> Iterator[Problem]:
    """Check that names are unique, and that derived files, boot tree, exports and leases match the table."""
    for line in derived_files.duplicate_names(cluster):
        text, _, remedy = line.rpartition("; ")
        yield Problem("names", text, remedy)
    changes = derived_files.derived_changes(cluster)
    stale = [change.title for change in changes if dry_runs.changes_difference(cluster.root, [change])]
    if stale:
        yield Problem("files", f"out of sync with /{configuration.TABLE}: {', '.join(stale)}", _REFRESH)
    yield from boot_tree_problems(cluster)
    enter = [failover_settings.IN_LAYER] if failover_settings.is_member(cluster.root) else []
    yield from export_problems(cluster, run.output([*enter, "cat", _EXPORTS], timeout=_TIMEOUT_S).decode())
    leases = dhcp.read_leases(cluster.root / dhcp.LEASES)
    for lease in dhcp.find_stale_leases(leases, cluster.nodes, derived_files.boot_network(cluster)):
        yield Problem("dhcp", f"{lease.ip} is leased to {lease.mac}, contrary to the node table", _REFRESH)


def edit_problems(cluster: Cluster) -> Iterator[Problem]:
    """Yield a problem for each edit by hand that a command would have refused, or that does not do what it says."""
    try:
        hand_edits.require_valid_addresses(cluster)
    except Error as problem:
        yield Problem("edits", str(problem), "correct the line: until then no derived file is renewed", critical=True)
    for number, name in cluster.names.items():
        try:
            check_hostname(name)
        except ValueError as problem:
            yield Problem(
                "edits", f"/cluster/node{number}/etc/nodename: {problem}", f"ssi-chnode {number} --nodename NAME"
            )
    yield from (Problem("edits", line) for line in hand_edits.list_edit_problems(cluster))


def boot_tree_problems(cluster: Cluster) -> Iterator[Problem]:
    """Yield a problem if the tree that nodes boot from is not what ssi-ksync would write."""
    try:
        if boot_services.compare_boot_server(cluster).stale:
            yield Problem(
                "boot server", f"/{dhcp.TREE} is not up to date: nodes boot what was there before", "ssi-ksync"
            )
    except (Error, OSError) as problem:
        yield Problem("boot server", f"/{dhcp.TREE} is not renewed: {problem}", "ssi-ksync")


def link_problems(cluster: Cluster) -> Iterator[Problem]:
    """Yield a problem for each path at which all nodes see the same, though each has a copy of its own."""
    for place in link_repair.list_places(cluster.root):
        if place.parent.is_dir() and not place.is_symlink():
            path = f"/{place.relative_to(cluster.root)}"
            remedy = f"mklocalfile {path}" if place.exists() else f"ln -s {cdsl.cdsl_target(Path(path))} {path}"
            yield Problem("links", f"{path} does not resolve to each node's own copy", remedy, critical=True)


def resolver_problems(root: Path) -> Iterator[Problem]:
    """Yield a problem if /etc/resolv.conf of the tree ``root`` leads to /run, which each node has for itself."""
    link = root / "etc/resolv.conf"
    target = os.path.normpath(Path("/etc", link.readlink())) if link.is_symlink() else ""
    if target.startswith("/run/"):
        text = f"/etc/resolv.conf leads to {target}, which other nodes do not have: they resolve no names"
        # The other file of systemd-resolved names its own address.
        source = target.replace("/stub-resolv.conf", "/resolv.conf")
        yield Problem("resolver", text, f"cp --remove-destination {source} /etc/resolv.conf", critical=True)


def export_problems(cluster: Cluster, etab: str) -> Iterator[Problem]:
    """Yield a problem if the root is not exported to every node; ``etab`` is nfsd's table of exports."""
    clients = {match[1] for match in re.finditer(r"(?m)^/(?:srv/root)?\t([^(\s]+)\(", etab)}
    missing = [str(node.number) for node in cluster.nodes if node.ip not in clients]
    if missing:
        yield Problem(
            "exports", f"the root is not exported to node {', '.join(missing)}", "exportfs -ra", critical=True
        )


def rule_problems(_cluster: Cluster) -> Iterator[Problem]:
    """Yield a problem if this node's nftables has lost the rules of guard-ports."""
    status, _, errors = run.run_status(["nft", "list", "table", "inet", "openssi"], timeout=_TIMEOUT_S)
    if status:
        text = f"users reach the membership agent: {errors.decode(errors='replace').partition(chr(10))[0]}"
        yield Problem("rules", text, "systemctl reload openssi-membership", critical=True)


def _check_ports(cluster: Cluster) -> Iterator[Problem]:
    address = cluster.init_node.ip
    for port, program in parse_listeners(
        list_sockets(), cluster.settings.interface, [address, cluster.service_address]
    ):
        if port in _SERVERS and program not in (KERNEL, *_SERVERS[port]):
            yield port_problem(port, program, f"{address} and {cluster.service_address}")


def list_sockets() -> str:
    """Return the sockets that programs listen on, as ss prints them."""
    words = ["ss", "--no-header", "--listening", "--numeric", "--tcp", "--udp", "--processes"]
    return run.output(words, timeout=run.PATIENCE_S).decode()


def parse_listeners(listing: str, card: str, addresses: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield port, such as ``udp 67``, and program of each socket in ``listing`` that listens on ``addresses`` of ``card``."""
    for line in listing.splitlines():
        words = line.split()
        if len(words) < 5:
            continue
        where, _, port = words[4].rpartition(":")
        address, _, device = where.partition("%")
        if address in (*_WILDCARDS, *addresses) and device in ("", card):
            yield f"{words[0]} {port}", match[1] if (match := _USER.search(line)) else KERNEL


def port_problem(port: str, program: str, address: str) -> Problem:
    """Return the warning that ``program`` has a port of the cluster's servers."""
    text = f"{program} has {port}, which the cluster's servers need on {address}"
    return Problem("ports", text, f"let {program} listen only on its own addresses")


def _check_mounts(cluster: Cluster) -> Iterator[Problem]:
    table = plain_tables.read_plain_table(cluster.root)
    yield from mount_problems((cluster.root / "proc/self/mountinfo").read_bytes().decode(errors="replace"), table)


def mount_problems(mountinfo: str, table: str) -> Iterator[Problem]:
    """Yield a problem for each mount in ``mountinfo`` (proc(5)) that must be on the root, or is not in /etc/fstab (``table``)."""
    table_points = {entry.point for entry in fstab.parse_fstab(table)}
    for root, point, kind in fstab.parse_mountinfo(mountinfo):
        if kind not in _ON_DISK or point == "/" or "/cluster/node" in root:
            continue
        if any(f"{path}/".startswith(f"{point}/") for path in ON_ROOT):
            text = f"{point} is a separate filesystem ({kind}); every node needs it on the root filesystem"
            yield Problem("mounts", text, "move it there, or install with another layout", critical=True)
        elif point not in table_points and not point.startswith(_OWN):
            text = f"{point} ({kind}) is not in /etc/fstab: other nodes do not see it"
            yield Problem("mounts", text, "put it there: ssi-fstab(5)")


def _check_locks(cluster: Cluster) -> Iterator[Problem]:
    """Check that the root's server gives no delegations: see nfs-server.service.d/openssi.conf."""
    if files.read_text_or_empty(cluster.root / "proc/sys/fs/leases-enable").strip() == "1":
        text = "fs.leases-enable is 1: after a restart of this node two nodes may hold the same lock"
        yield Problem("locks", text, "sysctl fs.leases-enable=0, and take it out of /etc/sysctl.d")


def _check_space(cluster: Cluster) -> Iterator[Problem]:
    for path in ("/", "/run"):
        yield from space_problems(path, os.statvfs(cluster.root / path.lstrip("/")))


def space_problems(path: str, status: os.statvfs_result) -> Iterator[Problem]:
    """Yield a problem if the filesystem of ``path`` is short of space or of inodes."""
    for resource, free, whole in (
        ("space", status.f_bavail, status.f_blocks),
        ("inodes", status.f_favail, status.f_files),
    ):
        if whole and free / whole < _LOW:
            text = f"{path} has {free / whole:.0%} of its {resource} left"
            yield Problem("space", text, f"du --one-file-system {path}", critical=free / whole < _FULL)


def _check_journals(cluster: Cluster) -> Iterator[Problem]:
    """Check the journals: those of removed nodes, and the total size, since each node may take its part of the disk."""
    directory = cluster.root / "var/log/journal"
    if not directory.is_dir():
        return
    ids = {
        (configuration.node_directory(cluster.root, node.number) / "etc/machine-id").read_text().strip()
        for node in cluster.nodes
    }
    sizes = {path.name: sum(file.stat().st_size for file in path.glob("*.journal")) for path in directory.iterdir()}
    for name in sorted(sizes.keys() - ids):
        if re.fullmatch(r"[0-9a-f]{32}", name):
            yield Problem(
                "journals", f"{name} belongs to no node", f"rm -r /{directory.relative_to(cluster.root)}/{name}"
            )
    status = os.statvfs(directory)
    part = sum(sizes.values()) / (status.f_blocks * status.f_frsize)
    if part > _JOURNALS:
        yield Problem("journals", f"they take {part:.0%} of the disk", "onall journalctl --vacuum-size=100M")


def _check_denials(_: Cluster) -> Iterator[Problem]:
    words = ["journalctl", "--dmesg", "--boot", "--quiet", "--output=cat", "--grep", 'apparmor="DENIED".*"/cluster/']
    profiles = set(
        re.findall(r'profile="([^"]+)"', run.run_status(words, timeout=_TIMEOUT_S)[1].decode(errors="replace"))
    )
    for profile in sorted(profiles):
        yield Problem("apparmor", f"{profile} may not read a node's own files", "journalctl --dmesg --grep DENIED")


def _check_ssh(cluster: Cluster) -> Iterator[Problem]:
    others = [node.ip for node in cluster.nodes if node != cluster.init_node]
    client = others[0] if others else cluster.init_node.ip
    yield from ssh_problems(sshd_settings(client), client, [node.ip for node in cluster.nodes])


def sshd_settings(client: str, configuration_text: str | None = None) -> str:
    """Return sshd's settings for root from the address ``client``, as ``sshd -T`` prints them.

    They are those of this machine's configuration, or of ``configuration_text`` in the format of sshd_config(5).
    """
    words = ["sshd", "-T", "-C", f"user=root,host={client},addr={client},laddr={client},lport=22"]
    if configuration_text is None:
        return run.output(words, timeout=_TIMEOUT_S).decode()
    return run.output([*words, "-f", "/dev/stdin"], input=configuration_text.encode(), timeout=_TIMEOUT_S).decode()


def ssh_problems(settings: str, client: str, nodes: Sequence[str] = ()) -> Iterator[Problem]:
    """Yield a problem for each of ``settings``, by sshd_settings() for the node ``client``, that keeps onnode out.

    The nodes share the settings: sshd may listen on single addresses only if those of all ``nodes`` are among them.
    """
    values: dict[str, list[str]] = {}
    for name, _, value in (line.partition(" ") for line in settings.lower().splitlines()):
        values.setdefault(name, []).append(value)
    listening = values.get("listenaddress", [])
    if "0.0.0.0:22" not in listening and not (nodes and {f"{node}:22" for node in nodes} <= set(listening)):
        text = f"sshd listens on {', '.join(listening)} only: onnode uses port 22 of each node's address"
        yield Problem("ssh", text, "set Port 22 and no ListenAddress in /etc/ssh/sshd_config", critical=True)
    if "allowusers" in values and not _names_root(values["allowusers"], client):
        yield Problem(
            "ssh", "AllowUsers keeps root out", "add root@ADDRESS for the interconnect to AllowUsers", critical=True
        )
    for name in ("denyusers", "denygroups"):
        if _names_root(values.get(name, []), client):
            yield Problem("ssh", f"{name} has root", "take it out for the interconnect: Match Address", critical=True)
    if "allowgroups" in values and not _names_root(values["allowgroups"], client):
        yield Problem("ssh", "AllowGroups keeps root out", "add root to AllowGroups", critical=True)
    for name, (good, remedy) in _SSH_NEEDS.items():
        if not good & {word for value in values.get(name, []) for word in value.split()}:
            text = f"sshd does not let root in from the nodes: {name} is {', '.join(values.get(name, ['unset']))}"
            yield Problem("ssh", text, remedy, critical=True)


def _names_root(patterns: Iterable[str], client: str) -> bool:
    """Return True if one of ``patterns`` (USER, USER@HOST or GROUP as in sshd_config(5)) is for root from ``client``."""
    for pattern in patterns:
        user, _, host = pattern.partition("@")
        here = ip_address(client) in ip_network(host, strict=False) if "/" in host else fnmatchcase(client, host or "*")
        if here and fnmatchcase("root", user):
            return True
    return False


def _check_boot_devices(cluster: Cluster) -> Iterator[Problem]:
    for node in cluster.nodes:
        if localboot.has_unfinished_update(cluster, node):
            yield Problem(
                "boot devices", f"node {node.number}: the last update of {node.bootdev} did not finish", "ssi-ksync"
            )


def _check_failover(cluster: Cluster, *, thorough: bool = True) -> Iterator[Problem]:
    for text, remedy in failover_checks.list_failover_problems(cluster, thorough=thorough):
        yield Problem("failover", text, remedy)


def check_redundancy(cluster: Cluster) -> list[Problem]:
    """Return the problems that the HA engine knows of, if it can be asked: by root, on a member."""
    if os.geteuid() != 0 or not failover_settings.is_member(cluster.root):
        return []
    return run_checks({"failover": partial(_check_failover, cluster, thorough=False)})


_CHECKS: dict[str, Callable[[Cluster], Iterable[Problem]]] = {
    "addresses": _check_addresses,
    "units": _check_units,
    "files": _check_files,
    "edits": edit_problems,
    "links": link_problems,
    "resolver": lambda cluster: resolver_problems(cluster.root),
    "rules": rule_problems,
    "ports": _check_ports,
    "mounts": _check_mounts,
    "locks": _check_locks,
    "state": lambda cluster: (Problem("state", *one) for one in shared_root.list_shared_writes(cluster.root)),
    "acls": lambda cluster: (Problem("acls", *one) for one in shared_root.list_fragile_acls(cluster.root)),
    "ltsp": lambda cluster: (Problem("ltsp", *one) for one in ltsp_leaks.list_ltsp_leaks(cluster.root)),
    "space": _check_space,
    "journals": _check_journals,
    "apparmor": _check_denials,
    "ssh": _check_ssh,
    "boot devices": _check_boot_devices,
    "failover": _check_failover,
}
