"""Trial boots of an image in qemu, one for each emulated network card, until DHCP gives it a lease."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from openssi.core import run
from openssi.core.errors import Error
from openssi.core.network.addresses import boot_entry_name
from openssi.core.platforms import host_architecture
from openssi.core.qemu import GUEST_ARGUMENTS, Machine, qemu_command

# qemu's name of the card and its module. tulip and usb-net are left out: no driver of Debian's kernel works with them.
CARDS = {
    "e1000": "e1000",
    "e1000e": "e1000e",
    "igb": "igb",
    "i82559c": "e100",
    "ne2k_pci": "ne2k_pci",
    "pcnet": "pcnet32",
    "rtl8139": "8139cp",
    "virtio-net-pci": "virtio_net",
    "vmxnet3": "vmxnet3",
}
_MAC = "52:54:00:00:00:01"
_LEASE_S = 600  # for a card that works, on a loaded machine too: one that does not ends the boot by its message


@dataclass(frozen=True)
class TrialBoot:
    """The result of one boot: card, driver, whether there was a lease, the seconds, and the error if there was none."""

    card: str
    module: str
    lease: bool
    seconds: float
    words: str = ""

    def data(self) -> dict[str, object]:
        """The result as JSON-able data."""
        return asdict(self)


def emulated_cards(modules: set[str]) -> dict[str, str]:
    """Return the cards, with their modules, that this qemu emulates and one of ``modules`` drives."""
    emulator = host_architecture().qemu
    if run.find_program(emulator) is None:
        raise run.missing_program(emulator)
    device_list = run.output([emulator, "-device", "help"], timeout=run.PATIENCE_S).decode()
    return {card: module for card, module in CARDS.items() if module in modules and f'name "{card}"' in device_list}


def trial_boot_command(kernel: Path, image: Path, card: str) -> list[str | Path]:
    """Return the qemu command that boots ``image`` with one ``card`` on qemu's user network."""
    node = f"BOOTIF={boot_entry_name(_MAC)} ssi.node=1 ssi.server=192.0.2.1"
    return [
        *qemu_command(f"verify-{card}", memory_mib=512),
        "-kernel", kernel,
        "-initrd", image,
        "-append", f"console={host_architecture().console} {GUEST_ARGUMENTS} {node}",
        "-netdev", "user,id=net,restrict=on",
        "-device", f"{card},netdev=net,mac={_MAC},romfile=",
    ]  # fmt: skip


def boot_with_each_card(kernel: Path, image: Path, modules: set[str]) -> Iterator[TrialBoot]:
    """Boot ``image`` with each of emulated_cards(), and yield the results."""
    for card, module in emulated_cards(modules).items():
        yield boot_with_card(kernel, image, card, module)


def boot_with_card(kernel: Path, image: Path, card: str, module: str) -> TrialBoot:
    """Boot ``image`` with ``card`` until its interface is up, it prints an error or ten minutes have passed."""
    begin = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="openssi-verify-") as directory:
        machine = Machine(card, trial_boot_command(kernel, image, card), Path(directory))
        with machine:
            try:
                machine.wait(r"ssi: interconnect up: \S+", _LEASE_S, fail=r"ssi: error: [^\n]*|Kernel panic[^\n]*")
            except Error as problem:
                return TrialBoot(card, module, False, time.monotonic() - begin, str(problem).splitlines()[0])
    return TrialBoot(card, module, True, time.monotonic() - begin)
