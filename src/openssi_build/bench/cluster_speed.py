"""`inv bench cluster`: every command with 125 nodes, a rack that is added, a command on all of them, 125 members, the pools of the CVIP, and what load levelling costs."""

from __future__ import annotations

import json
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Interface
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.interfaces import Interface
from openssi.cluster.etc import derived_files
from openssi.cluster.membership import load_figures
from openssi.cluster.membership.load_figures import Load
from openssi.cluster.provision import answers, first_node, nodes
from openssi.cluster.provision.answers import Answers
from openssi.cluster.remote import parallel_commands
from openssi.core import files, run
from openssi.core.errors import Error
from openssi.core.platforms import host_architecture
from openssi_build.bench import cvip_speed, measure
from openssi_build.bench.measure import PATIENCE_S, BenchRow
from openssi_build.packages.source_package import make_build_chroot
from openssi_build.project import Project
from openssi_build.upstream import chroot

NODES = 125
_NIC = Interface("eth1", "52:54:00:00:00:01", IPv4Interface("10.0.0.1/24"))
_KERNEL = "6.12.1-generic"
# Nodes 2 and 3 are one sshd on the loopback interface; then the command that follows.
_OTHER_NODES = r"""
mkdir -p /run/sshd /run/ssi/connections
printf '1 127.0.0.1\n2 127.0.0.2\n3 127.0.0.3\n' >/etc/clustertab
echo 1 >/run/ssi/nodenum
ssh-keygen -q -t ed25519 -N '' -f /key
echo "127.0.0.2,127.0.0.3 $(cat /key.pub)" >/etc/ssh/ssh_known_hosts
sed -i '1i PreferredAuthentications publickey\nIdentityFile /key\nConnectionAttempts 60' /usr/lib/openssi/ssh_config
/usr/sbin/sshd -h /key -o AuthorizedKeysFile=/key.pub -o MaxSessions=48 -o AcceptEnv=OPENSSI_ENVIRONMENT
exec "$@"
"""
# Prints the nanoseconds of each onnode while a user floods the node for a minute, in a session of his own.
_FLOOD = """
for address in 1 2 254; do ip address add 10.0.0.$address/24 brd + dev lo; done
nft --file /ports.nft
onnode 2 true
{ setsid --wait runuser -u nobody -- python3 /flood.py 60 10.0.0 >/dev/null && touch /flooded; } &
while kill -0 $! 2>/dev/null; do
    start=$(date +%s%N)
    onnode 2 true
    echo $(($(date +%s%N) - start))
    sleep 0.2
done
test -e /flooded
"""
# The commands of a status screen and of the administrator; at first the table has all nodes but the last.
COMMANDS = (
    ("cluster", "-v"),
    ("cluster", "-V", "77"),
    ("cluster", "--json"),
    ("clusternode_getstate", "77"),
    ("clusternode_num",),
    ("clustername",),
    ("loads",),
    ("fastnode",),
    ("ssi-status",),
    ("ssi-status", "--json"),
    ("ssi-service", "list"),
    ("ssi-service", "set", "cron", "2:3"),
    ("ssi-shutdown", "--reboot", "--dry-run"),
    ("ssi-addnode", "--waiting"),
    ("ssi-addnode", "--mac", f"52:54:00:00:01:{NODES:02x}", "--yes"),
    ("ssi-chnode", str(NODES), "--nodename", "last"),
    ("ssi-rmnode", str(NODES), "--yes", "--force"),
    ("ssi-ksync", "--quiet"),
    ("ssi-ksync", "--check"),
)
_MEMBER_UNITS = ("s", "%", "MiB")


def bench_cluster(project: Project, *, members: bool = True) -> bool:
    """Measure the commands of the checkout and, with ``members``, a room of agents; print the tables and return True.

    Raises Error if a program fails or a result is wrong.
    """
    rows = [*measure_commands(project.root), measure_flooded_onnode(project)]
    measure.print_rows(f"commands with {NODES} nodes in the table", rows)
    measure.print_rows(f"{NODES - 1} nodes at once", [measure_rack(project.root), measure_onall(project.root)])
    if members:
        rows = measure_members(project, NODES)
        measure.print_rows(f"{NODES} members in one network namespace, load {os.getloadavg()[0]:.1f}", rows)
    measure.print_rows("the CVIP with three nodes in one machine", cvip_speed.measure_cvip(project))
    measure.print_rows("load levelling", measure_library(project))
    return True


def measure_commands(root: Path, *, times: int = 3) -> list[BenchRow]:
    """Return a row for each command: the median of its wall seconds."""
    seconds: dict[str, list[float]] = {" ".join(words): [] for words in COMMANDS}
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        tree = Path(name)
        make_full_cluster(tree)
        env = {"OPENSSI_ROOT": str(tree), "PYTHONPATH": str(root / "src"), "LC_ALL": "C.UTF-8"}
        for _ in range(times):
            for words in COMMANDS:
                seconds[" ".join(words)].append(_wall(root, words, env))
    return [BenchRow.alone(name, statistics.median(walls), "s") for name, walls in seconds.items()]


def measure_rack(root: Path) -> BenchRow:
    """Return the wall seconds of ``ssi-addnode --from`` with all nodes but the first."""
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        tree = Path(name)
        make_full_cluster(tree, nodes_up=1)
        (tree / "rack").write_text("".join(f"- 52:54:00:00:01:{number:02x}\n" for number in range(2, NODES + 1)))
        words = ("ssi-addnode", "--from", str(tree / "rack"), "--yes")
        took = _wall(root, words, {"OPENSSI_ROOT": name, "PYTHONPATH": str(root / "src"), "LC_ALL": "C.UTF-8"})
    return BenchRow.alone("ssi-addnode --from", took, "s")


def measure_onall(root: Path, *, times: int = 3) -> BenchRow:
    """Return the wall seconds of ``onall true`` against clush with the same fan-out; each node has an sshd on this machine."""
    with tempfile.TemporaryDirectory(prefix="openssi-bench-") as name:
        tree = Path(name)
        make_full_cluster(tree)
        for key in ("host", "user"):
            run.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tree / key])
        (tree / "sshd_config").write_text(
            f"HostKey {tree}/host\nAuthorizedKeysFile {tree}/user.pub\nStrictModes no\nAcceptEnv OPENSSI_ENVIRONMENT\n"
        )
        client = tree / "usr/lib/openssi/ssh_config"
        client.write_text(
            f"ProxyCommand /usr/sbin/sshd -i -f {tree}/sshd_config\nIdentityFile {tree}/user\nIdentitiesOnly yes\n"
            "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\nSendEnv OPENSSI_ENVIRONMENT\n"
        )
        if os.geteuid() == 0:
            Path("/run/sshd").mkdir(exist_ok=True)
        tools = root / "node/tools/usr/bin"
        env = {"OPENSSI_ROOT": name, "PYTHONPATH": str(root / "src"), "PATH": f"{tools}:{run.PATH}"}
        addresses = ["-w", f"10.0.0.[2-{NODES - 1}]", "-f", str(parallel_commands.FAN_OUT), "-o", f"-F {client}"]
        commands: dict[str, list[str | Path]] = {
            "onall": [sys.executable, tools / "onall", "--others", "true"],
            "clush": [Path(sys.executable).with_name("clush"), "-S", *addresses, "true"],
        }
        seconds: dict[str, list[float]] = {title: [] for title in commands}
        for _ in range(times):
            for title, argv in commands.items():
                start_time = time.monotonic()
                run.run(argv, env=env, timeout=PATIENCE_S)
                seconds[title].append(time.monotonic() - start_time)
    ours, theirs = (statistics.median(seconds[title]) for title in ("onall", "clush"))
    return BenchRow("onall true", ours, "clush", theirs, "s")


def _wall(root: Path, words: tuple[str, ...], env: dict[str, str]) -> float:
    program = next(root.glob(f"node/*/usr/*bin/{words[0]}"))
    start_time = time.monotonic()
    status, _, err = run.run_status([sys.executable, program, *words[1:]], env=env, timeout=PATIENCE_S)
    took = time.monotonic() - start_time
    # The exit status of ssi-status and of ksync's check is 1 when something needs attention.
    if status > 1 or (status == 1 and err):
        raise Error(f"{' '.join(words)}: exit status {status}: {err.decode(errors='replace').strip()}")
    return took


def make_full_cluster(tree: Path, *, nodes_up: int = NODES - 1) -> None:
    """Make ``tree`` a cluster of the first ``nodes_up`` nodes, by default all but the last, as the init node sees it while all are up."""
    for path, text in _FILES.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
    for loader in host_architecture().loaders:
        (tree / loader.path).parent.mkdir(parents=True, exist_ok=True)
        (tree / loader.path).write_text(loader.name)
    replies = Answers(1, _NIC.name, "P", "", "galaxy", root_failover=False)
    first_node.create_cluster(tree, answers.check_answers(replies, [_NIC], {}), lambda _: None)
    text = (tree / configuration.TABLE).read_text()
    for number in range(2, nodes_up + 1):
        text += Node(number, f"10.0.0.{number}", f"52:54:00:00:01:{number:02x}").line
        own = configuration.node_directory(tree, number) / "etc/nodename"
        own.parent.mkdir(parents=True)
        own.write_text(f"star{number}\n")
    (tree / configuration.TABLE).write_text(text)
    nodes.refresh_cluster(tree, lambda _: None)
    (tree / "run/ssi").mkdir(parents=True)
    (tree / "run/ssi/nodenum").write_text("1\n")
    (tree / "run/ssi/role").write_text("init\n")
    (tree / "run/ssi/members.json").write_text(json.dumps({"members": [_member(n) for n in range(1, nodes_up + 1)]}))
    # They stay fresh for the time of the bench.
    loads = {n: Load(n, 0.1, 4, 4, 4000, 3000, 60, _KERNEL, 50, time.time() + 3600) for n in range(1, nodes_up + 1)}
    (tree / load_figures.FILE).write_text(load_figures.format_loads(loads))


_FILES = {
    "etc/hostname": "sun\n",
    "etc/machine-id": "0123456789abcdef0123456789abcdef\n",
    "etc/hosts": "127.0.0.1\tlocalhost\n127.0.1.1\tsun\n",
    "etc/fstab": "UUID=1-2 / ext4 errors=remount-ro 0 1\n",
    "etc/ssh/ssh_host_ed25519_key.pub": "ssh-ed25519 AAAAC3Nz root@sun\n",
    "etc/chrony/chrony.conf": "confdir /etc/chrony/conf.d\n",
    "usr/lib/openssi/services": "cron.service once\n",
    f"boot/vmlinuz-{_KERNEL}": "kernel",
    f"boot/openssi-initrd.img-{_KERNEL}": "initrd",
}


def _member(number: int) -> dict[str, object]:
    tags = {"node": str(number), "role": "init" if number == 1 else "node", "state": "UP", "boot": f"{number:08x}"}
    return {"name": f"node{number}", "addr": f"10.0.0.{number}:7946", "status": "alive", "tags": tags}


def measure_members(project: Project, count: int) -> list[BenchRow]:
    """Return the figures of ``count`` agents of Debian's serf, in a network namespace of their own."""
    with (
        chroot.Chroot(project.chroot_base(["serf"])) as session,
        tempfile.TemporaryDirectory(prefix="openssi-serf-") as name,
    ):
        platform = host_architecture()
        libraries = session.path / "usr/lib" / platform.triplet
        serf = [libraries / platform.linker, "--library-path", libraries, session.path / "usr/bin/serf"]
        argv = [
            "unshare", *(["--user", "--map-root-user"] if os.geteuid() != 0 else []),
            "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "--",
            sys.executable, "-m", "openssi_build.bench.serf_agents", json.dumps([str(word) for word in serf]), name, str(count),
        ]  # fmt: skip
        figures = json.loads(run.output(argv, env={"PYTHONPATH": str(project.root / "src")}))
    return [_row(name, value) for name, value in figures.items()]


def measure_library(project: Project, *, times: int = 2000) -> list[BenchRow]:
    """Return the time that the library of load levelling adds to each program, also against an empty library, and to each exec."""
    with chroot.Chroot(make_build_chroot(project)) as session:
        programs = [f"src/openssi_build/bench/{name}" for name in ("exec_costs.py", "exec_calls.py", "exec_pairs.c")]
        for path in (
            "src/loadlevel/loadlevel.c",
            "src/loadlevel/Makefile",
            "node/loadlevel/usr/lib/openssi/loadlevel/stay",
            *programs,
        ):
            session.copy_in(project.root / path, f"/bench/{Path(path).name}")
        session.copy_in(project.root / "src/openssi", "/bench/openssi")
        session.run(["make", "-C", "/bench", "CFLAGS=-O2 -fstack-protector-strong", "LDFLAGS=-Wl,-z,relro"])
        empty = "/bench/empty.so"
        session.run(["cc", "-shared", "-nostdlib", "-x", "c", "/dev/null", "-o", empty])
        library = "/bench/beside-libasan.so"
        argv = ["python3", "/bench/exec_costs.py", str(times), empty, library]
        program, least, more = json.loads(session.output(argv, timeout=PATIENCE_S))
        session.run(["cc", "-O2", "-Wl,-z,now", "/bench/exec_pairs.c", "-o", "/bench/exec_pairs"])
        # static: the loading of the library has its own row
        session.run(["sh", "-c", "echo 'int main(void) {}' | cc -static -x c - -o /bench/job"])
        argv = ["python3", "/bench/exec_calls.py", str(times)]
        usual = json.loads(session.output(argv, env={"LD_PRELOAD": library}, timeout=PATIENCE_S))
        placed = _measure_placed(project, session.path / "bench", library, times // 10)
    return [
        BenchRow("start of a program, more with the library", more, "without", program, "µs"),
        BenchRow.alone("more than an empty library", more - least, "µs"),
        *(BenchRow.alone(f"{case}: more", value, "µs") for case, value in usual.items()),
        *placed,
    ]


def _measure_placed(project: Project, programs: Path, library: str, times: int) -> list[BenchRow]:
    """Return the wall time of a program that is placed on another node, against onnode, and how jobs spread; ``programs`` becomes /bench."""
    with _open_onnode_chroot(project) as session:
        session.copy_in(programs, "/bench")
        argv = ["sh", "-ec", _OTHER_NODES, "sh", "python3", "/bench/exec_calls.py", str(times), "placed"]
        ours, theirs, jobs = json.loads(session.output(argv, env={"LD_PRELOAD": library}, timeout=PATIENCE_S))
    if not all(jobs):
        raise Error(f"load levelling: three idle nodes got {jobs} of 48 jobs, expected some on each")
    return [
        BenchRow("a program that is placed", ours / 1000, "onnode", theirs / 1000, "ms"),
        BenchRow.alone("48 jobs over three nodes, off the mean", max(abs(n - 16) for n in jobs), "jobs"),
    ]


def measure_flooded_onnode(project: Project) -> BenchRow:
    """Return the wall seconds of the slowest onnode while a user floods the cluster's ports, /run, processes and open files."""
    with _open_onnode_chroot(project) as session:
        session.copy_in(project.root / "tests/support/programs/flood.py", "/flood.py")
        rules = derived_files.port_rules(["10.0.0.1", "10.0.0.2"], "10.0.0.254", "10.0.0.0/24")
        files.write_file(session.path / "ports.nft", rules)
        nanoseconds = session.output(["sh", "-ec", _OTHER_NODES, "sh", "sh", "-ec", _FLOOD], timeout=PATIENCE_S).split()
    return BenchRow.alone("onnode during a user's floods, slowest", max(map(int, nanoseconds)) / 1e9, "s")


@contextmanager
def _open_onnode_chroot(project: Project) -> Iterator[chroot.Chroot]:
    with chroot.Chroot(project.chroot_base(["iproute2", "nftables", "openssh-server", "python3"])) as session:
        for path in ("usr/bin/onnode", "usr/lib/openssi/ssh_config", "usr/lib/openssi/loadlevel/or-here"):
            session.copy_in(next(project.root.glob(f"node/*/{path}")), f"/{path}")
        yield session


def _row(name: str, value: float) -> BenchRow:
    unit = name.rpartition(" ")[2]
    return BenchRow.alone(name, value, unit if unit in _MEMBER_UNITS else "")
