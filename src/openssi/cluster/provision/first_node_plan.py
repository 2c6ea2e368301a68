"""The plan of ssi-create: the changes that make a machine the init node of a new cluster, from the checked answers."""

from __future__ import annotations

import os
import re
import secrets
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

from openssi.cluster.config import clustertab, configuration, fstab, link_stack, services
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.configuration import Cluster, ClusterSettings
from openssi.cluster.etc import derived_files
from openssi.cluster.etc.changes import Change, CommandChange, CopyChange, DirectoryChange, FileChange, LinkChange
from openssi.cluster.etc.journal import Journal
from openssi.cluster.keys.agent_key import make_agent_key
from openssi.cluster.provision.answers import CheckedAnswers, check_hostname
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.network.addresses import ETHERNET_MTU
from openssi.core.text import edited_files
from openssi.core.text.toml_edits import keep_comments
from openssi.netboot import dhcp

# Files that differ from node to node: links through the mount that the initrd makes.
CHRONY = "etc/chrony/conf.d/openssi.conf"
CHRONY_BY_ROLE = "cluster/etc/chrony-{}.conf"  # of a member of root failover: see openssi-generator
CDSLS = ("etc/nodename", "etc/hostname", "etc/machine-id", "etc/network/interfaces", CHRONY)
SSHD = "etc/ssh/sshd_config.d/openssi.conf"
# Must lie on the root's filesystem: the nodes' directories are bound before any other filesystem is mounted, and a
# mount over or under them would hide one of the two.
ON_ROOT = ("/etc", "/usr", "/cluster/self", *(f"/{path}" for path in configuration.OWN_DIRECTORIES))
TREE_LOCK = ".tftpboot.lock"  # beside the tree, as openssi.netboot.sync has it
UNITS = "usr/lib/systemd/system"
# Debian enables these on installation; serf runs under our unit, the others serve NFS versions that are not offered.
MASKED = ("serf.service",)
MASKED_V3 = ("rpcbind.service", "rpcbind.socket", "rpc-statd.service", "rpc-statd-notify.service", "nfs-blkmap.service")
# Each node has its own if the program is installed. Leases of DHCP clients are named after the card: eth1 of one node would ask for
# the address that eth1 of another has. sssd, which knows the users of LDAP, has its sockets and its cache in a directory.
_SSSD = "var/lib/sss"
_INSTALLED = ("var/lib/dhcpcd", "var/lib/dhcp", _SSSD)
_PERNODE_TEXT = (
    "# Directories that differ from node to node: /cluster/node<N>/PATH is mounted on PATH before all else.\n"
)
# Each directory on its own, so that undoing removes it.
_SOUGHT = (
    "etc/systemd/system.attached",
    "usr/local/lib/systemd",
    "usr/local/lib/systemd/system",
    "usr/local/share/systemd",
    "usr/local/share/systemd/user",
    "usr/share/systemd",
    "usr/share/systemd/user",
)
_NOTICE = "# Written by ssi-create; changes are lost.\n"
_NO_SLEEP = "[Sleep]\nAllowSuspend=no\nAllowHibernation=no\nAllowSuspendThenHibernate=no\nAllowHybridSleep=no\n"


def plan_first_node(root: Path, answers: CheckedAnswers, journal: Journal) -> list[Change]:
    """Return the changes that make the tree ``root`` the first node of a cluster, in order; nothing is written.

    Names, keys and nodes of an earlier run are kept. Raises Error when the tree can't be a first node.
    """
    number = answers.number
    _check_other_nodes(root, answers)
    names = {number: _nodename(root, journal, number, answers)}
    table = _clustertab_text(root, answers)
    nodes = tuple(clustertab.parse_clustertab(table))
    settings = replace(settings_from_answers(answers), cluster_pids=_has_cluster_pids(root))
    cluster = Cluster(root, answers.clustername, nodes, settings)
    names |= {node.number: cluster.name_of(node.number) for node in cluster.nodes if node.number != number}
    original_fstab = journal.original("etc/fstab") or b""
    return [
        *_base_directories(root, number),
        *_node_files(root, journal, cluster, number, names[number]),
        *_settings_files(root, cluster, number),
        DirectoryChange("etc/chrony/conf.d"),
        *_sought_places(root),
        *_service_files(cluster, nfs3=_may_use_nfs3(root, original_fstab)),
        *_cdsl_links(root, number),
        *_fstab_change(root, number),
        *derived_files.derived_changes(cluster, names),
        *_unit_links(root),
        # Last: the table makes the tree a cluster's.
        FileChange(configuration.TABLE, table),
        *_commands(root),
    ]


def plan_upgrade(cluster: Cluster) -> list[Change]:
    """Return the changes that give a cluster of an earlier release what ssi-create writes now.

    A release is known by its settings of sshd, which change last: an interrupted upgrade goes on.
    """
    return [*_upgrade_clocks(cluster), *_upgrade_daemons(cluster)]


def _upgrade_clocks(cluster: Cluster) -> list[Change]:
    """Return the changes of those settings of chrony that are still as 3.0 wrote them."""
    paths = [*(f"cluster/node{node.number}/{CHRONY}" for node in cluster.nodes), CHRONY_BY_ROLE.format("node")]
    old, new = _chrony_source_text(cluster.service_address), chrony_node_text(cluster.service_address)
    return [FileChange(path, new) for path in paths if files.read_text_or_empty(cluster.root / path) == old]


def _upgrade_daemons(cluster: Cluster) -> list[Change]:
    sshd = files.read_text_or_empty(cluster.root / SSHD)
    if not sshd or "PAMServiceName" in sshd:
        return []
    if re.search("MaxSessions|PerSourcePenaltyExemptList", sshd):
        return [FileChange(SSHD, sshd_text(cluster.root, str(cluster.interconnect)))]
    return [*_sought_places(cluster.root), *_daemon_settings(cluster)]


def settings_from_answers(answers: CheckedAnswers) -> ClusterSettings:
    """Return the cluster's settings that follow from the answers."""
    return ClusterSettings(
        interconnect=str(answers.nic.network),
        service_address=answers.service_address,
        pool=answers.pool,
        root_failover=answers.failover,
        cvip=answers.cvip,
        interface=answers.nic.name,
        kernel_arguments=answers.kernel_arguments,
        mtu=None if answers.nic.mtu == ETHERNET_MTU else answers.nic.mtu,
    )


def _has_cluster_pids(root: Path) -> bool:
    """Return that setting of an earlier run, for which there is no question; True without settings that can be read."""
    try:
        return configuration.load_cluster_settings(root).settings.cluster_pids
    except Error:
        return True


def _nodename(root: Path, journal: Journal, number: int, answers: CheckedAnswers) -> str:
    """Return the first node's name: of an earlier run, else the machine's hostname; Error when it can't be one."""
    own = configuration.node_directory(root, number) / "etc/nodename"
    raw = own.read_bytes() if own.exists() else journal.original("etc/hostname") or b""
    name = raw.decode(errors="replace").strip()
    try:
        check_hostname(name)
    except ValueError as problem:
        raise Error(f"/etc/hostname: {problem}", hint="hostnamectl set-hostname NAME, then try again") from None
    if name.lower() == answers.clustername.lower():
        raise Error(f"clustername {answers.clustername}: the name of this machine; expected another name")
    return name


def _clustertab_text(root: Path, answers: CheckedAnswers) -> str:
    """Return the table with the first node's line; lines of other nodes are kept."""
    path = root / configuration.TABLE
    text = edited_files.read_edited_text(path) if path.exists() else clustertab.HEADER
    old = {node.number: node for node in clustertab.parse_clustertab(text, str(path))}
    if old and answers.number not in old:
        raise Error(
            f"node {answers.number}: this tree is a cluster already, and its init node has another number",
            hint="run ssi-create --undo first",
        )
    bootdev = old[answers.number].bootdev if old else None
    # A bond or a bridge may have an address that no NIC has.
    macs = ",".join(link_stack.list_port_macs(root, answers.nic.name)) or answers.nic.mac
    node = Node(answers.number, answers.nic.ip, macs, answers.protocol, initnode=True, bootdev=bootdev)
    text = clustertab.put_node_line(text, node)
    clustertab.parse_clustertab(text, f"/{configuration.TABLE}")
    return text


def _check_other_nodes(root: Path, answers: CheckedAnswers) -> None:
    """Raise Error when an answer conflicts with the address or name of another node in the table."""
    if not (root / configuration.TABLE).exists():
        return
    # The old settings are not read: they are rewritten, and may be damaged.
    before = Cluster(
        root,
        answers.clustername,
        tuple(clustertab.read_clustertab(root / configuration.TABLE)),
        settings_from_answers(answers),
    )
    for node in before.nodes:
        if node.number == answers.number or node == before.init_node:
            continue
        other = f"node {node.number} ({before.name_of(node.number)})"
        if IPv4Address(node.ip) not in answers.nic.network:
            raise Error(
                f"interface {answers.nic}: {other} has {node.ip}, which is not in {answers.nic.network}",
                hint=f"ssi-rmnode {node.number} first, then ssi-addnode it again",
            )
        own = {
            "service address": answers.service_address,
            "CVIP": answers.cvip,
            f"interface {answers.nic.name}": answers.nic.ip,
        }
        for answer, address in own.items():
            if address == node.ip:
                raise Error(f"{answer} {address}: {other} has it; expected an unused address")
        if answers.clustername.lower() in (before.name_of(node.number).lower(), f"node{node.number}"):
            raise Error(f"clustername {answers.clustername}: the name of {other}; expected another name")


def _base_directories(root: Path, number: int) -> list[Change]:
    home = f"cluster/node{number}"
    changes: list[Change] = [
        DirectoryChange("cluster", tree=True),
        DirectoryChange("tftpboot", tree=True),
        DirectoryChange("cluster/etc"),
        DirectoryChange("cluster/self"),
        DirectoryChange("cluster/nfsd-state", mode=0o700),
        DirectoryChange(str(dhcp.HOSTS)),
        DirectoryChange(home),
        DirectoryChange(f"{home}/etc"),
        DirectoryChange(f"{home}/etc/network"),
    ]
    own, bound = root / home, root / "cluster/self"
    if not (own.exists() and bound.exists() and own.samefile(bound)):
        # Below the mount point: while nothing is mounted (in a rescue boot, and until the first reboot), the CDSLs
        # lead to the init node's own files.
        changes += [LinkChange(f"cluster/self/{name}", f"../node{number}/{name}") for name in ("etc", "var")]
    return changes


def _node_files(root: Path, journal: Journal, cluster: Cluster, number: int, name: str) -> list[Change]:
    home = f"cluster/node{number}"
    machine_id = _own_content(root, journal, number, "etc/machine-id").decode(errors="replace").strip()
    if machine_id in ("", "uninitialized"):
        machine_id = secrets.token_hex(16)
    changes: list[Change] = [
        FileChange(f"{home}/etc/nodename", f"{name}\n"),
        FileChange(f"{home}/etc/hostname", _own_content(root, journal, number, "etc/hostname")),
        FileChange(f"{home}/etc/machine-id", f"{machine_id}\n", mode=0o444),
        FileChange(f"{home}/{CHRONY}", chrony_server_text(str(cluster.interconnect), cluster.service_address)),
    ]
    interfaces = _own_content(root, journal, number, "etc/network/interfaces")
    if interfaces or (root / "etc/network").is_dir():
        changes.append(FileChange(f"{home}/etc/network/interfaces", interfaces))
    changes += [CopyChange(path, f"{home}/{path}") for path in _own_directories(root)]
    return changes


def _own_directories(root: Path) -> list[str]:
    """Return the directories, without the leading slash, of which each node is given its own, unless the list says otherwise."""
    directories = configuration.list_node_directories(root) if (root / configuration.PERNODE).exists() else _INSTALLED
    return [
        *configuration.OWN_DIRECTORIES,
        *(path for path in _INSTALLED if path in directories and (root / path).is_dir()),
    ]


def _own_content(root: Path, journal: Journal, number: int, path: str) -> bytes:
    """Return the content of the node's copy of a CDSL, or of the original file that becomes the CDSL."""
    own = configuration.node_directory(root, number) / path
    return own.read_bytes() if own.exists() else journal.original(path) or b""


def _settings_files(root: Path, cluster: Cluster, number: int) -> list[Change]:
    key = root / configuration.SERF_KEY
    secret = key.read_bytes() if key.exists() else f"{make_agent_key()}\n".encode()
    own = _PERNODE_TEXT + "".join(f"/{path}\n" for path in _own_directories(root))
    # Never replaced: a lock is its file's inode, and the administrator adds to the list.
    defaults = [
        FileChange(configuration.LOCK, "", mode=0o600),
        FileChange(TREE_LOCK, "", mode=0o600),
        FileChange(configuration.PERNODE, own),
    ]
    return [
        *(change for change in defaults if not (root / change.path).exists()),
        *_sssd_rule(root),
        FileChange(configuration.SERF_KEY, secret, mode=0o600),
        FileChange(configuration.SETTINGS, keep_comments(cluster.root / configuration.SETTINGS, cluster.settings.text)),
        FileChange(configuration.NAME, f"{cluster.name}\n"),
        FileChange(configuration.INITNODE, f"{number}\n"),
    ]


def _sssd_rule(root: Path) -> list[Change]:
    """Return the change that gives sssd to every node, if each has its directory and the administrator has no rule for it."""
    text = edited_files.read_edited_text_or_empty(root / services.OWN)
    if _SSSD not in _own_directories(root) or any(line.split()[:1] == ["sssd.service"] for line in text.splitlines()):
        return []
    return [FileChange(services.OWN, services.put_rule(text, "sssd.service", "every"))]


def _sought_places(root: Path) -> list[Change]:
    """Make what systemd and setlocale(3) look for again and again.

    A node remembers no absence (lookupcache=positive), so each look for something that is missing asks the init node: for these
    1200 times in one boot.
    """
    changes: list[Change] = [DirectoryChange(path) for path in _SOUGHT]
    locale = root / "usr/lib/locale"
    if (locale / "C.utf8").is_dir() and (not (locale / "C.UTF-8").exists() or (locale / "C.UTF-8").is_symlink()):
        changes.append(LinkChange("usr/lib/locale/C.UTF-8", "C.utf8"))
    return changes


def _service_files(cluster: Cluster, *, nfs3: bool) -> list[Change]:
    masked = MASKED if nfs3 else MASKED + MASKED_V3
    return [
        FileChange("etc/nfs.conf.d/openssi.conf", _nfs_text(cluster.service_address)),
        *_daemon_settings(cluster),
        *(LinkChange(f"etc/systemd/system/{unit}", "/dev/null") for unit in masked),
    ]


def _daemon_settings(cluster: Cluster) -> list[Change]:
    return [
        # Each node has a journal on the root; without a limit each may take a tenth of the disk.
        FileChange("etc/systemd/journald.conf.d/openssi.conf", _NOTICE + "[Journal]\nSystemMaxUse=100M\n"),
        # GNOME's login screen suspends a machine that nobody uses, and with the init node the root of all.
        FileChange("etc/systemd/sleep.conf.d/openssi.conf", _NOTICE + _NO_SLEEP),
        FileChange(SSHD, sshd_text(cluster.root, str(cluster.interconnect))),
    ]


def _nfs_text(service: str) -> str:
    # One scope and one state directory, both on the root: clients reclaim their locks when the address moves.
    # Unless versions 2 and 3 are switched off here, rpc.mountd listens for them on every interface.
    return _NOTICE + (
        f"[nfsd]\nhost={service}\nvers2=n\nvers3=n\nvers4=y\nvers4.1=y\nvers4.2=y\nthreads=16\n"
        "grace-time=15\nlease-time=10\nscope=openssi\n"
        "[nfsdcld]\nstoragedir=/cluster/nfsd-state\n"
    )


def sshd_text(root: Path, network: str) -> str:
    """Return the sshd_config(5) by which the machines on ``network`` are trusted as far as shosts.equiv lists them.

    If the administrator of the tree ``root`` gives root a shell from nowhere, the nodes alone are let in.
    """
    root_login = "  PermitRootLogin prohibit-password\n"
    exempt = ",".join(filter(None, [network, _read_sshd_setting(root, "PerSourcePenaltyExemptList")]))
    if _read_sshd_setting(root, "PermitRootLogin") in ("no", "forced-commands-only"):
        root_login = f"Match Address {network} User root\n{root_login}  AuthenticationMethods hostbased\n"
    return _NOTICE + (
        "UseDNS no\n"
        # a penalty is for an address: one user's failed logins would lock out all on his node
        f"PerSourcePenaltyExemptList {exempt}\n"
        # the environment of onnode's caller; here it adds to Debian's AcceptEnv lines, in a Match it would replace them
        "AcceptEnv OPENSSI_ENVIRONMENT\n"
        f"Match Address {network}\n"
        "  HostbasedAuthentication yes\n"
        "  HostbasedUsesNameFromPacketOnly no\n"
        "  IgnoreRhosts no\n"
        # onnode has one connection to a node for all of a user's commands
        "  MaxSessions 1000\n"
        # without a systemd of the user
        "  PAMServiceName openssi-node\n"
        f"{root_login}"
        "Match All\n"
    )


def _read_sshd_setting(root: Path, keyword: str) -> str:
    """Return the administrator's value of ``keyword`` in the sshd_config(5) of the tree ``root``; "" when there is none."""
    included = set((root / "etc/ssh/sshd_config.d").glob("*.conf")) - {root / SSHD}
    for path in (*sorted(included), root / "etc/ssh/sshd_config"):
        for_all = re.split(r"(?mi)^\s*Match\s", files.read_text_or_empty(path))[0]
        if setting := re.search(rf"(?mi)^\s*{keyword}[ \t=]+(\S+)", for_all):
            return setting[1].lower().strip('"')  # the first one counts
    return ""


def chrony_server_text(network: str, service: str) -> str:
    """Return chronyd's extra configuration for the init node: it serves the time on the interconnect, at the service address."""
    return _NOTICE + f"bindaddress {service}\nallow {network}\nlocal stratum 10\n"


def chrony_node_text(service: str) -> str:
    """Return chronyd's extra configuration for every other node: the init node is its time server.

    Debian's makestep, which this one follows and so overrides, ends after three updates: the init node may learn the time later.
    """
    return _chrony_source_text(service) + "makestep 1 -1\n"


def _chrony_source_text(service: str) -> str:
    return _NOTICE + f"server {service} iburst prefer minpoll 3 maxpoll 6\n"


def _may_use_nfs3(root: Path, text: bytes) -> bool:
    """Return True unless every NFS mount, of the fstab ``text`` or present, is by version 4, which needs no rpcbind or statd."""
    entries = fstab.parse_fstab(text.decode(errors="replace"))
    # Without a version, mount(8) takes what the server has.
    has_mount = any(entry.kind == "nfs" and not re.search("vers=4", ",".join(entry.options)) for entry in entries)
    return has_mount or " - nfs " in files.read_text_or_empty(root / "proc/self/mountinfo")


def _cdsl_links(root: Path, number: int) -> list[Change]:
    paths = [path for path in CDSLS if path != "etc/network/interfaces" or (root / "etc/network").is_dir()]
    return [LinkChange(path, f"/cluster/self/{path}", cdsl=True, node=number) for path in paths]


def _unit_links(root: Path) -> list[Change]:
    """Return the links that enable our units, from each unit's [Install] section."""
    links: list[Change] = []
    for unit in sorted(path for path in (root / UNITS).glob("openssi-*.*") if path.is_file()):  # others are UNIT.d
        for target in re.findall(r"(?m)^WantedBy=(\S+)$", unit.read_text()):
            links.append(LinkChange(f"etc/systemd/system/{target}.wants/{unit.name}", f"/{UNITS}/{unit.name}"))
    return links


def _fstab_change(root: Path, number: int) -> list[Change]:
    path = root / "etc/fstab"
    if not path.exists():
        return []
    text = path.read_bytes().decode(errors="surrogateescape")
    for point in fstab.separate_mount_points(text, number, ON_ROOT):
        raise Error(
            f"/etc/fstab: {point} is a separate filesystem; expected it on the root filesystem, where every node needs it",
            hint="move it there or install with another layout; /home, /srv and the like may be separate",
        )
    return [FileChange("etc/fstab", fstab.mark_fstab(text, number), kind="fstab", node=number)]


def _commands(root: Path) -> list[Change]:
    initramfs = CommandChange(_initramfs_command(root), "this node mounts its own directories when it boots")
    return [
        CommandChange(("systemctl", "daemon-reload"), "new units and masks"),
        *([] if (root / "run/ssi/role").exists() else [initramfs]),  # written by an initramfs that does
        CommandChange(("ssi-ksync", "--build"), "the nodes' boot images and the tftp tree"),
    ]


def _initramfs_command(root: Path) -> tuple[str, ...]:
    # When a package's script calls, dpkg's trigger makes the image once for all packages; but only that of the newest kernel.
    if "DPKG_MAINTSCRIPT_PACKAGE" in os.environ and len(list((root / "boot").glob("vmlinuz-*"))) == 1:
        return ("dpkg-trigger", "--no-await", "update-initramfs")
    return ("update-initramfs", "-u", "-k", "all")
