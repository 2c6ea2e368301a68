"""The init role moves with the root: follow-root, with its generator, and stand-ins for systemd and serf."""

import os
from pathlib import Path

import pytest
from support.cluster.node_scripts import NODE, as_node, make_node_tree, script
from support.tools import ROOT

FOLLOW = ROOT / "node/failover/usr/lib/openssi/follow-root"
RELOAD, CHRONY, START = "daemon-reload", "--no-block try-restart chrony", "--no-block start cron.service"
JOBS = "list-jobs --no-legend"
# The files slow, cut-short, refuses, deaf and ending in the tree make it a busy systemd.
_SYSTEMCTL = """#!/bin/sh
cd "$OPENSSI_ROOT"
[ "$1" = show ] || echo "$@" >>calls
case $* in
show*) [ -e asked ] || { : >asked; exit 1; } ;; # busy at first
list-jobs*) ! rm ending 2>/dev/null || echo "7 cron@part.service stop running" ;;
daemon-reload)
    rm -rf run/systemd/generator*
    set -- "$PWD/run/systemd/generator" "$PWD/run/systemd/generator.early" "$PWD/run/systemd/generator.late"
    mkdir "$@"
    rm cut-short 2>/dev/null || usr/lib/systemd/system-generators/openssi-generator "$@"
    [ ! -e slow ] ;;
stop*) ! rm deaf 2>/dev/null ;;
*' start '*) [ ! -e refuses ] ;;
esac
"""
_SERF = """#!/bin/sh
if [ "$1" = members ]; then # node 1 gives its services up at the second look that is answered
    [ -e "$OPENSSI_ROOT/tried" ] || { : >"$OPENSSI_ROOT/tried"; exit 1; }
    [ -e "$OPENSSI_ROOT/looked" ] || member="node1 10.0.0.1:7946 alive role=init,node=1"
    [ ! -e "$OPENSSI_ROOT/told" ] || member="node2 10.0.0.2:7946 alive role=init,node=2"
    echo "$member" # an empty line for none, as serf does
    echo looked >>"$OPENSSI_ROOT/looked"
    exit
fi
[ -e "$OPENSSI_ROOT/called" ] || { : >"$OPENSSI_ROOT/called"; exit 1; } # the agent starts only now
echo "$SERF_RPC_AUTH $*" >>"$OPENSSI_ROOT/told"
"""


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Node 2, which has booted as an ordinary node, and whose layer has just taken the root."""
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, text in (("systemctl", _SYSTEMCTL), ("serf", _SERF), ("sleep", "#!/bin/sh\n")):
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    top = make_node_tree(tmp_path / "root")
    for name in ("cluster/etc", "run/ssi/root", "run/systemd/generator"):
        (top / name).mkdir(parents=True)
    (top / "run/ssi/serf.json").write_text('"rpc_auth": "key",\n')
    (top / "run/systemd/generator/openssi-role-node").touch()
    (top / "run/ssi/root/served-here").touch()
    (top / "run/ssi/failover").touch()
    (top / "usr/lib/systemd/system-generators").symlink_to(NODE / "usr/lib/systemd/system-generators")
    (top / "usr/lib/openssi/services").write_text("ssh.service every\ncron.service once\nown.service 2\n")
    for unit in ("ssh.service", "cron.service", "own.service", "database.service", "mail.socket"):
        (top / "usr/lib/systemd/system" / unit).touch()
    as_node(top, 2, "node")
    return top


def take_calls(tree: Path) -> list[str]:
    """Return what systemd was told since the last call."""
    calls = (tree / "calls").read_text().splitlines()
    (tree / "calls").unlink()
    return calls


def test_a_node_that_has_never_served_the_root_does_nothing(tree: Path) -> None:
    (tree / "run/ssi/root/served-here").unlink()
    assert script(FOLLOW, tree) == ""
    assert not (tree / "calls").exists()


def test_the_node_that_serves_the_root_runs_what_runs_once_until_it_has_left_the_root(tree: Path) -> None:
    for calls in ([RELOAD, CHRONY, START], [CHRONY, START]):  # the second call finishes an interrupted first one
        assert script(FOLLOW, tree) == "node 2 is the init node\n"
        assert take_calls(tree) == calls
    assert (tree / "looked").read_text() == "looked\n" * 3
    assert (tree / "etc/openssi/initnode").read_text() == "2\n"
    (tree / "run/ssi/root/served-here").unlink()
    assert script(FOLLOW, tree) == "node 2 is an ordinary node\n"
    assert take_calls(tree) == ["stop cron.service", JOBS, RELOAD, CHRONY]
    told = (tree / "told").read_text().splitlines()
    assert told == ["key tags -set role=init"] * 2 + ["key tags -set role=node"]
    assert script(FOLLOW, tree) == ""


@pytest.mark.parametrize(
    ("trouble", "calls"),
    [
        ("slow", [RELOAD, CHRONY, START]),
        ("cut-short", [RELOAD, RELOAD, CHRONY, START]),
        ("refuses", [RELOAD, CHRONY, START, START, START]),
    ],
)
def test_a_busy_node_becomes_the_init_node_without_needless_reloads(tree: Path, trouble: str, calls: list[str]) -> None:
    (tree / trouble).touch()
    assert script(FOLLOW, tree) == "node 2 is the init node\n"
    assert take_calls(tree) == calls


def test_no_unit_of_every_node_is_taken_for_one_that_runs_once_after_a_reload_that_was_cut_short(tree: Path) -> None:
    (tree / "run/systemd/generator/openssi-role-node").unlink()
    script(FOLLOW, tree)
    assert take_calls(tree)[-1] == START


@pytest.mark.parametrize(
    ("rules", "stopped"),
    [
        ("", "cron.service database.service"),
        ("cron.service every\nown.service once\n", "database.service own.service"),
        ("mail.socket once\n", "cron.service database.service mail.service mail.socket"),
        ("cron.service none\ndatabase.service 1:2\n", "cron.service"),
    ],
)
def test_what_has_come_to_run_once_since_the_takeover_stops_too(tree: Path, rules: str, stopped: str) -> None:
    script(FOLLOW, tree)
    take_calls(tree)
    wants = tree / "etc/systemd/system/multi-user.target.wants"
    wants.mkdir()
    (wants / "database.service").symlink_to("/usr/lib/systemd/system/database.service")
    (tree / "etc/openssi/services").write_text(rules)
    (tree / "run/ssi/root/served-here").unlink()
    script(FOLLOW, tree)
    assert take_calls(tree)[0] == f"stop {stopped}"


def test_a_node_keeps_the_role_until_what_runs_once_has_ended(tree: Path) -> None:
    script(FOLLOW, tree)
    take_calls(tree)
    (tree / "deaf").touch()
    (tree / "ending").touch()
    (tree / "run/ssi/root/served-here").unlink()
    script(FOLLOW, tree)
    assert take_calls(tree) == [*["stop cron.service"] * 2, JOBS, JOBS, RELOAD, CHRONY]


def test_a_node_gives_up_a_role_that_it_had_only_begun_to_take(tree: Path) -> None:
    as_node(tree, 2, "init")
    (tree / "run/ssi/root/served-here").unlink()
    assert script(FOLLOW, tree) == "node 2 is an ordinary node\n"
    assert (tree / "run/ssi/role").read_text() == "node\n"


def test_a_node_becomes_the_init_node_though_no_file_can_be_made_on_the_root(tree: Path) -> None:
    (tree / "etc/openssi/initnode.new").mkdir(parents=True)
    assert script(FOLLOW, tree).endswith("node 2 is the init node\n")
    assert (tree / "etc/openssi/initnode").read_text() == "2\n"
