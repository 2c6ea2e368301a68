"""ssi-desktop on a tree: the files that it changes, what it lets the nodes run, and what it refuses."""

import json
import shutil
from types import SimpleNamespace

import pytest
from support.cluster import machine_tree
from support.cluster.commands import run_command
from support.tools import ROOT, needs

from openssi.cluster.cdsl import cdsl
from openssi.cluster.config import configuration, services
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.cluster.state import open_files
from openssi.desktop import running, xrdp_settings

FILES = {
    xrdp_settings.XRDP: "[Globals]\n; a comment\nport=3389\ncertificate=\nkey_file=\n\n[Logging]\nLogFile=xrdp.log\nEnableSyslog=true\n[Xorg]\nport=-1\n",
    xrdp_settings.SESMAN: "[Globals]\nDefaultWindowManager = startwm.sh\n[Security]\n[Sessions]\n#MaxDisplayNumber=63\n[Logging]\n[Chansrv]\n",
    "usr/lib/systemd/system/xrdp.service": "",
    "usr/lib/systemd/system/lightdm.service": "",
    "var/lib/lightdm/state": "",
    services.SHIPPED: (ROOT / "node/tools" / services.SHIPPED).read_text(),
}  # fmt: skip


@pytest.fixture
def desktop(cluster_tree, monkeypatch, capsys):
    """The command; ``lines`` has what it has let the nodes run."""
    needs("openssl")
    for name, text in FILES.items():
        (cluster_tree / name).parent.mkdir(parents=True, exist_ok=True)
        (cluster_tree / name).write_text(text)
    (cluster_tree / "etc/alternatives").mkdir(exist_ok=True)
    (cluster_tree / "etc/alternatives/x-session-manager").symlink_to("/usr/bin/startxfce4")
    with (cluster_tree / configuration.SETTINGS).open("a") as settings:
        settings.write('cvip = "192.0.2.100"\n')

    def run_on_nodes(numbers, argv, **_):
        if "is-active" in argv:
            return [NodeResult(number, 0 if number in call.active else 3, b"") for number in numbers]
        call.lines += [(number, argv[-1].split("; ")[-1]) for number in sorted(numbers)]
        return [NodeResult(number, 0, b"") for number in numbers]

    def call(*words):
        call.lines = []
        status = run_command("ssi-desktop", list(words), monkeypatch)
        return SimpleNamespace(status=status, **capsys.readouterr()._asdict())

    call.active = ()
    monkeypatch.setattr(parallel_commands, "run_on_nodes", run_on_nodes)
    monkeypatch.setattr(open_files, "require_unused", lambda *_: None)
    return call


def scopes(root):
    return {
        unit: rule.scope for unit, rule in services.load_services(root).items() if "xrdp" in unit or "desktop" in unit
    }


def report(root, **nodes):
    reports = {int(name[1:]): running.DesktopReport(True, desktops) for name, desktops in nodes.items()}
    (root / running.FILE).write_text(running.format_reports(reports))


def test_nodes_are_enabled_one_after_another_without_a_restart_and_disabling_restores_the_files(desktop, cluster_tree):
    assert "desktops: node 2, at 192.0.2.100 port 3389\ncertificate: SHA-256 " in desktop("enable", "earth").out
    assert desktop.lines[:2] == [(number, "systemctl stop xrdp.service xrdp-sesman.service") for number in (1, 2)]
    assert desktop.lines[-2:] == [
        (2, "systemctl start xrdp.service"),
        (1, "systemctl start openssi-desktop-proxy.service"),
    ]
    settings = (cluster_tree / xrdp_settings.XRDP).read_text()
    assert [xrdp_settings.read_setting(settings, section, "port") for section in ("Globals", "Xorg")] == ["3390", "-1"]
    assert (cluster_tree / xrdp_settings.KEY[1:]).stat().st_mode & 0o777 == 0o600
    assert "PRIVATE" not in (cluster_tree / xrdp_settings.CERTIFICATE[1:]).read_text()
    before = desktop("status").out.splitlines()[1]

    assert desktop("enable", "1").out.splitlines()[1] == before
    assert not [line for _, line in desktop.lines if "stop" in line or "restart" in line]
    assert (cluster_tree / xrdp_settings.XRDP).read_text() == settings
    assert list(scopes(cluster_tree).values()) == ["every", "once", "1:2", "1:2"]

    report(cluster_tree, n1=(), n2=(running.Desktop("alice", 0),))
    assert "the desktops of alice will end, with their unsaved work (--yes" in desktop("disable", "2").err
    assert desktop("disable", "1").status == 0 and scopes(cluster_tree)["xrdp.service"] == "2"
    assert desktop("disable", "--yes").out == "no node serves desktops (ssi-desktop enable NODES)\n"
    assert set(scopes(cluster_tree).values()) == {"none"}
    assert all((cluster_tree / name).read_text() == text for name, text in FILES.items())
    assert not (cluster_tree / xrdp_settings.DCONF).exists()


def test_the_administrator_s_certificate_and_dconf_databases_stay(desktop, cluster_tree):
    settings, profile = cluster_tree / xrdp_settings.XRDP, cluster_tree / xrdp_settings.DCONF
    settings.write_text(settings.read_text().replace("certificate=", "certificate=/etc/own.pem"))
    (cluster_tree / "etc/own.pem").write_text("-----BEGIN CERTIFICATE-----\nYWJj\n-----END CERTIFICATE-----\n")
    profile.parent.mkdir(parents=True)
    profile.write_text("user-db:user\nsystem-db:site\n")
    assert "SHA-256 ba:78:16:bf:" in desktop("enable", "2").out  # of "abc"
    assert profile.read_text().splitlines()[1:] == ["service-db:keyfile/user", "system-db:site"]
    desktop("disable")
    assert profile.read_text() == "user-db:user\nsystem-db:site\n"


def test_status_lists_user_node_and_idle_time_and_what_is_wrong(desktop, cluster_tree, monkeypatch):
    desktop("enable", "@all")
    monkeypatch.setattr("time.time", lambda: 5000.0)
    report(cluster_tree, n2=(running.Desktop("b\x1b[2Job", 640), running.Desktop("alice", 4996, on_screen=True)))
    (cluster_tree / xrdp_settings.SESMAN).write_text(FILES[xrdp_settings.SESMAN])
    result = desktop()
    assert [line.split() for line in result.out.splitlines()[-2:]] == [
        ["alice", "2", "0:00:04", "on", "its", "screen"], ["b?[2Job", "2", "1:12:40"],
    ]  # fmt: skip
    assert "sesman.ini lacks the cluster's settings" in result.err and "node 1 has not reported" in result.err
    assert json.loads(desktop("--json").out)["desktops"][0] == {
        "user": "alice",
        "node": 2,
        "idle-s": 4,
        "on-screen": True,
    }


def test_status_warns_when_nobody_can_get_a_desktop(desktop, cluster_tree):
    desktop("enable", "1")
    (cluster_tree / running.FILE).write_text(running.format_reports({1: running.DesktopReport(True, (), True)}))
    assert desktop().err == ""
    report(cluster_tree, n1=())
    (cluster_tree / "cluster/etc/cvip.toml").write_text("drained = [1]\n")
    assert [line.split(":")[1] for line in desktop().err.splitlines()] == [
        " all nodes that serve are drained",
        " HAProxy does not listen",
    ]


@pytest.mark.parametrize(
    ("words", "removed", "message"),
    [
        ("enable 2", "cvip", "no cvip: clients need the cluster's address (set one"),
        ("enable 2", "etc/alternatives/x-session-manager", "no desktop environment is installed (for example: apt-get"),
        ("enable 2", "space", "/etc: 0 MiB free: expected 10 MiB (free some space)"),
        ("enable 2", xrdp_settings.SESMAN, "/etc/xrdp/sesman.ini: no section [Globals] (restore"),
        ("enable 9", "", "node 9: not in /etc/clustertab"),
        ("enable @down", "", "no node is in this set"),
        ("screens 2", "usr/lib/systemd/system/lightdm.service", "lightdm is not installed (apt-get install lightdm)"),
        ("screens 2", "space", "free some space"),
        ("enable", "", "enable: expected nodes"),
        ("enable 2 --off", "", "--off: expected screens or terminals"),
    ],
)
def test_bad_input_gets_one_line_and_changes_nothing(desktop, cluster_tree, monkeypatch, words, removed, message):
    if removed == "cvip":
        settings = cluster_tree / configuration.SETTINGS
        settings.write_text(settings.read_text().replace("cvip", "# cvip"))
    elif removed == "space":
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=4096))
    elif removed:
        (cluster_tree / removed).unlink()
    before = machine_tree.picture(cluster_tree)
    result = desktop(*words.split())
    assert result.status and message in result.err and result.err.count("\n") == 1
    after = machine_tree.picture(cluster_tree)
    assert {name for name in {*before, *after} if before.get(name) != after.get(name)} <= {configuration.LOCK}
    assert desktop.lines == []


def test_a_dry_run_shows_the_lines_and_changes_nothing(desktop, cluster_tree):
    before = machine_tree.picture(cluster_tree)
    assert "+port=3390" in desktop("enable", "2", "--dry-run").out
    assert "~ /var/lib/lightdm (a copy for each node)" in desktop("screens", "2", "--dry-run").out
    assert machine_tree.picture(cluster_tree) == before


def test_screens_get_their_own_state_and_no_session_ends_without_consent(desktop, cluster_tree):
    desktop.active = [1]
    assert "LightDM stops on node 1, with any session on that screen (--yes" in desktop("screens", "2").err
    assert desktop("screens", "2", "--yes").out.endswith("screens: node 2\n")
    assert (desktop.lines[0], desktop.lines[-1]) == (
        (1, "systemctl stop lightdm.service"),
        (2, "systemctl start lightdm.service"),
    )
    assert {"/var/lib/lightdm", "/var/log/lightdm"} <= set(map(str, cdsl.list_cdsls(cluster_tree, 2)))
    desktop.active = [2]
    assert desktop("screens", "1").out == "screens: node 1-2\n"
    assert desktop("screens", "--off", "--yes").out == "no node shows a greeter\n"
    assert services.load_services(cluster_tree)["lightdm.service"].scope == "none"


@pytest.mark.parametrize(
    ("before", "words", "failing", "settings"),
    [
        ("status", "enable 2", "stop xrdp", "unchanged"),
        ("status", "enable 2", "start xrdp", "saved"),
        ("enable 2", "disable --yes", "stop xrdp", "unchanged"),
        ("enable 2", "disable --yes", "stop openssi-desktop", "unchanged"),
        ("status", "screens 2 --yes", "stop lightdm", "unchanged"),
        ("status", "screens 2 --yes", "start lightdm", "saved"),
    ],
)
def test_a_failure_on_a_node_tells_whether_the_settings_were_written(
    desktop, cluster_tree, monkeypatch, before, words, failing, settings
):
    desktop(*before.split())
    rules = services.load_services(cluster_tree)
    monkeypatch.setattr(
        parallel_commands,
        "run_on_nodes",
        lambda numbers, argv, **_: [NodeResult(number, int(failing in argv[-1]), b"") for number in numbers],
    )
    assert f"exit status 1 (the settings are {settings}: fix that" in desktop(*words.split()).err
    assert (services.load_services(cluster_tree) == rules) == (settings == "unchanged")
