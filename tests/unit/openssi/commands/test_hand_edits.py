"""Files as people type and save them, read by the commands and by the shell scripts of a node."""

import io
import json
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support import spellings
from support.cluster.clusters import MARS
from support.cluster.commands import invoke
from support.cluster.node_scripts import NODE, add_plain_table, as_node, script

from openssi.cluster.checks import health
from openssi.cluster.config import configuration, fstab, plain_tables, services
from openssi.cluster.ha import bmc
from openssi.cluster.loadlevel import placement, program_table
from openssi.cluster.membership import node_sets
from openssi.cluster.provision import nodes
from openssi.cluster.remote import remote_commands
from openssi.commands import refresh, ssi_addnode, ssi_chnode, ssi_ksync, ssi_swap
from openssi.core import run

EXPORTS = "etc/exports.d/openssi.exports"
SAME_TREE = settings(max_examples=15, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])


@pytest.fixture
def tree(cluster_tree: Path) -> Path:
    """The cluster of sun, earth and mars."""
    nodes.add_node(cluster_tree, MARS)
    (cluster_tree / "usr/lib/openssi").mkdir(parents=True, exist_ok=True)
    add_plain_table(cluster_tree)
    return cluster_tree


def problems(root: Path) -> str:
    return "\n".join(map(str, health.edit_problems(configuration.load_cluster(root))))


def mounting_nodes(root: Path) -> list[int]:
    numbers = []
    for number in (1, 2, 3):
        as_node(root, number, "init" if number == 1 else "node")
        lines = script(NODE / "usr/lib/openssi/lines-here", root, "fstab").splitlines()
        assert "tmpfs /all tmpfs defaults 0 0" in lines
        numbers += [number for line in lines if " /data " in line]
    return numbers


def write_fstab(root: Path, line: str) -> None:
    (root / "etc/fstab").write_text(f"\ufefftmpfs /all tmpfs x-ssi.node=*\r\n{line}\r\n")


def boot_rules(root: Path) -> str:
    line = f"root=$1; . {NODE}/usr/lib/openssi/service-rules; service_rules"
    return script(Path("/bin/sh"), root, "-euc", line, "sh", root)


@pytest.mark.parametrize("text", ["2:3", "2-3", "node[2-3]", "Earth:mars", "@all!sun", "1-3!@init", "earth:node3"])
def test_a_set_means_in_fstab_and_in_a_rule_what_it_means_to_onall(tree: Path, text: str) -> None:
    assert node_sets.find_nodes(configuration.load_cluster(tree), text) == [2, 3]
    write_fstab(tree, f"beegfs_nodev /data beegfs _netdev,x-ssi.node={text}")
    (tree / services.OWN).write_text(f"redis {text}  # the cache\n")
    assert mounting_nodes(tree) == [2, 3]
    assert fstab.parse_fstab(plain_tables.read_plain_table(tree))[1].nodes == "2:3"
    assert "redis.service 2:3\n" in boot_rules(tree)
    assert services.load_services(tree)["redis.service"].scope == "2:3"
    assert problems(tree) == ""
    nodes.remove_node(tree, 2)
    assert fstab.parse_fstab((tree / "etc/fstab").read_text())[1].nodes == "3"
    assert (tree / services.OWN).read_text() == "redis 3  # the cache\n"


@pytest.mark.parametrize(
    ("line", "reached", "complaint"),
    [
        ("nas:/ /data nfs x-ssi.node=2,3", [], "no node uses this line: '2,3': a comma ends the option"),
        ("nas:/ /data nfs x-ssi.node=node[2,3],ro", [], "a comma ends the option"),
        ("nas:/ /data nfs x-ssi.node=earth,mars", [2], "'mars' is taken for a mount option"),
        ("nas:/ /data nfs x-ssi.node=2,x-ssi.node=3", [3], "only the last"),
        ("nas:/ /data nfs x-ssi.node=pluto", [], "node pluto: not in this cluster"),
        ("nas:/ /data nfs x-ssi.node=@up", [], "no group @up"),
        ("nas:/ /data nfs x-ssi.node=3-4", [3], "node 4: not in /etc/clustertab"),
        ("LABEL=san /data xfs _netdev,x-ssi.node=2-3", [2], "node 2 alone uses it"),
        ("/dev/sdb /data ext4 x-ssi.node=mars:earth", [3], "node 3 alone uses it"),
    ],
)
def test_a_line_that_reaches_fewer_nodes_than_it_names_is_reported(
    tree: Path, line: str, reached: list[int], complaint: str
) -> None:
    write_fstab(tree, line)
    assert mounting_nodes(tree) == reached
    assert problems(tree).startswith("warning: edits: /etc/fstab: line 2: ") and complaint in problems(tree)


def test_any_filesystem_of_a_server_is_for_all_nodes_of_its_list(tree: Path) -> None:
    write_fstab(tree, "volume /data fuse.juicefs _netdev,x-ssi.node=2:3")
    assert (mounting_nodes(tree), problems(tree)) == ([2, 3], "")


def test_plain_files_need_no_python_and_plain_lines_survive_without_it(tree: Path) -> None:
    (tree / "usr/lib/openssi/plain-table").write_text(f"#!/bin/sh\ntouch {tree}/called\nexit 1\n")
    write_fstab(tree, "nas:/ /data nfs x-ssi.node=2:3")
    (tree / services.SHIPPED).write_text((NODE / services.SHIPPED).read_text())
    (tree / services.OWN).write_text("# für alle\nredis 2:3 # the cache\n")  # codespell:ignore
    assert mounting_nodes(tree) == [2, 3] and "redis.service 2:3\n" in boot_rules(tree)
    assert not (tree / "called").exists()
    write_fstab(tree, "nas:/ /data nfs x-ssi.node=2-3")
    (tree / services.OWN).write_text("cron 2-3\nredis every\n")
    assert mounting_nodes(tree) == [] and "redis.service every\n" in boot_rules(tree)


def test_a_faulty_rule_is_reported_and_costs_a_booting_node_no_other(tree: Path) -> None:
    (tree / services.SHIPPED).write_text("ssh every\n")
    (tree / services.OWN).write_text("ssh evry\nredis pluto\ncron 2\n")  # codespell:ignore
    assert boot_rules(tree) == "ssh.service every\nredis.service none\ncron.service 2\n"
    assert "/etc/openssi/services: line 1: scope 'evry'" in problems(tree)


@SAME_TREE
@given(content=spellings.edit("redis every\nbackup.timer 2:3\n"))
def test_a_booting_node_reads_the_rules_however_they_were_saved(tree: Path, content: bytes) -> None:
    (tree / services.SHIPPED).write_text("ssh every\n")
    (tree / services.OWN).write_bytes(content)
    assert boot_rules(tree) == "ssh.service every\nredis.service every\nbackup.timer 2:3\n"
    assert [rule.scope for rule in services.load_services(tree).values()] == ["every", "every", "2:3"]


@SAME_TREE
@given(data=st.data())
def test_the_files_of_a_cluster_mean_the_same_however_they_were_saved(tree: Path, data: st.DataObject) -> None:
    before = configuration.load_cluster(tree)
    directories = configuration.list_node_directories(tree)
    texts = {
        configuration.TABLE: "".join(
            node.line.replace(node.mac, data.draw(spellings.spell_mac(node.mac, blanks=False))) for node in before.nodes
        ),
        configuration.SETTINGS: before.settings.text,
        configuration.NAME: "galaxy\n",
        configuration.PERNODE: "".join(f"/{path}\n" for path in directories),
        "cluster/node2/etc/nodename": "earth\n",
        str(placement.LIST): "make\nninja\n",
        str(placement.STAY): "",
        str(bmc.BOARDS): "2 ipmi 10.9.0.2 admin #secret\n",
    }
    for name, text in texts.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_bytes(data.draw(spellings.edit(text)) if text else b"")
    (tree / bmc.BOARDS).chmod(0o600)
    after = configuration.load_cluster(tree)
    assert (after, after.names) == (before, {1: "sun", 2: "earth", 3: "mars"})
    assert configuration.list_node_directories(tree) == directories
    assert program_table.plan_program_table(tree, placement.LoadlevelSettings(), 1)[:2] == ["+make", "+ninja"]
    assert bmc.read_boards(tree) == [bmc.Board(2, "ipmi", ("10.9.0.2", "admin", "#secret"))]
    assert refresh.main([]) == 0
    # As onnode and the initrd read them.
    columns = 'while read -r n ip mac _ || [ "$n" ]; do case $n in [0-9/e]*) echo $n ${ip%%#*} $mac ;; esac; done <"$1"'
    read = [run.output(["sh", "-c", columns, "sh", tree / name]).decode().splitlines() for name in texts]
    assert read[0] == [f"{node.number} {node.ip} {node.mac}" for node in before.nodes]
    assert [line.split()[0] for line in read[3]] == [f"/{path}" for path in directories]
    assert read[4] == ["earth"]


@pytest.mark.parametrize(
    ("address", "complaint"),
    [("10.0.0.254", "belongs to the cluster"), ("10.9.0.3", "not in the interconnect"), ("10.0.0.255", "broadcast")],
)
def test_an_address_that_ssi_addnode_refuses_reaches_no_derived_file(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], address: str, complaint: str
) -> None:
    table, entry = tree / configuration.TABLE, tree / "tftpboot/ssi/01-52-54-00-00-00-03"
    table.write_text(edited := table.read_text().replace("10.0.0.3\t", f"{address}\t"))
    derived = (tree / EXPORTS).read_text(), entry.read_text()
    for command, *words in ((refresh,), (ssi_ksync,), (ssi_addnode, "--mac", "52:54:00:00:00:04", "--yes")):
        assert invoke(monkeypatch, command, *words) == 1
        error = capsys.readouterr().err
        assert "/etc/clustertab: line 4: " in error and complaint in error
    assert ((tree / EXPORTS).read_text(), entry.read_text(), table.read_text()) == (*derived, edited)
    assert problems(tree).startswith("critical: edits: /etc/clustertab: line 4: ")
    assert invoke(monkeypatch, ssi_chnode, "3", "--ip", "10.0.0.33") == 0
    assert " 10.0.0.33(" in (tree / EXPORTS).read_text()


@pytest.mark.parametrize(
    ("name", "line", "complaint"),
    [
        (
            configuration.TABLE,
            "9 10.0.0.9 52:54:00:00:00:09 P 0 -",
            "line 5: node 9 cannot boot without /cluster/node9",
        ),
        (configuration.TABLE, "9 10.0.0.9 52:54:00:00:00:09 P 1 -", "line 5: node 9 has the init flag"),
        (configuration.PERNODE, "var/lib/redis", "'var/lib/redis': expected one absolute path"),
        (configuration.SETTINGS, 'kernel-arguments = "ssi.node=2"', "each node has its own"),
        ("etc/fstab", "a /a nfs\rb /b nfs\r#", "save it as UTF-8 with Unix line ends"),
    ],
)
def test_other_edits_that_a_command_would_not_make_are_reported(
    tree: Path, name: str, line: str, complaint: str
) -> None:
    with (tree / name).open("a") as stream:
        stream.write(f"{line}\n")
    assert complaint in problems(tree)


def test_a_sheet_on_standard_input_gives_each_machine_its_own_values_before_any_default(
    cluster_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sheet = (
        "Rack 4\t\t\t\r\nName\tMAC address\tIP\tNode\r\n"
        "vega\t5254.001c.2d07\t\t\r\nrigel\t52-54-00-1C-2D-08\t10.0.0.3\t\r\nnode4\t5254001C2D09\t\t\r\n\t\t\t\r\n"
    )
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(sheet.encode("utf-16"))))
    assert invoke(monkeypatch, ssi_addnode, "--from", "-", "--yes") == 0
    cluster = configuration.load_cluster(cluster_tree)
    assert [(cluster.name_of(node.number), node.number, node.ip, node.mac) for node in cluster.nodes[2:]] == [
        ("vega", 3, "10.0.0.2", "52:54:00:1c:2d:07"),
        ("node4", 4, "10.0.0.4", "52:54:00:1c:2d:09"),
        ("rigel", 5, "10.0.0.3", "52:54:00:1c:2d:08"),
    ]


@pytest.mark.parametrize("typed", ["5254.000a.1b02", "52:54:00:0A:1B:02", "52-54-00-0A-1B-02"])
def test_a_node_gets_a_new_mac_in_any_spelling(tree: Path, monkeypatch: pytest.MonkeyPatch, typed: str) -> None:
    assert invoke(monkeypatch, ssi_chnode, "2", "--mac", f"52:54:00:00:00:02,{typed}") == 0
    assert configuration.load_cluster(tree).node(2).mac == "52:54:00:00:00:02,52:54:00:0a:1b:02"


@pytest.mark.parametrize(
    ("flags", "typed", "left"),
    [
        (["--off"], "earth", []),
        (["--off"], "node[2-3]", ["3"]),
        (["--off"], "2:3", ["3"]),
        (["--off"], "mars", ["mars"]),
        (["--yes"], "earth", ["earth"]),
    ],
)
def test_ssi_swap_knows_its_line_by_any_set(
    tree: Path, monkeypatch: pytest.MonkeyPatch, flags: list[str], typed: str, left: list[str]
) -> None:
    def play_node(number: int, argv: list[str], **_: object) -> remote_commands.NodeResult:
        partition = {"path": "/dev/sdb1", "type": "part", "fstype": "swap", "uuid": "1-2"}
        output = json.dumps({"blockdevices": [partition]}) if "lsblk" in argv[-1] else "TYPE=swap\nUUID=1-2\n"
        return remote_commands.NodeResult(number, 0, output.encode())

    monkeypatch.setattr(remote_commands, "run_on_node", play_node)
    other = "/dev/sdc1 /data ext4 x-ssi.node=earth 0 0\n"
    (tree / "etc/fstab").write_text(f"{other}UUID=1-2 none swap sw,x-ssi.node={typed} 0 0\n")
    assert invoke(monkeypatch, ssi_swap, *flags, "2", "/dev/sdb1") == 0
    text = (tree / "etc/fstab").read_text()
    assert text.startswith(other) and [entry.nodes for entry in fstab.parse_fstab(text)[1:]] == left
