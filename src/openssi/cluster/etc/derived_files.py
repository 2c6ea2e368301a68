"""Files derived from the table and the settings: /etc/hosts, the exports, trust between the nodes, DHCP.

Every file is made whole from the cluster's configuration, so that after a command was killed between two of
them the next refresh corrects the rest.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from openssi.cluster.config import fstab, hand_edits, plain_tables
from openssi.cluster.config.configuration import SETTINGS, Cluster
from openssi.cluster.etc import blocks
from openssi.cluster.etc.changes import Change, FileChange, apply_changes
from openssi.cluster.etc.journal import Journal
from openssi.cluster.membership import serf
from openssi.core.errors import Error
from openssi.core.files import read_text_or_empty
from openssi.netboot import dhcp
from openssi.netboot.network import HTTP_PORT, Network

INTERCONNECT_NOTE = "# The interconnect's card is brought up before the root is mounted."
HOSTS = "etc/hosts"
EXPORTS = "etc/exports.d/openssi.exports"
PORTS = "cluster/etc/ports.nft"
CLUSTER_PIDS = "cluster/etc/cluster-pids"
KNOWN_HOSTS = "etc/ssh/ssh_known_hosts"
EQUIVALENT = "etc/ssh/shosts.equiv"
ROOT_SHOSTS = "root/.shosts"
CLIENT = "etc/ssh/ssh_config.d/openssi.conf"
Names = Mapping[int, str]
_KEYS = "ssh_host_*_key.pub"
_NOTICE = "# Written by OpenSSI from /etc/clustertab; changes are lost.\n"
_EXPORT = "rw,no_root_squash,no_subtree_check,sec=sys,sync"


def hosts_lines(cluster: Cluster, names: Names, hosts: str) -> list[str]:
    """Return our lines of /etc/hosts; ``hosts`` is its present text, whose parked line may have a full name."""
    service = cluster.service_address
    lines = []
    if cluster.settings.cvip:
        lines.append(f"{cluster.settings.cvip}\t{cluster.name}")
        lines.append(f"{service}\t{cluster.name}-root")
    else:
        lines.append(f"{service}\t{cluster.name} {cluster.name}-root")
    for node in cluster.nodes:
        name = names[node.number]
        unique = dict.fromkeys([*blocks.parked_names(hosts, name), f"node{node.number}"])
        lines.append(f"{node.ip}\t{' '.join(unique)}")
    return lines


def exports_text(cluster: Cluster, points: Sequence[str]) -> str:
    """Return exports(5) of ``/`` and of the mount points ``points`` to every node in the table, and to nobody else."""
    clients = _node_addresses(cluster)
    lines = []
    for point in ("/", *points):
        # fsid=0: the root of the NFSv4 namespace, so that nodes mount server:/
        options = _EXPORT + (",fsid=0" if point == "/" else "")
        lines.append(" ".join([_quoted(point), *(f"{client}({options})" for client in clients)]) + "\n")
    return _NOTICE + "".join(lines)


def port_rules(addresses: Sequence[str], service: str, interconnect: str) -> str:
    """Return nft(8) rules: nodes at ``addresses`` alone reach a membership agent, the interconnect alone the root's server.

    On a node, only root reaches an agent and the servers of root and boot images: nfsd closes the oldest of too many connections.
    corosync and DRBD are guarded as the root's server is: a member that they do not hear from is reset.
    Port 405, where a member names the others, is guarded as an agent is: each request starts processes in the HA layer.
    dnsmasq takes DHCP for any destination; a DHCP client that is not root, such as systemd-networkd, sends from port 68.
    No user answers for the two servers whose clients cannot check them. skuid matches no socket of the kernel.
    The kernel itself takes packets for the service address from every card.
    """
    return (
        _NOTICE
        + f"""table inet openssi
delete table inet openssi
table inet openssi {{
    chain output {{
        type filter hook output priority filter;
        oif lo tcp dport 7373 meta skuid != 0 reject with tcp reset
        meta l4proto {{ tcp, udp }} th dport 7946 meta skuid != 0 reject
        ip daddr {service} tcp dport 2049 meta skuid != 0 reject with tcp reset
        ip daddr {interconnect} tcp dport {HTTP_PORT} meta skuid != 0 reject with tcp reset
        ip daddr {interconnect} udp dport 5405 meta skuid != 0 reject
        ip daddr {interconnect} tcp dport {{ 405, 7788 }} meta skuid != 0 reject with tcp reset
        udp dport 67 udp sport >= 1024 meta skuid != 0 reject
        ip daddr {interconnect} udp dport 69 meta skuid != 0 reject
        ip6 daddr {{ fd00::/8, fe80::/10 }} udp dport 69 meta skuid != 0 reject
        ip saddr 127.0.0.1 tcp sport 7373 meta skuid != 0 drop
        ip saddr {service} tcp sport 2049 meta skuid != 0 drop
    }}
    chain input {{
        type filter hook input priority filter;
        meta l4proto {{ tcp, udp }} th dport 7946 ip saddr != {{ {", ".join(addresses)} }} reject
        ip daddr {interconnect} tcp dport 405 ip saddr != {{ {", ".join(addresses)} }} reject with tcp reset
        iifname != lo ip daddr {service} tcp dport 2049 ip saddr != {interconnect} reject with tcp reset
        ip daddr {interconnect} udp dport 5405 ip saddr != {interconnect} reject
        ip daddr {interconnect} tcp dport 7788 ip saddr != {interconnect} reject with tcp reset
    }}
}}
"""
    )


def has_current_exports(cluster: Cluster) -> bool:
    """Return True if the exports are for the addresses that nodes have now: a boot can change these, the table does not."""
    return read_text_or_empty(cluster.root / EXPORTS) == exports_text(cluster, _exported_points(cluster))


def _exported_points(cluster: Cluster) -> list[str]:
    points = fstab.exported_mount_points(plain_tables.read_plain_table(cluster.root), cluster.init_node.number)
    # The HA layer mounts these until ssi-failover update, whatever /etc/fstab says.
    return sorted({*points, *(entry.point for entry in read_moved(cluster.root))})


def read_moved(root: Path) -> list[fstab.FstabEntry]:
    """Return the lines of fstab.MOVED_LIST, none without root failover."""
    return fstab.parse_fstab(read_text_or_empty(root / fstab.MOVED_LIST))


def _node_addresses(cluster: Cluster) -> list[str]:
    """Return the addresses of the nodes in the table, and those that they have now.

    A node that is up keeps its root at its present address until it has booted with the one in the table.
    """
    return list(dict.fromkeys([*(node.ip for node in cluster.nodes), *_present_addresses(cluster)]))


def _present_addresses(cluster: Cluster) -> list[str]:
    """Return the addresses at which nodes of the table are up; none while membership does not run."""
    try:
        members = serf.read_members(cluster.root)
    except Error:
        return []
    numbers = {node.number for node in cluster.nodes}
    return [
        member.address
        for number, member in sorted(members.items())
        if number in numbers and member.state in serf.LIVING and member.address
    ]


def _quoted(point: str) -> str:
    # fstab and exports(5) write a space alike, as \040; only a # must be quoted.
    return f'"{point}"' if "#" in point else point


def known_hosts_lines(cluster: Cluster, names: Names, keys: Sequence[str]) -> list[str]:
    """Return one line for each host key, with all nodes' addresses and names: they share the keys, as they share /etc."""
    patterns = [cluster.service_address]
    for node in cluster.nodes:
        patterns += dict.fromkeys([node.ip, names[node.number], f"node{node.number}"])
    return [f"{','.join(patterns)} {' '.join(key.split()[:2])}" for key in keys]


def ssh_client_text(cluster: Cluster, names: Names) -> str:
    """Return the ssh_config(5) for connections to nodes: host-based authentication, known host keys only."""
    hosts = [
        host for node in cluster.nodes for host in dict.fromkeys([node.ip, names[node.number], f"node{node.number}"])
    ]
    lines = [
        "EnableSSHKeysign yes",
        f"Host {' '.join(hosts)}",
        "  HostbasedAuthentication yes",
        "  PreferredAuthentications hostbased,publickey,keyboard-interactive,password",
        "  GSSAPIAuthentication no",
        "  StrictHostKeyChecking yes",
        "  UpdateHostKeys no",
    ]
    return _NOTICE + "\n".join(lines) + "\n"


def shosts_lines(cluster: Cluster) -> list[str]:
    """Return the lines of shosts.equiv: a user logged in at one of these addresses is trusted as the same user here."""
    return [node.ip for node in cluster.nodes]


def read_host_keys(root: Path) -> list[str]:
    """Return the public host keys of the tree ``root``, one line each, sorted by file name."""
    return [path.read_text().strip() for path in sorted((root / "etc/ssh").glob(_KEYS))]


def derived_changes(cluster: Cluster, names: Names | None = None) -> list[Change]:
    """Return the changes that bring every derived file up to date; ``names`` includes those of new nodes."""
    names = cluster.names if names is None else names
    root = cluster.root
    hosts = read_text_or_empty(root / HOSTS)
    for number, name in names.items():
        hosts = blocks.park_hostname(blocks.park_hostname(hosts, name), f"node{number}")
    shosts = shosts_lines(cluster)
    return [
        FileChange(HOSTS, blocks.put_block(hosts, hosts_lines(cluster, names, hosts), f"/{HOSTS}"), kind="hosts"),
        FileChange(EXPORTS, exports_text(cluster, _exported_points(cluster))),
        FileChange(PORTS, port_rules(_node_addresses(cluster), cluster.service_address, str(cluster.interconnect))),
        _block(root, KNOWN_HOSTS, known_hosts_lines(cluster, names, read_host_keys(root))),
        _block(root, EQUIVALENT, shosts),
        _block(root, ROOT_SHOSTS, shosts, mode=0o600),
        FileChange(CLIENT, ssh_client_text(cluster, names)),
        *_dhcp(cluster),
        *_cluster_pids(cluster),
    ]


def boot_network(cluster: Cluster) -> Network:
    """Return the interconnect as the boot server on the init node sees it."""
    settings = cluster.settings
    if not settings.interface or not settings.pool:
        raise Error(f"/{SETTINGS}: expected interface and pool", hint="ssi-create writes them")
    return Network(
        interface=settings.interface,
        address=cluster.service_address,  # boot entries stay true when another node becomes the init node
        prefix=cluster.interconnect.prefixlen,
        service=cluster.service_address,
        first=settings.pool[0],
        last=settings.pool[1],
        arguments=settings.kernel_arguments,
        mtu=settings.mtu,
    )


def _dhcp(cluster: Cluster) -> list[Change]:
    """Return the changes of dnsmasq's files."""
    server = boot_network(cluster)
    return [
        FileChange(str(dhcp.CONFIGURATION), dhcp.dnsmasq_config(server)),
        FileChange(str(dhcp.ENVIRONMENT), dhcp.boot_server_environment(server)),
        *(FileChange(f"{dhcp.HOSTS}/node{node.number}", dhcp.dhcp_host_line(node)) for node in cluster.nodes),
    ]


def _cluster_pids(cluster: Cluster) -> list[Change]:
    """Return the change of the file by which initrds, which read no TOML, know that setting; none while it was never off."""
    if cluster.settings.cluster_pids and not (cluster.root / CLUSTER_PIDS).exists():
        return []
    return [FileChange(CLUSTER_PIDS, f"{str(cluster.settings.cluster_pids).lower()}\n")]


def _block(root: Path, path: str, lines: Sequence[str], mode: int = 0o644) -> FileChange:
    return FileChange(path, blocks.put_block(read_text_or_empty(root / path), lines, f"/{path}"), mode, "block")


def refresh_derived_files(cluster: Cluster) -> None:
    """Bring every derived file up to date; the caller holds the cluster lock."""
    hand_edits.require_valid_addresses(cluster)
    apply_changes(cluster.root, derived_changes(cluster), Journal(cluster.root), lambda _: None)
    current = {f"node{node.number}" for node in cluster.nodes}
    for path in (cluster.root / dhcp.HOSTS).glob("node*"):
        if path.name not in current:
            path.unlink()


def duplicate_names(cluster: Cluster) -> list[str]:
    """Return a line for each node whose name an earlier node has: /etc/hosts resolves it to the earlier one only."""
    numbers: dict[str, int] = {}
    duplicates = []
    for number, name in cluster.names.items():
        first = numbers.setdefault(name.lower(), number)  # names are the same in either case (RFC 4343)
        if first != number:
            duplicates.append(
                f"node {number}: nodename {name}: node {first} has it too; rename it: ssi-chnode {number} --nodename NAME"
            )
    return duplicates
