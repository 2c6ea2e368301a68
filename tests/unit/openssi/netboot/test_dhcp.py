"""dnsmasq's configuration and the addresses it may give."""

from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path

import pytest

from openssi.cluster.config.clustertab import Node
from openssi.core.errors import Error
from openssi.core.network.network_links import LinkAddress, NetworkLink
from openssi.core.platforms import host_architecture
from openssi.netboot import dhcp
from openssi.netboot.network import derive_network
from openssi_build.boot import netboot_server

ON = derive_network("eth1", "10.1.0.1/24")


def test_the_pool_is_in_the_subnet_and_never_has_the_servers_address() -> None:
    for address in ("10.1.0.1/24", "10.1.0.254/24", "10.1.200.7/16", "192.168.1.6/29", "10.0.0.1/8"):
        on = derive_network("eth1", address)
        first, own, last = (IPv4Address(address) for address in (on.first, on.address, on.last))
        assert on.subnet == IPv4Interface(address).network
        assert on.subnet.network_address < first <= last < on.subnet.broadcast_address
        assert not first <= own <= last


@pytest.mark.parametrize("address", ["10.1.0.1", "10.1.0.1/31", "fe80::1/64", "10.1.0.300/24", "x"])
def test_an_address_without_room_or_meaning_is_refused(address: str) -> None:
    with pytest.raises(Error, match="eth1"):
        derive_network("eth1", address)


def test_machines_are_served_on_an_interface_that_has_an_address_and_is_not_the_loopback() -> None:
    links = [
        NetworkLink("lo", "loopback", "", (LinkAddress(IPv4Interface("127.0.0.1/8"), "host", False),)),
        NetworkLink("eth1", "ether", "", (LinkAddress(IPv4Interface("10.1.0.1/24"), "global", False),)),
        NetworkLink("eth2", "ether", "", ()),
    ]
    assert netboot_server.find_interconnect("eth1", links, host_architecture()).address == "10.1.0.1"
    for name, reason in (
        ("lo", r"no interface to other machines \(there are: eth1, eth2\)"),
        ("eth2", r"no IPv4 address \(ip address add 10\.1\.0\.1/24 dev eth2\)"),
        ("eth3", r"no interface to other machines \(there are: eth1, eth2\)"),
    ):
        with pytest.raises(Error, match=f"^--interface {name}: {reason}$"):
            netboot_server.find_interconnect(name, links, host_architecture())


def test_dnsmasq_is_bound_to_the_interconnect_and_answers_no_names() -> None:
    lines = dhcp.dnsmasq_config(ON).splitlines()
    assert "port=0" in lines
    assert [line for line in lines if line.startswith("interface=")] == ["interface=eth1"]
    assert "bind-dynamic" in lines


def test_each_kind_of_machine_gets_its_loader() -> None:
    lines = dhcp.dnsmasq_config(ON).splitlines()
    assert "dhcp-match=set:efi64,option:client-arch,9" in lines
    assert "dhcp-boot=tag:ipxe,tag:!foreign,ipxe/boot.ipxe" in lines
    assert "dhcp-boot=tag:bios,tag:!ipxe,pxelinux.0" in lines
    assert "dhcp-boot=tag:efi64,tag:etherboot,tag:!ipxe,snponly.efi" in lines
    assert "dhcp-boot=tag:http64,http://10.1.0.1:338/shimx64.efi" in lines


def test_http_loaders_are_not_offered_where_no_http_is_served() -> None:
    text = dhcp.dnsmasq_config(derive_network("eth1", "10.1.0.1/24", http=False))
    assert "http://" not in text


def test_pxelinux_over_http_gets_its_path_prefix() -> None:
    lines = dhcp.dnsmasq_config(ON, bios="lpxelinux.0", ipxe=False).splitlines()
    assert "dhcp-option-force=tag:bios,210,http://10.1.0.1:338/" in lines
    assert "dhcp-boot=tag:bios,lpxelinux.0" in lines


def test_hosts_are_files_of_their_own_and_only_what_changed_is_written(tmp_path: Path) -> None:
    nodes = [Node(2, "10.1.0.2", "52:54:00:00:00:02"), Node(3, "10.1.0.3", "52:54:00:00:00:03", "E")]
    assert dhcp.write_dhcp_hosts(tmp_path, nodes) == ["node2", "node3"]
    assert (tmp_path / "node2").read_text() == "52:54:00:00:00:02,set:node,10.1.0.2\n"
    assert (tmp_path / "node3").read_text() == "52:54:00:00:00:03,set:node,set:etherboot,10.1.0.3\n"
    assert dhcp.write_dhcp_hosts(tmp_path, nodes) == []
    assert dhcp.write_dhcp_hosts(tmp_path, nodes[:1]) == ["node3"]
    assert [path.name for path in tmp_path.iterdir()] == ["node2"]


def test_a_node_with_two_cards_has_one_address_on_both_and_neither_waits(tmp_path: Path) -> None:
    node = Node(2, "10.1.0.2", "52:54:00:00:00:02,52:54:00:00:00:12")
    assert dhcp.dhcp_host_line(node) == "52:54:00:00:00:02,52:54:00:00:00:12,set:node,10.1.0.2\n"
    (tmp_path / dhcp.LEASES).parent.mkdir(parents=True)
    (tmp_path / dhcp.LEASES).write_text("1700000000 52:54:00:00:00:12 10.1.0.2 node2 *\n")
    assert dhcp.find_waiting_machines(tmp_path, [node]) == []


def test_machines_that_wait_are_those_with_a_lease_and_no_entry(tmp_path: Path) -> None:
    path = tmp_path / dhcp.LEASES
    assert dhcp.find_waiting_machines(tmp_path, []) == []
    path.parent.mkdir(parents=True)
    path.write_text(
        "1700000000 52:54:00:00:00:02 10.1.0.2 node2 01:52:54:00:00:00:02\n"
        "1700000060 52:54:00:00:00:77 10.1.0.200 code-7f3a *\n"
        "duid 00:01:00:01\n"
    )
    machines = dhcp.find_waiting_machines(tmp_path, [Node(2, "10.1.0.2", "52:54:00:00:00:02")])
    assert [(lease.mac, lease.ip, lease.code) for lease in machines] == [("52:54:00:00:00:77", "10.1.0.200", "7f3a")]
