"""Members come and go while the engine serves the root: a witness is replaced by a node that reaches the disk, then a dead member by a witness."""

from __future__ import annotations

import shlex
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.ha import lost_server
from support.ha.member_consoles import (
    ask_layer,
    find_server,
    switch_all_off,
    type_in_layer,
    wait_for_engine,
    wait_for_writers,
    wait_in_layer,
)
from support.tools import HA_DATA, needs
from support.waiting import PATIENCE_S

from openssi.cluster.config import configuration
from openssi.cluster.ha import engine_members, failover_settings
from openssi.cluster.ha.failover_settings import IN_LAYER, MEMBERS, FailoverSettings
from openssi.cluster.ha.pacemaker import standby_command
from openssi.core import files, run
from openssi_build.lab import small_members
from openssi_build.lab.machines import Lab
from openssi_build.lab.power_switch import PowerSwitch
from openssi_build.lab.small_members import DISK, SERVES, SmallMembers
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = [pytest.mark.boot, pytest.mark.timeout(3600)]

NODES = small_members.list_nodes("ssww")
# the nodes that reach the disk, and the witnesses
STAGES = (((1, 2), (3,)), ((1, 2, 4), ()), ((1, 2), (3,)), ((1, 2, 4), (3,)))
Stage = tuple[SmallMembers, dict[str, str]]


def make_stages(project: Project, debian: Path, lab: Lab, switch: PowerSwitch, disk: Path) -> list[Stage]:
    """Return the machines and the layer's texts of each stage; its change for the running engine is /changeN on ``disk``."""
    top, stages = lab.directory / "root", []
    for index, (able, witnesses) in enumerate(STAGES):
        (top / configuration.TABLE).write_text("".join(replace(n, initnode=n.number in able).line for n in NODES))
        settings = FailoverSettings(f"UUID={DISK}", witnesses, token_ms=10000, watchdog_s=15)
        boards = switch.install(top, able + witnesses)
        members = small_members.make_members(project, debian, settings, lab, dict.fromkeys(able, disk), boards=boards)
        key = shutil.copy(lab.directory / "key.img", top / failover_settings.KEY)
        texts = failover_settings.engine_files(configuration.load_cluster(top), settings, HA_DATA / "templates")
        files.write_file(top / "change", engine_members.pack_change(texts, Path(key).read_bytes()))
        run.run(["debugfs", "-w", "-R", f"write {top / 'change'} change{index}", disk])
        stages.append((replace(members, image=members.image.rename(lab.directory / f"initrd{index}.img")), texts))
    return stages


def query_lists(lab: Lab) -> str:
    """Return the nodes that corosync and pacemaker have, as parse_engine_view() takes them."""
    server = lab.machines[find_server(lab)]
    server.send(f"start echo '<5>LISTS' $(/in-layer sh -c {shlex.quote(engine_members.ASK_LISTS)}) . >/dev/kmsg\n")
    lists = server.wait(r"\] LISTS (corosync=.*) (pacemaker=.*) \.\s", PATIENCE_S)
    return f"{lists[1]}\n{lists[2]}\n"


def change_members(lab: Lab, stages: list[Stage], old: int, index: int, online: str, *, until: str = "") -> None:
    """Type the steps from stage ``old`` to stage ``index`` at the members ``online``, or those before the one with the word ``until``."""
    running = engine_members.parse_engine_view(query_lists(lab) + stages[old][1][MEMBERS] + online)
    for number, argv in engine_members.plan_member_change(running, stages[index][1], find_server(lab)):
        if until in argv:
            return
        line = shlex.join(argv).replace(IN_LAYER, "/in-layer").replace(engine_members.CHANGE, f"change{index}")
        lab.machines[number].send(f"start {line}; echo '<5>STEP' $? | cat >/dev/kmsg\n")
        assert lab.machines[number].wait(r"\] STEP (\d+)\s", PATIENCE_S)[1] == "0", line


def test_members_are_replaced_without_a_pause_and_the_new_ones_do_their_part(project: Project, tmp_path: Path) -> None:
    needs("mmdebstrap", "qemu-system-x86_64", "vde_switch", "mke2fs")
    base = package_chroot.machine_base(project.root, project.cache)
    with Chroot(base) as debian, Lab(tmp_path, tmp_path, nice=-10) as lab, PowerSwitch(lab.machines) as switch:
        disk = small_members.make_root(project, debian.path, tmp_path, NODES, pause_s=3)
        stages = make_stages(project, debian.path, lab, switch, disk)
        one, two, three = (stages[0][0].start(number) for number in (1, 2, 3))
        wait_for_writers(lab)
        wait_for_engine(one, "node1 node2 node3")

        # A join is interrupted when corosync counts the new member, and undone.
        change_members(lab, stages, 0, 3, "node1 node2 node3", until="--wait")
        assert query_lists(lab).count("node4") == 2
        change_members(lab, stages, 0, 0, "node1 node2 node3")
        assert [query_lists(lab).count(name) for name in ("node3", "node4")] == [2, 0]

        # So is a removal: the standby that it leaves ends as any other.
        change_members(lab, stages, 0, 1, "node1 node2 node3", until="--wait")
        change_members(lab, stages, 0, 0, "node1 node2 node3")
        wait_in_layer(one, "crm_mon -1 | grep -q node3:.standby")
        assert ask_layer(one, "cibadmin --query --scope nodes | grep -c standby") == ["0"]
        type_in_layer(one, shlex.join(standby_command(3, False)[1:]))
        wait_for_engine(one, "node1 node2 node3")

        change_members(lab, stages, 0, 1, "node1 node2 node3")
        change_members(lab, stages, 0, 1, "node1 node2")  # as after an interruption
        wait_for_engine(one, "node1 node2")
        four = stages[1][0].start(4)
        wait_for_engine(one, "node1 node2 node4")
        wait_for_writers(lab)  # node 3, too: its watchdog is off
        assert (one.text + two.text).count(SERVES) == 1

        # The others have learnt of its board: its watchdog hangs with it.
        type_in_layer(one, "crm_resource --resource root --move --node node4")
        four.wait(SERVES, PATIENCE_S)
        type_in_layer(one, "crm_resource --resource root --clear")
        four.monitor("stop")
        wait_for_engine(one, "node1 node2")
        assert not lab.machines.pop(4).running

        change_members(lab, stages, 1, 2, "node1 node2")
        one.send("start echo '<5>LEFT' $(/in-layer cibadmin --query --scope configuration | grep -c node4)\n")
        assert one.wait(r"\] LEFT (\d+)\s", PATIENCE_S)[1] == "0"
        wait_for_engine(one, "node1 node2")
        assert three.running  # not fenced for its former life
        three.kill()
        stages[2][0].start(3)
        wait_for_engine(one, "node1 node2 node3")
        lost = find_server(lab)
        lab.machines[lost].kill()
        wait_for_engine(lab.machines[3], f"node{3 - lost} node3")
        lost_server.check_root(disk, switch_all_off(lab))
