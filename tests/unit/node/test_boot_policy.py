"""The units and mounts of a node: the scripts that systemd and dpkg call, on trees of their own."""

import os
import subprocess
from pathlib import Path

import pytest
from support.tools import ROOT
from support.waiting import PATIENCE_S

from openssi.cluster import fstab, services

NODE = ROOT / "node"
GENERATOR = NODE / "usr/lib/systemd/system-generators/openssi-generator"


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    root = tmp_path / "root"
    for directory in ("etc/openssi", "run/ssi", "usr/lib/openssi", "usr/lib/systemd/system", "etc/systemd/system"):
        (root / directory).mkdir(parents=True)
    for name in ("agent-key", "every-node"):
        (root / f"usr/lib/openssi/{name}").symlink_to(NODE / f"usr/lib/openssi/{name}")
    return root


def as_node(root: Path, number: int, role: str) -> None:
    (root / "run/ssi/nodenum").write_text(f"{number}\n")
    (root / "run/ssi/role").write_text(f"{role}\n")


def script(path: Path, root: Path, *words: str | Path) -> str:
    return subprocess.run(
        [path, *words],
        env={**os.environ, "OPENSSI_ROOT": str(root)},
        check=True,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    ).stdout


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


_SYSTEMCTL = """#!/bin/sh
case $1 in
show)
    [ -e "$OPENSSI_ROOT/asked" ] || { : >"$OPENSSI_ROOT/asked"; exit 1; } # busy at first
    [ "$(cat "$OPENSSI_ROOT/run/ssi/role")" = init ] && echo b.service cron.service a.service || echo b.service a.service ;;
*) echo "$@" >>"$OPENSSI_ROOT/calls" ;;
esac
"""
_SERF = """#!/bin/sh
if [ "$1" = members ]; then # node 1 gives its services up at the second look
    [ -e "$OPENSSI_ROOT/looked" ] || member="node1 10.0.0.1:7946 alive role=init,node=1"
    [ ! -e "$OPENSSI_ROOT/told" ] || member="node2 10.0.0.2:7946 alive role=init,node=2"
    echo "$member" # an empty line for none, as serf does
    echo looked >>"$OPENSSI_ROOT/looked"
    exit
fi
[ -e "$OPENSSI_ROOT/called" ] || { : >"$OPENSSI_ROOT/called"; exit 1; } # the agent starts only now
echo "$SERF_RPC_AUTH $*" >>"$OPENSSI_ROOT/told"
"""


def test_the_node_that_serves_the_root_runs_what_runs_once_until_it_has_left_the_root(
    tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    programs = tmp_path / "programs"
    programs.mkdir()
    for name, text in (("systemctl", _SYSTEMCTL), ("serf", _SERF)):
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    follow = ROOT / "failover/system/usr/lib/openssi/follow-root"
    (tree / "cluster/etc").mkdir(parents=True)
    (tree / "run/ssi/serf.json").write_text('"rpc_auth": "key",\n')
    (tree / "run/ssi/root").mkdir()
    as_node(tree, 2, "node")
    assert script(follow, tree) == ""
    served = tree / "run/ssi/root/served-here"
    served.touch()
    for _ in range(2):  # the second call finishes an interrupted first one
        assert script(follow, tree) == "node 2 is the init node\n"
        assert (
            tree / "calls"
        ).read_text() == "daemon-reload\n--no-block try-restart chrony\n--no-block start cron.service\n"
        (tree / "calls").unlink()
    assert (tree / "looked").read_text() == "looked\n" * 3
    assert (tree / "etc/openssi/initnode").read_text() == "2\n"
    served.unlink()
    assert script(follow, tree) == "node 2 is an ordinary node\n"
    assert (tree / "calls").read_text() == "stop cron.service\ndaemon-reload\n--no-block try-restart chrony\n"
    told = (tree / "told").read_text().splitlines()
    assert told == ["key tags -set role=init"] * 2 + ["key tags -set role=node"]
    assert script(follow, tree) == ""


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
    assert refused("two").isdisjoint({"ssh.service", "openvpn@.service"})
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


MOUNTS = """\
21 1 0:19 / / rw,relatime shared:1 - nfs4 10.0.0.254:/ rw,vers=4.2
22 21 0:19 /cluster/node2 /cluster/self rw - nfs4 10.0.0.254:/ rw
23 21 0:19 /cluster/node2/var/tmp /var/tmp rw - nfs4 10.0.0.254:/ rw
24 21 0:20 / /home rw shared:2 - nfs4 10.0.0.254:/home rw
25 21 0:21 / /run rw,nosuid shared:3 master:4 - tmpfs tmpfs rw
26 21 0:22 / /dev rw - devtmpfs udev rw
27 21 8:1 / /scratch rw - ext4 /dev/sda1 rw
"""


def test_a_node_cleans_only_what_is_mounted_on_it_alone(tree: Path, tmp_path: Path) -> None:
    (tree / "proc/self").mkdir(parents=True)
    (tree / "proc/self/mountinfo").write_text(MOUNTS)
    program = tmp_path / "bin/systemd-tmpfiles"
    program.parent.mkdir()
    program.write_text('#!/bin/sh\necho "$@"\n')
    program.chmod(0o755)

    def clean(action: str) -> list[str]:
        argv = [str(NODE / "usr/lib/openssi/own-tmpfiles"), action]
        environment = {"OPENSSI_ROOT": str(tree), "PATH": f"{program.parent}:{os.environ['PATH']}"}
        return subprocess.run(argv, env=environment, check=True, capture_output=True, text=True).stdout.splitlines()

    own = "--prefix=/var/tmp --prefix=/run --prefix=/scratch"
    assert clean("clean") == [f"--clean {own}"]
    assert clean("setup") == [f"--remove --boot {own}", "--create --boot --exclude-prefix=/dev"]


FSTAB = """\
# comment
LABEL=root / ext4 errors=remount-ro 0 1
UUID=1 /boot ext4 defaults 0 2
/dev/vdb none swap sw,nofail,x-ssi.node=2 0 0
/dev/vdc none swap defaults,node=2:3 0 0
tmpfs /scratch tmpfs x-ssi.node=*,size=1m
LABEL=opt /opt ext3 chard,defaults,node=1:2 1 1
server:/data /data nfs4 x-ssi.node=1:3 0 0
"""


def test_the_ha_layer_mounts_what_moves_with_the_root_and_no_node_does(tree: Path) -> None:
    (tree / "etc/fstab").write_text("UUID=2 /opt ext4 chard,x-ssi.node=1:2 0 2\nUUID=3 /mnt ext4 x-ssi.node=1 0 2\n")
    as_node(tree, 1, "init")
    lines = NODE / "usr/lib/openssi/lines-here"
    assert script(lines, tree, "fstab").splitlines() == [
        "UUID=2 /opt ext4 defaults 0 2",
        "UUID=3 /mnt ext4 defaults 0 2",
    ]
    (tree / "run/ssi/failover").touch()
    assert script(lines, tree, "fstab").splitlines() == ["UUID=3 /mnt ext4 defaults 0 2"]
    # The layer may still have it when the table gives it to a node again.
    (tree / "cluster/etc").mkdir(parents=True)
    (tree / "cluster/etc/failover.fstab").write_text("# written\nUUID=3 /mnt ext4 rw 0 0\n")
    assert script(lines, tree, "fstab").splitlines() == []


@pytest.mark.parametrize(
    ("number", "role", "mounted"),
    [
        (1, "init", ["LABEL=root / ext4 errors=remount-ro 0 1", "UUID=1 /boot ext4 defaults 0 2",
                     "tmpfs /scratch tmpfs size=1m 0 0", "LABEL=opt /opt ext3 defaults 1 1",
                     "server:/data /data nfs4 defaults 0 0"]),
        (2, "node", ["/dev/vdb none swap sw,nofail 0 0", "/dev/vdc none swap defaults 0 0",
                     "tmpfs /scratch tmpfs size=1m 0 0"]),
        (3, "node", ["/dev/vdc none swap defaults 0 0", "tmpfs /scratch tmpfs size=1m 0 0",
                     "server:/data /data nfs4 defaults 0 0"]),
    ],
)  # fmt: skip
def test_each_node_takes_its_own_lines_of_the_one_fstab(tree: Path, number: int, role: str, mounted: list[str]) -> None:
    (tree / "etc/fstab").write_text(FSTAB)
    as_node(tree, number, role)
    assert script(NODE / "usr/lib/openssi/lines-here", tree, "fstab").splitlines() == mounted


def test_a_directory_that_is_bound_is_there_on_every_node(tree: Path) -> None:
    (tree / "etc/fstab").write_text("/data/home /home none bind,x-ssi.node=* 0 0\n")
    lines = NODE / "usr/lib/openssi/lines-here"
    as_node(tree, 1, "init")
    assert script(lines, tree, "fstab") == "/data/home /home none bind 0 0\n"
    as_node(tree, 2, "node")
    assert script(lines, tree, "fstab") == "/data/home /home none bind,_netdev 0 0\n"


def test_a_filesystem_of_the_network_is_mounted_on_each_node_of_a_list(tree: Path) -> None:
    kinds = {"//nas/x": "cifs", "mon:/": "ceph", "me@nas:": "fuse.sshfs", "nas:/x": "nfs"}
    rows = [f"{device} /{kind} {kind} defaults,x-ssi.node=1:2 0 0" for device, kind in kinds.items()]
    (tree / "etc/fstab").write_text("\n".join([*rows, "/dev/sdb1 /disk ext4 x-ssi.node=1:2 0 0", ""]))
    as_node(tree, 2, "node")
    mounted = script(NODE / "usr/lib/openssi/lines-here", tree, "fstab").splitlines()
    assert [line.split()[2] for line in mounted] == list(kinds.values())
    assert fstab.own_mount_points((tree / "etc/fstab").read_text().replace("1:2", "*"), 1) == ["/disk"]


CRYPTTAB = """\
# comment
cswap /dev/vdb /dev/urandom cipher=aes-xts-plain64,swap
home UUID=1 none
data /dev/vdc none luks,x-ssi.node=2:3
swap /dev/vdd /dev/urandom x-ssi.node=*,swap
"""
VERITYTAB = "usr /dev/vda1 /dev/vda2 00ff\nopt /dev/vda3 /dev/vda4 00ff x-ssi.node=2\n"
EVERY = "swap /dev/vdd /dev/urandom swap"


@pytest.mark.parametrize(
    ("number", "role", "opened", "verified"),
    [
        (1, "init", ["cswap /dev/vdb /dev/urandom cipher=aes-xts-plain64,swap", "home UUID=1 none", EVERY],
         ["usr /dev/vda1 /dev/vda2 00ff"]),
        (2, "node", ["data /dev/vdc none luks", EVERY], ["opt /dev/vda3 /dev/vda4 00ff "]),
        (3, "node", [EVERY], []),
    ],
)  # fmt: skip
def test_no_node_opens_or_formats_a_disk_by_the_line_of_another(
    tree: Path, number: int, role: str, opened: list[str], verified: list[str]
) -> None:
    (tree / "etc/crypttab").write_text(CRYPTTAB)
    (tree / "etc/veritytab").write_text(VERITYTAB)
    as_node(tree, number, role)
    here = NODE / "usr/lib/openssi/lines-here"
    assert script(here, tree, "crypttab").splitlines() == opened
    assert script(here, tree, "veritytab").splitlines() == verified
    assert script(here, tree, "integritytab") == ""


GENERATORS = {
    "systemd-fstab-generator": ("SYSTEMD_FSTAB", "fstab"),
    "systemd-cryptsetup-generator": ("SYSTEMD_CRYPTTAB", "crypttab"),
    "systemd-veritysetup-generator": ("SYSTEMD_VERITYTAB", "veritytab"),
    "systemd-integritysetup-generator": ("SYSTEMD_INTEGRITYTAB", "integritytab"),
}


@pytest.mark.parametrize("name", GENERATORS)
def test_each_generator_of_systemd_reads_this_node_s_lines(name: str, tree: Path, tmp_path: Path) -> None:
    variable, table = GENERATORS[name]
    for path in ("usr/lib/systemd/system-generators", "units", "other"):
        (tree / path).mkdir(parents=True, exist_ok=True)
    (tree / "etc" / table).write_text("a b c d\nmine b c x-ssi.node=2 x-ssi.node=2\n")
    wrapper = NODE / "etc/systemd/system-generators" / name
    generator = tree / "usr/lib/systemd/system-generators" / name
    assert script(wrapper, tree, tree / "units", tree / "other", tree / "other") == ""  # it is not installed
    generator.write_text(
        f'#!/bin/sh\ncat "${variable}"\nmkdir "$1/remote-fs.target.requires"\n'
        'ln -s ../data.mount "$1/remote-fs.target.requires/"\n'
    )
    generator.chmod(0o755)
    (tree / "usr/lib/openssi/lines-here").symlink_to(NODE / "usr/lib/openssi/lines-here")
    as_node(tree, 2, "node")
    output = script(wrapper, tree, tree / "units", tree / "other", tree / "other")
    assert [line.split()[0] for line in output.splitlines()] == ["mine"]
    assert (tree / "units/openssi-node.target.wants/data.mount").readlink() == Path("../data.mount")


@pytest.mark.parametrize("unit", ["dnsmasq.service", "rpcbind.service", "rpcbind.socket", "rpc-statd.service"])
def test_what_an_administrator_runs_beside_the_cluster_is_not_masked_on_the_init_node(
    unit: str, tree: Path, tmp_path: Path
) -> None:
    # ssi-create masks what NFS version 3 needs, unless the machine uses it; our dnsmasq leaves other cards alone
    policy(tree, (ROOT / "node" / services.SHIPPED).read_text())
    as_node(tree, 1, "init")
    assert unit not in generate(tree, tmp_path)[1]
    as_node(tree, 2, "node")
    (tmp_path / "other").mkdir()
    assert unit in generate(tree, tmp_path / "other")[1]
