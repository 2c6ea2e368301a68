"""`inv demo`: ssi-demo beside ssi-top on a saved trial cluster, whose plugs this pulls.

Both run in a tmux of the first node, which is saved with the cluster: on an emulated machine each start takes seconds.
"""

from __future__ import annotations

import os
import re
import shlex
import threading
import time
from collections.abc import Callable
from pathlib import Path

from openssi.core import files, prompt, run
from openssi.core.errors import Error
from openssi.demo.acts import MOVED, PLUG
from openssi_build import build
from openssi_build.console import make_console
from openssi_build.lab import disk_image, guide, ssh_access, terminal_picture, transcript, trial
from openssi_build.lab.machines import CARD, NETWORK, Lab
from openssi_build.lab.saved_clusters import ClusterRecipe, SavedClusters, describe_code
from openssi_build.lab.walk import BOOT_S, Walk
from openssi_build.project import Project

_NODES = 3
_COLUMNS, _LINES, _TOP_LINES = 100, 34, 16
_REDRAW_S = 4  # until ssi-top shows an event
_TMUX = "tmux -u -S /tmp/demo"
_TOP, _DEMO = "demo:0.0", "demo:0.1"  # its panes
_LOG = "/tmp/demo.log"  # noqa: S108  # on the first node
_END = re.compile(r"^ssi-demo has ended with status (\d+)")
_LEVELLING = ("step-loadlevel-install", "step-loadlevel-shell", "step-loadlevel-migrate")


def run_demo(project: Project, *, unattended: bool = False, picture: Path | None = None) -> int:
    """Run the demo and return its exit status; without a terminal it is ``unattended``. ``picture`` gets a screen as SVG."""
    if picture and (picture.suffix != ".svg" or not picture.absolute().parent.is_dir()):
        raise Error(f"--picture {picture}: expected a name that ends in .svg, in a directory that exists")
    directory = trial.clear_directory(project.root, _NODES)
    console = make_console()
    display = trial.StepDisplay(console, directory)
    with run.interrupted_by_signals():
        repo = build.make_repository_by_content(project, console)
        disk = disk_image.make_disk(project, log_to=project.log / "lab-disk.log")
        with Lab(directory, repo, platform=project.platform) as lab:
            walk = Walk(lab, guide.read_guide(project.sources, repo, lab.url, CARD, NETWORK))
            saved = SavedClusters(project.cache, lab, project.say, display.wait)
            base = trial.plan_recipe(
                project, walk, disk, trial.choose_boot_ways(_NODES, "pxe"), display, has_mirror=False
            )
            steps = guide.parse_steps((project.sources / "docs/README.loadlevel.md").read_text())
            lines = [line for step in _LEVELLING for line in steps[step]]

            def install() -> None:
                saved.start(base, upgrade=True)
                with display.wait("load levelling, migration and tmux", 60):
                    set_stage(walk, lines)

            saved.start(ClusterRecipe("demo", [*base.made_from, describe_code(set_stage), *lines], install))
            is_shown = prompt.at_console() and not picture
            return _play(lab, project.say, unattended=unattended or not is_shown, is_shown=is_shown, picture=picture)


def set_stage(walk: Walk, lines: list[str]) -> None:
    """Type ``lines`` on the first node, and leave ssi-top and a shell in a tmux of alice's login there."""
    for line in [*lines, "apt-get install --yes --no-install-recommends tmux"]:
        walk.ok(line)
    walk.ok("install -D -o alice -m 600 /root/.ssh/authorized_keys /home/alice/.ssh/authorized_keys")
    commands = [
        f"new-session -d -s demo -x {_COLUMNS} -y {_LINES} 'ssi-top -d 2'",
        "set status off",
        f"split-window -l {_LINES - _TOP_LINES - 1}",
        f"set-hook client-resized 'resize-pane -t {_TOP} -y 45%'",
        f"pipe-pane -t {_DEMO} 'cat >>{_LOG}'",
    ]
    ssh = ["ssh", "-F", str(ssh_access.write_ssh_config(walk.one)), "-o", "ControlPath=none", "-l", "alice", "node1"]
    run.run([*ssh, f"LANG=C.UTF-8 {_TMUX} " + r" \; ".join(commands)], timeout=BOOT_S)
    walk.until(f"{_TMUX} capture-pane -p -t {_TOP}", rf"node{_NODES}", BOOT_S)
    walk.until(f"{_TMUX} capture-pane -p -t {_DEMO}", r"^alice@", BOOT_S)


def _play(lab: Lab, say: Callable[[str], None], *, unattended: bool, is_shown: bool, picture: Path | None) -> int:
    """Start the demo, on our terminal if it ``is_shown``; otherwise ``say`` gets its lines."""
    ssh = ["ssh", "-F", str(ssh_access.write_ssh_config(lab.machines[1])), "node1"]
    line = f"clear; ssi-demo{' --unattended' if unattended else ''}; echo ssi-demo has ended with status $?."
    line += f" Enter leaves.; read; {_TMUX} kill-server" if is_shown else ""
    # By the console, so that it starts during the seconds of the first login.
    lab.machines[1].output(f"{_TMUX} send-keys -t {_DEMO} {shlex.quote(line)} Enter", BOOT_S)
    run.run([*ssh, "true"], timeout=BOOT_S)  # the others share its connection
    reading, writing = os.pipe()
    tail = run.start_program([*run.ENDING, *ssh, f"tail --follow --lines=+1 {_LOG}"], stdout=writing)
    os.close(writing)
    statuses: list[int] = []

    def follow() -> None:
        with os.fdopen(reading, errors="replace", newline="\n") as stream:
            for raw in stream:
                text = transcript.strip_controls(raw.rstrip("\r\n"))
                if not is_shown:
                    say(text)
                if victim := re.match(rf"{PLUG} (\d+)", text):
                    lab.machines[int(victim[1])].kill()
                if picture and text.startswith(MOVED):
                    time.sleep(_REDRAW_S)
                    files.write_file(picture, _take_picture(ssh))
                if end := _END.match(text):
                    statuses.append(int(end[1]))
                    return

    try:
        if is_shown:
            threading.Thread(target=follow, daemon=True).start()
            run.run_interactive([ssh[0], "-t", *ssh[1:], f"TERM=xterm-256color {_TMUX} attach"])
        else:
            follow()
    finally:
        run.stop_program(tail)
        ssh_access.close_connection(lab.directory, 1)
    return statuses[0] if statuses else 1


def _take_picture(ssh: list[str]) -> str:
    capture = f"; echo {'─' * _COLUMNS}; ".join(f"{_TMUX} capture-pane -e -p -t {pane}" for pane in (_TOP, _DEMO))
    return terminal_picture.draw_screen(run.output([*ssh, capture], timeout=BOOT_S).decode(errors="replace"), _COLUMNS)
