"""Commands over many nodes: their plans, their reports, the loads that are exchanged."""

import json
import math
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.waiting import PATIENCE_S

from openssi.cluster.config import services
from openssi.cluster.membership import load_figures
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.remote import remote_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.commands import onall, ssi_shutdown, ssi_status
from openssi.core import run
from openssi.core.errors import Error


def load(number: int, level: float = 0.0, free: int = 100) -> Load:
    return Load(number, level, 2, 2, 1000, free, 60, "6.12", 50, 1000.0)


def test_nodes_that_say_the_same_are_shown_once() -> None:
    answers = [
        NodeResult(1, 0, b"a\n"),
        NodeResult(2, 0, b"b"),
        NodeResult(3, 0, b"a\n"),
        NodeResult(4, 0, b"a\n"),
        NodeResult(5, 0, b""),
    ]
    assert onall.fold_output(answers) == b"--- nodes 1,3-4\na\n--- node 2\nb\n"


def test_failures_are_reported_by_status() -> None:
    answers = [NodeResult(2, 1, b""), NodeResult(3, 255, b""), NodeResult(7, 1, b"")]
    assert onall.failure_lines(answers) == ["exit status 1: 2,7", "not reached, stopped, or exit status 255: 3"]


@given(st.sets(st.integers(1, 125)))
def test_ranges_name_every_number(numbers: set[int]) -> None:
    text = remote_commands.format_ranges(sorted(numbers))
    parsed: set[int] = set()
    for part in filter(None, text.split(",")):
        first, _, last = part.partition("-")
        parsed |= set(range(int(first), int(last or first) + 1))
    assert parsed == numbers


def test_the_root_goes_last() -> None:
    assert ssi_shutdown.plan_shutdown([1, 2, 3], 1, []) == [[2, 3], [1]]
    assert ssi_shutdown.plan_shutdown([1], 1, []) == [[1]]
    assert ssi_shutdown.plan_rolling([1, 2, 3], 1, [], 1, movable=False) == [2, 3]
    assert ssi_shutdown.plan_shutdown([1, 2, 3], 1, [3]) == [[3]]


def test_the_root_is_not_taken_from_under_others() -> None:
    with pytest.raises(Error, match="node 1 has the root of node 2-3"):
        ssi_shutdown.plan_shutdown([1, 2, 3], 1, [1])
    with pytest.raises(Error, match="node 4: not up"):
        ssi_shutdown.plan_shutdown([1, 2], 1, [4])


def test_a_load_survives_the_wire() -> None:
    assert load_figures.decode_load(load_figures.encode_load(load(3, 1.25)), 1000.0) == load(3, 1.25)
    assert load(3, 1.25).level == 125


@given(st.binary(max_size=1200))
def test_what_is_no_load_is_refused(datagram: bytes) -> None:
    with pytest.raises(ValueError):
        load_figures.decode_load(datagram, 0.0)


@pytest.mark.parametrize(
    "change",
    [
        {"number": "1"}, {"cpus": True}, {"load": None}, {"kernel": "a\nb"}, {"load": math.nan},
        {"load": math.inf}, {"pressure": 2}, {"pressure": "0"}, {"pressure": True}, {"free_mib": -1}, {"uptime_s": 10**300},
    ],
)  # fmt: skip
def test_a_field_of_another_type_is_refused(change: dict[str, object]) -> None:
    fields = json.loads(load_figures.encode_load(load(1)))
    with pytest.raises(ValueError):
        load_figures.decode_load(json.dumps({**fields, **change}).encode(), 0.0)


def test_a_node_with_another_release_is_understood() -> None:
    fields = json.loads(load_figures.encode_load(load(1)))
    older = {key: value for key, value in fields.items() if key not in ("outdated", "pressure")}
    for datagram in ({**fields, "more": 1}, older):
        assert load_figures.decode_load(json.dumps(datagram).encode(), 1000.0) == load(1)
    del fields["cpus"]
    with pytest.raises(ValueError, match="missing field"):
        load_figures.decode_load(json.dumps(fields).encode(), 1000.0)


def test_a_datagram_that_is_nested_without_end_is_refused() -> None:
    with pytest.raises(ValueError):
        load_figures.decode_load(b"[" * 1000, 0.0)


def test_old_news_is_no_news(tmp_path: Path) -> None:
    (tmp_path / "run/ssi").mkdir(parents=True)
    (tmp_path / load_figures.FILE).write_text(load_figures.format_loads({1: load(1), 2: load(2)}))
    assert set(load_figures.read_loads(tmp_path, now=1005.0)) == {1, 2}
    assert load_figures.read_loads(tmp_path, now=1009.0) == {}


def test_the_idlest_node_wins_and_memory_breaks_a_tie() -> None:
    assert load_figures.least_loaded_node({1: load(1, 0.5), 2: load(2, 0.1), 3: load(3, 0.1, free=500)}) == 3
    assert load_figures.least_loaded_node({}) is None


def test_this_machine_s_load_can_be_measured() -> None:
    load = load_figures.measure_load(Path("/"), 1)
    assert load.memory_mib > load.free_mib > 0
    assert load_figures.decode_load(load_figures.encode_load(load), 0.0).cpus >= 1


@pytest.mark.parametrize(("seconds", "text"), [(5, "5 s"), (65, "1 min 5 s"), (7260, "2 h 1 min"), (100000, "1 d 3 h")])
def test_spans_are_printed_in_two_units(seconds: int, text: str) -> None:
    assert ssi_status.format_duration(seconds) == text


def test_the_policy_is_changed_line_by_line(tmp_path: Path) -> None:
    (tmp_path / "usr/lib/openssi").mkdir(parents=True)
    (tmp_path / services.SHIPPED).write_text("cron.service once\n")
    services.change_rule(tmp_path, "cron.service", "every")
    services.change_rule(tmp_path, "x.timer", "2:3")
    assert {name: rule.scope for name, rule in services.load_services(tmp_path).items()} == {
        "cron.service": "every",
        "x.timer": "2:3",
    }
    services.change_rule(tmp_path, "cron.service", None)
    assert services.load_services(tmp_path)["cron.service"].scope == "once"


@pytest.mark.parametrize(
    "text", ["cron.service", "cron.service sometimes", "../x.service every", "x.service 0", "x.service 126"]
)
def test_a_bad_line_of_the_policy_is_named(text: str) -> None:
    with pytest.raises(Error, match="services: line 2: "):
        services.parse_services(f"# first\n{text}\n", "services")


def test_scopes_are_kept_in_one_form() -> None:
    assert services.check_scope("3:2:3") == "2:3"
    assert services.check_unit("cron") == "cron.service"


@pytest.mark.parametrize(
    ("version", "cluster", "status", "words"),
    [
        (
            "6.12.1",
            True,
            1,
            "zz-openssi: kernel 6.12.1 is running on node 3 7: reboot it first (ssi-shutdown --rolling)",
        ),
        (
            "6.12.0",
            True,
            1,
            "zz-openssi: kernel 6.12.0 is chosen for all nodes, node 3: choose another first (ssi-kernel set KERNEL)",
        ),
        ("6.12.2", True, 0, ""),
        ("6.12.1", False, 0, ""),
    ],
)
def test_a_kernel_that_is_chosen_or_that_another_node_runs_is_not_removed(
    version: str, cluster: bool, status: int, words: str, root: Path, tmp_path: Path
) -> None:
    (tmp_path / "etc").mkdir()
    if cluster:
        (tmp_path / "etc/clustertab").touch()
    kernels = ((1, "init", "6.12.2"), (3, "node", "6.12.1"), (5, "node", None), (7, "node", "6.12.1"))
    nodes = [{"number": number, "role": role, "kernel": kernel} for number, role, kernel in kernels]
    chosen = {"6.12.0": ["all nodes"], "6.12.0@big": ["node 3"], "6.12.1": [], "6.12.2": []}
    for command, answer in (("ssi-status", {"nodes": nodes}), ("ssi-kernel", {"kernels": chosen})):
        (tmp_path / command).write_text(f"#!/bin/sh\necho '{json.dumps(answer)}'\n")
        (tmp_path / command).chmod(0o755)
    env = {"OPENSSI_ROOT": str(tmp_path), "PATH": f"{tmp_path}:{run.PATH}"}
    result = run.run_status([root / "node/tools/etc/kernel/prerm.d/zz-openssi", version], env=env, timeout=PATIENCE_S)
    assert (result[0], result[2].decode().strip()) == (status, words)
    upgrade = env | {"DEB_MAINT_PARAMS": "upgrade 6.12.1-2"}
    assert (
        run.run_status([root / "node/tools/etc/kernel/prerm.d/zz-openssi", version], env=upgrade, timeout=PATIENCE_S)[0]
        == 0
    )


@pytest.mark.parametrize(
    ("parameters", "removed"), [("remove", True), ("upgrade 6.12.1-2", False), ("abort-upgrade 6.12.1-2", False)]
)
def test_the_boot_image_goes_with_its_kernel_and_stays_through_an_upgrade(
    parameters: str, removed: bool, root: Path, tmp_path: Path
) -> None:
    (tmp_path / "rm").write_text(f'#!/bin/sh\necho "$@" >{tmp_path}/removed\n')
    (tmp_path / "rm").chmod(0o755)
    env = {"DEB_MAINT_PARAMS": parameters, "PATH": f"{tmp_path}:{run.PATH}"}
    run.run([root / "node/mkinitrd/etc/kernel/postrm.d/zz-openssi", "6.12.1-none"], env=env, timeout=PATIENCE_S)
    assert (tmp_path / "removed").exists() == removed


def test_the_pressure_is_that_of_the_last_ten_seconds_if_the_kernel_has_one(tmp_path: Path) -> None:
    (tmp_path / "proc/pressure").mkdir(parents=True)
    for name in ("loadavg", "meminfo", "uptime"):
        (tmp_path / "proc" / name).symlink_to(f"/proc/{name}")
    assert load_figures.measure_load(tmp_path, 1).pressure is None
    (tmp_path / "proc/pressure/cpu").write_text(
        "some avg10=12.50 avg60=3.00 avg300=1.00 total=5\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
    )
    assert load_figures.measure_load(tmp_path, 1).pressure == 0.125
