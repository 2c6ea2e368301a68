"""README.ltsp and README.X-Windows, typed on a cluster. The screenshots stay in the test's directory."""

from __future__ import annotations

import re

import pytest
from support.machines import terminals
from support.machines.desktop_cluster import PASSWORD, desktop_cluster, plant_image, read_pages, room_cable, run_client

from openssi.core.qemu import Machine
from openssi_build.lab.walk import BOOT_S

pytestmark = [pytest.mark.boot, pytest.mark.exhaustive, pytest.mark.timeout(6 * 3600)]

AS_USER = "runuser -u {user} -- env DISPLAY=:200 "  # the first display of a node


@pytest.fixture
def cluster(walk):
    walk.resume(desktop_cluster)
    read_pages(walk)
    return walk


def enable_desktops(walk):
    assert "desktops: node 2-3, at 10.10.0.100 port 3389" in walk.follow("step-desktop-enable")
    walk.until("ssi-desktop status 2>&1 | grep -c warning", r"^0$", BOOT_S)
    walk.until("ss -Htln 'sport = 3389'", "LISTEN", BOOT_S)


def wait_for_desktop(walk, user, nodes="23"):
    """Return the node and the PID of the panel of ``user``'s one desktop, once it is drawn."""
    node = int(
        re.findall(rf"^{user} +(\d) ", walk.until("ssi-desktop status", rf"^{user} +[{nodes}] ", BOOT_S), re.MULTILINE)[
            0
        ]
    )
    walk.until(AS_USER.format(user=user) + "xwininfo -root -tree", r'"Desktop": \("xfdesktop', BOOT_S, on=node)
    return node, int(walk.until(f"pgrep --uid {user} --exact xfce4-panel", r"^\d+$", BOOT_S, on=node).split()[-1])


def wait_for_reconnect(walk, node):
    walk.until("journalctl --unit xrdp-sesman --grep 'reconnected session' | cat", "alice", BOOT_S, on=node)


def test_two_users_get_two_nodes_find_their_desktops_again_and_one_loses_his_node(cluster):
    walk = cluster
    enable_desktops(walk)
    with run_client(walk, "alice"):
        node, panel = wait_for_desktop(walk, "alice")
        with run_client(walk, "bob"):
            other, _ = wait_for_desktop(walk, "bob")
    assert {node, other} == {2, 3}

    start = walk.steps["step-screens-onnode"][0].replace("2", str(other))
    walk.ok(f"cd /; {AS_USER.format(user='alice')} setsid --fork {start} </dev/null", on=node)
    walk.until(
        AS_USER.format(user="alice") + "xlsclients", rf"^{'beta' if other == 2 else 'node3'} +\S*xterm", BOOT_S, on=node
    )

    walk.ok(f"ssi-service drain {node}; systemctl restart openssi-desktop openssi-desktop-proxy")
    walk.until("ss -Htln 'sport = 3389'", "LISTEN", BOOT_S)
    with run_client(walk, "alice"):
        wait_for_reconnect(walk, node)
    walk.ok(f"ssi-service undrain {node}")

    walk.lab.machines[other].kill()
    walk.until("cluster -v", rf"^{other}: DOWN", BOOT_S)
    with run_client(walk, "bob"):
        walk.until("pgrep --uid bob --exact xfce4-panel", r"^\d+$", BOOT_S, on=node)
    assert wait_for_desktop(walk, "alice") == (node, panel)
    assert "writes /" not in walk.ok("ssi-status --check; :")

    walk.ok("ssi-desktop disable --yes && ! dpkg --verify xrdp | grep /etc/")
    walk.until("pgrep --count --exact 'Xorg|xrdp'", r"^0$", BOOT_S, on=node)


def test_a_terminal_boots_from_the_network_to_its_user_s_desktop(cluster, project):
    walk = cluster
    enable_desktops(walk)
    plant_image(walk, *terminals.make_terminal_image(project))
    walk.follow("step-desktop-terminals")
    with run_client(walk, "alice"):
        node, panel = wait_for_desktop(walk, "alice")
    shown = "xfce4-terminal --geometry 78x20+120+120 -x sh -c 'hostname; cluster -v; /usr/sbin/ssi-desktop | cut -c -72; exec bash'"
    walk.ok(f"cd /; {AS_USER.format(user='alice')} setsid --fork {shown} </dev/null >/dev/null 2>&1", on=node)
    command = [*terminals.terminal_words(), *room_cable(walk, "terminal", "node")]
    with Machine("terminal", command, walk.lab.directory) as terminal:
        terminals.wait_for_prompt(terminal)
        terminals.type_text(terminal, "alice\n")
        terminals.wait_for_screen(terminal, terminals.shows_login, "xrdp's dialog")
        terminals.type_text(terminal, f"{PASSWORD}\n")
        wait_for_reconnect(walk, node)
        terminals.wait_for_screen(terminal, lambda screen: screen.count(bytes(3 * 400)) > 200, "the terminal window")
        terminals.save_screenshot(terminal, walk.lab.directory / "desktop.png")
    assert wait_for_desktop(walk, "alice") == (node, panel)
    assert len(re.findall(r"^\d+: ", walk.ok("cluster -v"), re.MULTILINE)) == 3


def test_two_nodes_show_a_greeter_each_with_its_own_logs(cluster):
    walk = cluster
    question = r" stops on node 1.*: |screens: node 2-3"
    walk.one.send(f"{walk.steps['step-screens'][0]}\n")
    if "stops" in walk.one.wait(question, BOOT_S)[0]:
        walk.one.send("y\n")
        walk.one.wait("screens: node 2-3", BOOT_S)
    for number in (2, 3):
        machine = walk.lab.machines[number]
        walk.until(
            "pgrep --uid lightdm --list-full greeter; pgrep --uid lightdm --list-full lightdm-gtk",
            "gtk-greeter",
            BOOT_S,
            on=number,
        )
        terminals.wait_for_screen(machine, lambda screen: b"\xff" * 3 * 150 in screen, "the greeter's fields")
        terminals.save_screenshot(machine, walk.lab.directory / f"greeter{number}.png")
        name = "beta" if number == 2 else "node3"
        walk.ok(f"grep 'Operating System: Linux {name} ' /cluster/node{number}/var/log/lightdm/Xorg.0.log")
    assert "inactive" in walk.lines("systemctl is-active lightdm; :")
    assert "lightdm" not in walk.ok("ssi-status --check; :")
