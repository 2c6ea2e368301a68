"""Debian's HAProxy with the routes of our daemons; the desktops are played."""

from __future__ import annotations

from collections import Counter

import pytest
from support.cluster.desktop_nodes import run_desktop_nodes

pytestmark = pytest.mark.integration

CLASS = [f"user{number}" for number in range(1, 31)]
EQUAL = "1=256 2=256 3=256"


@pytest.fixture
def nodes(cache):
    with run_desktop_nodes(cache) as made:
        made.ok("for number in 1 2 3; do start $number python3 /programs/played_rdp.py serve; done; direct 1")
        made.wait_for_weights(EQUAL)
        yield made


def connect(nodes, *names):
    return nodes.ok(f"on 9 python3 /programs/played_rdp.py connect {' '.join(names)}").split()


def node_of(nodes, name):
    return connect(nodes, name)[0][0]


def log_in(nodes, *names, director=1):
    desktops = connect(nodes, *names)
    for name, desktop in zip(names, desktops, strict=True):
        nodes.wait_for_route(name, desktop[0], director)
    return desktops


def test_a_class_is_spread_and_finds_its_desktops_after_a_restart_and_a_move_of_the_director(nodes):
    nodes.ok("pressures 0.02 0.07 0")
    desktops = log_in(nodes, *CLASS)
    assert sorted(Counter(desktop[0] for desktop in desktops).values()) == [10, 10, 10]
    # New users would all go to node 3 from now on.
    nodes.ok("echo 'drained = [1, 2]' >/cluster/etc/cvip.toml")
    nodes.wait_for_weights("1=0 2=0 3=256")
    assert connect(nodes, *reversed(CLASS)) == desktops[::-1]

    nodes.ok("on 1 pkill -KILL --exact haproxy; while on 1 pgrep --exact haproxy; do sleep 0.1; done; direct 1")
    assert connect(nodes, *CLASS) == desktops

    nodes.ok("power_off 1; members 2 3")
    others = {name: desktop for name, desktop in zip(CLASS, desktops, strict=True) if desktop[0] != "1"}
    nodes.ok("direct 2")
    assert connect(nodes, *others) == list(others.values())
    nodes.wait_for_weights("2=0 3=256", director=2)
    assert {desktop[0] for desktop in connect(nodes, *set(CLASS) - set(others))} == {"3"}

    nodes.ok(
        "on 2 pkill -KILL --exact haproxy; on 2 ip address delete 10.0.0.100/24 dev eth0; power_on 1; members 1 2 3"
    )
    nodes.ok("start 1 /usr/lib/openssi/desktop/serve-desktops; direct 1")
    assert connect(nodes, *others) == list(others.values())


def test_a_new_desktop_goes_to_the_quietest_node_and_a_name_is_only_a_hint(nodes):
    nodes.ok("pressures 0.5 0.05 0.3")
    nodes.wait_for_weights("1=16 2=256 3=64")
    assert node_of(nodes, "user1") == "2"
    nodes.ok("pressures 0 0 0")
    nodes.wait_for_weights(EQUAL)
    twice = connect(nodes, *(name for name in CLASS[1:11] for _ in range(2)))
    assert twice[::2] == twice[1::2]
    assert "-" not in connect(nodes, "-", "'no such\"user;%s'", "x" * 200)

    # Before membership has noticed, its user waits for the dead node, and is then sent to another one.
    nodes.wait_for_route("user1", "2")
    nodes.ok("power_off 2")
    assert node_of(nodes, "user1") in "13"
