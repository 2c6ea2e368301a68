"""The routes that follow from the nodes' reports."""

from openssi.cluster.membership.load_figures import Load
from openssi.desktop.routes import plan_routes
from openssi.desktop.running import Desktop, DesktopReport

ADDRESSES = {number: f"10.0.0.{number}" for number in (1, 2, 3)}


def report(*users, serves=True):
    return DesktopReport(serves, tuple(Desktop(user, 0) for user in users))


def test_a_cut_name_is_routed_only_where_it_means_one_node_and_nobody_else():
    reports = {
        1: report("Maximiliane", "alexandra.a", "christina.b"),
        2: report("alexandra.b", "christina"),
    }
    assert plan_routes(reports, ADDRESSES, {}, ()).users == {
        "maximiliane": 1, "maximilia": 1, "alexandra.a": 1, "alexandra.b": 2, "christina.b": 1, "christina": 2,
    }  # fmt: skip


def test_no_route_leads_to_a_screen_a_stopped_xrdp_or_a_removed_node_and_no_name_is_a_command():
    reports = {
        1: DesktopReport(True, (Desktop("alice", 0, on_screen=True), Desktop("a b", 0), Desktop("x;shutdown", 0))),
        2: report("bob", serves=False),
        4: report("carol"),
    }
    routes = plan_routes(reports, ADDRESSES, {}, ())
    assert (routes.users, list(routes.servers)) == ({}, [1])


def test_a_node_without_a_load_gets_the_least_weight_and_a_drained_one_does_not_set_the_scale():
    loads = {number: Load(number, 0, 1, 1, 1, 1, 1, "", 1, pressure=part) for number, part in ((1, 0.0), (2, 0.15))}
    routes = plan_routes(dict.fromkeys(ADDRESSES, report()), ADDRESSES, loads, [1])
    assert [weight for _, weight in routes.servers.values()] == [0, 256, 1]
