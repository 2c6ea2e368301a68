"""The units that a node starts: openssi-generator, on trees of its own."""

from pathlib import Path

import pytest
from support.cluster.node_scripts import NODE, as_node, make_node_tree, script
from support.tools import ROOT

from openssi.cluster.config import services

GENERATOR = NODE / "usr/lib/systemd/system-generators/openssi-generator"


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    return make_node_tree(tmp_path / "root")


def generate(root: Path, tmp_path: Path) -> tuple[set[str], set[str], str | None]:
    """Return the units wanted, those masked and the default target."""
    out = {name: tmp_path / name for name in ("normal", "early", "late")}
    for directory in out.values():
        directory.mkdir(parents=True, exist_ok=True)
    script(GENERATOR, root, *out.values())
    wants = out["normal"] / "openssi-node.target.wants"
    started = {link.name for link in wants.iterdir()} if wants.exists() else set()
    early = {path.name: path for path in out["early"].iterdir()}
    target = early.pop("default.target", None)
    default = str(target.readlink()) if target else None
    assert all(path.stat().st_size == 0 for path in early.values())
    return started, set(early), default


def policy(root: Path, shipped: str, own: str = "") -> None:
    (root / services.SHIPPED).write_text(shipped)
    (root / services.OWN).write_text(own)
    for line in (shipped + own).splitlines():
        if line and not line.startswith("#"):
            (root / "usr/lib/systemd/system" / line.split()[0]).touch()


POLICY = "# comment\nssh.service every\ncron.service once\nnfs-server.service init\nserf.service none\nx.service 2:3\n"


def test_a_node_boots_into_what_the_policy_gives_it(tree: Path, tmp_path: Path) -> None:
    policy(tree, POLICY)
    as_node(tree, 2, "node")
    assert generate(tree, tmp_path) == (
        {"ssh.service", "x.service"},
        {"cron.service", "nfs-server.service", "serf.service"},
        "/usr/lib/systemd/system/openssi-node.target",
    )


@pytest.mark.parametrize(
    ("unit", "path"),
    [
        ("own.service", "usr/local/lib/systemd/system/own.service"),
        ("old.service", "etc/init.d/old"),
        ("old.service", "etc/init.d/old.sh"),
        ("one@a.service", "etc/systemd/system/one@a.service"),
        ("any@a.service", "usr/lib/systemd/system/any@.service"),
    ],
)
def test_a_unit_starts_wherever_its_file_is(tree: Path, tmp_path: Path, unit: str, path: str) -> None:
    policy(tree, "")
    (tree / services.OWN).write_text(f"{unit} every\nmissing.service every\n")
    (tree / path).parent.mkdir(parents=True, exist_ok=True)
    (tree / path).touch(0o755)
    as_node(tree, 2, "node")
    assert generate(tree, tmp_path)[0] == {unit}
    assert services.is_installed(tree, unit)


def test_a_line_without_a_suffix_is_about_the_service_as_ssi_service_lists_it(tree: Path, tmp_path: Path) -> None:
    own = "cron every\nphp8.4-fpm 3\n"
    policy(tree, "cron.service once\n", own)
    as_node(tree, 2, "node")
    assert generate(tree, tmp_path)[:2] == ({"cron.service"}, {"php8.4-fpm.service"})
    assert services.put_rule(own, "cron.service", None) == "php8.4-fpm 3\n"


def test_daemons_may_wait_for_the_root_as_long_as_it_is_away(tree: Path, tmp_path: Path) -> None:
    as_node(tree, 2, "node")
    generate(tree, tmp_path)
    # For every service: journald and udevd would be killed after three minutes.
    assert "WatchdogSec=0" in (tmp_path / "normal/service.d/openssi.conf").read_text().splitlines()


def test_the_init_node_boots_as_ever_less_what_is_others(tree: Path, tmp_path: Path) -> None:
    policy(tree, POLICY)
    as_node(tree, 1, "init")
    assert generate(tree, tmp_path) == (set(), {"serf.service", "x.service"}, None)


def test_with_root_failover_the_init_node_boots_as_the_others_and_runs_what_runs_once(
    tree: Path, tmp_path: Path
) -> None:
    policy(tree, POLICY)
    for target, unit in (("multi-user", "apache2.service"), ("timers", "backup.timer"), ("multi-user", "x.service")):
        (tree / "usr/lib/systemd/system" / unit).touch()
        wants = tree / f"etc/systemd/system/{target}.target.wants"
        wants.mkdir(exist_ok=True)
        (wants / unit).symlink_to(f"/usr/lib/systemd/system/{unit}")
    (tree / "run/ssi/failover").touch()
    as_node(tree, 1, "node")
    masked = {"nfs-server.service", "serf.service", "x.service"}
    target = "/usr/lib/systemd/system/openssi-node.target"
    assert generate(tree, tmp_path) == ({"ssh.service"}, {"cron.service", *masked}, target)
    as_node(tree, 1, "init")
    started = {"ssh.service", "cron.service", "apache2.service", "backup.timer"}
    assert generate(tree, tmp_path / "init") == (started, masked, target)
    assert "/cluster/etc/chrony-init.conf:" in (tmp_path / "init/normal/chrony.service.d/openssi.conf").read_text()
    assert (tmp_path / "init/normal/openssi-role-init").exists()  # follow-root waits for it
    assert "=/run/ssi/table-changed\n" in (tmp_path / "init/normal/openssi-refresh.path.d/openssi.conf").read_text()


def test_an_enabled_init_script_runs_where_the_root_is_served(tree: Path, tmp_path: Path) -> None:
    policy(tree, "")
    (tree / services.OWN).write_text("moved.service 2\n")
    (tree / "etc/init.d").mkdir()
    (tree / "usr/lib/systemd/system/native.service").touch()  # and not enabled
    for link in ("rc2.d/S01old", "rc3.d/S01older.sh", "rc2.d/K01off", "rc2.d/S01native", "rc2.d/S01moved"):
        path = tree / "etc" / link
        path.parent.mkdir(exist_ok=True)
        path.symlink_to(f"../init.d/{path.name[3:]}")
        path.touch(0o755)
    (tree / "run/ssi/failover").touch()
    as_node(tree, 1, "init")
    assert generate(tree, tmp_path)[0] == {"old.service", "older.service"}
    names = ("old", "older", "off", "native")
    assert [name for name in names if services.is_enabled(tree, f"{name}.service")] == ["old", "older"]


def test_the_link_of_a_masked_unit_leads_to_its_mask(tree: Path, tmp_path: Path) -> None:
    policy(tree, POLICY)
    (tree / "etc/systemd/system/x.service").symlink_to("/dev/null")
    as_node(tree, 2, "node")
    generate(tree, tmp_path)
    assert (tmp_path / "normal/openssi-node.target.wants/x.service").readlink() == Path("/etc/systemd/system/x.service")


def test_a_machine_that_is_no_node_is_left_alone(tree: Path, tmp_path: Path) -> None:
    policy(tree, POLICY)
    assert generate(tree, tmp_path) == (set(), set(), None)


def test_the_administrator_s_line_replaces_the_shipped_one(tree: Path, tmp_path: Path) -> None:
    policy(tree, POLICY, "cron.service every\nssh.service 3\n")
    as_node(tree, 2, "node")
    started, masked, _ = generate(tree, tmp_path)
    assert "cron.service" in started and "ssh.service" in masked


def test_a_unit_that_is_not_installed_is_not_wanted(tree: Path, tmp_path: Path) -> None:
    policy(tree, POLICY)
    (tree / "usr/lib/systemd/system/ssh.service").unlink()
    as_node(tree, 2, "node")
    assert "ssh.service" not in generate(tree, tmp_path)[0]


def test_generator_and_command_read_the_shipped_policy_alike(tree: Path, tmp_path: Path) -> None:
    policy(tree, (NODE / services.SHIPPED).read_text(), "logrotate.timer every\nbackup.service 2\n")
    rules = services.load_services(tree)
    assert len(rules) > 30
    as_node(tree, 2, "node")
    started, masked, _ = generate(tree, tmp_path)
    assert started == {name for name, rule in rules.items() if rule.runs_on(2, init=False)}
    assert masked == {name for name, rule in rules.items() if not rule.runs_on(2, init=False)}


def test_a_node_starts_nothing_by_itself_that_no_line_gives_it(tree: Path, tmp_path: Path) -> None:
    policy(tree, "nftables.service 3\n")
    units = tree / "usr/lib/systemd/system"
    wanted = ("nftables.service", "multipathd.service", "systemd-udevd.service", "cryptsetup.target")
    for directory, names in (("usr/lib", wanted[1:]), ("etc", wanted[:1])):
        target = "sysinit" if directory == "etc" else "default"
        (tree / directory / f"systemd/system/{target}.target.wants").mkdir(parents=True)
        for name in names:
            (tree / directory / f"systemd/system/{target}.target.wants" / name).symlink_to(
                f"/usr/lib/systemd/system/{name}"
            )
    bus = tree / "usr/share/dbus-1/system-services"
    bus.mkdir(parents=True)
    for name, unit in (("hostname1", "systemd-hostnamed.service"), ("network1", "systemd-networkd.service")):
        alias = f"dbus-org.freedesktop.{name}.service"
        (bus / f"org.freedesktop.{name}.service").write_text(f"[D-BUS Service]\nUser=root\nSystemdService={alias}\n")
        (units / alias).symlink_to(unit)
    network = {"systemd-networkd.service", "dbus-org.freedesktop.network1.service"}
    as_node(tree, 2, "node")
    assert generate(tree, tmp_path)[1] == {"nftables.service", "multipathd.service", *network}
    as_node(tree, 3, "node")
    assert generate(tree, tmp_path / "three")[1] == {"multipathd.service", *network}
    as_node(tree, 1, "init")
    assert generate(tree, tmp_path / "one")[1] == {"nftables.service"}


def test_what_is_enabled_for_the_init_node_cannot_be_started_by_hand_on_another(tree: Path, tmp_path: Path) -> None:
    policy(tree, "ssh.service every\n", "openvpn@office.service 2\n")
    for unit, target in {
        "postgresql.service": "multi-user", "ssh.service": "multi-user", "openvpn.service": "multi-user",
        "fstrim.timer": "timers", "docker.socket": "sockets",
    }.items():  # fmt: skip
        wants = tree / f"etc/systemd/system/{target}.target.wants"
        wants.mkdir(exist_ok=True)
        (wants / unit).symlink_to(f"/usr/lib/systemd/system/{unit}")

    def refused(name: str) -> set[str]:
        generate(tree, tmp_path / name)
        files = (tmp_path / name).rglob("*.d/openssi.conf")
        return {path.parent.name.removesuffix(".d") for path in files if "RefuseManualStart=yes" in path.read_text()}

    as_node(tree, 2, "node")
    others = {"postgresql.service", "postgresql@.service", "openvpn.service", "fstrim.timer", "docker.socket"}
    assert others <= refused("two")
    assert refused("two").isdisjoint({"ssh.service", "openvpn@office.service"})
    # Nor as a dependency; the instance of this node is exempt.
    for template in ("postgresql@", "openvpn@"):
        assert "ConditionPathExists=!" in (tmp_path / f"two/normal/{template}.service.d/openssi.conf").read_text()
    assert (tmp_path / "two/normal/openvpn@office.service.d/openssi.conf").read_text() == "[Unit]\n"
    as_node(tree, 1, "init")
    assert refused("one") == set()


def test_the_generator_starts_few_programs_however_many_units_are_enabled(
    tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    policy(tree, POLICY)
    as_node(tree, 2, "node")
    wants = tree / "etc/systemd/system/multi-user.target.wants"
    wants.mkdir()
    for number in range(30):
        (wants / f"daemon{number}.service").touch()
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in ("awk", "cat", "find", "ln", "mkdir", "sed"):
        (programs / name).write_text(f'#!/bin/sh\necho "$LC_ALL" >>{tmp_path}/calls\nexec /usr/bin/{name} "$@"\n')
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(programs))
    generate(tree, tmp_path)
    locales = (tmp_path / "calls").read_text().splitlines()
    assert set(locales) == {"C"}
    assert len(locales) <= 10


def test_a_node_has_a_tmp_of_its_own_though_the_init_node_s_is_on_the_root(tree: Path, tmp_path: Path) -> None:
    policy(tree, "")
    (tree / "etc/systemd/system/tmp.mount").symlink_to("/dev/null")
    as_node(tree, 2, "node")
    out = [tmp_path / name for name in ("normal", "early", "late")]
    for directory in out:
        directory.mkdir()
    script(GENERATOR, tree, *out)
    assert str((tmp_path / "early/tmp.mount").readlink()) == "/usr/lib/systemd/system/tmp.mount"
    assert "What=/cluster/self/var/tmp\n" in (tmp_path / "late/var-tmp.mount").read_text()


@pytest.mark.parametrize("unit", ["dnsmasq.service", "rpcbind.service", "rpcbind.socket", "rpc-statd.service"])
def test_what_an_administrator_runs_beside_the_cluster_is_not_masked_on_the_init_node(
    unit: str, tree: Path, tmp_path: Path
) -> None:
    # ssi-create masks what NFS version 3 needs, unless the machine uses it; our dnsmasq leaves other cards alone
    policy(tree, (ROOT / "node/tools" / services.SHIPPED).read_text())
    as_node(tree, 1, "init")
    assert unit not in generate(tree, tmp_path)[1]
    as_node(tree, 2, "node")
    (tmp_path / "other").mkdir()
    assert unit in generate(tree, tmp_path / "other")[1]
