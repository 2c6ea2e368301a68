"""Ordinary software on the shared root of the guide's cluster, and the recipes as their pages have them."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.machines.extra_packages import offer_packages
from support.machines.guide_walk import guide_cluster
from support.machines.tour import Tour
from support.tools import ROOT

from openssi.core import run
from openssi_build.lab import guide, machines
from openssi_build.lab.walk import BOOT_S, PROMPT

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]

ALICE = "runuser -u alice --"


@pytest.fixture
def cluster(walk: Tour) -> Tour:
    walk.resume(guide_cluster)
    for page in ("service-state", "slurm", "mpi", "containers"):
        walk.steps.update(guide.parse_steps((ROOT / f"docs/{page}.md").read_text()))
    return walk


def test_redis_on_every_node_keeps_the_keys_of_each(cluster):
    with offer_packages(cluster, "redis-server"):
        install, split = cluster.steps["step-state-redis"]
        cluster.ok(install)
    assert re.search(r"in use by redis-server \(\d+\) on node 1", cluster.ok("! mklocalfile /var/lib/redis"))
    # A script goes on, with a warning.
    assert "--split-state" in cluster.ok("ssi-service set --now redis-server every </dev/null")
    assert "redis-server.service writes /var/lib/redis" in cluster.ok("! ssi-status --check")
    cluster.ok(split)
    assert {"1: PONG", "2: PONG"} <= set(cluster.follow("step-state-check").splitlines())
    for number in (1, 2):
        cluster.ok(f"redis-cli set key of{number} && redis-cli save | grep OK", on=number)
    cluster.ok("systemctl kill --signal KILL redis-server; systemctl restart redis-server")
    assert "of1" in cluster.ok("redis-cli get key")
    assert "on node 2" in cluster.ok("! mkglobalfile --force /var/lib/redis")


def test_users_and_names_are_the_same_on_every_node(cluster):
    cluster.ok("groupadd project && install -d -m 2770 -g project /srv/project")
    write = f"{ALICE} touch /srv/project/file && echo allowed || echo denied"
    assert "denied" in cluster.lines(write, on=2)
    # The server would remember her groups for half an hour.
    cluster.ok("usermod -aG project alice")
    cluster.until(write, r"^allowed$", 300, on=2)
    cluster.ok("gpasswd --delete alice project && rm /srv/project/file")
    with_old_groups = (
        "setpriv --reuid alice --regid alice --groups project touch /srv/project/new$RANDOM || echo denied"
    )
    cluster.until(with_old_groups, r"^denied$", 300, on=2)

    # Her command has her slice, and starts no systemd of hers.
    output = cluster.ok(f"{ALICE} onnode 2 sh -c 'cat /proc/self/cgroup; ls -d /run/user/$(id -u); logger hello'")
    assert re.search(r"/user-1000\.slice/session-\w+\.scope\s+/run/user/1000", output)
    cluster.ok("! systemctl is-active user@1000", on=2)
    cluster.until(f"{ALICE} onnode 2 journalctl --user --no-pager --output cat | cat", r"^hello$", 300)
    cluster.ok("! runuser -u nobody -- cat /var/log/journal/$(cat /etc/machine-id)/user-1000.journal >/dev/null", on=2)

    # Another kind of login still gets one.
    cluster.ok("systemd-run --wait -p PAMName=login -p User=alice systemctl is-active user@1000", on=2)

    cluster.ok("echo old >/srv/cfg && onnode 2 cat /srv/cfg && mv /srv/cfg /srv/cfg~ && echo new >/srv/cfg")
    assert "new" in cluster.lines("sleep 3; onnode 2 cat /srv/cfg")


@pytest.mark.exhaustive
def test_a_server_with_less_memory_takes_the_same_requests_and_a_stalled_node_is_shown(cluster):
    cluster.ok("rpc.nfsd 0; echo 65536 >/proc/fs/nfsd/max_block_size; systemctl restart nfs-server")
    assert "1048576" in cluster.lines("cat /proc/fs/nfsd/max_block_size")
    cluster.ok("dd if=/dev/zero of=/srv/large bs=1M count=8 conv=fsync", on=2)
    cluster.ok(f"nft insert rule inet openssi input ip saddr {machines.NETWORK}.2 tcp dport 2049 drop")
    cluster.until("cluster -v", r"^2: UP .*root not responding", BOOT_S)
    assert "its root is not responding" in cluster.ok("! ssi-status")
    cluster.ok("/usr/lib/openssi/guard-ports")
    cluster.until("cluster -v", r"^2: UP .* node$", BOOT_S)


@pytest.mark.exhaustive
def test_a_job_for_at_runs_from_another_node_and_a_fragile_acl_is_reported(cluster):
    with offer_packages(cluster, "at", "acl"):
        cluster.ok("apt-get install --yes at acl")
    cluster.ok(f"cd /home/alice && echo 'echo ran >ran' | {ALICE} onnode 2 at now; cd")
    cluster.until("cat /home/alice/ran", r"^ran$", 600)  # atd itself would sleep for an hour
    cluster.ok("install -m 640 /etc/hosts /srv/file && setfacl -m u:alice:rw /srv/file")
    assert "acls: /srv/file: " in cluster.ok("! ssi-status --check")


def make_daemon(directory: Path, version: str) -> Path:
    """Return a package with a unit and a policy of D-Bus, whose scripts are as debhelper's."""
    texts = {
        "DEBIAN/control": f"Package: probe\nVersion: {version}\nArchitecture: all\nMaintainer: a <a@example.org>\nDescription: d\n",
        "DEBIAN/postinst": "#!/bin/sh\nsystemctl daemon-reload; deb-systemd-invoke restart probe.service\n",
        "DEBIAN/prerm": '#!/bin/sh\n[ "$1" != remove ] || deb-systemd-invoke stop probe.service\n',
        "usr/lib/systemd/system/probe.service": f"[Service]\nExecStart=sleep 9999{version}\n",
        "usr/share/dbus-1/system.d/probe.conf": '<busconfig><policy user="root"><allow own="org.example.Probe"/></policy></busconfig>',
    }
    for name, text in texts.items():
        (directory / version / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / version / name).write_text(text)
        (directory / version / name).chmod(0o755 if text.startswith("#!") else 0o644)
    run.run(["dpkg-deb", "--root-owner-group", "--build", directory / version])
    return directory / f"{version}.deb"


@pytest.mark.exhaustive
def test_what_a_package_does_to_its_service_reaches_all_nodes(cluster, tmp_path):
    own = "busctl call org.freedesktop.DBus / org.freedesktop.DBus RequestName su org.example.Probe 0"
    cluster.ok(f"! {own}", on=2)
    cluster.install_packages({"probe": make_daemon(tmp_path, "1")})
    cluster.ok(own, on=2)
    cluster.ok("ssi-service set --now probe every")
    cluster.ok("systemctl kill --signal KILL probe", on=2)
    cluster.until("ssi-status --check", r"probe\.service has failed on node 2", BOOT_S)
    cluster.ok("systemctl start probe", on=2)
    cluster.install_packages({"probe": make_daemon(tmp_path, "2")})
    cluster.ok("pgrep --full --exact 'sleep 99992'", on=2)
    cluster.ok("dpkg --remove probe")
    cluster.ok("! pgrep --full --exact 'sleep 9999.'", on=2)


@pytest.mark.exhaustive
def test_at_a_terminal_ssi_service_asks_and_systemd_takes_the_split_state_directory(cluster):
    for name, user in (("fixed", "User=alice"), ("dynamic", "DynamicUser=yes")):
        start = f"ExecStart=sh -c 'cat /run/ssi/nodenum >/var/lib/{name}/node; exec sleep infinity'"
        cluster.append(f"/etc/systemd/system/{name}.service", ["[Service]", user, f"StateDirectory={name}", start])
        cluster.dialogue(f"ssi-service set --now {name} every", [(r"its own copy\? .*: ", "y")], PROMPT, BOOT_S)
        cluster.ok(f"onall systemctl is-active {name}")
        cluster.until(f"onall cat /var/lib/{name}/node | sort | xargs", r"^1: 1 2: 2$", 300)


@pytest.mark.exhaustive
def test_slurm_runs_a_job_on_all_nodes(cluster):
    cluster.ok("nft delete table inet interconnect")
    cluster.follow("step-slurm-conf")
    with offer_packages(cluster, "munge", "slurmd", "slurmctld", "slurm-client"):
        cluster.follow("step-slurm-install")
    assert {"node1", "beta"} <= set(cluster.follow("step-slurm-check").splitlines())
    assert "state: " not in cluster.ok("ssi-status --check || :")


@pytest.mark.exhaustive
def test_a_user_s_mpi_program_runs_on_all_nodes(cluster):
    cluster.ok("nft delete table inet interconnect")
    with offer_packages(cluster, "mpich"):
        cluster.follow("step-mpi-install")
    cluster.append("/home/alice/program", (ROOT / "tests/support/programs/mpi_sum.py").read_text().splitlines())
    cluster.append("/home/alice/run", cluster.steps["step-mpi-run"])
    output = cluster.lines("chmod +x /home/alice/program && su - alice -c 'sh run' </dev/null")
    assert {"node 1: sum 3", "node 2: sum 3"} <= set(output)


@pytest.mark.exhaustive
def test_podman_runs_a_container_on_every_node(cluster):
    with offer_packages(cluster, "podman"):
        cluster.follow("step-podman-install")
    assert {"1: hello", "2: hello"} <= set(cluster.follow("step-podman-check").splitlines())
