"""Shared by the boot tests over the network: the nodes, and how machines with each card are started."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config.clustertab import Node
from openssi.core.qemu import qemu_command
from openssi.netboot.network import Network
from openssi_build.boot import manifest
from openssi_build.lab.isolated_server import BootServer
from openssi_build.lab.machines import uefi_words
from support.waiting import PATIENCE_S

# The cards that qemu emulates, in the order of the nodes' numbers from 2, and the module that drives it.
CARDS = {
    "e1000": "e1000",
    "e1000e": "e1000e",
    "rtl8139": "8139cp",
    "pcnet": "pcnet32",
    "virtio-net-pci": "virtio_net",
    "ne2k_pci": "ne2k-pci",
    "vmxnet3": "vmxnet3",
    "i82559c": "e100",
    "i82559er": "e100",
    "i82557b": "e100",
    "i82801": "e100",
    "tulip": "tulip",
}
NO_IPV6 = ["-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=n"]
TIMEOUT = PATIENCE_S

NODES = {card: Node(2 + at, f"10.9.0.{2 + at}", f"52:54:00:09:00:{2 + at:02x}") for at, card in enumerate(CARDS)}
NODES["etherboot"] = Node(90, "10.9.0.90", "52:54:00:09:00:90", "E")
NODES["two cards"] = Node(91, "10.9.0.91", "52:54:00:09:00:91,52:54:00:09:01:91")

# The flavour of Debian's kernel that a node boots, by its card; the others boot the plain one, which is beside them.
FLAVOURS = {"vmxnet3": "cloud", "e1000e": "rt"}


@dataclass(frozen=True)
class NetbootDirectory:
    """The directory that inv netboot-images makes, for machines on ``on``, and the keyring that it is signed by."""

    directory: Path
    on: Network
    keyring: Path
    parts: dict[str, Path]  # of the media

    @property
    def tree(self) -> Path:
        """The directory that is served."""
        return self.directory / manifest.TREE

    def find_image(self, kind: str) -> Path:
        """Return the served file of the plain kernel: ``vmlinuz`` or ``initrd``."""
        flavours = tuple(f"-{flavour}-" for flavour in FLAVOURS.values())
        names = [path for path in self.tree.glob(f"boot/{kind}-*") if not any(word in path.name for word in flavours)]
        (plain,) = names
        return plain


def machine(name: str, *words: str | Path, memory_mib: int = 512, kind: str = "pc,graphics=off") -> list[str | Path]:
    """Return the qemu command of a machine with ``words`` for its devices."""
    return [*qemu_command(name, memory_mib=memory_mib, machine=kind), *words]


def uefi(directory: Path, *, secure: bool = False) -> list[str]:
    """Return the words for UEFI firmware with variables of its own; ``secure``: Secure Boot with the usual keys."""
    words = uefi_words(directory / "variables.fd", kind=".ms" if secure else "")
    return ["-global", "driver=cfi.pflash01,property=secure,value=on", *words] if secure else words


def card(name: str, mac: str, *more: str) -> Sequence[str]:
    """Return the words for a network card on the cable."""
    return ["-device", ",".join([name, "netdev=net", f"mac={mac}", *more])]


def without_dhcp(server: BootServer) -> None:
    """Let ``server``, which is prepared, answer by TFTP and HTTP alone."""
    configuration = server.directory / "dnsmasq.conf"
    lines = configuration.read_text().splitlines()
    configuration.write_text("\n".join(line for line in lines if not line.startswith(("dhcp-", "conf-script"))) + "\n")


def up(node: Node) -> str:
    """Return the pattern of the initrd's messages: it has the node's kernel, and its interconnect is up."""
    flavours = {NODES[name].number: f"{flavour}-" for name, flavour in FLAVOURS.items()}
    kernel = rf"ssi: openssi initrd, kernel [\w.+]+-{flavours.get(node.number, '')}amd64\s"
    address = node.ip.replace(".", r"\.")
    return (
        rf"{kernel}[\s\S]*ssi: interconnect up: \S+ {node.mac} {address}/24"
        rf"[\s\S]*ssi: mounting 10\.9\.0\.1:/ as node {node.number}\b"
    )


def describe_flavours(root: Path, tree: Path) -> Path:
    """Return the new directory ``tree``: the checkout ``root``, with descriptions of the kernels of FLAVOURS too."""
    (tree / "kernels").mkdir(parents=True)
    for path in (*root.iterdir(), *(root / "kernels").iterdir()):
        if path.name != "kernels":
            (tree / path.relative_to(root)).symlink_to(path)
    for flavour in FLAVOURS.values():
        description = f'package = "linux-image-{flavour}-amd64"\nsuite = "trixie"\narchitecture = "amd64"\n'
        (tree / f"kernels/{flavour}.toml").write_text(description)
    return tree
