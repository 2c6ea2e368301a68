"""Real desktops of Debian's xrdp behind HAProxy, with xfreerdp3 as their client."""

from __future__ import annotations

import itertools
import json

import pytest
from support.cluster.desktop_nodes import run_desktop_nodes

from openssi.desktop import certificate

pytestmark = pytest.mark.integration

_MARKS = itertools.count()
XRDP = "start {0} xrdp-sesman --nodaemon; start {0} xrdp --nodaemon"


@pytest.fixture(scope="module")
def nodes(cache):
    with run_desktop_nodes(cache) as made:
        made.ok("; ".join(map(XRDP.format, (2, 3))) + "; start 9 Xvfb :1 -screen 0 1024x768x24; direct 1")
        made.wait_for_weights("2=256 3=256")
        made.until("on 9 env DISPLAY=:1 xdpyinfo >/dev/null")
        yield made


def connect(nodes, user, *options):
    """Connect as ``user``, in the place of the last client."""
    nodes.until("! on 9 pkill -KILL --exact xfreerdp3")
    known = f"/cert:deny,fingerprint:sha256:{certificate.read_fingerprint(nodes.tree)}"
    nodes.ok(
        f"start 9 env DISPLAY=:1 HOME=/tmp xfreerdp3 /v:10.0.0.100 /u:{user} /p:secret {known} /f {' '.join(options)}"
    )


def wait_for_desktops(nodes, user, count):
    """Wait until ``user`` has had ``count`` desktops; return the node and the process of the last one."""
    lines = nodes.until(f"[ $(wc -l </home/{user}/desktops) -ge {count} ] && cat /home/{user}/desktops").splitlines()
    assert len(lines) == count
    node, process = lines[-1].removeprefix("node").split()
    nodes.wait_for_route(user, node)
    return node, process


def type_line(nodes, node, line):
    """Wait until keys at the client reach the terminal of the desktop on ``node``, then let it run ``line``."""
    mark = f"/tmp/{next(_MARKS)}"
    keys = "on 9 env DISPLAY=:1 xdotool mousemove 50 50 key ctrl+u type --args 1 '{}' key Return"
    nodes.until(keys.format(f"touch {mark}") + f"; sleep 0.5; on {node} test -e {mark}")
    nodes.ok(keys.format(f"{line}; touch {mark}.done"))
    nodes.until(f"on {node} test -e {mark}.done")


def wait_for_dialog(nodes, node, user):
    """Return the dialog's command line, which a process gets later in its exec than its name."""
    return nodes.until(f"on {node} pgrep --uid {user} --list-full --full '^xmessage -'")


def press_end(nodes, node, user):
    """Click on the dialog's second button."""
    environment = (
        f"$(on {node} sh -c 'grep -z ^DISPLAY= /proc/$(pgrep --uid {user} --exact xmessage)/environ' | tr -d '\\0')"
    )
    place = nodes.until(
        f"on {node} runuser -u {user} -- env {environment} xdotool search --onlyvisible --class xmessage getwindowgeometry --shell"
    )
    window = {name: int(value) for name, value in (line.split("=") for line in place.splitlines())}
    click = f"mousemove {window['X'] + 150} {window['Y'] + window['HEIGHT'] - 15} click 1"
    nodes.until(f"on 9 env DISPLAY=:1 xdotool {click}; sleep 0.5; ! on {node} pgrep --uid {user} --exact xmessage")


def test_a_user_has_one_desktop_whatever_his_client_sends_and_whatever_fails(nodes):
    connect(nodes, "alice")
    node, process = wait_for_desktops(nodes, "alice", 1)
    other = "2" if node == "3" else "3"
    type_line(nodes, node, "word=kept")
    [listed] = json.loads(nodes.ok("on 1 ssi-desktop --json"))["desktops"]
    assert (listed["user"], listed["node"]) == ("alice", int(node))

    nodes.ok(f"echo 'drained = [{node}]' >/cluster/etc/cvip.toml")
    nodes.wait_for_weights(" ".join(f"{n}={0 if n == node else 256}" for n in "23"))
    connect(nodes, "alice")
    type_line(nodes, node, "echo $word $PPID >~/saved")
    assert nodes.ok("cat /home/alice/saved") == f"kept {process}"

    connect(nodes, "alice", "/load-balance-info:'Cookie: mstshash=bob'", "/shell:xterm")
    assert f"Your desktop runs on node {node} (node{node})" in wait_for_dialog(nodes, other, "alice")
    assert nodes.run(f"on {other} pgrep --exact xterm")[0] == 1
    nodes.ok(f"on {other} pkill --exact xmessage")
    nodes.until(f"! on {other} pgrep --uid alice")

    # What systemctl restart xrdp does: the sessions are in scopes of their own.
    nodes.ok(f"on {node} pkill --exact 'xrdp|xrdp-sesman'")
    nodes.until(f"! on {node} pgrep --exact 'xrdp|xrdp-sesman'")
    nodes.wait_for_weights(f"{other}=256")
    nodes.ok(XRDP.format(node))
    nodes.wait_for_route("alice", node)
    connect(nodes, "alice")
    assert "xrdp has been restarted" in wait_for_dialog(nodes, node, "alice")
    press_end(nodes, node, "alice")
    assert wait_for_desktops(nodes, "alice", 2)[0] == node
    nodes.until(f"! on {node} kill -0 {process} && [ $(on {node} pgrep --count --exact 'Xorg|xrdp-chansrv') = 2 ]")

    nodes.ok(
        f"runuser -u alice -- sh -c 'mkdir -p ~/.config/chromium; ln -s node{node}-99 ~/.config/chromium/SingletonLock'"
    )
    nodes.ok(f"power_off {node}; members 1 {other}")
    nodes.wait_for_weights(f"{other}=256")
    connect(nodes, "alice")
    assert wait_for_desktops(nodes, "alice", 3)[0] == other
    assert nodes.ok("ls -A /home/alice/.config/chromium") == ""
    assert nodes.ok("cat /var/log/xrdp*.log") == ""
