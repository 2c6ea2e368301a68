"""The boot server's trees that the boots over the network share, and the lab of tests on an installed cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support.machines.network_boots import CARDS, FLAVOURS, NODES, NetbootDirectory, describe_flavours
from support.machines.tour import Tour, open_tour
from support.tools import needs

from openssi.core.qemu import GUEST_ARGUMENTS
from openssi.netboot import media
from openssi.netboot.network import Network, derive_network
from openssi_build.boot import netboot_images
from openssi_build.lab import disk_image, watch
from openssi_build.lab.isolated_server import TAP, BootServer
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.signing import signers


@pytest.fixture(scope="session")
def make_netboot(
    project: Project, cache: Path, tmp_path_factory: pytest.TempPathFactory
) -> Callable[..., NetbootDirectory]:
    """Return the maker of netboot directories: drivers for every card, entries for NODES, the kernels of FLAVOURS."""
    needs("qemu-system-x86_64", "gpg", "mcopy", "xorriso")
    with_drivers = tuple(dict.fromkeys(CARDS.values()))
    settings = project.settings
    plain = replace(settings.initrd[0], drivers=with_drivers)
    others = [
        InitrdSettings(flavour, kernel=flavour, drivers=(CARDS[name],), nodes=(NODES[name].number,))
        for name, flavour in FLAVOURS.items()
    ]
    tree = describe_flavours(project.root, tmp_path_factory.mktemp("flavours") / "tree")
    project = replace(project, root=tree, settings=replace(settings, initrd=(plain, *others)))

    def make(on: Network) -> NetbootDirectory:
        out = tmp_path_factory.mktemp("netboot")
        with signers.open_signer(signers.DEVELOPMENT_SIGNING, cache / "trial") as signer:
            netboot_images.update_netboot_images(project, signer, out=out, boot_network=on, nodes=list(NODES.values()))
            keyring = out / "keyring.gpg"
            keyring.write_bytes(signer.public_keys())
        loaders = netboot_images.fetch_loaders(project)
        return NetbootDirectory(out, on, keyring, media.find_medium_parts(loaders.tree))

    return make


@pytest.fixture(scope="session")
def served(make_netboot: Callable[..., NetbootDirectory]) -> NetbootDirectory:
    """The tree for a real dnsmasq, with HTTP."""
    needs("dnsmasq", "ip", "unshare", "busybox")
    return make_netboot(derive_network(TAP, "10.9.0.1/24", arguments=f"console=ttyS0,115200 {GUEST_ARGUMENTS}"))


@pytest.fixture(scope="session")
def slirp(make_netboot: Callable[..., NetbootDirectory]) -> NetbootDirectory:
    """The tree for qemu's own server, which has no HTTP."""
    return make_netboot(
        derive_network("eth0", "10.9.0.1/24", arguments=f"console=ttyS0,115200 {GUEST_ARGUMENTS}", http=False)
    )


@pytest.fixture
def server(served: NetbootDirectory, tmp_path: Path) -> BootServer:
    """dnsmasq and HTTP as a node has them, for one machine."""
    made = BootServer(served.on, served.tree, tmp_path)
    made.prepare(list(NODES.values()))
    return made


@pytest.fixture
def walk(project: Project, built_repo: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tour]:
    """A lab without machines, where `inv lab` would have it in a directory of its own."""
    needs("mmdebstrap")
    top = tmp_path_factory.mktemp("walk")
    debian = disk_image.make_disk(project, log_to=top / "disk.log")
    with open_tour(Tour, project, debian, built_repo, watch.trial_directory(top)) as tour:
        yield tour
        tour.expect_no_known_error()
