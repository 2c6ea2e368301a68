import csv
import io
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import spellings

from openssi.cluster.config import clustertab, machine_tables
from openssi.cluster.config.clustertab import Node
from openssi.core.errors import Error
from openssi.core.text import edited_files

A, B = "52:54:00:1c:2d:07", "52:54:00:1c:2d:08"
TITLES = {
    "number": ["Number", "No.", "#", "Node", "node_id"],
    "mac": ["MAC", "MAC Address", "Hardware address", "mac-address"],
    "ip": ["IP", "Address", "IPv4 address"],
    "nodename": ["Name", "Hostname", "Host name"],
}


def read(text: str, notes: list[str] | None = None) -> list[tuple[str, ...]]:
    rows = machine_tables.parse_machine_table(text, "rack", ([] if notes is None else notes).append)
    return [(row.number, row.mac, row.ip, row.nodename) for row in rows]


@given(st.data())
def test_every_form_of_a_table_has_the_same_machines(data: st.DataObject) -> None:
    draw = data.draw
    separator, order = draw(st.sampled_from(",;\t| ")), draw(st.permutations(list(TITLES)))
    machines = [
        {"number": draw(st.sampled_from(["", str(at)])), "mac": mac, "ip": draw(st.sampled_from(["", f"10.0.0.{at}"])),
         "nodename": draw(st.sampled_from(["", f"r1-n{at}"]))}
        for at, mac in enumerate(draw(st.lists(spellings.MACS, min_size=1, max_size=3)), 7)
    ]  # fmt: skip
    stream = io.StringIO()
    quoting = draw(st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]))
    writer = csv.writer(stream, delimiter=separator, quoting=quoting, lineterminator="\n")
    empty = "-" if separator == " " else draw(st.sampled_from(["", "-"]))
    writer.writerows(draw(st.sampled_from([[], [["Schrank Süd, 2027-01-04", "", ""], []]])))
    if draw(st.booleans()):
        writer.writerow(draw(st.sampled_from(TITLES[kind])) for kind in order)
    for machine in machines:
        cells = machine | {"mac": draw(spellings.spell_mac(machine["mac"], blanks=separator != " "))}
        writer.writerows([[cells[kind] or empty for kind in order], *draw(st.sampled_from([[], [[""] * 4]]))])
    text = edited_files.decode_text(draw(spellings.save(stream.getvalue())), "rack", edited_files.ANYWHERE)
    assert read(text) == [tuple(machine.values()) for machine in machines]


@given(st.lists(st.sampled_from([A, "MAC", "IP", "7", "10.0.0.7", "x", *',;\t\n "#-|\0'])).map("".join))
def test_any_text_is_a_table_or_an_error(text: str) -> None:
    try:
        assert all(mac for _, mac, *_ in read(text))
    except Error as problem:
        assert str(problem).startswith("rack: ")


@pytest.mark.parametrize(
    "text",
    [
        f"7 {A},{B} 10.0.0.7 vega  # two NICs, 10.0.0.9\n# 8 {B}\n",
        f'sep=,\n7,"{A},{B}",10.0.0.7,vega\n#8,{B},,\n',
        f"Node;MAC 1;MAC 2;IP;Name\n007;{A};{B};10.0.0.7/24;vega\n",
        f"| Name | No. | MAC | IP |\n|---|---|---|---|\n| vega | 7.0 | {A}, {B} | 10.0.0.7 |\n",
        f"Node number  MAC address  IP address  Name\n7\t{A},{B}  10.0.0.7 vega\n",
        f"#\tnumber\tMAC\taddress\tname\n7\t{A},{B}\t10.0.0.7\tvega\t# new\n",
        f'Number,MAC,IP,Name,Note\n7,"{A}\n{B}",10.0.0.7,vega,"shelf #2,\nleft"\n',
    ],
)
def test_a_machine_with_two_cards_in_the_ways_that_people_write_it(text: str) -> None:
    assert read(text) == [("7", f"{A},{B}", "10.0.0.7", "vega")]


def test_the_columns_of_the_bmc_and_other_columns_are_left_out_and_named() -> None:
    notes: list[str] = []
    assert read(f"Unit,BMC MAC,MAC,IP (iLO),Name\n12,{B},{A},10.9.0.7,vega\n", notes) == [("", A, "", "vega")]
    assert "not read: 'Unit', 'BMC MAC', 'IP (iLO)'" in notes[0]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (f"7,52540O1c2d07\n8,{B}\n", "line 1: no MAC"),
        (f"7,vega\n8,{B}\n", "line 1: no MAC"),
        (f"Name,MAC\nvega,\nrigel,{B}\n", "line 2: no MAC"),
        (f"5.254E+11;vega\n{B};rigel\n", "line 1: .*format that column as text"),
        (f"{A} 10.0.0.7 10.9.0.7\n", "line 1: .*expected one address"),
        (f"MAC,Name\n{A},vega,10.0.0.7\n", "line 2: '10.0.0.7': more cells"),
        (f'MAC,Note\n{A},"19 inch\n{B},\n', "line 2: a quote is not closed"),
        (f"Onboard MAC,BMC MAC\n{A},{B}\n", "line 1: the columns of the BMC"),
        (f"MAC,BMC MAC\n,{B}\n", "line 1: the columns of the BMC"),
        (f"Number,MAC\n#N/A,{A}\n8,{B}\n", "line 2: '#N/A': a formula"),
        (f"8;{B};#REF!\n", "line 1: '#REF!': a formula"),
        (f"8 {B} #NAME? # new\n", "line 1: '#NAME.': a formula"),
        ("Rack 1\n", "rack: no node"),
    ],
)
def test_a_line_that_is_not_clear_is_named_and_never_skipped(text: str, complaint: str) -> None:
    with pytest.raises(Error, match=complaint):
        read(text)


def test_a_clustertab_of_any_release_and_a_sheet_are_the_same_nodes(tmp_path: Path) -> None:
    nodes = [Node(7, "10.0.0.7", A, "P", True), Node(8, "10.0.0.8", B, "E", False, "LABEL=boot")]
    for text in (
        clustertab.HEADER + "".join(node.line for node in nodes),
        f"7\t10.0.0.7\t{A.upper()}\tP\t1\t\n8 10.0.0.8 {B} E 0 LABEL=boot\n",
        f"Init;MAC;Node;IP;Boot;Device\n1;{A};7;10.0.0.7;;\n;{B};8;10.0.0.8;E;LABEL=boot\n",
    ):
        (tmp_path / "table").write_text(text)
        assert machine_tables.read_table_nodes(tmp_path / "table") == nodes
    (tmp_path / "table").write_text(f"7 {A}\n")
    with pytest.raises(Error, match="line 1: no address"):
        machine_tables.read_table_nodes(tmp_path / "table")


@pytest.mark.parametrize(
    "text",
    [
        "Vlan  Mac Address  Type  Ports\n----  -----------  ----  -----\n   7  5254.001c.2d07  DYNAMIC  Gi1/0/1\n",
        "VLAN  MAC Address  Port\n7  5254.001c.2d07  Et1\n",
        "MAC Address  Port\n525400-1c2d07  7\n",
    ],
)
def test_vlan_and_port_of_a_switch_are_not_number_and_name(text: str) -> None:
    notes: list[str] = []
    (machine,) = machine_tables.parse_machine_table(text, "switch", notes.append)
    assert (machine.mac, machine.number, machine.nodename) == (A, "", "")
    assert "not read" in notes[0] and "Port" in notes[0]


def test_mac_and_address_may_be_two_titles() -> None:
    (machine,) = machine_tables.parse_machine_table(f"number mac address name\n5 {A} 10.0.0.5\n", "list")
    assert (machine.number, machine.ip, machine.nodename) == ("5", "10.0.0.5", "")
