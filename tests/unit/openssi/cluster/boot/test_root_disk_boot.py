"""The boot from the root's own disk: which node can do that, and what its GRUB starts."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from openssi.cluster.boot import root_disk_boot
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.failover import enable
from openssi.core.errors import Error


def test_a_node_that_debian_gives_no_network_does_not_start_from_the_root_s_disk(failover_cluster: Cluster) -> None:
    cluster = failover_cluster
    root_disk_boot.require_own_network(cluster)
    (cluster.root / configuration.INITNODE).write_text("2\n")
    with (cluster.root / "cluster/node2/etc/network/interfaces").open("a") as file:  # as README.CVIP says
        file.write("auto eth0\niface eth0 inet dhcp\n")
    with pytest.raises(Error, match=r"node 2: .*interfaces.*ssi-failover move 1 first"):
        root_disk_boot.require_own_network(cluster)


def test_the_root_s_disk_starts_no_machine_until_root_failover_is_off(tmp_path: Path) -> None:
    (tmp_path / "boot/grub").mkdir(parents=True)
    (tmp_path / "boot/grub/grub.cfg").write_text("a menu")
    for _ in range(2):
        root_disk_boot.put_grub_aside(tmp_path)
        assert not (tmp_path / "boot/grub").exists()
    for _ in range(2):
        enable.finish_removal(tmp_path)
        assert (tmp_path / "boot/grub/grub.cfg").read_text() == "a menu"


@pytest.mark.parametrize("step", [root_disk_boot.put_grub_aside, root_disk_boot.put_grub_back])
@pytest.mark.parametrize(("name", "menu"), [("unicode.pf2", "old"), ("grub.cfg", "new")], ids=["upgrade", "rescue"])
def test_grub_s_directory_may_be_made_again_while_it_is_aside(
    tmp_path: Path, step: Callable[[Path], None], name: str, menu: str
) -> None:
    grub = tmp_path / "boot/grub"
    grub.mkdir(parents=True)
    (grub / "grub.cfg").write_text("old")
    root_disk_boot.put_grub_aside(tmp_path)
    grub.mkdir()
    (grub / name).write_text("new")
    step(tmp_path)
    (kept,) = (tmp_path / "boot").iterdir()
    assert ((kept / "grub.cfg").read_text(), kept == grub) == (menu, step is root_disk_boot.put_grub_back)


def test_the_root_s_disk_starts_the_newest_kernel_in_place_of_one_that_was_removed_meanwhile(tmp_path: Path) -> None:
    def format_menu(*versions: str) -> str:
        entry = "menuentry 'Linux {0}' {{\n\tlinux\t/boot/vmlinuz-{0} ro\n\tinitrd\t/boot/initrd.img-{0}\n}}\n"
        return "".join(map(entry.format, versions))

    (tmp_path / "boot/grub").mkdir(parents=True)
    (tmp_path / "boot/grub/grub.cfg").write_text(format_menu("6.12.1", "6.12.10"))
    root_disk_boot.put_grub_aside(tmp_path)
    for version in ("6.12.10", "6.12.99", "6.12.100"):
        (tmp_path / f"boot/vmlinuz-{version}").touch()
        (tmp_path / f"boot/initrd.img-{version}").touch()
    (tmp_path / "boot/vmlinuz-6.13.1").touch()  # without an initramfs
    root_disk_boot.put_grub_back(tmp_path)
    assert (tmp_path / "boot/grub/grub.cfg").read_text() == format_menu("6.12.100", "6.12.10")
