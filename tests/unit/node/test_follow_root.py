"""The init role moves with the root: follow-root, with stand-ins for systemd and serf."""

import os
from pathlib import Path

import pytest
from support.node_scripts import as_node, make_node_tree, script
from support.tools import ROOT


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    return make_node_tree(tmp_path / "root")


_SYSTEMCTL = """#!/bin/sh
case $1 in
show)
    [ -e "$OPENSSI_ROOT/asked" ] || { : >"$OPENSSI_ROOT/asked"; exit 1; } # busy at first
    [ "$(cat "$OPENSSI_ROOT/run/ssi/role")" = init ] && echo b.service cron.service a.service || echo b.service a.service ;;
*) echo "$@" >>"$OPENSSI_ROOT/calls" ;;
esac
"""
_SERF = """#!/bin/sh
if [ "$1" = members ]; then # node 1 gives its services up at the second look
    [ -e "$OPENSSI_ROOT/looked" ] || member="node1 10.0.0.1:7946 alive role=init,node=1"
    [ ! -e "$OPENSSI_ROOT/told" ] || member="node2 10.0.0.2:7946 alive role=init,node=2"
    echo "$member" # an empty line for none, as serf does
    echo looked >>"$OPENSSI_ROOT/looked"
    exit
fi
[ -e "$OPENSSI_ROOT/called" ] || { : >"$OPENSSI_ROOT/called"; exit 1; } # the agent starts only now
echo "$SERF_RPC_AUTH $*" >>"$OPENSSI_ROOT/told"
"""


def test_the_node_that_serves_the_root_runs_what_runs_once_until_it_has_left_the_root(
    tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, text in (("systemctl", _SYSTEMCTL), ("serf", _SERF), ("sleep", "#!/bin/sh\n")):
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    follow = ROOT / "failover/system/usr/lib/openssi/follow-root"
    (tree / "cluster/etc").mkdir(parents=True)
    (tree / "run/ssi/serf.json").write_text('"rpc_auth": "key",\n')
    (tree / "run/ssi/root").mkdir()
    as_node(tree, 2, "node")
    assert script(follow, tree) == ""
    served = tree / "run/ssi/root/served-here"
    served.touch()
    for _ in range(2):  # the second call finishes an interrupted first one
        assert script(follow, tree) == "node 2 is the init node\n"
        assert (
            tree / "calls"
        ).read_text() == "daemon-reload\n--no-block try-restart chrony\n--no-block start cron.service\n"
        (tree / "calls").unlink()
    assert (tree / "looked").read_text() == "looked\n" * 3
    assert (tree / "etc/openssi/initnode").read_text() == "2\n"
    served.unlink()
    assert script(follow, tree) == "node 2 is an ordinary node\n"
    assert (tree / "calls").read_text() == "stop cron.service\ndaemon-reload\n--no-block try-restart chrony\n"
    told = (tree / "told").read_text().splitlines()
    assert told == ["key tags -set role=init"] * 2 + ["key tags -set role=node"]
    assert script(follow, tree) == ""
