"""A cluster of an earlier release is upgraded by apt while it runs, restarts as README.upgrade says, and has lost nothing."""

from __future__ import annotations

import re
from collections.abc import Collection
from pathlib import Path

import pytest
from support.ha.installed_members import Members, make_debian_disk
from support.machines.tour import Tour
from support.releases.earlier_clusters import FirstReleaseTour, open_release, three_members, three_nodes
from support.releases.named_releases import read_named_releases
from support.tools import needs

import openssi
from openssi.cluster.ha.failover_settings import IN_LAYER, LAYER_SETTINGS
from openssi.core import files
from openssi_build.lab import disk_image, machines
from openssi_build.lab.installed_members import NUMBERS
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(4 * 3600)]

RELEASES = read_named_releases()
ALL_UP = r"^1: UP[\s\S]*^2: UP[\s\S]*^3: UP"
HAS_NEW_RUNTIME = f"{IN_LAYER} grep -q ^hang= /{LAYER_SETTINGS}"
# What all nodes share, then what each has of its own.
KEPT = (
    "/etc/clustertab /etc/clustername /etc/fstab /etc/mkinitrd/modules /etc/ssh/ssh_host_ed25519_key.pub",
    "/cluster/etc/cluster.toml /cluster/etc/serf-key /etc/openssi/services /home/alice/data",
    "/etc/nodename /etc/machine-id /etc/network/interfaces /etc/own /var/lib/systemd/own",
)


def settle_in(tour: Tour) -> dict[int, set[str]]:
    """Change what an administrator and a user would; return the sums of it by node. Node 2 goes on writing."""
    tour.until("cluster -v", ALL_UP, BOOT_S)
    tour.ok("echo '# ours' >>/cluster/etc/cluster.toml && ssi-service set apt-daily.timer none")
    tour.ok("touch /etc/own && mklocalfile /etc/own && onall sh -c 'hostname | tee /etc/own >/var/lib/systemd/own'")
    tour.ok("install -d -o alice /home/alice && runuser -u alice -- sh -c 'head -c 1M /dev/urandom >/home/alice/data'")
    tour.start_writing()
    sums = read_sums(tour)
    assert len(sums[2] - sums[3]) == 4, "the nodes have no files of their own"
    return sums


def read_sums(tour: Tour) -> dict[int, set[str]]:
    """Return the SHA256 and name of each file of KEPT, as each node reads them."""
    outputs = {number: "".join(tour.ok(f"sha256sum {paths}", on=number) for paths in KEPT) for number in NUMBERS}
    return {number: set(re.findall(r"[0-9a-f]{64}  \S+", output)) for number, output in outputs.items()}


def read_boots(tour: Tour) -> dict[int, str]:
    """Return the name of each node's present boot."""
    outputs = {number: tour.ok("cat /proc/sys/kernel/random/boot_id", on=number) for number in NUMBERS}
    return {number: re.findall(r"[-0-9a-f]{36}", output)[0] for number, output in outputs.items()}


def upgrade(tour: Tour, repository: Path, on: int = 1) -> None:
    """Serve ``repository`` at the cluster's address, and upgrade as README.upgrade says: no question, no warning, no node DOWN."""
    boots, downs = read_boots(tour), tour.lab.machines[on].text.count("nodedown")
    files.replace_symlink(repository, tour.lab.directory / "repository")
    # The earlier repository may have been built later, and apt keeps the lists with the later date.
    tour.ok(f"rm /var/lib/apt/lists/{machines.HOST}:*_._* && apt-get -qq --error-on=any update", on=on)
    output = tour.ok("DEBIAN_FRONTEND=noninteractive apt-get --yes -o Dpkg::Use-Pty=0 dist-upgrade </dev/null", on=on)
    assert re.findall(r"(?m)^(?:openssi[a-z-]*|ssi-[a-z]+|onall): .*", output) == []
    states = tour.ok("dpkg-query -Wf '${db:Status-Status}=${source:Upstream-Version}\\n' 'openssi*'", on=on)
    assert set(re.findall(r"(?m)^[a-z-]+=\S+", states)) == {f"installed={openssi.__version__}"}
    # /etc/openssi/services was a conffile of d9b02a3, and is the administrator's.
    tour.ok("! dpkg-query -Wf '${Conffiles}\\n' 'openssi*' | grep obsolete | grep -v /etc/openssi/services", on=on)
    assert (read_boots(tour), tour.lab.machines[on].text.count("nodedown")) == (boots, downs)
    tour.goes_on()
    tour.until("loads --json", r'(?:"number".*){3}', BOOT_S, on=on)


def expect_whole(tour: Tour, sums: dict[int, set[str]]) -> None:
    """Fail unless all nodes are UP with the files of ``sums``, and onall reaches each from each, for root and for a user."""
    for number in NUMBERS:
        tour.until("cluster -v", ALL_UP, BOOT_S, on=number)
        for user in ("root", "alice"):
            output = tour.ok(f"(cd / && runuser -u {user} -- onall cat /etc/own)", on=number)
            assert sorted(re.findall(r"(?m)^\d: node\d$", output)) == [f"{n}: node{n}" for n in NUMBERS]
    assert read_sums(tour) == sums


def expect_new_boots(tour: Tour, before: Collection[str]) -> None:
    """Fail unless no node is in one of the boots ``before``, no unit has failed, and ssi-status finds nothing."""
    assert set(read_boots(tour).values()).isdisjoint(before)
    assert [number for number in NUMBERS if tour.failed_units(on=number)] == []
    tour.until("ssi-status", r"^all is well", BOOT_S)
    tour.numbers()


@pytest.mark.parametrize("name", RELEASES)
def test_three_nodes_are_upgraded(
    name: str, project: Project, built_repo: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    needs("mmdebstrap")
    top = tmp_path_factory.mktemp("upgrade")
    debian = disk_image.make_disk(project, log_to=top / "disk.log")
    kind = FirstReleaseTour if name == "d9b02a3" else Tour
    with open_release(kind, RELEASES[name], project, debian, top / "lab") as tour:
        tour.resume(three_nodes)
        sums, boots = settle_in(tour), read_boots(tour)
        upgrade(tour, built_repo)
        expect_whole(tour, sums)
        tour.one.send("ssi-shutdown --rolling -t 1500\n")
        for number in (2, 3):
            tour.lab.rebooted(number)
            assert tour.lab.machines[5 - number].running
            tour.lab.machines[number].wait(PROMPT, BOOT_S)
        tour.one.wait("node 3: up again", BOOT_S)
        tour.ok("true")
        tour.one.send("reboot\n")
        tour.come_back()
        expect_whole(tour, sums)
        expect_new_boots(tour, boots.values())
        tour.expect_no_known_error()


def test_three_nodes_with_root_failover_are_upgraded(
    project: Project, built_repo: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    needs("mmdebstrap")
    top, release = tmp_path_factory.mktemp("upgrade"), RELEASES["ebd32f8c"]
    with open_release(Members, release, project, make_debian_disk(project, top), top / "lab") as members:
        members.resume(three_members)
        members.move_root(1)  # it alone reaches the repository
        sums, boots = settle_in(members), read_boots(members)
        upgrade(members, built_repo)
        expect_whole(members, sums)
        # That release configures Pacemaker differently. Until all restart together, each keeps its HA runtime, also after a reboot.
        members.ok("ssi-shutdown --rolling 2>&1 | grep 'has new settings.*ssi-shutdown -r'", on=3)
        members.reboot(2)
        members.move_root(2)  # it ends last, with the new initrd and the old runtime
        members.ok(f"! {HAS_NEW_RUNTIME}", on=2)
        members.shut_down("ssi-shutdown -r -t 1500", on=3)
        members.start_members()
        members.ok(f"onall {HAS_NEW_RUNTIME} && ssi-shutdown --rolling --dry-run")
        expect_whole(members, sums)
        expect_new_boots(members, boots.values())
        members.lose_server()
