"""ssi-demo's verdicts and refusals, with an onnode that runs its command here."""

import os
import select

import pytest
from support.cluster.commands import run_command

from openssi.cluster.ha import failover_settings
from openssi.demo.stage import Stage


@pytest.fixture
def demo(cluster_tree, tmp_path, monkeypatch, capsys):
    """The command, with the text of an onnode; it must leave the home empty."""
    home, programs = tmp_path / "home", tmp_path / "bin"
    home.mkdir()
    programs.mkdir()
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("PATH", f"{programs}:/usr/bin:/bin")

    def call(*words, onnode='shift; exec "$@"'):
        (programs / "onnode").write_text(f"#!/bin/sh\n{onnode}\n")
        (programs / "onnode").chmod(0o755)
        status = run_command("ssi-demo", list(words), monkeypatch)
        assert list(home.iterdir()) == []
        return status, "".join(capsys.readouterr())

    return call


def test_an_act_shows_its_commands_and_holds_only_with_the_right_result(demo):
    status, text = demo("--unattended", "1")
    assert status == 0 and "$ onnode 2 cat note\nhello from node 1\nIt held: " in text
    status, text = demo("--unattended", "1", onnode=r"printf 'other\033[2J text\n'")
    assert status == 1 and "It failed: node 2 has read another text" in text and "\x1b" not in text
    assert demo("--unattended", "1", onnode="exit 255")[0] == 1


def test_an_act_without_its_package_is_skipped_with_the_lines_that_install_it(demo):
    status, text = demo("--unattended", "4", "2", "1")
    assert status == 3 and text.endswith("held: 1; skipped: 2 4\n")
    assert "It needs: apt-get install openssi-migrate\n" in text
    assert (
        "It needs: apt-get install openssi-loadlevel; apt-get install openssi-migrate; ln /bin/bash /bin/bash-ll; loadlevel migrate\n"
        in text
    )


def test_nobody_is_asked_to_pull_the_plug_of_the_only_server_of_the_root(demo, cluster_tree):
    (cluster_tree / "run/ssi/nodenum").write_text("2\n")
    status, text = demo("--unattended", "5")
    assert status == 3 and "log in on node 1" in text and "Pull" not in text
    (cluster_tree / failover_settings.SETTINGS).touch()
    with (cluster_tree / "etc/clustertab").open("a") as table:
        table.write("3\t10.0.0.3\t52:54:00:00:00:03\tP\t1\t-\n")
    assert "It needs: power on node 3\n" in demo("--unattended", "5")[1]


def test_bad_input_gets_one_line(demo, cluster_tree):
    assert demo("--unattended", "6") == (2, "ssi-demo: error: ACT: expected 1 to 5 (see ssi-demo --help)\n")
    assert demo() == (1, "ssi-demo: error: no terminal to read keys from (--unattended)\n")
    (cluster_tree / "run/ssi/members.json").write_text('{"members": []}')
    assert "no other node is UP (power one on" in demo("--unattended")[1]


def test_a_key_counts_from_the_moment_of_its_question_and_an_earlier_one_does_not(tmp_path, monkeypatch):
    keyboard, terminal = os.openpty()
    stdin = os.dup(0)

    def press(key):
        os.write(keyboard, key)
        select.select([terminal], [], [])

    def read(descriptor, size, read=os.read):
        assert select.select([descriptor], [], [], 0)[0], "the key is lost"
        return read(descriptor, size)

    monkeypatch.setattr(Stage, "say", lambda *_: press(b"\n"))
    monkeypatch.setattr(os, "read", read)
    try:
        os.dup2(terminal, 0)
        press(b"s\n")
        assert Stage(tmp_path, 1, [2], tmp_path, is_attended=True).read_key("Enter starts it") == "\n"
    finally:
        os.dup2(stdin, 0)
        for descriptor in (keyboard, terminal, stdin):
            os.close(descriptor)
