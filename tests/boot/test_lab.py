"""`inv lab`: a cluster to work on, which is installed once; after an interruption nothing goes on that lab-stop could not end."""

from __future__ import annotations

import re
import secrets
import signal
import sys
import time
from dataclasses import replace
from pathlib import Path

import pytest
from support.machines.guide_walk import guide_cluster
from support.machines.tour import Tour
from support.terminal import on_a_terminal
from support.toolchain.checkout import clone
from support.tools import ROOT, needs
from support.waiting import eventually

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.lab import processes, ssh_access, trial, watch
from openssi_build.lab.walk import BOOT_S
from openssi_build.project import Project
from openssi_build.settings import load_settings

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

_PROGRAM = ROOT / "tests/support/programs/trial_lab.py"


@pytest.fixture
def tree(root: Path, tmp_path: Path) -> Path:
    """A tree for a trial cluster that is none of the checkout's."""
    needs("qemu-system-x86_64", "mmdebstrap", "vde_switch")
    for name in ("debian", "docs", "openssi.toml"):
        (tmp_path / name).symlink_to(root / name)
    return tmp_path


@pytest.fixture
def command(tree: Path, cache: Path, built_repo: Path) -> list[str]:
    """The command that makes a trial cluster in ``tree``."""
    return [sys.executable, *map(str, (_PROGRAM, tree, cache, built_repo))]


def nothing_runs(tree: Path) -> bool:
    """Return True when no process has the tree in its command line; one that was killed may take a moment to end."""
    return run.run_status(["pgrep", "--full", f"{tree}/"])[0] == 1


def ssh(top: Path, node: str, line: str) -> str:
    """Return the output of ``line`` on a node of the trial cluster of ``top``."""
    return run.output(["ssh", "-F", top / "out/lab/ssh_config", node, line], timeout=BOOT_S).decode()


def test_a_resumed_cluster_is_reached_by_ssh_and_by_its_consoles_until_it_is_ended(walk: Tour) -> None:
    began = int(time.time())
    walk.resume(guide_cluster)
    top = walk.lab.directory.parent.parent
    ssh_access.authorize_key(walk.one)
    watch.hand_over_trial(walk.lab)
    (top / "note").write_text("from outside")
    run.run(["scp", "-F", top / "out/lab/ssh_config", top / "note", "node2:/run/"], timeout=BOOT_S)
    assert ssh(top, "node2", "clusternode_num; id -un; cat /run/note") == "2\nroot\nfrom outside"
    assert int(ssh(top, "node2", "date +%s")) >= began  # though its clock stood still while it was saved
    # Programs have cmpxchg16b; the kernel, which qemu 7.2 would crash by it, does without.
    assert ssh(top, "node2", "/lib64/ld-linux-x86-64.so.2 --help | grep x86-64-v2").split()[1] == "(supported,"
    assert "cx16" not in ssh(top, "node2", "cat /proc/cpuinfo").split()
    shown = watch.format_status(top)
    assert re.search(r"^node1 +on +init node ", shown[1]) and re.search(r"^node2 +on +nodeup ", shown[2])
    assert shown[-2:] == [f"{'switch':<11} on", f"{'repository':<11} on"]
    walk.lab.machines[2].detach()
    code, output = on_a_terminal(
        [sys.executable, str(ROOT / "tests/support/programs/lab_console.py"), str(top), "2"],
        [(b"Ctrl-]", b"\r"), (b"beta# ", b"clusternode_num\r"), (b"\n2\r", b"\x1d")],
    )
    assert code == 0, output
    walk.lab.machines[2].kill()
    assert watch.switch_power(top, 2) == "node2: switched on"
    assert re.search(r"^node2 +on ", watch.format_status(top)[2])
    assert watch.stop_trial(top) == "ended: node1, node2"
    assert watch.format_status(top) == ["no trial cluster: inv lab starts one"]
    assert not walk.lab.directory.exists()
    assert (top / "out/log/lab/node2.log").exists()
    eventually(lambda: nothing_runs(top), "the end of all that was started")


@pytest.mark.exhaustive
def test_the_lab_is_installed_once_then_resumed_then_upgraded(
    project: Project, tmp_path_factory: pytest.TempPathFactory, capsys: pytest.CaptureFixture[str]
) -> None:
    needs("qemu-system-x86_64", "mmdebstrap", "vde_switch", "ssh")
    top = clone(ROOT, tmp_path_factory.mktemp("lab") / "tree")

    def start(*, fresh: bool = False) -> set[str]:
        watch.stop_trial(top)
        trial.start_trial(replace(project, root=top), nodes=2, fresh=fresh)
        return set(re.findall(r"apt-get install openssi|resuming|upgrading|saving", capsys.readouterr().out))

    try:
        assert start(fresh=True) == {"apt-get install openssi", "saving"}
        ssh(top, "node2", "touch /srv/mine")
        assert start() == {"resuming"}
        assert ssh(top, "node2", "ls /srv") == ""
        mark = f"# {secrets.token_hex()}\n"  # no saved cluster has it
        with (top / "src/openssi/commands/clustername.py").open("a") as stream:
            stream.write(mark)
        assert start() == {"resuming", "upgrading", "saving"}
        assert ssh(top, "node2", "tail -n 1 /usr/lib/python3/dist-packages/openssi/commands/clustername.py") == mark
        assert ssh(top, "node1", "apt-get -qq install hello >/dev/null && hello") == "Hello, world!\n"
        assert watch.switch_power(top, 1) == "node1: switched off and on"
        login = ["ssh", "-F", top / "out/lab/ssh_config", "node1", "true"]
        eventually(lambda: run.run_status(login, timeout=BOOT_S)[0] == 0, "sshd", patience=BOOT_S, every=2)
    finally:
        watch.stop_trial(top)


def test_ctrl_c_ends_all_that_was_started(tree: Path, command: list[str]) -> None:
    # The kernel's first lines are shown beside the clock: the machine runs.
    code, output = on_a_terminal(command, [(b"boots Debian", b""), (b"] ", b"\x03")])
    assert code != 0
    assert b"KeyboardInterrupt" in output
    eventually(lambda: nothing_runs(tree), "the end of all that was started")
    assert processes.read_state(watch.trial_directory(tree)) == processes.LabState()


@pytest.mark.exhaustive
def test_what_a_killed_one_leaves_is_seen_and_ended(tree: Path, command: list[str], cache: Path) -> None:
    log = tree / "said"
    process = run.start_program(command, log_to=log)
    try:
        eventually(
            lambda: processes.list_running_machines(watch.trial_directory(tree)) == [1],
            "machine 1",
            log=log,
            process=process,
        )
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()
    with pytest.raises(Error, match=r"a trial cluster runs there \(inv lab-stop ends it\)"):
        trial.start_trial(Project(tree, cache, load_settings(tree)))
    assert not nothing_runs(tree)
    assert watch.stop_trial(tree) == "ended: node1"
    eventually(lambda: nothing_runs(tree), "the end of all that was started")
    assert not watch.trial_directory(tree).exists()
