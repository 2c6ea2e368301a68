"""The plan of the tftp tree: name and content of every file, from nodes, images and loaders. Writes nothing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from openssi.core.errors import Error
from openssi.core.network.addresses import boot_entry_name
from openssi.core.platforms import Architecture, host_architecture
from openssi.core.text.templates import open_templates
from openssi.netboot.kernel_images import BootChoice, KernelImage, ServedImage, name_served_image, put_image_first
from openssi.netboot.network import NetbootNode, Network, node_kernel_arguments
from openssi.netboot.serial_console import find_serial_console

NOTICE = "Written by ssi-ksync; changes are lost."
IMAGES = "boot"
# Directories that contain our entries alone: files that are not in the plan are removed from them.
ENTRIES = ("pxelinux.cfg", "ssi", "ipxe", "grub")


@dataclass(frozen=True)
class TftpPlan:
    """The intended content of the tree. All names are relative to its top.

    ``images`` and ``loaders`` are copied, ``entries`` written, ``links`` are links to images. The name of an image changes
    with its content, so that a file never changes while a node reads it.
    """

    images: dict[str, Path] = field(default_factory=dict)
    loaders: dict[str, Path] = field(default_factory=dict)
    entries: dict[str, str] = field(default_factory=dict)
    links: dict[str, str] = field(default_factory=dict)


def template_directory() -> Path:
    """Return the directory of the boot templates: in the toolchain's wheel, in the checkout, or as the package installs it."""
    module = Path(__file__).resolve()
    places = (module.with_name("templates"), module.parents[3] / "node/netboot/usr/share/openssi/netboot")
    return next(filter(Path.is_dir, places), Path("/usr/share/openssi/netboot"))


def plan_tftp_tree(
    boot_network: Network | None,
    nodes: Iterable[NetbootNode],
    images: Sequence[KernelImage],
    with_loaders: Mapping[str, Path],
    *,
    choices: Mapping[int, BootChoice] | None = None,
    arguments: str = "",
    platform: Architecture | None = None,
) -> TftpPlan:
    """Return the tree for ``nodes``: they boot the first of ``images``; the others can be chosen at the console.

    The nodes in ``choices``, by number, boot another image, or with more kernel arguments.

    Without a network (a tree for a cluster that does not exist yet) there are no nodes: every machine waits to be added,
    with the kernel parameters ``arguments``, which a network otherwise has.
    """
    if not images:
        raise Error("network boot: no kernel with an initrd to serve", hint="mkinitrd makes the initrd")
    names = [name_served_image(image) for image in images]
    result = TftpPlan(loaders=dict(with_loaders))
    for image, name in zip(images, names, strict=True):
        result.images[name.kernel] = image.kernel
        result.images[name.initrd] = image.initrd
    result.links["vmlinuz"] = names[0].kernel
    result.links["initrd.img"] = names[0].initrd
    writer = _TftpWriter(
        boot_network, names, boot_network.arguments if boot_network else arguments, platform or host_architecture()
    )
    writer.write(result.entries, sorted(nodes, key=lambda n: n.number), choices or {})
    return result


class _TftpWriter:
    """Renders the entries of one plan; each template is compiled once."""

    def __init__(
        self, boot_network: Network | None, images: Sequence[ServedImage], extra: str, platform: Architecture
    ) -> None:
        self.on = boot_network
        self.images = images
        self.extra = " ".join(extra.split())
        self.common = {
            "notice": NOTICE,
            "bios": platform.bios,
            "extra": self.extra,
            "http": f"http://{boot_network.http_server}/" if boot_network and boot_network.http else "",
        }
        environment = open_templates(template_directory())
        self.templates = {
            name: environment.get_template(name)
            for name in ("pxelinux.cfg", "boot.ipxe", "node.ipxe", "medium.ipxe", "grub.cfg", "node.cfg")
        }

    def write(self, entries: dict[str, str], nodes: Sequence[NetbootNode], choices: Mapping[int, BootChoice]) -> None:
        entries["ipxe/boot.ipxe"] = self._render("boot.ipxe")
        entries["ipxe/medium.ipxe"] = self._render("medium.ipxe", images=self.images)
        entries["grub/grub.cfg"] = self._render("grub.cfg")
        self._machine(entries, "default", None, self.extra, self.images)
        for node in nodes:
            if self.on is None:
                raise Error(f"node {node.number}: its entry needs the interconnect's addresses")
            choice = choices.get(node.number, BootChoice())
            images = put_image_first(self.images, choice.kernel) if choice.kernel else self.images
            own = node_kernel_arguments(node, self.on)
            if "," in node.mac:  # the ports of a bond, or one NIC as the firmware and Linux know it
                own += f" ssi.mac={node.mac}"
            extra = f"{self.extra} {choice.arguments}".split()
            for mac in node.mac.split(","):
                name = boot_entry_name(mac)
                if f"ssi/{name}" in entries:
                    raise Error(f"node {node.number}: {mac} belongs to another node too")
                entries[f"ssi/{name}"] = " ".join([own, *(word for word in extra if word.startswith("ssi."))]) + "\n"
                self._machine(entries, name, node, " ".join([own, f"BOOTIF={name}", *extra]), images)

    def _machine(
        self,
        entries: dict[str, str],
        name: str,
        node: NetbootNode | None,
        arguments: str,
        images: Sequence[ServedImage],
    ) -> None:
        own = {"node": node, "arguments": arguments, "images": images, "serial": find_serial_console(arguments)}
        entries[f"pxelinux.cfg/{name}"] = self._render("pxelinux.cfg", **own)
        entries[f"ipxe/{name}.ipxe"] = self._render("node.ipxe", **own)
        entries[f"grub/{name}.cfg"] = self._render("node.cfg", **own)

    def _render(self, template: str, **values: object) -> str:
        return self.templates[template].render(self.common, **values)
