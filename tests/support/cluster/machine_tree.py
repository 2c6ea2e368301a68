"""A Debian machine as a tree, and what changed in it."""

from __future__ import annotations

import os
import stat
from ipaddress import IPv4Interface
from pathlib import Path

from openssi.cluster.config.interfaces import Interface
from openssi.core.platforms import host_architecture

NIC = Interface("eth1", "52:54:00:00:00:01", IPv4Interface("10.0.0.1/24"))
OUTER = Interface("eth0", "52:54:00:00:00:f1", IPv4Interface("192.168.1.5/24"), dynamic=True)

FILES = {
    "etc/hostname": "sun\n",
    "etc/machine-id": "0123456789abcdef0123456789abcdef\n",
    "etc/hosts": "127.0.0.1\tlocalhost\n127.0.1.1\tsun.example.org\tsun\n",
    "etc/fstab": "UUID=1-2 / ext4 errors=remount-ro 0 1\nUUID=3-4 /home ext4 defaults 0 2\nUUID=5-6 none swap sw 0 0\n",
    "etc/network/interfaces": "auto lo\niface lo inet loopback\nauto eth1\niface eth1 inet static\n  address 10.0.0.1/24\n",
    "etc/ssh/ssh_host_ed25519_key.pub": "ssh-ed25519 AAAAC3Nz root@sun\n",
    "etc/ssh/ssh_host_rsa_key.pub": "ssh-rsa AAAAB3Nz root@sun\n",
    "etc/ssh/sshd_config": "Include /etc/ssh/sshd_config.d/*.conf\n",
    "etc/chrony/chrony.conf": "confdir /etc/chrony/conf.d\n",
    "etc/chrony/conf.d/README": "\n",
    "etc/systemd/system/multi-user.target.wants/.keep": "",
    "root/.profile": "\n",
    "var/lib/systemd/random-seed": "x",
    "var/lib/nfs/etab": "",
    "usr/lib/systemd/system/openssi-service-address.service": "[Install]\nWantedBy=multi-user.target\n",
    "usr/lib/systemd/system/openssi-node.target": "[Unit]\nDescription=x\n",
    "usr/lib/systemd/system/openssi-nfs.service.d/openssi-failover.conf": "[Service]\n",
}


def make(root: Path) -> Path:
    """Fill the tree ``root`` with the files of a fresh Debian machine that matter here."""
    for name, content in FILES.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)
    (root / "etc/machine-id").chmod(0o444)
    for path in (root / "etc/hosts", root / "etc/fstab", root / "etc/machine-id"):
        os.utime(path, (1_700_000_000, 1_700_000_000))
    (root / "var/lib/nfs/sm").mkdir()
    (root / "var/lib/openssi").mkdir()
    (root / "var/lib/openssi/create.lock").touch(mode=0o600)
    return root


Picture = dict[str, tuple[str, int, bytes]]


def picture(root: Path) -> Picture:
    """Return everything in the tree: path -> (kind, mode, content or target)."""
    entries: Picture = {}
    directories = [""]
    for directory in directories:  # with pathlib it takes four times as long
        for entry in os.scandir(f"{root}/{directory}"):
            name = directory + entry.name
            if entry.is_symlink():
                entries[name] = ("link", 0, os.fsencode(Path(entry.path).readlink()))
            elif entry.is_dir():
                entries[name] = ("directory", stat.S_IMODE(entry.stat().st_mode), b"")
                directories.append(f"{name}/")
            else:
                entries[name] = ("file", stat.S_IMODE(entry.stat().st_mode), Path(entry.path).read_bytes())
    return dict(sorted(entries.items()))


def bootable(root: Path) -> Path:
    """Put stand-ins for a kernel, its boot image and the loaders into the tree."""
    for name in ("boot/vmlinuz-6.12.1-amd64", "boot/openssi-initrd.img-6.12.1-amd64"):
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(name)
    for loader in host_architecture().loaders:
        path = root / loader.path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(loader.name)
    return root
