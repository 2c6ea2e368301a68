"""Root failover: who can take part, what the members boot from, what the engine is told and what it reports."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

import pytest
from support.cluster import clusters
from support.tools import HA_DATA

from openssi.cluster.boot import boot_services, localboot
from openssi.cluster.config import configuration
from openssi.cluster.config.configuration import Cluster
from openssi.cluster.etc import derived_files
from openssi.cluster.failover import enable
from openssi.cluster.ha import failover_settings, pacemaker
from openssi.cluster.ha.failover_settings import Copy, FailoverSettings
from openssi.cluster.ha.pacemaker import EngineMember
from openssi.cluster.ha.qdevice import fetch_witness_keys
from openssi.cluster.provision import nodes
from openssi.cluster.remote import parallel_commands
from openssi.cluster.remote.remote_commands import NodeResult
from openssi.core import run
from openssi.core.errors import Error
from openssi.initrd.drivers import read_driver_list
from openssi.initrd.image_settings import read_image_settings
from openssi.netboot.kernel_images import KernelImage

DISK = "UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a"
TEMPLATES = HA_DATA / "templates"
COPIES = tuple(Copy(number, "PARTUUID=a", "PARTUUID=b") for number in (1, 2))


@pytest.fixture
def cluster(failover_cluster: Cluster) -> Cluster:
    """Nodes 1 and 2 reach the root's disk, node 3 does not."""
    return failover_cluster


def test_two_nodes_without_a_witness_never_trust_in_a_watchdog(cluster: Cluster) -> None:
    files = failover_settings.engine_files(cluster, FailoverSettings(DISK, reserve_disk=True), TEMPLATES)
    assert "two_node: 1" in files["etc/corosync/corosync.conf"]
    assert "watchdog" not in files["etc/failover.cib"] + files["etc/failover.conf"]
    levels = ElementTree.fromstring(files["etc/failover.cib"]).iter("fencing-level")
    assert [level.get("devices") for level in levels] == ["disk", "manual"] * 2


def test_a_machine_outside_votes_for_two_nodes_and_not_for_three(cluster: Cluster) -> None:
    settings = FailoverSettings(DISK, witness_host="10.0.0.9")
    text = failover_settings.engine_files(cluster, settings, TEMPLATES)["etc/corosync/corosync.conf"]
    assert "host: 10.0.0.9\n" in text and text.count("nodeid:") == 2
    with pytest.raises(Error, match="3 nodes vote"):
        failover_settings.list_members(cluster, FailoverSettings(DISK, (3,), witness_host="10.0.0.9"))
    with pytest.raises(Error, match="apt install corosync-qdevice"):
        fetch_witness_keys(cluster.root, "10.0.0.9", print, dry=True)


def test_a_cluster_with_one_node_that_reaches_the_disk_is_told_how_to_get_another(tmp_path: Path) -> None:
    cluster = configuration.load_cluster(clusters.make_cluster(tmp_path, failover=True))
    with pytest.raises(Error, match=r"one node can serve the root.*ssi-chnode"):
        failover_settings.list_members(cluster, FailoverSettings(DISK))


@pytest.mark.parametrize(
    ("values", "says"),
    [
        ({"device": "/dev/sda1"}, "expected UUID="),
        ({"witness_host": "witness"}, "expected four numbers"),
        ({"token_ms": 10}, "1000 to 60000"),
        ({"watchdog_s": 1}, "3 to 60"),
        ({"copies": COPIES, "reserve_disk": True}, "expected false with copies"),
    ],
)
def test_a_wrong_setting_is_named(values: dict[str, object], says: str) -> None:
    with pytest.raises(ValueError, match=says):
        FailoverSettings(**({"device": DISK} | values))  # type: ignore[arg-type]


def test_settings_are_read_as_they_are_written(cluster: Cluster) -> None:
    settings = FailoverSettings(DISK, (3,), token_ms=1000, watchdog_s=3, reserve_disk=True)
    (cluster.root / failover_settings.SETTINGS).write_text(settings.text)
    assert failover_settings.read_failover_settings(cluster.root) == settings


def test_the_engine_keeps_the_root_from_the_witness_and_waits_until_a_lost_node_has_reset_itself(
    cluster: Cluster,
) -> None:
    files = failover_settings.engine_files(cluster, FailoverSettings(DISK, (3,), watchdog_s=7), TEMPLATES)
    assert files["etc/corosync/corosync.conf"].count("nodeid:") == 3
    tree = ElementTree.fromstring(files["etc/failover.cib"])
    banned = [rule.get("node") for rule in tree.iter("rsc_location")]
    assert banned == ["node3"]
    options = {pair.get("name"): pair.get("value") for pair in tree.iter("nvpair")}
    assert options["stonith-watchdog-timeout"] == "14s"
    assert (options["device"], options["address"]) == (DISK, cluster.service_address)


def test_the_boot_servers_need_no_new_settings_when_the_root_has_moved(cluster: Cluster) -> None:
    before = derived_files.boot_network(cluster)
    (cluster.root / configuration.INITNODE).write_text("2\n")
    assert cluster.init_node.number == 2
    assert derived_files.boot_network(cluster) == before


def test_the_engine_takes_the_disk_from_a_lost_node_before_it_waits_for_the_watchdog(cluster: Cluster) -> None:
    settings = FailoverSettings(DISK, (3,), reserve_disk=True)
    files = failover_settings.engine_files(cluster, settings, TEMPLATES)
    tree = ElementTree.fromstring(files["etc/failover.cib"])
    levels = [(level.get("target"), level.get("devices")) for level in tree.iter("fencing-level")]
    assert levels == [(node, device) for node in ("node1", "node2") for device in ("disk", "watchdog")]
    assert [rule.get("node") for rule in tree.iter("rsc_location") if rule.get("rsc") == "disk"] == ["node3"]
    assert f"reserved={DISK}\n" in files["etc/failover.conf"]
    assert "/usr/bin/sg_persist" in enable.list_programs(cluster.root, settings)


def test_a_member_boots_the_image_with_the_engine_and_the_key_and_no_other_node_does(cluster: Cluster) -> None:
    boot = cluster.root / "boot"
    version = next(boot.glob("vmlinuz-*")).name.removeprefix("vmlinuz-")
    images = [
        KernelImage(version, boot / f"vmlinuz-{version}", boot / f"openssi-initrd.img-{version}{at}", at.lstrip("@"))
        for at in ("", "@failover")
    ]
    boot_services.sync_boot_server(cluster)  # chooses the kernel
    (cluster.root / failover_settings.SETTINGS).write_text(FailoverSettings(DISK).text)
    member = localboot.grub_configuration(cluster, cluster.node(2), images[1:])
    assert f"initrd /openssi-initrd.img-{version}@failover /openssi-initrd.img-failover-key\n" in member
    other = localboot.grub_configuration(cluster, cluster.node(3), images[:1])
    assert f"initrd /openssi-initrd.img-{version}\n" in other
    assert [" rootfstype=ramfs " in text for text in (member, other)] == [True, False]


def test_the_members_image_follows_the_lists_and_settings_of_all_images(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(enable, "_pack_layer", lambda *_: b"the HA runtime")
    files = {
        "usr/share/openssi/failover/modules": "nfsd\n",
        "etc/mkinitrd/modules": "e1000\n",
        "etc/mkinitrd/modules.d/local": "r8169\n",
        "etc/mkinitrd/mkinitrd.conf": 'compress = "xz"\noverlays = ["more.cpio"]\n',
        "etc/mkinitrd/more.cpio": "more",
    }
    for number, (name, text) in enumerate(files.items()):
        if number == 1:  # what follows changes while root failover is on
            enable.write_configuration(cluster, FailoverSettings(DISK, (3,)), ["softdog"], [], lambda _: None)
        (cluster.root / name).parent.mkdir(parents=True, exist_ok=True)
        (cluster.root / name).write_text(text)
    own = cluster.root / enable.CONFIGURATION
    assert [driver.name for driver in read_driver_list(own / "modules")] == ["e1000", "r8169", "nfsd", "softdog"]
    settings = read_image_settings(own)
    assert settings.compress == "xz"
    assert [Path(name).read_bytes() for name in settings.overlays] == [b"more", b"the HA runtime"]


def test_filesystems_that_are_not_moved_with_the_root_are_named(cluster: Cluster) -> None:
    lines = ["UUID=a / ext4 x-ssi.node=1 0 1", "UUID=b /home ext4 defaults 0 2", "UUID=c /mnt ext4 x-ssi.node=2 0 2"]
    lines += [
        "UUID=d /srv ext4 x-ssi.node=1 0 2",
        "UUID=e none swap sw,x-ssi.node=1 0 0",
        "tmpfs /tmp tmpfs size=1G 0 0",
        "nas:/backup /backup nfs defaults 0 0",
    ]
    (cluster.root / "etc/fstab").write_text("\n".join([*lines, ""]))
    nobody, remote, first = enable.list_lost_mounts(cluster)
    assert remote.startswith("/etc/fstab: /backup: mounted on no node")
    assert nobody.startswith("/etc/fstab: /home: mounted on no node")
    assert first.startswith("/etc/fstab: /srv: stays with node 1")


def test_a_swap_file_is_named_unless_it_is_on_a_disk_of_its_node(cluster: Cluster) -> None:
    lines = ["UUID=a / ext4 defaults", "UUID=b /home ext4 chard,x-ssi.node=1:2", "UUID=c /own ext4 x-ssi.node=2"]
    places = ("/swapfile", "/home/swap", "/own/swap", "/owner", "/dev/sda2", "UUID=d")
    lines += [f"{place} none swap sw,x-ssi.node=2" for place in places]
    (cluster.root / "etc/fstab").write_text("\n".join([*lines, ""]))
    named = [line.split(": ")[1] for line in enable.list_shared_swap(cluster.root)]
    assert named == ["/swapfile", "/home/swap", "/owner"]


def test_a_firewall_that_no_node_would_start_is_named_until_it_is_given_to_nodes(tmp_path: Path) -> None:
    wants = tmp_path / "etc/systemd/system/sysinit.target.wants"
    wants.mkdir(parents=True)
    for unit in ("backup.service", "lvm2-monitor.service", "nftables.service"):
        (wants / unit).symlink_to(f"/usr/lib/systemd/system/{unit}")
    rules = tmp_path / "etc/openssi/services"
    rules.parent.mkdir()
    rules.write_text("backup init\ndisabled init\n")
    assert [line.split(".")[0] for line in enable.list_lost_services(tmp_path)] == ["backup", "nftables"]
    rules.write_text("backup once\nnftables 1:2\n")
    assert not list(enable.list_lost_services(tmp_path))


def test_rpcbind_is_named_unless_it_is_masked(tmp_path: Path) -> None:
    wants = tmp_path / "etc/systemd/system/sockets.target.wants"
    wants.mkdir(parents=True)
    (wants / "rpcbind.socket").symlink_to("/usr/lib/systemd/system/rpcbind.socket")
    assert [line.split(":")[0] for line in enable.list_lost_services(tmp_path)] == ["rpcbind"]
    (wants.parent / "rpcbind.socket").symlink_to("/dev/null")
    assert not list(enable.list_lost_services(tmp_path))


REPORT = b"""<pacemaker-result><nodes>
<node name="node2" id="2" online="true" standby="false"/><node name="node1" id="1" online="false"/><node name="node3" id="3" online="true" standby="true"/>
</nodes><resources><resource id="root" role="Started"><node name="node2" id="2" cached="true"/></resource></resources>
</pacemaker-result>"""  # crm_mon --output-as=xml of pacemaker 3.0, without what is not read


def test_the_engine_s_report_says_who_is_there_and_who_serves() -> None:
    assert pacemaker.parse_engine_report(REPORT) == [
        EngineMember(1, False, False),
        EngineMember(2, True, True),
        EngineMember(3, True, False, standby=True),
    ]
    stopped = REPORT.replace(b"Started", b"Stopped")
    assert not any(member.serves for member in pacemaker.parse_engine_report(stopped))


@pytest.mark.parametrize(
    ("state", "says"),
    [
        (b'"power-1" role="Started" failed="false"', []),
        (b'"power-2" role="Stopped" failed="false"', ["the BMC of node 2 does not answer Pacemaker"]),
        (b'"power-3" role="Started" failed="true"', ["the BMC of node 3 does not answer Pacemaker"]),
        (b'"disk" role="Started" failed="false"', []),
        (b'"disk" role="Stopped" failed="false"', ["Pacemaker cannot reserve the root disk"]),
    ],
)
def test_a_means_of_fencing_that_the_engine_cannot_use_is_named(state: bytes, says: list[str]) -> None:
    report = REPORT.replace(b"<resources>", b"<resources><resource id=" + state + b"/>")
    assert pacemaker.list_failed_fences(report) == says


def test_the_root_is_given_away_only_to_a_node_that_can_take_it() -> None:
    members = [EngineMember(1, True, True), EngineMember(2, True, False), EngineMember(3, True, False)]
    assert pacemaker.choose_server(members, {1, 2}) == pacemaker.choose_server(members, {1, 2}, 2) == 2
    for lost in (EngineMember(2, False, False), EngineMember(2, True, False, standby=True)):
        with pytest.raises(Error, match="no other node can take the root"):
            pacemaker.choose_server([members[0], lost, members[2]], {1, 2})
    with pytest.raises(Error, match="node 3 cannot take the root"):
        pacemaker.choose_server(members, {1, 2}, 3)


def test_the_end_of_the_engine_goes_on_where_one_member_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "run", lambda *_, **__: None)
    monkeypatch.setattr(run, "output", lambda *_, **__: b"1 10.0.0.1 1\n2 10.0.0.2 1\n3 10.0.0.3 0\n")
    monkeypatch.setattr(
        parallel_commands,
        "run_on_nodes",
        lambda numbers, *_, **__: [NodeResult(number, int(number == 2), b"") for number in sorted(numbers)],
    )
    assert pacemaker.end_takeovers([1, 2, 5]) == ["node 2: the HA stack does not stop: exit status 1"]


def test_a_node_that_root_failover_needs_is_not_removed(cluster: Cluster) -> None:
    (cluster.root / failover_settings.SETTINGS).write_text(FailoverSettings(DISK, (3,)).text)
    with pytest.raises(Error, match=r"node 3: is an HA node"):
        nodes.remove_node(cluster.root, 3)
    assert configuration.load_cluster(cluster.root).node(3)
