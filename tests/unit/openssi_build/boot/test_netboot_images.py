"""The images of [[initrd]] in one tftp tree: of one architecture, distinguished by their names, and given to nodes."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.repository.gpg_signer import PlainSigner

from openssi.cluster.config.clustertab import Node
from openssi.core.errors import Error
from openssi.netboot import tftp_tree
from openssi.netboot.network import derive_network
from openssi_build.boot import netboot_images
from openssi_build.boot.initrd_images import InitrdResult
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings, RepositorySettings, Settings


def test_a_kernel_of_another_architecture_than_the_loaders_is_refused(tmp_path: Path) -> None:
    (tmp_path / "kernels").mkdir()
    (tmp_path / "kernels/arm.toml").write_text(
        'package = "linux-image-arm64"\nsuite = "trixie"\narchitecture = "arm64"\n'
    )
    repository = RepositorySettings(architectures=("amd64", "arm64"))
    settings = Settings(repository=repository, initrd=(InitrdSettings(kernel="arm"),))
    with pytest.raises(
        Error, match=r"^openssi\.toml: initrd 'default': key 'kernel': arm is for arm64, but the loaders are for amd64 "
    ):
        netboot_images.update_netboot_images(Project(tmp_path, tmp_path / "cache", settings), PlainSigner())  # type: ignore[arg-type]
    assert not (tmp_path / "out").exists()


def test_a_kernel_of_another_release_than_the_cluster_is_refused(tmp_path: Path) -> None:
    (tmp_path / "kernels").mkdir()
    (tmp_path / "kernels/old.toml").write_text(
        'package = "linux-image-amd64"\nsuite = "bookworm"\narchitecture = "amd64"\n'
    )
    project = Project(tmp_path, tmp_path / "cache", Settings(initrd=(InitrdSettings(kernel="old"),)))
    with pytest.raises(Error, match=r"key 'kernel': old is of Debian bookworm, but \[repository\] suite is trixie"):
        netboot_images.update_netboot_images(project, PlainSigner())  # type: ignore[arg-type]


def test_two_images_of_one_kernel_have_entries_of_their_own_and_a_node_can_be_given_either(tmp_path: Path) -> None:
    tables = (InitrdSettings(), InitrdSettings("big", nodes=(3,)))
    images = []
    for table in tables:
        kernel, initrd = tmp_path / "kernel", tmp_path / table.name
        kernel.write_text("kernel")
        initrd.write_text(table.name)
        images.append(InitrdResult(table.name, "6.12.1-amd64", kernel, initrd, tmp_path, (), ()))
    nodes = [Node(number, f"10.1.0.{number}", f"52:54:00:00:00:0{number}") for number in (2, 3)]
    entries = tftp_tree.plan_tftp_tree(
        derive_network("eth1", "10.1.0.1/24"), nodes, [image.netboot for image in images], {},
        choices=netboot_images.choose_images(tables, images),
    ).entries  # fmt: skip
    for number, default in ((2, "linux-6.12.1-amd64"), (3, "linux-6.12.1-amd64@big")):
        lines = entries[f"pxelinux.cfg/01-52-54-00-00-00-0{number}"].splitlines()
        assert f"DEFAULT {default}" in lines
        assert {"LABEL linux-6.12.1-amd64", "LABEL linux-6.12.1-amd64@big"} < set(lines)
