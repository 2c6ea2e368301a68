"""Debian's dnsmasq with a cluster's configuration: which address a card gets, before and after the table has changed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster.package_chroot import small_base
from support.tools import ROOT, needs

from openssi.cluster.config.clustertab import Node
from openssi.core import run
from openssi.netboot import dhcp
from openssi.netboot.network import Network
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration

ON = Network("eth1", "10.0.0.1", 24, "10.0.0.254", "10.0.0.128", "10.0.0.131")
OLD, NEW, WAITING = "52:54:00:00:00:02", "52:54:00:00:00:03", "52:54:00:00:00:77"


@pytest.fixture(scope="module")
def session(cache: Path) -> Iterator[Chroot]:
    needs("mmdebstrap")
    with chroot.Chroot(small_base(cache)) as session:
        places = dhcp.DnsmasqPaths(Path("/tftpboot"), Path("/hosts"), Path("/leases"))
        (session.path / "tftpboot").mkdir()
        (session.path / "etc/dnsmasq.conf").write_text(dhcp.dnsmasq_config(ON, places))
        session.copy_in(ROOT / "tests/support/programs/leases.sh", "/leases.sh")
        yield session


def ask(session: Chroot, nodes: list[Node], *clients: str) -> list[str]:
    """Return the addresses that the clients get while the table has ``nodes``."""
    dhcp.write_dhcp_hosts(session.path / "hosts", nodes)
    return session.output(["sh", "/leases.sh", *clients], timeout=600).decode().split()


def test_a_card_has_one_address_and_its_successor_the_same(session: Chroot) -> None:
    before = [Node(2, "10.0.0.2", OLD)]
    # a boot ROM, the loader and the initrd name themselves in different ways
    one, two, own = ask(session, before, WAITING, f"{WAITING}/0011223344556677", OLD)
    assert one == two
    assert own == "10.0.0.2"
    assert len(dhcp.read_leases(session.path / "leases")) == 2
    after = [Node(2, "10.0.0.2", NEW)]
    stale = dhcp.find_stale_leases(dhcp.read_leases(session.path / "leases"), after, ON)
    commands = [run.format_command(dhcp.release_command(ON.interface, lease)) for lease in stale]
    (session.path / "release").write_text("\n".join(commands) + "\n")
    assert ask(session, after, NEW) == ["10.0.0.2"]
    assert {(lease.mac, lease.ip) for lease in dhcp.read_leases(session.path / "leases")} == {
        (WAITING, one),
        (NEW, own),
    }
