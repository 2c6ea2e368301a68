"""The install guide from the first line to the last, always on new machines, and its problems on copies of that cluster."""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest
from support.cluster import started_units
from support.machines.guide_walk import guide_cluster
from support.machines.tour import UPGRADED, Tour, failed_units
from support.tools import needs

from openssi_build.lab import disk_contents, disk_image, machines
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def test_every_step_of_the_guide_is_typed_and_makes_a_cluster(walk: Tour) -> None:
    walk.resume(guide_cluster, fresh=True)
    assert walk.steps.keys() - walk.steps.taken == set()


def test_for_all_that_this_debian_starts_or_removes_it_is_written_down_on_which_node(
    project: Project, tmp_path: Path
) -> None:
    needs("debugfs")
    disk = disk_image.make_disk(project, log_to=tmp_path / "disk.log")
    assert started_units.list_undocumented(disk_contents.copy_units(disk, tmp_path / "tree")) == set()


def test_a_node_whose_systemd_crashes_is_down_and_comes_back_from_its_own_disk(walk: Tour) -> None:
    walk.resume(guide_cluster)
    walk.lab.machines[2].send("kill -ABRT 1\n")
    walk.lab.machines[2].wait_end(BOOT_S)  # by a reset: to the others it is a power cut
    walk.one.wait(r"nodedown 2", BOOT_S)
    walk.one.send("\n")
    walk.until("cluster -v", r"^2: (?!UP)\w+", BOOT_S)
    without_rom = [
        word.replace("bootindex=1", "romfile=") if word.startswith("virtio-net") else word for word in walk.node_2()
    ]
    two = walk.lab.start(2, without_rom)
    two.wait(r"ssi: mounting 10\.10\.0\.254:/ as node 2", BOOT_S)
    walk.one.wait(r"nodeup 2", BOOT_S)
    walk.one.send("\n")
    walk.until("cluster -v", r"^2: UP", BOOT_S)
    two.wait(PROMPT, BOOT_S)
    # The two disks may have exchanged their names.
    walk.until("swapon --noheadings --show=NAME", r"/dev/sd[ab][12]\s+/dev/sd[ab][12]", BOOT_S, on=2)
    assert "up to date" in walk.ok("ssi-ksync --check", on=2)


@pytest.mark.exhaustive
def test_a_network_cut_of_a_minute_is_noticed_and_what_was_written_is_there(walk: Tour) -> None:
    walk.resume(guide_cluster)
    two = walk.lab.machines[2]
    walk.start_writing()
    two.monitor("set_link", name="card", up=False)
    walk.one.wait(r"nodedown 2", BOOT_S)
    # The cut itself, which is to last beyond every timeout of NFS and serf: nothing is awaited here. A longer cut proves the same.
    time.sleep(60)
    two.monitor("set_link", name="card", up=True)
    walk.one.wait(r"nodeup 2", BOOT_S)
    walk.one.send("\n")
    walk.goes_on()


def test_4_4_a_node_waits_for_the_init_node_that_reboots_and_loses_nothing(walk: Tour) -> None:
    walk.resume(guide_cluster)
    running = _upgrade_beside_a_writer(walk)
    written = walk.numbers()
    heard = len(walk.lab.machines[2].text)
    walk.one.send("reboot\n")
    walk.come_back()
    walk.until("cluster -v", r"^2: UP", BOOT_S)
    walk.goes_on()
    assert walk.numbers() > written
    output = walk.lab.machines[2].text[heard:]
    assert re.search(r"nfs: server 10\.10\.0\.254 not responding[\s\S]*nfs: server 10\.10\.0\.254 OK", output)
    _expect_node_2_to_go_on(walk, running)


@pytest.mark.exhaustive
def test_the_power_of_the_init_node_fails_after_an_upgrade_while_nodes_are_added_and_removed(walk: Tour) -> None:
    walk.resume(guide_cluster)
    running = _upgrade_beside_a_writer(walk)
    add = f"ssi-addnode --yes --node-number 9 --mac {machines.machine_mac(9)} --boot-protocol P"
    walk.one.send(f"while {add} && ssi-rmnode --yes 9; do echo round $((n+=1)); done\n")
    walk.one.wait(r"^round 2", BOOT_S)  # the third round is under way; the rest holds wherever in it the power fails
    walk.one.kill()
    walk.come_back()
    walk.until("cluster -v", r"^2: UP", BOOT_S)
    _expect_node_2_to_go_on(walk, running)
    assert walk.failed_units() == 0
    # The node is in or out; either way the next command goes on from there.
    if re.search(r"^9\s", walk.ok("cat /etc/clustertab"), re.MULTILINE):
        walk.ok("ssi-rmnode --yes 9")
    walk.ok(f"{add} && ssi-rmnode --yes 9")
    assert "up to date" in walk.ok("ssi-ksync --check")
    assert not re.search(
        r"node9|\.(new|old)-", walk.ok("cat /etc/hosts /etc/clustertab /etc/fstab; ls -A /cluster /tftpboot/ssi")
    )


def _upgrade_beside_a_writer(walk: Tour) -> list[str]:
    """Replace what the daemons of node 2 use while it writes, and return their process numbers: they keep the old files."""
    walk.start_writing()
    running = walk.daemons(2)
    walk.install_packages(walk.project.apt().download(UPGRADED))  # the same versions once more
    assert walk.daemons(2) == running
    return running


def _expect_node_2_to_go_on(walk: Tour, running: list[str]) -> None:
    """Fail unless its writer and its daemons, which have the process numbers ``running``, go on."""
    walk.goes_on()
    walk.drop_programs(2)
    assert walk.daemons(2) == running
    assert failed_units(walk.ok("onnode 2 systemctl --failed --no-pager | cat")) == 0
    walk.goes_on()
