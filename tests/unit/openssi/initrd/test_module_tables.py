"""The tables of the modules in an image, for busybox's modprobe."""

from __future__ import annotations

from pathlib import Path

import pytest

from openssi.initrd import module_tables
from openssi.initrd.drivers import ChosenDrivers
from openssi.kernel.modprobe_configuration import read_modprobe_configuration
from openssi.kernel.modules import Modules


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    directory = tmp_path / "6.1-test"
    directory.mkdir()
    (directory / "modules.dep").write_text(
        "kernel/r8169.ko.zst: kernel/libphy.ko.xz\nkernel/libphy.ko.xz:\nkernel/realtek.ko: kernel/libphy.ko.xz\n"
        "kernel/r8168.ko:\nkernel/bonding.ko:\nkernel/loop.ko:\n"
    )
    (directory / "modules.softdep").write_text("softdep r8169 pre: realtek\n")
    configuration = tmp_path / "etc/modprobe.d"
    configuration.mkdir(parents=True)
    (configuration / "local.conf").write_text(
        "# none\noptions bonding \\\n  max_bonds=0\noptions nosuch x=1\nalias pci:v1d2* r8168\nalias gone nosuch\n"
        "blacklist loop\ninstall realtek /bin/false\nsoftdep bonding post: loop\n"
    )
    (configuration / "local.conf.dpkg-old").write_text("blacklist bonding\n")
    return Modules(directory, read_modprobe_configuration(tmp_path))


def test_a_module_in_zstd_is_unpacked_and_its_dependencies_stay(kernel: Modules) -> None:
    text = module_tables.format_dependencies(kernel, ["libphy", "r8169"])
    assert text == "kernel/libphy.ko.xz:\nkernel/r8169.ko: kernel/libphy.ko.xz\n"


def test_the_last_line_of_an_alias_names_the_module_to_load_first(kernel: Modules) -> None:
    aliases = {"realtek": [], "r8169": ["pci:v1d3*"], "libphy": []}
    assert module_tables.format_aliases(kernel, aliases) == "alias pci:v1d3* r8169\nalias pci:v1d3* realtek\n"


def test_an_alias_has_no_ranges_and_modprobe_d_can_take_it_away(kernel: Modules) -> None:
    aliases = {"r8169": ["usb:a-bd[0-3x]*", "pci:v1d2*"], "r8168": []}
    assert module_tables.format_aliases(kernel, aliases) == "alias usb:a-bd[0123x]* r8169\n"
    del aliases["r8168"]  # the image lacks the module that is to have the device
    assert "alias pci:v1d2* r8169\n" in module_tables.format_aliases(kernel, aliases)


def test_modprobe_d_is_kept_for_the_modules_of_the_image_and_the_list_has_the_last_word(kernel: Modules) -> None:
    text = module_tables.format_settings(kernel, ["bonding", "r8168", "loop"], {"bonding": ("mode=1",)})
    assert text == "alias pci:v1d2* r8168\nblacklist loop\noptions bonding max_bonds=0\noptions bonding mode=1\n"
    assert kernel.blacklist == {"loop", "realtek"}


def test_a_listed_module_that_no_device_loads_is_loaded_with_its_softdeps(kernel: Modules) -> None:
    aliases = {"bonding": ["rtnl-link-bond"], "loop": ["devname:loop-control"], "r8168": ["pci:v1d2*"]}
    assert list(module_tables.always_loaded(kernel, ChosenDrivers(("bonding", "r8168")), aliases)) == [
        "bonding",
        "loop",
    ]


def test_a_listed_module_with_options_does_not_wait_for_a_device(kernel: Modules) -> None:
    names = ("r8168", "realtek")  # the second is blacklisted
    chosen = ChosenDrivers(names, dict.fromkeys(names, ("ports=0xca2",)))
    assert list(module_tables.always_loaded(kernel, chosen, dict.fromkeys(names, ("pci:v1d2*",)))) == ["r8168"]


@pytest.mark.parametrize("alias", ["dmi*:rvn*nVIDIA*:rn*FN68PT*:", "input:b*v*p*e*-e*", "vfio_pci:v*d*sv*"])
def test_a_board_an_input_device_and_a_virtual_machine_load_no_module(alias: str, kernel: Modules) -> None:
    assert list(module_tables.always_loaded(kernel, ChosenDrivers(("r8168",)), {"r8168": [alias]})) == ["r8168"]


def test_an_alias_of_modprobe_d_loads_the_softdeps_that_the_image_has(kernel: Modules) -> None:
    configured = Modules(kernel.directory, [["alias", "pci:v1d3*", "r8169"]])
    text = module_tables.format_settings(configured, ["libphy", "realtek", "r8169"], {})
    assert text == "alias pci:v1d3* r8169\nalias pci:v1d3* realtek\n"
    assert module_tables.format_settings(configured, ["libphy", "r8169"], {}) == "alias pci:v1d3* r8169\n"
