"""ssi-kernel: which kernel nodes boot, and what changes that: an administrator, or the chosen package, never a version's name."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.cluster import machine_tree
from support.cluster.commands import run_command

from openssi.cluster.boot import localboot
from openssi.cluster.boot.kernel_choice import read_default_entry
from openssi.cluster.config import configuration
from openssi.cluster.etc import derived_files
from openssi.cluster.ha import failover_settings
from openssi.cluster.membership.cluster_view import observe_cluster
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import ssi_status
from openssi.netboot import dhcp
from openssi.netboot.kernel_images import find_kernel_images

Run = Callable[[str], list[str]]
EARTH = "01-52-54-00-00-00-02"
FIRST = "6.12.1-amd64"
NEW, RT, BACKPORT = "6.12.2-amd64", "6.12.9-rt-amd64", "6.16.3-amd64"


def install(root: Path, *kernels: str, package: str = "") -> None:
    """Do what an installation does: put kernels and their boot images into /boot, and record the package that names the last."""
    for kernel in kernels:
        (root / f"boot/vmlinuz-{kernel}").write_text(f"kernel {kernel}")
        (root / f"boot/openssi-initrd.img-{kernel}").write_text(f"initrd {kernel}")
    if package:
        status = root / "var/lib/dpkg/status"
        status.parent.mkdir(parents=True, exist_ok=True)
        others = status.read_text().split("\n\n") if status.exists() else []
        record = (
            f"Package: {package}\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1\n"
            f"Maintainer: x <x@x>\nDescription: x\nDepends: linux-image-{kernels[-1]} (= 1)"
        )
        kept = [other for other in others if other.strip() and f"Package: {package}\n" not in other]
        status.write_text("\n\n".join([*kept, record]) + "\n\n")


def booted(root: Path, name: str = EARTH) -> list[str]:
    """Return the kernel that each loader's entry ``name`` boots by itself."""
    pxelinux = (root / "tftpboot/pxelinux.cfg" / name).read_text()
    default = pxelinux.partition("DEFAULT linux-")[2].split()[0]
    texts = [(root / f"tftpboot/{path}").read_text() for path in (f"ipxe/{name}.ipxe", f"grub/{name}.cfg")]
    return [default, *(text.partition("boot/vmlinuz-")[2].split()[0].rpartition("-")[0] for text in texts)]


@pytest.fixture
def run(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    """Return a function that runs a command line and returns the lines that it prints."""

    def call(line: str) -> list[str]:
        command, *words = line.split(" ")
        assert run_command(command, words, monkeypatch) == 0
        printed = capsys.readouterr()
        return [*printed.out.splitlines(), *printed.err.splitlines()]

    return call


def test_a_kernel_that_is_installed_beside_the_chosen_one_is_only_in_the_menus(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, NEW, package="linux-image-amd64")
    (cluster_tree / "cluster/etc/kernels.toml").unlink()
    assert run("ssi-ksync")[-1].endswith(f"; nodes boot Linux {NEW}")
    install(cluster_tree, RT, package="linux-image-rt-amd64")
    install(cluster_tree, BACKPORT)
    assert not [line for line in run("ssi-ksync") if "from now on" in line]
    assert booted(cluster_tree) == booted(cluster_tree, "default") == [NEW] * 3
    assert f"LABEL linux-{RT}\n" in (cluster_tree / f"tftpboot/pxelinux.cfg/{EARTH}").read_text()
    assert run("ssi-kernel")[:4] == [
        f"{BACKPORT}", f"{RT}", f"{NEW}     all nodes  (follows linux-image-amd64)", f"{FIRST}",
    ]  # fmt: skip


def test_an_update_of_the_chosen_package_reaches_nodes_and_is_said(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, FIRST, package="linux-image-amd64")
    run("ssi-kernel set linux-image-amd64")
    install(cluster_tree, NEW, package="linux-image-amd64")
    assert f"nodes boot Linux {NEW} from now on (before: {FIRST}; ssi-kernel back)" in run("ssi-ksync")
    assert booted(cluster_tree) == [NEW] * 3
    # A package that names a kernel without an image changes nothing.
    install(cluster_tree, BACKPORT, package="linux-image-amd64")
    (cluster_tree / f"boot/openssi-initrd.img-{BACKPORT}").unlink()
    run("ssi-ksync")
    assert booted(cluster_tree) == [NEW] * 3


def test_a_new_choice_is_printed_although_the_command_fails(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    install(cluster_tree, NEW)
    monkeypatch.setattr(localboot, "update_boot_devices", Mock(side_effect=KeyboardInterrupt))
    assert run_command("ssi-kernel", ["set", NEW], monkeypatch) == 130
    assert f"nodes boot Linux {NEW} from now on" in capsys.readouterr().out


def test_back_stays_back_although_the_package_is_newer(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, FIRST, package="linux-image-amd64")
    run("ssi-kernel set linux-image-amd64")
    install(cluster_tree, NEW, package="linux-image-amd64")
    run("ssi-ksync")
    assert f"nodes boot Linux {FIRST} from now on (before: {NEW}; ssi-kernel back)" in run("ssi-kernel back")
    run("ssi-ksync")
    assert booted(cluster_tree) == [FIRST] * 3
    run("ssi-kernel back")
    assert booted(cluster_tree) == [NEW] * 3
    assert "linux-image-amd64" in run("ssi-kernel")[0]


def test_a_kernel_is_tried_on_one_node_then_given_to_all(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, NEW)
    assert run(f"ssi-kernel -w earth --arguments pci=nomsi set {NEW}")[0] == (
        f"node 2 boots Linux {NEW} from now on (before: {FIRST}; ssi-kernel back)"
    )
    assert (booted(cluster_tree), booted(cluster_tree, "default")) == ([NEW] * 3, [FIRST] * 3)
    for directory, end in (("pxelinux.cfg", ""), ("ipxe", ".ipxe"), ("grub", ".cfg")):
        assert " pci=nomsi" in (cluster_tree / f"tftpboot/{directory}/{EARTH}{end}").read_text()
        assert " pci=nomsi" not in (cluster_tree / f"tftpboot/{directory}/default{end}").read_text()
    run(f"ssi-kernel set {NEW}")
    assert booted(cluster_tree, "default") == [NEW] * 3
    run(f"ssi-kernel set {FIRST}")
    assert booted(cluster_tree) == [FIRST] * 3
    assert "arguments of node 2, after these: pci=nomsi" in run("ssi-kernel")
    run("ssi-kernel -w 2 reset")
    assert "pci=nomsi" not in (cluster_tree / f"tftpboot/ipxe/{EARTH}.ipxe").read_text()


def test_two_images_of_one_kernel_are_told_apart(cluster_tree: Path, run: Run) -> None:
    (cluster_tree / f"boot/openssi-initrd.img-{FIRST}@big").write_text("more drivers")
    run(f"ssi-kernel -w 2 set {FIRST}@big")
    entry = (cluster_tree / f"tftpboot/pxelinux.cfg/{EARTH}").read_text()
    assert f"DEFAULT linux-{FIRST}@big\n" in entry and f"LABEL linux-{FIRST}\n" in entry
    used = entry.partition(f"LABEL linux-{FIRST}@big\n")[2].partition("INITRD ")[2].split()[0]
    assert (cluster_tree / "tftpboot" / used).read_text() == "more drivers"


def test_another_kernel_can_be_chosen_when_the_image_of_the_chosen_one_is_gone(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, NEW, BACKPORT)
    run(f"ssi-kernel set {NEW}")
    run(f"ssi-kernel -w 2 set {BACKPORT}")
    (cluster_tree / f"boot/openssi-initrd.img-{BACKPORT}").unlink()
    run("ssi-kernel -w 2 reset")
    (cluster_tree / f"boot/openssi-initrd.img-{NEW}").unlink()
    run(f"ssi-kernel set {FIRST}")
    assert booted(cluster_tree) == [FIRST] * 3


def test_a_local_boot_device_starts_the_chosen_kernel(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, NEW)
    run("ssi-kernel --arguments console=ttyS1 set")
    run("ssi-kernel -w 2 --arguments quiet set")
    cluster = configuration.load_cluster(cluster_tree)
    text = localboot.grub_configuration(cluster, cluster.node(2), find_kernel_images(cluster_tree))
    entries = [line.split()[1] for line in text.splitlines() if line.startswith("    linux ")]
    assert entries == [f"/vmlinuz-{FIRST}", f"/vmlinuz-{NEW}"]
    assert " console=ttyS1 quiet\n" in text
    assert "serial --unit=1 --speed=9600\n" in text


def test_status_names_the_nodes_that_run_another_kernel_than_the_chosen(cluster_tree: Path) -> None:
    view = observe_cluster(cluster_tree)
    for number, kernel in ((1, NEW), (2, NEW)):  # the init node boots from its own disk
        view.loads[number] = Load(number, 0.0, 2, 2, 1000, 900, 60, kernel, 50, 1000.0)
    assert ssi_status.attention_lines(cluster_tree, view, []) == [
        f"node 2 runs Linux {NEW}, chosen is {FIRST}: ssi-shutdown --rolling -w 2"
    ]


def test_status_names_a_tree_that_a_kernel_hook_could_not_write(cluster_tree: Path, run: Run) -> None:
    cluster = configuration.load_cluster(cluster_tree)
    assert ssi_status.list_boot_problems(cluster) == []
    install(cluster_tree, NEW)
    (line,) = ssi_status.list_boot_problems(cluster)
    assert line.startswith("/tftpboot is not up to date") and line.endswith("run ssi-ksync")
    run("ssi-ksync")
    assert ssi_status.list_boot_problems(cluster) == []


def test_the_tree_follows_when_root_failover_takes_its_images_away(cluster_tree: Path, run: Run) -> None:
    (cluster_tree / failover_settings.SETTINGS).write_text('device = "UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a"\n')
    (cluster_tree / f"boot/openssi-initrd.img-{FIRST}@failover").write_text("with the layer")
    run("ssi-ksync")
    run("ssi-failover off")
    assert ssi_status.list_boot_problems(configuration.load_cluster(cluster_tree)) == []


def test_status_names_the_nodes_that_run_replaced_programs_and_can_be_rebooted(cluster_tree: Path) -> None:
    view = observe_cluster(cluster_tree)
    for number in (1, 2):
        view.loads[number] = Load(number, 0.0, 2, 2, 1000, 900, 60, FIRST, 50, 1000.0, outdated=3)
    (line,) = ssi_status.attention_lines(cluster_tree, view, [])
    assert line.startswith("node 2 runs programs that an upgrade has replaced")


@pytest.mark.parametrize(
    ("role", "path", "named"),
    [("init", "run/ssi/failover", "1-2"), ("node", "cluster/etc/failover.toml", "1-2"), ("init", "cluster/etc/failover.toml", "2")],
    ids=["on a member", "on another node", "before the restart"],
)  # fmt: skip
def test_with_root_failover_status_names_the_init_node_too(
    cluster_tree: Path, role: str, path: str, named: str
) -> None:
    (cluster_tree / "run/ssi/role").write_text(f"{role}\n")
    (cluster_tree / path).write_text('device = "UUID=1"\n')
    view = observe_cluster(cluster_tree)
    for number in (1, 2):
        view.loads[number] = Load(number, 0.0, 2, 2, 1000, 900, 60, NEW, 50, 1000.0, outdated=3)
    lines = ssi_status.attention_lines(cluster_tree, view, [])
    assert [line.partition(" runs ")[0] for line in lines] == [f"node {named}"] * 2


def test_the_screen_that_is_watched_does_not_make_the_images_anew_each_time(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    looks, screens = iter(["an image is out of date"]), iter([None, None])
    monkeypatch.setattr("openssi.initrd.installed_images.list_image_problems", lambda _: [next(looks)])
    monkeypatch.setattr("time.sleep", lambda _: next(screens))
    with pytest.raises(StopIteration):
        ssi_status.main(["--watch"])
    assert capsys.readouterr().out.count("an image is out of date") == 3


def test_the_dry_run_shows_the_choice_and_the_entries(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, NEW)
    before = machine_tree.picture(cluster_tree)
    lines = run(f"ssi-kernel --dry-run set {NEW}")
    assert f'+kernel = "{NEW}"' in lines and f"~ /tftpboot/pxelinux.cfg/{EARTH}" in lines
    assert machine_tree.picture(cluster_tree) == before
    run(f"ssi-kernel set {NEW}")
    assert run(f"ssi-kernel --dry-run set {NEW}") == ["nothing changes"]


def test_a_node_that_left_takes_its_choice_with_it(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, NEW)
    run(f"ssi-kernel -w 2 set {NEW}")
    run("ssi-rmnode 2 --yes --force")
    assert json.loads(run("ssi-kernel --json")[0]) == {
        "kernels": {NEW: [], FIRST: ["all nodes"]},
        "choices": {"all": {"kernel": FIRST, "package": "", "arguments": ""}},
    }


def test_apt_keeps_the_kernels_of_the_choice_and_of_the_one_before(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, "6.12.2+deb13-amd64")
    run("ssi-kernel set 6.12.2+deb13-amd64")
    text = (cluster_tree / "etc/apt/apt.conf.d/50openssi-kernels").read_text()
    assert text.splitlines()[1:] == [
        r'APT::NeverAutoRemove:: "^linux-.*-6\.12\.1-amd64$";',
        r'APT::NeverAutoRemove:: "^linux-.*-6\.12\.2\+deb13-amd64$";',
    ]


def test_apt_keeps_the_kernel_of_a_node_that_stays_up_through_two_updates(cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, FIRST, package="linux-image-amd64")
    run("ssi-kernel set linux-image-amd64")
    (cluster_tree / "cluster/node2/kernel").write_text(f"{FIRST}\n")
    for update in (NEW, BACKPORT):
        install(cluster_tree, update, package="linux-image-amd64")
        run("ssi-ksync --quiet")
    text = (cluster_tree / "etc/apt/apt.conf.d/50openssi-kernels").read_text()
    assert [line for line in text.splitlines() if r"-6\.12\.1-amd64$" in line]


@pytest.fixture
def device(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The configuration on the boot device of node 2, which takes whatever it is given."""
    table = cluster_tree / "etc/clustertab"
    table.write_text(re.sub(r"(?m)^(2\t.*\t)-$", r"\1/dev/sda1", table.read_text()))
    monkeypatch.setattr(remote_commands, "run_on_node", lambda number, *_, **__: NodeResult(number, 0, b""))
    return cluster_tree / "cluster/node2/grub.cfg"


def test_a_boot_device_follows_when_its_node_comes_up(cluster_tree: Path, device: Path, run: Run) -> None:
    install(cluster_tree, NEW)
    run("ssi-ksync")
    members = cluster_tree / "run/ssi/members.json"
    present = members.read_text()
    members.write_text('{"members": []}')
    run("record-transitions --settled")
    run(f"ssi-kernel set {NEW}")
    assert read_default_entry(device) == FIRST
    # The hook that guards kernels reads this list.
    assert f"{FIRST}  node 2 (on its boot device, which ssi-ksync updates when the node is up)" in run("ssi-kernel")
    members.write_text(present)
    run("record-transitions")
    assert read_default_entry(device) == NEW
    assert FIRST in run("ssi-kernel")


def test_a_node_is_not_rebooted_from_an_old_boot_device(cluster_tree: Path, device: Path, run: Run) -> None:
    install(cluster_tree, NEW)
    run("ssi-ksync")
    device.write_text(device.read_text().replace(FIRST, "6.12.0-amd64"))
    view = observe_cluster(cluster_tree)
    view.loads[2] = Load(2, 0.0, 2, 2, 1000, 900, 60, "6.12.0-amd64", 50, 1000.0)
    line = f"node 2 runs Linux 6.12.0-amd64, chosen is {FIRST}: ssi-ksync, then ssi-shutdown --rolling -w 2"
    assert line in ssi_status.attention_lines(cluster_tree, view, [])


def test_nodes_get_the_mtu_of_the_cluster_from_every_entry_and_from_dhcp(cluster_tree: Path, run: Run) -> None:
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write("mtu = 9000\n")
    run("ssi-ksync")
    for entry in (f"pxelinux.cfg/{EARTH}", f"ipxe/{EARTH}.ipxe", f"grub/{EARTH}.cfg", f"ssi/{EARTH}"):
        assert " ssi.mtu=9000" in (cluster_tree / "tftpboot" / entry).read_text()
    cluster = configuration.load_cluster(cluster_tree)
    assert " ssi.mtu=9000 " in localboot.grub_configuration(cluster, cluster.nodes[1], find_kernel_images(cluster_tree))
    assert "\ndhcp-option=26,9000\n" in dhcp.dnsmasq_config(derived_files.boot_network(cluster))


@pytest.mark.parametrize(("port", "count"), [("ttyS3", 0), ("ttyS4", 1), ("ttyS10", 1)])
def test_a_serial_console_that_loaders_do_not_reach_is_taken_with_a_warning(port: str, count: int, run: Run) -> None:
    lines = run(f"ssi-kernel set --arguments console={port},115200")
    assert sum(line.startswith(f"warning: console={port}: boot loaders reach ttyS0 to") for line in lines) == count
    assert run("ssi-ksync --quiet") == []


def test_the_hint_for_a_missing_second_image_makes_that_image(
    cluster_tree: Path, run: Run, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    image = cluster_tree / f"boot/openssi-initrd.img-{FIRST}@big"
    image.touch()
    run(f"ssi-kernel set {FIRST}@big")
    image.unlink()
    assert run_command("ssi-ksync", [], monkeypatch) == 1
    assert f"mkinitrd -d /etc/mkinitrd/big -o /boot/{image.name} {FIRST} makes it" in capsys.readouterr().err


def test_with_root_failover_the_init_node_has_a_choice_too(cluster_tree: Path, device: Path, run: Run) -> None:
    (cluster_tree / failover_settings.SETTINGS).write_text('device = "UUID=1"\n')
    install(cluster_tree, NEW)
    run(f"ssi-kernel set -w 1-2 {NEW}")
    assert f"{NEW}  node 1, node 2" in run("ssi-kernel")
    run("ssi-kernel reset -w 1")
    assert f"{NEW}  node 2" in run("ssi-kernel")


@pytest.mark.parametrize(("nodes", "variant"), [(["-w", "2"], "test"), ([], "failover")])
def test_an_image_that_the_nodes_cannot_boot_is_refused(
    nodes: list[str],
    variant: str,
    cluster_tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (cluster_tree / failover_settings.SETTINGS).write_text('device = "UUID=1"\nwitnesses = [2]\n')
    (cluster_tree / f"boot/openssi-initrd.img-{FIRST}@{variant}").touch()
    assert run_command("ssi-kernel", ["set", *nodes, f"{FIRST}@{variant}"], monkeypatch) == 1
    assert f"(choose {FIRST})" in capsys.readouterr().err


@pytest.mark.parametrize(
    "word", ["ssi.mtu=9k", "ssi.mtu=9", "ssi.vlan=eth0.7", "ssi.vlan=4095", "ssi.node=3", "ssi.ip=dhcp"]
)
def test_an_argument_that_stops_nodes_is_refused(
    word: str, run: Run, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command("ssi-kernel", ["set", "--arguments", f"quiet {word}"], monkeypatch) == 1
    assert f"kernel argument '{word}': " in capsys.readouterr().err
    for valid in ("ssi.vlan=7", "ssi.vlan=", "ssi.mtu=9000"):
        run(f"ssi-kernel set --arguments {valid}")


@pytest.mark.parametrize("others", [[NEW], []])
def test_a_chosen_kernel_without_an_image_is_listed(others: list[str], cluster_tree: Path, run: Run) -> None:
    install(cluster_tree, *others)
    (cluster_tree / f"boot/openssi-initrd.img-{FIRST}").unlink()
    assert f"{FIRST}  all nodes  (no boot image)" in run("ssi-kernel")
    assert json.loads(run("ssi-kernel --json")[0])["kernels"][FIRST] == ["all nodes"]


def test_the_choice_of_the_init_node_can_be_reset_after_root_failover(cluster_tree: Path, run: Run) -> None:
    with (cluster_tree / "cluster/etc/kernels.toml").open("a") as settings:
        settings.write(f'[node.1]\nkernel = "{FIRST}"\n')
    run("ssi-kernel reset -w 1")
    assert f"{FIRST}  all nodes" in run("ssi-kernel")
