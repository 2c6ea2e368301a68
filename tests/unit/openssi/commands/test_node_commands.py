"""ssi-addnode and ssi-rmnode as an administrator meets them."""

from __future__ import annotations

import contextlib
import json
import os
import threading
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Interface
from pathlib import Path
from unittest.mock import Mock

import pytest
from support.cluster import machine_tree
from support.cluster.clusters import EARTH, create_cluster
from support.cluster.commands import invoke
from support.waiting import PATIENCE_S

from openssi.cluster.boot import boot_services
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.loadlevel import placement
from openssi.cluster.loadlevel.placement import LoadlevelSettings
from openssi.cluster.membership import ending_nodes, load_figures, serf
from openssi.cluster.membership.serf import COMINGUP, DOWN, GOINGDOWN, NEVERUP, SHUTDOWN, UCLEANUP, UP
from openssi.cluster.nfsroot import service_address
from openssi.cluster.provision import nodes
from openssi.commands import exchange_loads, follow_links, refresh, ssi_addnode, ssi_chnode, ssi_rmnode
from openssi.core import files, prompt
from openssi.core.errors import Error
from openssi.cvip import port_weights
from openssi.cvip.port_weights import CvipSettings, PortWeight
from openssi.netboot import dhcp


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("OPENSSI_ROOT", str(tmp_path))
    monkeypatch.setattr(ending_nodes, "is_answering", lambda _: False)
    nodes.add_node(create_cluster(machine_tree.bootable(machine_tree.make(tmp_path))), EARTH)
    return tmp_path


def numbers(root: Path) -> list[int]:
    return [node.number for node in configuration.load_cluster(root).nodes]


def seen(root: Path, status: str, announced: str) -> None:
    members = [{"status": status, "tags": {"node": "2", "state": announced}}]
    path = root / serf.MEMBERS
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps({"members": members}))


@pytest.mark.parametrize(
    ("status", "announced", "recorded", "shown"),
    [
        ("alive", UP, UP, UP),
        ("alive", COMINGUP, UP, COMINGUP),
        ("alive", SHUTDOWN, UP, SHUTDOWN),
        ("alive", GOINGDOWN, UP, GOINGDOWN),
        ("leaving", UP, UP, GOINGDOWN),
        ("failed", UP, UCLEANUP, UCLEANUP),
    ],
)
def test_a_node_that_is_not_down_stays_unless_forced(
    tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    status: str,
    announced: str,
    recorded: str,
    shown: str,
) -> None:
    monkeypatch.setattr(ending_nodes, "_PATIENCE_S", 0.0)
    seen(tree, status, announced)
    serf.History(tree).append(2, NEVERUP, recorded, "test")
    assert invoke(monkeypatch, ssi_rmnode, "2", "--yes") == 1
    assert f"node 2 (earth) is {shown} (ssi-shutdown -h -n 2 first, or --force)" in capsys.readouterr().err
    assert numbers(tree) == [1, 2]
    assert invoke(monkeypatch, ssi_rmnode, "2", "--yes", "--force") == 0
    assert numbers(tree) == [1]


def test_a_node_that_is_going_is_waited_for(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    seen(tree, "leaving", UP)
    monkeypatch.setattr("time.sleep", lambda _: seen(tree, "left", UP))
    assert invoke(monkeypatch, ssi_rmnode, "2", "--yes") == 0
    assert "node 2 (earth) is GOINGDOWN: waiting for it to be DOWN" in capsys.readouterr().out
    assert numbers(tree) == [1]


@pytest.mark.parametrize("status", ["failed", "left"])
def test_a_node_that_is_down_goes(tree: Path, monkeypatch: pytest.MonkeyPatch, status: str) -> None:
    seen(tree, status, UP)
    serf.History(tree).append(2, UP, DOWN, "test")
    assert invoke(monkeypatch, ssi_rmnode, "2", "--yes") == 0
    assert numbers(tree) == [1]


@pytest.mark.parametrize(("patience", "status", "remaining"), [(3600, 0, [1]), (0, 1, [1, 2])])
def test_a_node_that_has_left_keeps_its_files_while_it_runs(
    patience: int,
    status: int,
    remaining: list[int],
    tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    seen(tree, "left", UP)
    monkeypatch.setattr(ending_nodes, "_PATIENCE_S", patience)
    monkeypatch.setattr(ending_nodes, "is_answering", Mock(side_effect=[True, False]))
    assert invoke(monkeypatch, ssi_rmnode, "2", "--yes") == status
    assert "node 2 (earth) is still running" in capsys.readouterr()[status]
    assert numbers(tree) == remaining


def test_without_membership_the_state_is_unknown_and_the_node_stays(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, ssi_rmnode, "earth", "--yes") == 1
    assert "its state is unknown: /run/ssi/members.json: no such file" in capsys.readouterr().err
    assert numbers(tree) == [1, 2]


def test_number_zero_is_refused_and_no_other_taken(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    mac = "52:54:00:00:00:03"
    assert invoke(monkeypatch, ssi_addnode, "--node-number", "0", "--mac", mac, "--yes") == 1
    assert "expected 1 to 125" in capsys.readouterr().err
    assert numbers(tree) == [1, 2]


def mac(number: int) -> str:
    return f"52:54:00:00:01:{number:02x}"


def test_a_rack_is_added_from_a_list_or_not_at_all(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    rack = tree / "rack"
    rack.write_text(f"# a comment\n- {mac(3)}\n3 {mac(9)} 10.0.0.33 mars # the third\n- {mac(5)} - Mars\n")
    assert invoke(monkeypatch, ssi_addnode, "--from", str(rack), "--yes") == 1
    assert "rack: line 4: nodename Mars: node 3 has it" in capsys.readouterr().err
    assert numbers(tree) == [1, 2]
    rack.write_text(rack.read_text().replace("Mars", "venus"))
    before = machine_tree.picture(tree)
    assert invoke(monkeypatch, ssi_addnode, "--from", str(rack), "--dry-run") == 0
    assert f"+3\t10.0.0.33\t{mac(9)}\tP\t0\t-" in capsys.readouterr().out.splitlines()
    assert machine_tree.picture(tree) == before
    assert invoke(monkeypatch, ssi_addnode, "--from", str(rack), "--yes") == 0
    cluster = configuration.load_cluster(tree)
    assert cluster.names == {1: "sun", 2: "earth", 3: "mars", 4: "node4", 5: "venus"}
    assert [cluster.node(number).mac for number in (3, 4, 5)] == [mac(9), mac(3), mac(5)]


def test_all_that_wait_are_added_in_the_order_of_their_cards(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert invoke(monkeypatch, ssi_addnode, "--all-waiting") == 1
    assert "no machine is waiting to be added" in capsys.readouterr().err
    leases = "".join(f"4000000000 {mac(number)} 10.0.0.{200 + number} code-000{number} *\n" for number in (8, 7))
    (tree / dhcp.LEASES).write_text(leases)
    assert invoke(monkeypatch, ssi_addnode, "--all-waiting") == 0
    assert [configuration.load_cluster(tree).node(number).mac for number in (3, 4)] == [mac(7), mac(8)]


@pytest.mark.parametrize("words", [["--dry-run"], []])
def test_all_that_wait_are_shown_with_the_codes_of_their_consoles(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: list[str]
) -> None:
    in_rom = f"4000000000 {mac(8)} 10.0.0.208 {mac(8).replace(':', '-')} *\n"
    (tree / dhcp.LEASES).write_text(f"4000000000 {mac(7)} 10.0.0.207 code-4711 *\n{in_rom}")
    assert invoke(monkeypatch, ssi_addnode, "--all-waiting", *words) == 0
    assert capsys.readouterr().out.splitlines()[:2] == [
        f"node3: {mac(7)} shows code 4711 on its console",
        f"node4: {mac(8)} shows no code yet on its console",
    ]


@pytest.mark.parametrize("words", [["--dry-run"], []])
def test_the_one_that_waits_is_shown_with_its_hardware_address_and_code(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: list[str]
) -> None:
    (tree / dhcp.LEASES).write_text(f"4000000000 {mac(7)} 10.0.0.207 code-4711 *\n")
    assert invoke(monkeypatch, ssi_addnode, "--mac", "waiting", *words) == 0
    assert capsys.readouterr().out.splitlines()[0] == f"node3: {mac(7)} shows code 4711 on its console"


@pytest.mark.parametrize("words", [["--all-waiting"], ["--mac", "waiting"]])
def test_a_bmc_and_a_switch_with_leases_are_skipped(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: list[str]
) -> None:
    names = {6: "*", 7: "code-4711", 8: "code-server"}
    (tree / dhcp.LEASES).write_text("".join(f"4000000000 {mac(n)} 10.0.0.20{n} {names[n]} *\n" for n in names))
    assert invoke(monkeypatch, ssi_addnode, "--waiting") == 0
    assert capsys.readouterr().out == f"{mac(7)}\t10.0.0.207\t4711\n"
    assert invoke(monkeypatch, ssi_addnode, *words, "--yes") == 0
    assert [node.mac for node in configuration.load_cluster(tree).nodes[2:]] == [mac(7)]
    assert [line.split()[1] for line in capsys.readouterr().err.splitlines() if "skipped" in line] == [mac(6), mac(8)]


def test_a_full_cluster_is_added_at_once(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rack = tree / "rack"
    rack.write_text("".join(f"{number} {mac(number)}\n" for number in range(3, 126)))
    assert invoke(monkeypatch, ssi_addnode, "--from", str(rack)) == 0
    assert numbers(tree) == list(range(1, 126))


def test_a_card_that_was_renamed_is_followed(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_address, "list_addresses", lambda _: [("enp3s0", IPv4Interface("10.0.0.1/24"))])
    refresh.follow_card(tree)
    with configuration.lock_cluster(tree):
        nodes.refresh_cluster(tree, lambda line: pytest.fail(line))
    assert "interface=enp3s0\n" in (tree / "cluster/etc/dnsmasq.conf").read_text()


@pytest.mark.parametrize(
    ("failing", "marks", "status"),
    [
        ("exportfs", [], 1),
        ("/lib/failover/export", ["failover", "root/served-here"], 1),
        ("/lib/failover/export", ["failover"], 0),  # the root has moved away
        ("systemctl", [], 0),  # that server's own unit fails
    ],
)
def test_the_update_fails_with_the_exports_and_reloads_the_other_servers_nevertheless(
    tree: Path, monkeypatch: pytest.MonkeyPatch, failing: str, marks: list[str], status: int
) -> None:
    calls = []

    def run(argv: list[str], **_: object) -> None:
        calls.append(argv[0])
        if failing in argv:
            raise Error("exit status 1")

    (tree / "run/ssi/root").mkdir(parents=True)
    for mark in marks:
        (tree / "run/ssi" / mark).touch()
    monkeypatch.setattr("openssi.core.run.run", run)
    monkeypatch.setattr(boot_services, "reload_boot_server", partial(boot_services.reload_servers, restart=False))
    assert invoke(monkeypatch, refresh) == status
    assert calls[-1] == "systemctl"


def test_the_servers_restart_for_settings_that_an_update_before_this_one_wrote(tree: Path) -> None:
    for path in (dhcp.CONFIGURATION, dhcp.ENVIRONMENT):
        os.utime(tree / path, (1000, 1000))
    assert not boot_services.has_newer_settings(tree, "@1001\n")
    assert boot_services.has_newer_settings(tree, f"@{2**40}\n")  # the clock was set back since
    os.utime(tree / dhcp.CONFIGURATION, (1002, 1002))
    assert boot_services.has_newer_settings(tree, "@1001\n")
    assert not boot_services.has_newer_settings(tree, "\n")  # it does not run


def test_a_removed_node_leaves_no_journal(tree: Path) -> None:
    journals = [
        tree / "var/log/journal" / (tree / f"cluster/node{n}/etc/machine-id").read_text().strip() for n in (1, 2)
    ]
    for journal in journals:
        journal.mkdir(parents=True)
    nodes.remove_node(tree, 2)
    assert [journal.exists() for journal in journals] == [True, False]


@pytest.mark.parametrize("status", [0, 1], ids=["finished", "failed after the table"])
def test_the_next_node_with_a_number_inherits_no_settings(
    status: int, tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rules = (PortWeight(80, 80), PortWeight(81, 81, nodes=(1, 2)), PortWeight(82, 82, nodes=(2,)))
    port_weights.write_cvip_settings(tree, CvipSettings((1, 2), rules))
    (tree / placement.SETTINGS).write_text(LoadlevelSettings(off=(2,), refuse=(1, 2)).text)
    if status:
        monkeypatch.setattr(nodes, "refresh_cluster", Mock(side_effect=Error("the disk is full")))
    assert invoke(monkeypatch, ssi_rmnode, "2", "--yes", "--force") == status and numbers(tree) == [1]
    kept = (PortWeight(80, 80), PortWeight(81, 81, nodes=(1,)))
    assert port_weights.read_cvip_settings(tree) == CvipSettings((1,), kept)
    assert placement.read_loadlevel_settings(tree) == LoadlevelSettings(refuse=(1,))


@pytest.mark.parametrize("says", ["node 2 (earth) is UP", "another command has changed it"])
def test_a_node_is_looked_at_again_after_the_question(
    says: str, tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def answer(*_: object, **__: object) -> bool:
        if "UP" in says:
            seen(tree, "alive", UP)
        else:
            nodes.remove_node(tree, 2)
            nodes.add_node(tree, replace(EARTH, mac="52:54:00:00:00:22"))
        return True

    seen(tree, "failed", UP)
    monkeypatch.setattr(prompt, "at_console", lambda: True)
    monkeypatch.setattr(ssi_rmnode, "Console", lambda: Mock(yes=answer))
    assert invoke(monkeypatch, ssi_rmnode, "2") == 1
    assert says in capsys.readouterr().err and numbers(tree) == [1, 2]


def test_a_change_that_has_failed_after_the_table_is_finished_when_it_is_repeated(
    tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    words = ("2", "--mac", "52:54:00:00:00:22")
    with monkeypatch.context() as patch:
        patch.setattr(nodes, "refresh_cluster", Mock(side_effect=Error("the disk is full")))
        assert invoke(monkeypatch, ssi_chnode, *words) == 1
    assert invoke(monkeypatch, ssi_chnode, *words) == 0
    assert (tree / dhcp.TREE / "pxelinux.cfg/01-52-54-00-00-00-22").exists()


def test_a_boot_device_with_the_old_address_is_named(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    node = configuration.load_cluster(tree).node(2)
    nodes.change_node(tree, node, replace(node, bootdev="UUID=2"))
    assert invoke(monkeypatch, ssi_chnode, "2", "--ip", "10.0.0.77", "--force") == 0
    assert f"UUID=2 still has the address {node.ip}:" in capsys.readouterr().err


def test_loads_are_exchanged_on_while_the_table_is_faulty(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tables = []

    class Datagrams(contextlib.nullcontext[None]):
        def __init__(self, table: Cluster, _: int) -> None:
            super().__init__()
            tables.append([node.number for node in table.nodes])

    def exchange(*_: object, **__: object) -> None:
        files.write_file(tree / configuration.TABLE, "126\tfaulty\n")
        if len(tables) == 3:  # the second reading has begun after the fault
            raise KeyboardInterrupt

    (tree / "run/ssi").mkdir(parents=True, exist_ok=True)
    (tree / "run/ssi/nodenum").write_text("1\n")
    monkeypatch.setattr(exchange_loads, "NodeDatagrams", Datagrams)
    monkeypatch.setattr(exchange_loads, "exchange_loads", exchange)
    monkeypatch.setattr(exchange_loads, "_RELOAD_S", 0)
    with pytest.raises(KeyboardInterrupt):
        exchange_loads.main([])
    assert tables == [[1, 2]] * 3


@pytest.mark.parametrize("root_moves", [False, True])
def test_with_root_failover_a_node_renews_its_lease(
    tree: Path, monkeypatch: pytest.MonkeyPatch, root_moves: bool
) -> None:
    calls: list[Path] = []
    cluster = configuration.load_cluster(tree)
    cluster = replace(cluster, nodes=(cluster.node(1), replace(cluster.node(2), initnode=root_moves)))
    monkeypatch.setattr(os, "statvfs", calls.append)
    exchange_loads.await_next_table(cluster, Mock(is_set=Mock(side_effect=[False, True])))
    assert calls == [tree] * root_moves


def test_a_node_sends_its_load_while_it_waits_for_the_root(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = threading.Semaphore(0)

    def wait_for_the_root(*_: object) -> None:
        assert all(sent.acquire(timeout=PATIENCE_S) for _ in range(3))
        raise KeyboardInterrupt

    (tree / "run/ssi").mkdir(parents=True, exist_ok=True)
    (tree / "run/ssi/nodenum").write_text("1\n")
    datagrams = Mock(send=lambda _: sent.release())
    load = load_figures.measure_load(Path("/"), 1)
    monkeypatch.setattr(load_figures, "measure_load", lambda *_: load)
    monkeypatch.setattr(load_figures, "PERIOD_S", 0)
    monkeypatch.setattr("select.select", lambda *_: ([], [], []))
    monkeypatch.setattr(exchange_loads, "NodeDatagrams", lambda *_: contextlib.nullcontext(datagrams))
    monkeypatch.setattr(exchange_loads, "await_next_table", wait_for_the_root)
    with pytest.raises(KeyboardInterrupt):
        exchange_loads.main([])


def test_a_node_without_time_to_spare_still_hears_all_others(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tree / "run/ssi").mkdir(parents=True, exist_ok=True)
    load = load_figures.measure_load(Path("/"), 1)
    waiting = [(number, load_figures.encode_load(replace(load, number=number))) for number in (1, 2, 3)]
    monkeypatch.setattr(load_figures, "measure_load", lambda *_: load)
    monkeypatch.setattr(load_figures, "PERIOD_S", 0)
    monkeypatch.setattr("select.select", lambda *_: (waiting, [], []))
    exchange_loads.exchange_loads(tree, Mock(receive=waiting.pop), 1, until=Mock(side_effect=[False, True]))
    assert set(load_figures.read_loads(tree, now=0)) == {1, 2, 3}


@pytest.mark.parametrize("member", [False, True])
def test_with_root_failover_the_init_node_follows_links_as_the_others_do(
    tree: Path, monkeypatch: pytest.MonkeyPatch, member: bool
) -> None:
    start = Mock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr("openssi.cluster.cdsl.link_repair.start_repair", start)
    monkeypatch.setattr("openssi.cluster.ha.failover_settings.is_member", lambda _: member)
    with pytest.raises(KeyboardInterrupt):
        follow_links.main([])
    assert start.call_args.kwargs == {"serves": not member}
