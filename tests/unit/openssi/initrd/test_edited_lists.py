"""The driver list and the hooks as people type and save them."""

from pathlib import Path

import pytest
from hypothesis import given
from support import spellings

from openssi.core.errors import Error
from openssi.initrd import assembly, drivers, hooks
from openssi.kernel.modules import Modules


@pytest.fixture
def kernel(tmp_path: Path) -> Modules:
    directory = tmp_path / "6.12.0"
    directory.mkdir()
    places = ("drivers/net/ethernet/intel/e1000", "drivers/net/bonding/bonding", "drivers/watchdog/softdog")
    (directory / "modules.dep").write_text("".join(f"kernel/{place}.ko:\n" for place in places))
    (directory / "modules.alias").write_text("alias pci:v00008086d0000100Esv*sd*bc*sc*i* e1000\n")
    return Modules(directory)


def choose(text: str, kernel: Modules) -> drivers.ChosenDrivers:
    return drivers.choose_drivers(drivers.parse_driver_list(text, "modules"), kernel)


@given(content=spellings.edit("e1000 debug=1\n?sky2\n"))
def test_the_list_is_the_same_however_it_was_saved(tmp_path_factory: pytest.TempPathFactory, content: bytes) -> None:
    path = tmp_path_factory.getbasetemp() / "edited-modules"
    path.write_bytes(content)
    requests = [(request.mark, request.name, request.options) for request in drivers.read_driver_list(path)]
    assert requests == [("", "e1000", ("debug=1",)), ("?", "sky2", ())]


@pytest.mark.parametrize("line", ["[8086:100e]", "?[8086:100E]", "0x8086:0x100e", "pci:8086:100e"])
def test_an_id_is_taken_as_programs_print_it(kernel: Modules, line: str) -> None:
    assert choose(line, kernel).modules == ("e1000",)


@pytest.mark.parametrize(("text", "count"), [("", 1), ("softdog\nbonding\n", 1), ("e1000\n!e1000", 1), ("e1000", 0)])
def test_a_list_without_a_network_driver_warns(kernel: Modules, text: str, count: int) -> None:
    assert len(drivers.list_network_warnings(choose(text, kernel), kernel, "modules")) == count


def test_every_list_is_read_but_what_editors_and_dpkg_leave(tmp_path: Path) -> None:
    (tmp_path / "modules").write_text("")
    (tmp_path / "modules.d").mkdir()
    lists = ["10.nics", "local", "more.conf", "nics.old", "rack2.txt"]
    for name in (*lists, "local.save", "local.save.1", "local~", "local.dpkg-old"):
        (tmp_path / "modules.d" / name).write_text(name)
    assert [request.name for request in drivers.read_driver_list(tmp_path / "modules")] == lists


def test_a_hook_from_windows_is_taken_and_its_backup_is_not(tmp_path: Path) -> None:
    (tmp_path / "before-root").mkdir()
    for name in ("report", "report.save"):
        (tmp_path / "before-root" / name).write_bytes(b"if true; then\r\nsay hello\r\nfi\r\n")
    assert list(hooks.find_hooks(tmp_path)) == ["before-root/report"]


def test_a_busybox_that_needs_libraries_is_refused(tmp_path: Path) -> None:
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/busybox").symlink_to("/usr/bin/env")
    with pytest.raises(Error, match=r"not static.*apt install busybox-static"):
        assembly.find_busybox(tmp_path)
