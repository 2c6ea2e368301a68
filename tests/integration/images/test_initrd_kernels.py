"""Second opinions on whole kernels of Debian: modprobe on what a module needs, initramfs-tools on its firmware."""

from __future__ import annotations

import random
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster.package_chroot import checker_base
from support.tools import ROOT, exhaustive_except, needs

from openssi.core import run
from openssi.initrd import assembly, drivers, selection
from openssi.initrd.formats import codecs
from openssi.kernel import network_drivers
from openssi.kernel.modinfo_cache import ModinfoCache
from openssi.kernel.modules import WITHOUT_DEVICE, Modules, find_kernel_modules, normalize_module_name
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings, Settings
from openssi_build.upstream import chroot

pytestmark = pytest.mark.integration

KERNELS = exhaustive_except(["trixie-amd64", "bookworm-amd64"], "trixie-amd64")
# Their softdeps name ciphers; modprobe passes over some that have several implementations, we take all of them.
WIDER = {"bcachefs", "btrfs", "cifs", "f2fs", "ksmbd"}

# Cards of servers and of virtual machines, as a driver list has them.
USUAL_CARDS = """
8086:15f3    # Intel I225
8086:125c    # Intel I226
8086:1572    # Intel X710
8086:1592    # Intel E810
14e4:16d8    # Broadcom NetXtreme-E
19a2:0710    # Emulex OneConnect
1d6a:d107    # Aquantia
15b3:1003    # Mellanox ConnectX-3
8086:1889    # Intel adaptive virtual function
1924:0a03    # Solarflare SFC9220
1137:0043    # Cisco VIC
r8152        # Realtek, on USB
15b3:1017    # Mellanox ConnectX-5
15ad:07b0    # VMware
1d0f:ec20    # Amazon EC2
1ae0:0042    # Google Cloud
vmbus:635161f83edfc546913ff2d2f965ed0e    # Hyper-V
"""


@pytest.fixture(scope="module", params=KERNELS)
def kernel(
    request: pytest.FixtureRequest, root: Path, cache: Path, tmp_path_factory: pytest.TempPathFactory
) -> Modules:
    """A kernel of Debian, held by a tree of the test's own."""
    needs("modprobe", "depmod")
    top = tmp_path_factory.mktemp("tree")
    (top / "kernels").symlink_to(root / "kernels")
    held = qualified_kernels.fetch_kernel(Project(top, cache, Settings()), request.param)
    return find_kernel_modules(held.tree, held.abi)


def _by_modprobe(kernel: Modules) -> dict[str, set[str]]:
    top = kernel.directory.parents[3] if kernel.directory.parts[-4] == "usr" else kernel.directory.parents[2]
    script = (
        'while read -r module; do echo "= $module"; '
        'modprobe -d "$1" -S "$2" -C /nonexistent --show-depends "$module" 2>/dev/null; done'
    )
    names = "".join(f"{name}\n" for name in kernel.dependencies).encode()
    output = run.output(["sh", "-c", script, "sh", top, kernel.version], input=names, timeout=600).decode()
    needed: dict[str, set[str]] = {}
    module = ""
    for line in output.splitlines():
        word, _, rest = line.partition(" ")
        if word == "=":
            module = rest
            needed[module] = set()
        elif word == "insmod":
            needed[module].add(normalize_module_name(rest.split()[0]))
    return needed


@pytest.mark.exhaustive
def test_every_module_needs_what_modprobe_says(kernel: Modules) -> None:
    theirs = _by_modprobe(kernel)
    ours = {name: set(kernel.closure([name])) for name in kernel.dependencies}
    assert len(ours) > 4000
    assert ours.keys() == theirs.keys()
    differing = {name for name in ours if ours[name] != theirs[name]}
    assert differing <= WIDER
    assert all(ours[name] > theirs[name] for name in differing)


def test_dependencies_come_before_the_module_that_needs_them(kernel: Modules) -> None:
    for name in kernel.dependencies:
        order = kernel.closure([name])
        place = {module: i for i, module in enumerate(order)}
        for module in order:
            assert all(place[normalize_module_name(file)] < place[module] for file in kernel.dependencies[module][1])


def test_ids_of_cards_resolve_to_the_drivers_that_modprobe_would_load(kernel: Modules) -> None:
    top = kernel.directory.parents[3] if kernel.directory.parts[-4] == "usr" else kernel.directory.parents[2]
    for id_, modalias in (
        ("8086:100e", "pci:v00008086d0000100Esv00001AF4sd00001100bc02sc00i00"),
        ("10ec:8168", "pci:v000010ECd00008168sv00001043sd00008677bc02sc00i00"),
        ("15ad:07b0", "pci:v000015ADd000007B0sv000015ADsd000007B0bc02sc00i00"),
        ("0bda:8153", "usb:v0BDAp8153d3100dc00dsc00dp00icFFiscFFip00in00"),
        ("1af4:1000", "virtio:d00000001v00001AF4"),
        ("1af4:1041", "virtio:d00000001v00001AF4"),
    ):
        argv: list[str | Path] = [
            "modprobe", "-d", top, "-S", kernel.version, "-C", "/nonexistent", "--resolve-alias", modalias,
        ]  # fmt: skip
        theirs = set(run.output(argv, timeout=600).decode().split())
        resolved = kernel.find(modalias)
        assert resolved is not None
        assert set(resolved.modules) == theirs
        assert theirs & {driver.module for driver in network_drivers.find_network_drivers(kernel, id_)}


def test_the_shipped_list_has_the_drivers_of_usual_cards(kernel: Modules) -> None:
    cards = drivers.choose_drivers(drivers.parse_driver_list(USUAL_CARDS, "cards"), kernel).modules
    shipped = drivers.choose_drivers(drivers.read_driver_list(ROOT / "initrd/modules.default"), kernel)
    assert set(cards) - selection.select_modules(kernel, shipped, ModinfoCache(kernel, None)).why.keys() == set()


def test_every_alias_of_a_bus_is_found_as_modprobe_finds_it(kernel: Modules) -> None:
    top = kernel.directory.parents[3] if kernel.directory.parts[-4] == "usr" else kernel.directory.parents[2]
    table = [line.split()[1] for line in (kernel.directory / "modules.alias").read_text().splitlines() if ":" in line]
    names = [re.sub(r"\[(.)[^]]*\]", r"\1", pattern).replace("*", "00").replace("?", "0") for pattern in table]
    chosen = random.Random(11).sample(names, 150)
    script = (
        'while read -r name; do echo "=$name $(modprobe -d "$1" -S "$2" -C /nonexistent --resolve-alias "$name" '
        '| sort -u | tr "\\n" " ")"; done'
    )
    output = run.output(["sh", "-c", script, "sh", top, kernel.version], input="\n".join(chosen).encode(), timeout=600)
    theirs = {line[1:].split()[0]: set(line.split()[1:]) for line in output.decode().splitlines()}
    ours = {name: set(resolved.modules) if (resolved := kernel.find(name)) else set() for name in theirs}
    assert len(theirs) > 100
    assert ours == theirs


@pytest.mark.exhaustive
def test_drivers_say_their_firmware_as_modinfo_does(kernel: Modules) -> None:
    drivers_with_firmware = 0
    for driver in network_drivers.list_network_drivers(kernel):
        drivers_with_firmware += bool(driver.firmware)
        argv: list[str | Path] = ["modinfo", "--field", "firmware", kernel.path(driver.module)]
        theirs = run.output(argv, timeout=600).decode().split()
        assert list(driver.firmware) == list(dict.fromkeys(theirs)), driver.module
    assert drivers_with_firmware > 10


def test_modules_without_a_device_request_no_firmware_and_have_the_aliases_of_the_table(kernel: Modules) -> None:
    names = [name for directory in WITHOUT_DEVICE for name in kernel.list_directory(directory)]
    assert {"nfsv4", "sunrpc", "btrfs"} <= set(names)
    for name in names:
        fields = kernel.information(name)
        assert "firmware" not in fields
        assert sorted(kernel.requests(name)["alias"]) == sorted(set(fields.get("alias", []))), name


@pytest.fixture(scope="module", params=KERNELS)
def peer(
    project: Project, request: pytest.FixtureRequest, root: Path, cache: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[chroot.Chroot, Modules, list[Path]]]:
    """A chroot with mkinitramfs, the kernel and the firmware packages in it."""
    needs("mmdebstrap")
    top = tmp_path_factory.mktemp("tree")
    (top / "kernels").symlink_to(root / "kernels")
    held = qualified_kernels.fetch_kernel(Project(top, cache, Settings()), request.param)
    firmware = ("firmware-bnx2", "firmware-misc-nonfree", "firmware-realtek")  # those that both releases have
    inputs, problems = initrd_images.fetch_initrd_inputs(project, InitrdSettings(firmware=firmware), held)
    assert not problems
    with chroot.Chroot(checker_base(project)) as place:
        place.copy_in(held.tree / "boot", "/boot")
        place.copy_in(inputs.kernel.directory, f"/usr/lib/modules/{held.abi}")
        for directory in inputs.firmware:
            place.copy_in(directory, "/usr/lib/firmware")
        yield place, find_kernel_modules(place.path, held.abi), [place.path / "usr/lib/firmware"]


def test_mkinitramfs_of_a_member_does_not_look_for_the_root_s_disk(
    peer: tuple[chroot.Chroot, Modules, list[Path]],
) -> None:
    place, kernel, _ = peer
    hooks = "usr/share/initramfs-tools/conf-hooks.d"
    place.copy_in(ROOT / "node/failover" / hooks, f"/{hooks}")
    policy, report = place.path / "etc/initramfs-tools/conf.d/driver-policy", place.path / hooks / "zz-report"
    policy.write_text("MODULES=dep\n")  # by Debian's installer
    report.write_text('echo "$MODULES" $RESUME >>/modules-policy; exit\n')
    make = f"mkinitramfs -o /none {kernel.version}"
    place.run(["sh", "-ec", f"{make}; mkdir -p /run/ssi; touch /run/ssi/failover; {make}; rm /run/ssi/failover"])
    policy.unlink()
    report.unlink()
    assert (place.path / "modules-policy").read_text() == "dep\nmost none\n"


@pytest.mark.exhaustive
def test_the_firmware_of_all_network_drivers_is_what_mkinitramfs_takes(
    peer: tuple[chroot.Chroot, Modules, list[Path]], tmp_path: Path
) -> None:
    place, kernel, directories = peer
    names = sorted(name for name, (path, _) in kernel.dependencies.items() if "/drivers/net/" in path)
    chosen = drivers.choose_drivers(drivers.parse_driver_list("\n".join(names), "list"), kernel)
    assert set(chosen.modules) >= set(names)
    busybox = place.path / "usr/bin/busybox"
    inputs = assembly.InitrdInputs(kernel, chosen, busybox, ROOT / "initrd", tuple(directories))
    ours = {_firmware_name(f"usr/lib/firmware/{name}") for name in assembly.plan_initrd(inputs).firmware}

    place.run(["cp", "-a", "/etc/initramfs-tools", "/conf"])
    (place.path / "conf/initramfs.conf").write_text("MODULES=list\nCOMPRESS=zstd\nBUSYBOX=auto\n")
    (place.path / "conf/modules").write_text("\n".join([*names, *selection.BASE]) + "\n")
    place.run(["mkinitramfs", "-d", "/conf", "-o", "/theirs.img", kernel.version], timeout=600)
    image = (place.path / "theirs.img").read_bytes()
    entries = [entry for segment in codecs.read_segments(image, "theirs") for entry in segment.entries]
    theirs = {
        _firmware_name(entry.name)
        for entry in entries
        if "lib/firmware/" in entry.name and entry.content and "regulatory" not in entry.name
    }
    assert len(theirs) > 80
    assert ours == theirs


def _firmware_name(path: str) -> str:
    return path.partition("lib/firmware/")[2].removesuffix(".xz").removesuffix(".zst")
