"""The bench of onall runs the programs of the checkout, against a real sshd for each node."""

from support.tools import needs

from openssi_build.bench import cluster_speed


def test_onall_and_clush_both_reach_the_nodes(project, monkeypatch):
    needs("sshd")
    monkeypatch.setattr(cluster_speed, "NODES", 4)
    make = cluster_speed.make_full_cluster
    monkeypatch.setattr(cluster_speed, "make_full_cluster", lambda tree: make(tree, nodes_up=3))
    row = cluster_speed.measure_onall(project.root, times=1)  # raises Error if a node's command fails
    assert row.peer == "clush"
