"""Boot media: who a machine is, and what the scripts on the medium say."""

import re
from pathlib import Path

import pytest

from openssi.core.errors import Error
from openssi.netboot import media
from openssi.netboot.media import MediumIdentity
from openssi_build.boot.boot_medium import MediumRequest

NODE = MediumIdentity("52:54:00:00:00:02", "10.1.0.2/24", "10.1.0.1", number=2)


def test_a_medium_with_an_identity_asks_no_dhcp() -> None:
    script = media._scripts(NODE)["boot.ipx"]
    assert "ifconf" not in script
    assert "set net${card}/ip 10.1.0.2\nset net${card}/netmask 255.255.255.0\n" in script
    assert "tftp://10.1.0.1/ipxe/01-52-54-00-00-00-02.ipxe" in script
    assert "ssi.node=2 ssi.ip=10.1.0.2/24 ssi.server=10.1.0.1 BOOTIF=01-52-54-00-00-00-02" in script


def test_a_machine_that_is_no_node_yet_gets_an_address_and_no_number() -> None:
    script = media._scripts(MediumIdentity("52:54:00:00:00:07", "10.1.0.7/24", "10.1.0.1"))["boot.ipx"]
    assert "\nset arguments ssi.ip=10.1.0.7/24 ssi.server=10.1.0.1 BOOTIF=01-52-54-00-00-00-07\n" in script


def test_the_root_may_be_served_from_another_address_than_the_boot_files() -> None:
    assert (
        "ssi.server=10.1.0.254"
        in MediumIdentity("52:54:00:00:00:02", "10.1.0.2/24", "10.1.0.1", "10.1.0.254").arguments
    )


@pytest.mark.parametrize(
    ("console", "port", "speed"), [("", 0, 115200), ("ttyS1,57600n8", 1, 57600), ("ttyS2", 2, 9600)]
)
def test_the_loaders_of_a_medium_use_the_serial_line_of_the_machine(console: str, port: int, speed: int) -> None:
    request = MediumRequest(mac="52:54:00:00:00:02", ip="10.1.0.2/24", server="10.1.0.1", console=console)
    scripts = media._scripts(request.identity())
    assert scripts["syslinux.cfg"].startswith(f"SERIAL {port} {speed}\n")
    assert f"\nserial --unit={port} --speed={speed}\n" in scripts["grub.cfg"]


@pytest.mark.parametrize(
    ("ip", "server"),
    [("10.1.0.2/24", "10.2.0.1"), ("10.1.0.2/24", "10.1.0.2"), ("x", "10.1.0.1")],
)
def test_an_address_that_does_not_reach_the_server_is_refused(ip: str, server: str) -> None:
    with pytest.raises(Error, match="boot medium"):
        MediumIdentity("52:54:00:00:00:02", ip, server)


@pytest.mark.parametrize("ip", ["10.1.0.2", "10.1.0.0/24", "10.1.0.255/24"])
def test_an_address_without_prefix_or_of_no_machine_is_refused(ip: str) -> None:
    with pytest.raises(Error, match="expected a machine's address with its prefix"):
        MediumIdentity("52:54:00:00:00:02", ip, "10.1.0.1")


@pytest.mark.parametrize(
    "description",
    [
        MediumRequest(),
        MediumRequest(node=2, mac="52:54:00:00:00:02"),
        MediumRequest(mac="52:54:00:00:00:02", server="10.1.0.1"),
        MediumRequest(mac="52:54:00:00:00:02", ip="10.1.0.2/24"),
    ],
)
def test_half_a_description_of_the_machine_is_refused(description: MediumRequest) -> None:
    with pytest.raises(Error, match="expected either --node and --table, or --mac, --ip and --server"):
        description.identity()


def test_a_node_is_what_its_table_says_and_no_other_address(tmp_path: Path) -> None:
    table = tmp_path / "clustertab"
    table.write_text("1 10.1.0.1 52:54:00:00:00:01 P 1 -\n2 10.1.0.2 52:54:00:00:00:02 E 0 -\n")
    assert MediumRequest(node=2, table=table).identity() == NODE
    assert MediumRequest(node=2, table=table, ip="10.1.0.2/16").identity().ip == "10.1.0.2/16"
    with pytest.raises(Error, match=r"--ip 10\.1\.0\.9/24: node 2 has 10\.1\.0\.2"):
        MediumRequest(node=2, table=table, ip="10.1.0.9/24").identity()


@pytest.mark.parametrize("address", ["10.1.3.2", "10.1.0.255"])
def test_a_node_of_a_wide_network_gets_the_cluster_s_prefix_or_the_flag_is_named(tmp_path: Path, address: str) -> None:
    table = tmp_path / "etc/clustertab"
    table.parent.mkdir()
    table.write_text(f"1 10.1.0.1 52:54:00:00:00:01 P 1 -\n2 {address} 52:54:00:00:00:02 E 0 -\n")
    with pytest.raises(Error, match=f"--ip {address}/PREFIX"):
        MediumRequest(node=2, table=table).identity()
    (tmp_path / "cluster/etc").mkdir(parents=True)
    (tmp_path / "cluster/etc/cluster.toml").write_text(
        'interconnect = "10.1.0.0/16"\nservice-address = "10.1.255.254"\n'
    )
    assert MediumRequest(node=2, table=table).identity().ip == f"{address}/16"


def test_the_medium_of_a_node_with_two_cards_tries_one_after_the_other(tmp_path: Path) -> None:
    table = tmp_path / "clustertab"
    table.write_text("1 10.1.0.1 52:54:00:00:00:01 P 1 -\n2 10.1.0.2 52:54:00:00:00:02,52:54:00:00:00:03 E 0 -\n")
    script = media._scripts(MediumRequest(node=2, table=table).identity())["boot.ipx"]
    first, _, second = script.partition("\nifclose\n:next1\n")  # the second card gets the same address
    for lines, last, without_card in ((first, "02", "next1"), (second, "03", "again")):
        assert f"/mac}} 52:54:00:00:00:{last} && goto found" in lines
        assert f"is made for\ngoto {without_card}\n" in lines
        assert f"/ipxe/01-52-54-00-00-00-{last}.ipxe" in lines
        assert f" BOOTIF=01-52-54-00-00-00-{last}\n" in lines
    assert sorted(re.findall(r"^:(\w+)$", script, re.MULTILINE)) == sorted(set(re.findall(r"goto (\w+)", script)))


def test_every_medium_tries_again_by_itself() -> None:
    for identity in (None, NODE):
        script = media._scripts(identity)["boot.ipx"]
        assert script.startswith("#!ipxe\n")
        assert script.endswith("sleep 3\ngoto retry\n")


def test_grub_hands_the_script_over_as_one_word() -> None:
    for identity in (None, NODE):
        scripts = media._scripts(identity)
        assert f"chainloader /ipxe.efi ipxe '{scripts['boot.ipx']}'; then" in scripts["grub.cfg"]
        assert "'" not in scripts["boot.ipx"]
