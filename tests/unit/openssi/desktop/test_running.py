"""The marks of desktops, which users can forge, and the lock that gives each user one."""

import json
import os
import pwd

import pytest

from openssi.cluster.membership import load_figures
from openssi.cvip import open_ports
from openssi.desktop import running
from openssi.desktop.desktop_lock import DesktopLock, Holder
from openssi.desktop.session import explain_refusal


def test_a_desktop_is_listed_while_its_mark_is_held_and_only_for_its_owner(tmp_path):
    own, other = (tmp_path / f"run/user/{uid}" for uid in (os.getuid(), 1))
    own.mkdir(parents=True)
    other.mkdir()
    mark = running.mark_desktop(tmp_path, on_screen=True)
    os.utime(mark, (1000, 1000))
    (other / "openssi-desktop").hardlink_to(own / "openssi-desktop")
    assert running.list_desktops(tmp_path) == (running.Desktop(pwd.getpwuid(os.getuid()).pw_name, 1000, True),)
    os.close(mark)
    assert running.list_desktops(tmp_path) == ()
    (own / "openssi-desktop").unlink()
    os.mkfifo(own / "openssi-desktop")
    assert running.list_desktops(tmp_path) == ()


def test_no_daemon_takes_the_datagram_of_another():
    report = running.DesktopReport(True, (running.Desktop("alice", 5),))
    datagram = running.encode_report(report)
    assert running.decode_report(datagram) == report
    for decode in (open_ports.decode_ports, lambda text: load_figures.decode_load(text, 0)):
        with pytest.raises(ValueError, match="Expecting value"):
            decode(datagram)
    with pytest.raises(ValueError, match="expected a report"):
        running.decode_report(open_ports.encode_ports(()))


def test_a_second_login_gets_no_lock_until_it_replaces_that_of_a_desktop_that_does_not_let_go(tmp_path):
    first, second = DesktopLock(tmp_path, 2, on_screen=False), DesktopLock(tmp_path, 3, on_screen=False)
    assert first.acquire() and not second.acquire()
    first.claim()
    assert second.read_holder() == first.own
    second.replace()
    assert first.read_holder() == second.own
    assert not DesktopLock(tmp_path, 1, on_screen=False).acquire()


@pytest.mark.parametrize(
    ("node", "on_screen", "text"),
    [
        (1, False, "xrdp has been restarted"),
        (1, True, "on the screen of node 1"),
        (2, False, "the user name alice"),
        (3, False, "is down"),
    ],
)
def test_a_refused_login_is_told_what_to_do(tmp_path, node, on_screen, text):
    (tmp_path / "run/ssi").mkdir(parents=True)
    members = [
        {"status": status, "tags": {"node": str(number)}}
        for number, status in enumerate(("alive", "alive", "failed"), 1)
    ]
    (tmp_path / "run/ssi/members.json").write_text(json.dumps({"members": members}))
    holder, own = Holder(node, "host", on_screen, "a"), Holder(1, "sun", False, "b")
    assert text in explain_refusal(tmp_path, "alice", holder, own)
