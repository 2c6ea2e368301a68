"""The modules that Debian's other makers of initrds include for a network boot: the real programs, in a chroot."""

from __future__ import annotations

from openssi.kernel.modules import Modules, normalize_module_name
from openssi_build.bench.initrd_speed import PEER_PACKAGES
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot
from support.tools import needs

# By program: the shell lines that list its image for the kernel $1. Both look into the kernel's configuration, which the first writes.
PEERS = {
    "mkinitramfs": """
printf 'MODULES=netboot\\nCOMPRESS=zstd\\nCOMPRESSLEVEL=1\\n' >/etc/initramfs-tools/conf.d/netboot
printf 'CONFIG_%s=y\\n' BLK_DEV_INITRD RD_ZSTD >"/boot/config-$1"
mkinitramfs -o /srv/mkinitramfs.img "$1" >&2
lsinitramfs /srv/mkinitramfs.img""",
    "dracut": """
dracut --quiet --no-hostonly --no-compress --kernel-only --kver "$1" \\
    --modules 'kernel-modules kernel-network-modules' /srv/dracut.img >&2
cpio --quiet --list </srv/dracut.img""",
}


def list_peer_modules(project: Project, kernel: Modules) -> dict[str, set[str]]:
    """Return, by program, the names of the modules of ``kernel`` in its image."""
    needs("mmdebstrap")
    modules = {}
    with Chroot(project.chroot_base(PEER_PACKAGES)) as chroot:
        chroot.copy_in(kernel.directory, f"/usr/lib/modules/{kernel.version}")
        for peer, script in PEERS.items():
            paths = chroot.output(["sh", "-ec", script, "sh", kernel.version], timeout=900).decode().split()
            modules[peer] = {normalize_module_name(path) for path in paths if ".ko" in path}
    return modules
