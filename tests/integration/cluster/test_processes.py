"""kill, ps, pgrep, pkill and w of our procps, and the kill of login shells, on three nodes that are PID namespaces."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.cluster.package_chroot import small_base
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

from openssi_build.packages import derived
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration

Script = Callable[[str], list[str]]
_SHIPPED = ("usr/bin/onnode", "usr/lib/openssi/enter-pid-range", "etc/profile.d/openssi-kill.sh")
# Node 4 has failed, node 5 was never seen, and node 6 is taken for alive but does not answer.
_STATES = {1: "alive", 2: "alive", 3: "alive", 4: "failed"}
_MEMBERS = [
    {"name": f"node{n}", "addr": f"10.0.0.{n}:7946", "tags": {"node": str(n), "state": "UP"}, "status": status}
    for n, status in _STATES.items()
]
_FUNCTIONS = f"""exec 2>&1
export PATH
echo '{json.dumps({"members": _MEMBERS}, indent=2)}' >/run/ssi/members.json
# start NODE PID [NAME [UID]]: a process with that number, which leads a group
start() {{
    ln -sf /usr/bin/sleep "/run/nodes/${{3:-job}}"
    onnode "$1" sh -c 'cursor=$(cat /proc/sys/kernel/ns_last_pid)
        echo $(($0 - 1)) >/proc/sys/kernel/ns_last_pid
        setsid setpriv --reuid "$2" --regid "$2" --clear-groups "/run/nodes/$1" 7200 >/dev/null 2>&1 &
        echo "$cursor" >/proc/sys/kernel/ns_last_pid
        until read -r name <"/proc/$0/comm" && [ "$name" = "$1" ]; do :; done' "$2" "${{3:-job}}" "${{4:-0}}"
}}
# moved PID FROM TO: a stand-in, and the file that names where its process runs
moved() {{
    start "$2" "$1" job 1000
    onnode "$2" sh -c "mkdir -p /run/ssi/away; echo $3 $2 $1 >/run/ssi/job$1; ln -s ../job$1 /run/ssi/away/$1"
}}
# ends NODE PID: wait for that, and say so
ends() {{ onnode "$1" sh -c "while [ -e /proc/$2 ]; do sleep 0.02; done; echo $2 ended"; }}
stops() {{ onnode "$1" sh -c "until grep -q '^State:.T' /proc/$2/status; do sleep 0.02; done; echo $2 stopped"; }}
user() {{ setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }}
# try COMMAND...: run it, and print its status and the nodes that it has called
try() {{
    : >/run/nodes/calls
    "$@"
    echo "status $?" $(sed 's/.*[.]/on /' /run/nodes/calls | sort)
}}
"""


@pytest.fixture(scope="module")
def cluster(project: Project, cache: Path) -> Iterator[Script]:
    """A function that runs a script on node 1 of a new cluster, and returns its lines with single spaces."""
    needs("mmdebstrap", "newuidmap")
    packages = derived.build_derived_packages(project, strict=True).files
    with Chroot(small_base(cache)) as chroot:
        names = [
            path for path in packages if path.name.startswith(("procps_", "libproc2-0_")) and path.suffix == ".deb"
        ]
        for path in names:
            chroot.copy_in(path, f"debs/{path.name}")
        chroot.run(["dpkg", "--install", *(f"/debs/{path.name}" for path in names)])
        for name in _SHIPPED:
            chroot.copy_in(ROOT / "node/tools" / name, name)
        for name in ("usr/bin/ssh", "usr/bin/pid_nodes"):
            chroot.copy_in(ROOT / "tests/support/programs/pid_nodes.py", name)
        chroot.run(["chmod", "755", "/usr/bin/ssh", "/usr/bin/pid_nodes", "/usr/bin/onnode"])
        table = "".join(f"{n}\t10.0.0.{n}\t52:54:00:00:00:0{n}\tP\t0\t-\n" for n in range(1, 7))
        (chroot.path / "etc/clustertab").write_text(table)

        def run_script(script: str) -> list[str]:
            _, out, err = chroot.status(["pid_nodes", _FUNCTIONS + script], timeout=PATIENCE_S)
            return [" ".join(line.split()) for line in (out + err).decode().splitlines()]

        yield run_script


def test_kill_signals_processes_and_groups_of_several_nodes_with_one_call_each(cluster: Script) -> None:
    assert cluster("""
        start 1 40000; start 2 70000; start 2 71000; start 3 100000; start 3 101000
        try /usr/bin/kill -0 70000
        try /usr/bin/kill -STOP -101000; stops 3 101000
        try /usr/bin/kill -s KILL -q 7 101000; ends 3 101000
        mkdir /run/ssi/only-here; cd /run/ssi/only-here
        try /usr/bin/kill -- 70000 40000 -100000 71000; cd /
        ends 1 40000; ends 2 70000; ends 2 71000; ends 3 100000
        try /usr/bin/kill -0 70000
        try /usr/bin/kill -TERM -100000
    """) == [
        "status 0 on 2",
        "status 0 on 3", "101000 stopped",
        "status 0 on 3", "101000 ended",
        "status 0 on 2 on 3", "40000 ended", "70000 ended", "71000 ended", "100000 ended",
        "/usr/bin/kill: (70000): No such process", "status 1 on 2",
        "/usr/bin/kill: (-100000): No such process", "status 1 on 3",
    ]  # fmt: skip


def test_kill_has_the_rights_of_the_caller(cluster: Script) -> None:
    assert cluster("""
        start 2 70000; start 2 71000 job 1000
        try user /usr/bin/kill 70000 71000; ends 2 71000
        try /usr/bin/kill -0 70000
    """) == ["/usr/bin/kill: (70000): Operation not permitted", "status 1 on 2", "71000 ended", "status 0 on 2"]


def test_a_number_that_exists_here_is_local_and_one_of_no_other_node_is_asked_nowhere(cluster: Script) -> None:
    lines = cluster("""
        start 1 70000 here; start 2 70000 there; start 2 20000
        try ps -o comm= -p 70000
        try user /usr/bin/kill 70000
        try /usr/bin/kill 70000; ends 1 70000
        try ps -o comm= -p 70000
        try /usr/bin/kill 20000 60000 300000 4150000 2>/dev/null
        try /usr/bin/kill -s NONSENSE 70000
    """)
    assert lines == [
        "here", "status 0",
        "/usr/bin/kill: (70000): Operation not permitted", "status 1",
        "status 0", "70000 ended",
        "there", "status 0 on 2",
        "status 1",
        "/usr/bin/kill: (70000): Invalid argument", "status 1",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("change", "prefix", "calls"),
    [
        ("rm /run/ssi/pid-range", "", ""),
        ("onnode 2 rm /run/ssi/pid-range", "", " on 2"),
        ("", "unshare --pid --fork --mount-proc", ""),
    ],
    ids=["this node has no range", "that node has none", "another PID namespace"],
)
def test_a_number_counts_only_between_nodes_with_their_ranges(
    cluster: Script, change: str, prefix: str, calls: str
) -> None:
    assert cluster(f"""
        start 2 70000; {change}
        try {prefix} /usr/bin/kill -0 70000
        try {prefix} ps -o comm= -p 70000
        {prefix} pgrep --node 2 -x job
    """) == ["/usr/bin/kill: (70000): No such process", f"status 1{calls}", f"status 1{calls}", "2:70000"]


def test_a_node_that_is_down_is_named_at_once_and_all_leaves_it_out(cluster: Script) -> None:
    assert cluster("""
        start 2 70000
        try /usr/bin/kill 140000
        try /usr/bin/kill 200000
        try ps -o pid= -p 140000,70000
        try ps --node all -o pid= -C job
        try ps --node 2,4 -o pid= -C job
        try pgrep --node 4 job
        try pgrep --node 4,2 job
    """) == [
        "/usr/bin/kill: node 4 is down", "status 1",
        "ssh: connect to host 10.0.0.6 port 22: No route to host",
        "/usr/bin/kill: node 6: onnode ended with status 255", "status 1 on 6",
        "ps: node 4 is down", "70000", "status 0 on 2",
        "2 70000", "status 0 on 2 on 3",
        "2 70000", "ps: node 4 is down", "status 1 on 2",
        "pgrep: node 4 is down", "status 3",
        "pgrep: node 4 is down", "70000", "status 0 on 2",
    ]  # fmt: skip


def test_ps_shows_processes_of_other_nodes_by_number_under_one_header(cluster: Script) -> None:
    assert cluster("""
        start 1 40000 one; start 2 70000 two; start 3 100000 three; start 2 20000 private
        try ps -o pid,enode,node,comm -p 100000,20000,40000 -p 70000
        try ps -o pid,comm 70000
        try ps -o comm= -q 70000
        try ps -o comm= -p 70000 -C private
        try ps -o pid -p 70001
        rm /run/ssi/nodenum; ps -o node= -p 1
    """) == [
        "PID ENODE NODE COMMAND", "40000 1 1 one", "70000 2 2 two", "100000 3 3 three", "status 0 on 2 on 3",
        "PID COMMAND", "70000 two", "status 0 on 2",
        "two", "status 0 on 2",
        "two", "status 0 on 2",
        "PID", "status 1 on 2",
        "-",
    ]  # fmt: skip


def test_a_moved_process_is_shown_where_it_runs_and_once(cluster: Script) -> None:
    """The stand-ins are user 1000's here, so that they differ from the processes."""
    assert cluster("""
        moved 40000 1 2; start 2 40000
        moved 70000 2 3; start 3 70000
        moved 41000 1 3
        try ps -o pid=,node=,uid= -p 40000,41000,70000
        ps -o pid=,node=,uid= -C job
        ps --node all -o pid=,uid= -C job
        pgrep --node all -x job
        pkill --node all --count -x job; ends 2 40000; ends 3 70000
        rm /run/ssi/job41000; ps --node all -o pid=,node= -C job
    """) == [
        "41000 3 1000", "40000 2 0", "70000 3 0", "status 0 on 2 on 2 on 3 on 3",
        "40000 2 1000", "41000 3 1000",
        "2 40000 0", "3 70000 0",
        "40000", "70000",
        "2", "40000 ended", "70000 ended",
        "1 41000 1",
    ]  # fmt: skip


def test_pgrep_joins_the_lists_of_the_nodes(cluster: Script) -> None:
    assert cluster("""
        start 1 20000; start 2 20000; start 2 70000; start 3 100000
        try pgrep --node all -d, -x job
        try pgrep -l --node=3,1 job
        try pgrep -c job --node all
        try pgrep -c --node all nothing
        echo 100000 >/run/nodes/pid; cd /run/nodes; try pgrep --node all -F pid
        try pgrep -c -f -- --node
        try pkill --node 7 job
        try pgrep --node all '(' 2>/dev/null
    """) == [
        "20000,2:20000,70000,100000", "status 0 on 2 on 3",
        "3 100000 job", "1 20000 job", "status 0 on 3",
        "4", "status 0 on 2 on 3",
        "0", "status 1 on 2 on 3",
        "100000", "status 0 on 2 on 3",
        "0", "status 1",
        "pkill: --node 7: node 7 is not in /etc/clustertab", "status 2",
        "status 2",
    ]  # fmt: skip


def test_a_set_that_is_more_than_numbers_is_read_by_the_command_cluster(cluster: Script) -> None:
    assert cluster("""
        start 1 40000; start 2 70000; start 3 100000
        printf '%s\\n' '#!/bin/sh' '[ "$1" = "--nodes=@up!1; x" ] && echo 2 3' >/usr/bin/cluster; chmod +x /usr/bin/cluster
        try ps --node '@up!1; x' -C job -o pid=
        try pgrep --node mars job
        rm /usr/bin/cluster
    """) == ["2 70000", "3 100000", "status 0 on 2 on 3", "status 2"]


def test_pkill_spares_what_carries_its_request(cluster: Script) -> None:
    assert cluster("""
        start 1 40000 needle; start 3 100000 needle; start 2 70000 other 1000
        try pkill --node all -e -c -KILL -f needle; ends 1 40000; ends 3 100000
        try pkill --node all -f 'needle|onnode|OPENSSI_CALL'
        try user pkill --node all -c -u 1000; ends 2 70000
        pgrep --node 2,3 -c -x sshd
    """) == [
        "needle killed (pid 40000)", "needle killed (pid 100000)", "2", "status 0 on 2 on 3",
        "40000 ended", "100000 ended",
        "status 1 on 2 on 3",
        "1", "status 0 on 2 on 3", "70000 ended",
        "2",
    ]  # fmt: skip


def test_w_shows_the_logins_of_all_nodes_without_the_connections_of_onnode(cluster: Script) -> None:
    lines = cluster("""
        # login NODE SESSION SERVICE USER [TERMINAL], as logind notes it
        login() {
            onnode "$1" sh -c 'mkdir -p /run/systemd; mountpoint -q /run/systemd || busybox mount -t tmpfs none /run/systemd
                mkdir -p /run/systemd/sessions
                printf "%s\\n" UID=0 "USER=$2" CLASS=user LEADER=1 REALTIME=1000000 "SERVICE=$1" ${3:+"TTY=$3"} \\
                    >"/run/systemd/sessions/$0"' "$2" "$3" "$4" "${5:-}"
        }
        login 1 1 login ann tty1; login 2 1 openssi-node bob; login 3 1 sshd cid; login 2 2 openssi-node dan pts/0
        w --node all; echo status $?
        w -h --node all dan
        onnode 2 w -h bob
    """)
    assert [line.split()[:2] for line in lines[:-1]] == [
        ["NODE", "USER"], ["1", "ann"], ["2", "dan"], ["3", "cid"], ["status", "0"], ["2", "dan"],
    ]  # fmt: skip
    assert lines[-1].startswith("bob ")


@pytest.mark.parametrize("shell", ["bash", "dash"])
def test_the_kill_of_a_login_shell_reaches_other_nodes_and_keeps_its_own(cluster: Script, shell: str) -> None:
    lines = cluster(f"""
        start 1 40000; start 2 70000; start 2 71000; start 2 72000; start 3 100000; start 3 101000
        cat >/run/nodes/typed <<'EOT'
            set -u -m
            kill -0 70000; echo $?
            kill -s STOP 71000 && kill -RTMAX-1 72000 && kill -9 -100000; echo $?
            sleep 7200 & kill -- %1 70000 40000; echo $?; wait $!; echo $?
            kill -0 101000 102000; echo $?
            kill -0 102000; echo $?
            kill -101000; echo $?
            : >/run/nodes/calls
            sleep 7200 & kill -s KILL %%; wait $!; echo $?
            kill -l 143; kill -0 $$; echo $?; cat /run/nodes/calls
            bash -c 'type -t kill'
EOT
        setsid script -qec '{shell} -l /run/nodes/typed >/run/nodes/said 2>/dev/null' /dev/null </dev/null >/dev/null
        cat /run/nodes/said
        stops 2 71000; ends 2 72000; ends 3 100000; ends 2 70000; ends 1 40000; /usr/bin/kill -0 101000
    """)
    one_of_two, usage = {"bash": ("0", "1"), "dash": ("1", "2")}[shell]
    assert lines == [
        "0", "0", "0", "143", one_of_two, "1", usage, "137", "TERM", "0", "builtin",
        "71000 stopped", "72000 ended", "100000 ended", "70000 ended", "40000 ended",
    ]  # fmt: skip
