from __future__ import annotations

from pathlib import Path

import pytest

from openssi.core.errors import Error
from openssi.initrd import drivers
from openssi.kernel.modules import Modules


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    directory = tmp_path / "6.1-test"
    directory.mkdir()
    names = ("e100", "e1000", "e1000e", "r8169", "snd-hda")
    (directory / "modules.dep").write_text("".join(f"kernel/{name}.ko:\n" for name in names))
    (directory / "modules.alias").write_text("alias pci:v00008086d0000100Esv*sd*bc*sc*i* e1000\nalias my-nic r8169\n")
    (directory / "modules.builtin").write_text("kernel/virtio_pci.ko\n")
    return Modules(directory)


def _choose(text: str, kernel: Modules) -> drivers.ChosenDrivers:
    return drivers.choose_drivers(drivers.parse_driver_list(text, "modules"), kernel)


def test_names_aliases_ids_and_patterns_are_accepted_in_order(kernel: Modules) -> None:
    assert _choose("r8169  # Realtek\n\n# none\n8086:100e\ne1000*\n", kernel).modules == ("r8169", "e1000", "e1000e")
    assert _choose("my-nic\nsnd_hda", kernel).modules == ("r8169", "snd_hda")


def test_options_follow_the_name(kernel: Modules) -> None:
    assert _choose("e1000 debug=1 x=2\ne1000 y=3", kernel).options == {"e1000": ("debug=1", "x=2", "y=3")}


def test_a_listed_alias_has_its_options_of_modprobe_d(kernel: Modules) -> None:
    lines = ("alias bond0 e100", "options bond0 mode=1", "options e1000 debug=1")
    configured = Modules(kernel.directory, [line.split() for line in lines])
    assert _choose("bond0 x=2\ne1000", configured).options == {"e100": ("mode=1", "x=2")}


def test_an_old_name_still_works_and_is_reported_once(kernel: Modules) -> None:
    chosen = _choose("eepro100\n", kernel)
    assert chosen.modules == ("e100",)
    assert chosen.notes == ("modules:1: 'eepro100' is now called 'e100'",)


def test_a_builtin_is_reported_and_accepted(kernel: Modules) -> None:
    chosen = _choose("virtio_pci\n", kernel)
    assert (chosen.modules, chosen.builtin) == ((), ("virtio_pci",))
    assert "built into" in chosen.notes[0]


def test_the_options_of_a_builtin_are_for_the_kernel_s_command_line(kernel: Modules) -> None:
    _, note = _choose("virtio_pci force_legacy=1 x=2\n", kernel).notes
    assert note.endswith("see ssi-kernel(8): virtio_pci.force_legacy=1 virtio_pci.x=2")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("e1000\ne1001\n", r"modules:2: kernel 6.1-test has no module 'e1001' \(did you mean e100"),
        ("e1000 debug r8169", r"modules:1: 'r8169' is a module, not an option \(write one driver a line\)"),
        ("?nosuch ?snd-hda", "'\\?snd-hda' is a module, not an option"),
        ("zzzzzz", "has no module 'zzzzzz'"),
        ("1234:5678", "no module of kernel 6.1-test drives the PCI device 1234:5678"),
        (
            "00:03.0 Ethernet controller [0200]: Intel 82540EM [8086:100e]",
            r"'00:03.0' is not a driver \(write 8086:100e\)",
        ),
        ("Bus 002 Device 003: ID 0bda:8153 Realtek", r"\(write 0bda:8153\)"),
        ("q*", "no module of kernel 6.1-test matches 'q\\*'"),
    ],
)
def test_what_no_kernel_has_is_an_error_with_the_nearest_names(text: str, message: str, kernel: Modules) -> None:
    with pytest.raises(Error, match=message):
        _choose(text, kernel)


def test_an_optional_driver_may_be_missing_and_a_refused_one_is_left_out(kernel: Modules) -> None:
    chosen = _choose("?r8169 use_dac=1\n?e1001\n?sky2\ne1000*\n!e1000e\n!nosuch\n", kernel)
    assert chosen.modules == ("r8169", "e1000")
    assert chosen.options == {"r8169": ("use_dac=1",)}
    assert chosen.excluded == {"e1000e": "modules:5"}
    assert chosen.notes == ("optional, and not in kernel 6.1-test: e1001, sky2",)


def test_the_files_beside_the_list_are_read_in_order(tmp_path: Path) -> None:
    (tmp_path / "modules").write_text("a\n")
    (tmp_path / "modules.d").mkdir()
    (tmp_path / "modules.d/20-x").write_text("c\n")
    (tmp_path / "modules.d/10-x").write_text("b\n")
    (tmp_path / "modules.d/30-x.dpkg-old").write_text("d\n")
    assert [wish.name for wish in drivers.read_driver_list(tmp_path / "modules")] == ["a", "b", "c"]
    with pytest.raises(Error, match="no such file"):
        drivers.read_driver_list(tmp_path / "none")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("?!e1000", "expected one mark"),
        ("! e1000", "expected one mark"),
        ("!e1000 r8169", "expected nothing after '!e1000'"),
        ("e1000   159744  0", "'159744' is not an option"),
        ("e1000 0000:00:03.0 eth0: Intel(R) PRO/1000", "'0000:00:03.0' is not an option"),
    ],
)
def test_a_malformed_line_is_refused(text: str, message: str, kernel: Modules) -> None:
    with pytest.raises(Error, match=f"modules:1: .*{message}"):
        _choose(text, kernel)


def test_an_option_may_be_a_flag_begin_with_a_digit_or_have_a_quoted_value(kernel: Modules) -> None:
    options = 'debug 11n_disable=1 dyndbg="file x.c +p"'
    assert " ".join(_choose(f"e1000 {options}", kernel).options["e1000"]) == options
