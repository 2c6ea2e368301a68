"""The demo, played by an ordinary user of a real cluster."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from support.machines.migrating_cluster import install_migrate, read_pages

from openssi.demo.acts import PLUG
from openssi_build.lab import demo, processes, watch
from openssi_build.lab.walk import BOOT_S, PROMPT

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

# A login of her own, by the trust between the nodes.
AS_ALICE = "runuser -u alice -- ssh -tt -F /usr/lib/openssi/ssh_config -o ControlPath=none 10.10.0.1 "
LEFT_OVER = "ls -d /home/alice/ssi-demo.* 2>/dev/null; pgrep --list-name '^demo-'; echo nothing else"


def test_all_five_acts_hold_and_ssi_top_shows_their_events(walk):
    walk.resume(install_migrate)
    read_pages(walk)
    for step in ("step-loadlevel-install", "step-loadlevel-shell", "step-loadlevel-migrate"):
        walk.follow(step)
    before = len(walk.one.text)
    walk.one.send(f"{AS_ALICE}{walk.steps['step-3-7'][0]} --unattended; echo status $?\n")
    walk.one.wait(rf"{PLUG} 2 \(beta\)", BOOT_S, fail=r"status \d")
    walk.lab.machines[2].kill()
    assert walk.one.wait(r"status (\d+)\s", BOOT_S)[1] == "0", walk.one.text[before:]
    assert "held: 1 2 3 4 5" in walk.one.text[before:]
    walk.one.wait(PROMPT, BOOT_S)
    assert walk.lines(LEFT_OVER) == ["nothing else"]
    screen = walk.ok("runuser -u alice -- ssi-top --once | cat")
    assert re.search(r"beta .*DOWN", screen) and re.search(r"demo-job .* from node 1 to 2", screen), screen


@pytest.mark.exhaustive
def test_the_counter_follows_the_keys_and_ctrl_c_leaves_nothing(walk):
    walk.resume(install_migrate)
    keys = [("Enter starts it", ""), (r"digit \(1 2\)", "2"), (r"counter: on beta from[\s\S]*digit", "\x03")]
    walk.one.send(f"{AS_ALICE}ssi-demo 2\n")
    for question, key in keys:
        walk.one.wait(question, BOOT_S, fail="It failed")
        walk.one.send(key or "\n")
    walk.one.wait(r"ssi-demo: interrupted[\s\S]*" + PROMPT, BOOT_S)
    assert walk.lines(LEFT_OVER) == walk.lines(LEFT_OVER, on=2) == ["nothing else"]


@pytest.mark.exhaustive
def test_inv_demo_pulls_the_plug_itself_and_takes_a_picture(project, built_repo, tmp_path, monkeypatch):
    for name in ("debian", "docs"):
        (tmp_path / name).symlink_to(project.root / name)
    monkeypatch.setattr("openssi_build.build.make_repository_by_content", lambda *_: built_repo)
    lines = []
    assert demo.run_demo(replace(project, root=tmp_path, say=lines.append), picture=tmp_path / "demo.svg") == 0, lines
    assert "held: 1 2 3 4 5" in lines
    assert "demo-job" in (tmp_path / "demo.svg").read_text()
    assert not processes.list_running_machines(watch.trial_directory(tmp_path))
