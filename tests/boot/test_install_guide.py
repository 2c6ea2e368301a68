"""The install guide, walked step by step at the consoles of virtual machines; the tests share the machines, in this order."""

from __future__ import annotations

import re
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import devices, started_units
from support.outside_client import CVIP
from support.terminal import on_a_terminal
from support.tools import needs
from support.tour import UPGRADED, Tour, empty, failed_units, proxy
from support.waiting import eventually

from openssi.cluster import first_node
from openssi.core import run
from openssi.core.qemu import GUEST_ARGUMENTS
from openssi_build.lab import disk_contents, disk_image, guide, machines, watch
from openssi_build.lab.machines import Lab
from openssi_build.lab.walk import BOOT_S, PROMPT
from openssi_build.project import Project

pytestmark = [pytest.mark.boot, pytest.mark.timeout(5400)]


@pytest.fixture(scope="module")
def walk(
    project: Project, root: Path, cache: Path, built_repo: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Tour]:
    """A Debian machine that was just installed, as section 1 of the guide leaves it, and a repository to install from."""
    needs("qemu-system-x86_64", "mmdebstrap", "vde_switch", "tinyproxy")
    directory = watch.trial_directory(tmp_path_factory.mktemp("walk"))
    disk = disk_image.make_disk(project, log_to=directory / "disk.log")
    with Lab(directory, built_repo, nice=-10) as lab:  # the others would end before it
        tour = Tour(lab, guide.read_guide(root, built_repo, lab.url, machines.CARD, machines.NETWORK))
        floppy, stick = directory / "floppy.img", directory / "stick.img"
        extra = [*devices.floppy_words(empty(floppy, 1440 * 2**10)), *devices.stick_words(empty(stick, 64 * 2**20))]
        data = empty(directory / "data.img", 400 * 2**20)
        extra += ["-drive", f"if=none,id=data,format=raw,file={data},cache=unsafe"]
        extra += ["-device", "virtio-blk-pci,drive=data,addr=0x12"]  # the second disk
        tour.boot(disk, extra=extra)
        yield tour


def test_1_1_debian_13_is_installed_and_nothing_of_the_cluster(walk: Tour) -> None:
    assert "VERSION_CODENAME=trixie" in walk.lines("cat /etc/os-release")
    packages = walk.lines("dpkg-query -W -f '${Package}\\n'")
    assert "dpkg" in packages
    assert [name for name in packages if "openssi" in name] == []
    walk.reached.add("1")


def test_for_all_that_this_debian_starts_or_removes_it_is_written_down_on_which_node(
    project: Project, tmp_path: Path
) -> None:
    needs("debugfs")
    disk = disk_image.make_disk(project, log_to=tmp_path / "disk.log")
    assert started_units.list_undocumented(disk_contents.copy_units(disk, tmp_path / "tree")) == set()


def test_1_2_the_root_is_ext4_and_boot_a_directory_of_it(walk: Tour) -> None:
    walk.needs("1")
    assert re.search(r"^ext4\s+/dev/vda1", walk.ok("findmnt -no FSTYPE,SOURCE /"), re.MULTILINE)
    walk.ok("ls /boot/vmlinuz-* && ! findmnt /boot")


def test_1_2_home_is_a_filesystem_of_its_own_beside_encrypted_swap(walk: Tour) -> None:
    walk.needs("1")
    walk.ok(
        "pvcreate -q /dev/vdb && vgcreate -q data /dev/vdb && lvcreate -q -n home -L 200M data && lvcreate -q -n swap -L 100M data"
    )
    walk.ok("mkfs.ext4 -q /dev/data/home && mount /dev/data/home /mnt && cp -a /home/. /mnt && umount /mnt")
    walk.append("/etc/crypttab", ["cswap /dev/data/swap /dev/urandom swap,cipher=aes-xts-plain64,size=256"])
    walk.append("/etc/fstab", ["/dev/data/home /home ext4 defaults 0 2", "/dev/mapper/cswap none swap sw 0 0"])
    # from the next boot on
    walk.reached.add("1.2")


def test_1_3_grub_is_on_the_first_disk(walk: Tour) -> None:
    walk.needs("1")
    assert "GRUB" in walk.lines("head -c 512 /dev/vda | grep -ao GRUB")


def test_1_4_the_interconnect_has_a_static_address(walk: Tour) -> None:
    walk.needs("1")
    walk.give_address()
    assert f"{machines.NETWORK}.1/24" in walk.ok(f"ip -4 -br address show {machines.CARD}")
    walk.reached.add("1.4")


def test_1_5_a_firewall_lets_in_what_the_guide_lists_and_nothing_else(walk: Tour) -> None:
    walk.needs("1.4")
    rules = walk.steps["step-1-5"]
    # ssi-create lists the same ports.
    ports = {
        protocol: set(re.findall(rf"{protocol} dport {{ (.*) }}", "\n".join(rules))[0].split(", "))
        for protocol in ("udp", "tcp")
    }
    for protocol, open_ports in ports.items():
        allowed = [words for words, _ in first_node.FIREWALL if protocol in words]
        assert open_ports == set(re.findall(r"\d+", " ".join(allowed)))
    # All that follows goes through it.
    walk.append("/etc/nftables.conf", rules)
    walk.ok("systemctl enable --now nftables && nft list chain inet interconnect input")


def test_2_1_the_source_and_its_key(walk: Tour) -> None:
    walk.needs("1.4")
    walk.name_the_repository()
    walk.reached.add("2.1")


def test_2_2_the_pin(walk: Tour) -> None:
    walk.needs("2.1")
    walk.pin_the_repository()
    assert "release o=OpenSSI,l=OpenSSI,a=trixie" in walk.ok("cat /etc/apt/preferences")
    walk.reached.add("2.2")


def test_2_3_a_proxy_by_its_variable(walk: Tour, tmp_path: Path) -> None:
    walk.needs("2.2")
    with proxy(tmp_path) as (port, log):
        for line in walk.steps["step-2-3"]:
            walk.ok(re.sub(r"http://proxy[^ ]*", f"http://{machines.HOST}:{port}", line))
        # Only the proxy reaches this machine's 127.0.0.1; the guest has its own.
        walk.ok("sed -i s,//10.0.2.2:,//127.0.0.1:, /etc/apt/sources.list")
        output = walk.ok("apt-get update 2>&1 | cat")
    assert not re.search(r"^[WE]:", output, re.MULTILINE), output
    assert "InRelease" in log.read_text()
    walk.ok("unset http_proxy; sed -i s,//127.0.0.1:,//10.0.2.2:, /etc/apt/sources.list")


def test_2_1_the_file_that_the_repository_offers_works_as_well(walk: Tour) -> None:
    walk.needs("2.2")
    walk.follow("step-2-1-file")
    file = "/etc/apt/sources.list.d/openssi.sources"
    walk.ok(f"sed -i -e 's,^URIs:.*,URIs: {walk.lab.url},' -e '/^Enabled: no/d' {file}")
    output = walk.ok("apt-get update 2>&1 | cat")
    assert not re.search(r"^(W|E):(?!.*configured multiple times)", output, re.MULTILINE), output
    walk.ok(f"mv {file} /root/")


def test_2_2_the_old_pin_by_host_works_as_well(walk: Tour) -> None:
    walk.needs("2.2")
    walk.ok("apt-get update 2>&1 | cat")
    assert re.search(r"~openssi2 1001", walk.ok("apt-cache policy procps"))
    walk.ok(f"sed -i 's,^Pin: release.*,Pin: origin {machines.HOST},' /etc/apt/preferences")
    output = walk.ok("apt-cache policy procps")
    assert re.search(r"Candidate: \S+~openssi2", output) and re.search(r"~openssi2 1001", output)
    walk.ok("sed -i 's/^Pin: origin.*/Pin: release o=OpenSSI,l=OpenSSI,a=trixie/' /etc/apt/preferences")


def test_2_4_dist_upgrade_downgrades_what_the_cluster_has_its_own_version_of(walk: Tour) -> None:
    walk.needs("2.2")
    walk.upgrade()
    walk.ok("test -e /etc/apt/preferences.d/openssi.pref")
    assert "~openssi2" in walk.ok("dpkg-query -W -f '${Version}' procps")
    assert "is not a node" in walk.one.command("ps --node all", BOOT_S)[1]
    walk.reached.add("2.4")


def test_2_5_a_driver_may_be_named_before_the_package_is_there(walk: Tour) -> None:
    walk.needs("2.4")
    walk.ok("mkdir -p /etc/mkinitrd")
    walk.append("/etc/mkinitrd/modules", ["virtio_net", "e1000", "eepro100"])
    walk.reached.add("2.5")


def test_2_6_the_package_asks_and_makes_the_first_node(walk: Tour) -> None:
    walk.needs("2.5")
    walk.install(CVIP)
    table = walk.ok("cat /etc/clustertab")
    assert re.search(r"^1\s+10\.10\.0\.1\s+52:54:00:0a:0a:01\s+P\s+1\s+-$", table, re.MULTILINE)
    walk.reached.add("2.6")


def test_2_7_the_first_node_is_up_after_a_reboot(walk: Tour) -> None:
    walk.needs("2.6")
    walk.restart()
    assert walk.failed_units() == 0
    assert "drop" in walk.ok("nft list chain inet interconnect input")
    assert "0" in walk.lines("sysctl -n fs.leases-enable")
    if "1.2" in walk.reached:
        assert "/dev/mapper/data-home" in walk.ok("findmnt /home")
        assert "crypt" in walk.ok("lsblk --noheadings --output TYPE $(swapon --noheadings --show=NAME)")
    walk.reached.add("2.7")


def test_the_server_of_the_root_needs_no_further_disk_and_outlives_its_helpers(walk: Tour) -> None:
    walk.needs("2.7")
    assert not any(
        "/home" in line for line in walk.lines("systemctl show --property RequiresMountsFor nfs-server | cat")
    )
    walk.ok("grep ^WantsMountsFor=/ /run/systemd/generator/nfs-server.service.d/order-with-mounts.conf")
    start = "systemctl show --value --property InvocationID nfs-server"
    walk.ok(f"before=$({start}) && systemctl kill nfs-mountd nfsdcld")
    walk.until("systemctl show --value --property NRestarts nfs-mountd nfsdcld | xargs", r"^1 1$", BOOT_S)
    walk.until("pgrep --count --exact 'rpc.mountd|nfsdcld'", r"^2$", BOOT_S)
    walk.ok(f'systemctl is-active nfs-server && [ "$({start})" = "$before" ]')


def test_the_server_of_the_root_does_not_start_without_inodes(walk: Tour) -> None:
    walk.needs("2.7")
    walk.ok("systemctl stop nfs-server && mount -t tmpfs -o nr_inodes=50 tmpfs /var/lib/nfs")
    states = walk.lines("systemctl --job-mode=ignore-requirements start nfs-server; systemctl is-active nfs-server; :")
    walk.ok("umount /var/lib/nfs && systemctl start nfs-server && systemctl is-active nfs-server")
    assert "inactive" in states
    assert re.search(r"\] ssi: .* free inodes: .* systemctl start nfs-server", walk.one.text)


def test_2_6_4_the_first_node_has_the_cvip_that_was_answered(walk: Tour) -> None:
    walk.needs("2.7")
    walk.until(f"ip -4 address show dev {machines.CARD}", re.escape(f"{CVIP}/"), BOOT_S)
    assert f"CVIP {CVIP}: node 1 distributes" in walk.ok("cluster --cvip")
    assert CVIP in walk.ok("getent hosts $(clustername)")
    walk.ok("systemctl kill --kill-whom=main openssi-cvip")
    walk.until("systemctl show --value --property NRestarts openssi-cvip", r"^[1-9]", BOOT_S)
    walk.until(f"ip -4 address show dev {machines.CARD}", re.escape(f"{CVIP}/"), BOOT_S)
    # Its daemon takes a tenth of each emulated machine.
    walk.ok("sed -i /^cvip/d /cluster/etc/cluster.toml && systemctl restart openssi-cvip")


def test_3_1_a_floppy_and_a_stick_are_written(walk: Tour) -> None:
    walk.needs("2.7")
    walk.ok("modprobe floppy")
    walk.follow("step-3-1")
    [write] = walk.steps["step-3-1-stick"]
    walk.ok(write.replace("sdX", "sda"))
    image = "/usr/share/openssi/etherboot/etherboot.usb"
    walk.ok(f"sync; blockdev --flushbufs /dev/fd0; cmp -n $(stat -c %s {image}) {image} /dev/sda")
    published = next(walk.lab.repo.glob(f"dists/*/*/{machines.FLOPPY}")).read_bytes()
    assert (walk.lab.directory / "floppy.img").read_bytes()[: len(published)] == published
    shutil.copy(walk.lab.directory / "floppy.img", walk.lab.directory / "carried-over.img")
    walk.reached.add("3.1")


def test_3_2_and_4_2_a_driver_for_a_card_that_the_boot_image_cannot_drive(walk: Tour) -> None:
    walk.needs("3.1")
    # The card has no boot ROM either: the machine starts from the floppy that the first node has written.
    argv = machines.floppy_command(3, walk.lab.switch, walk.lab.directory / "carried-over.img")
    three = walk.lab.start(3, argv)
    three.wait(
        r"ssi: error: no network interface: PCI network devices here: 10ec:8139; drivers in this image: ", BOOT_S
    )
    three.kill()
    walk.append("/etc/mkinitrd/modules", ["8139cp"])
    walk.until("ssi-status", r"openssi-initrd.img-\S+: out of date \(.*8139cp", BOOT_S)
    walk.follow("step-3-2")
    walk.meet(3, argv)
    walk.ok("ssi-addnode --yes --node-number 3 --mac waiting --boot-protocol E")
    walk.reached.add("3.2")


def test_3_3_a_new_machine_says_its_address_and_waits(walk: Tour) -> None:
    walk.needs("2.7")
    walk.meet(2, walk.node_2())
    walk.reached.add("3.3")


def test_4_3_a_machine_that_was_added_under_another_address_only_waits(walk: Tour) -> None:
    walk.needs("3.3")
    walk.ok(f"ssi-addnode --yes --node-number 8 --mac {machines.machine_mac(8)} --boot-protocol P")
    asked = walk.lookups(2)
    eventually(
        lambda: walk.lookups(2) >= asked + 2, "machine 2 looks for its entry", log=walk.lab.machines[2].log, every=1
    )
    assert "mounting" not in walk.lab.machines[2].text
    walk.ok("ssi-rmnode --yes 8")


def test_3_4_ssi_addnode_offers_it_and_it_goes_on_by_itself(walk: Tour) -> None:
    walk.needs("3.3")
    walk.add(2, name="beta")
    walk.lab.machines[2].wait(PROMPT, BOOT_S)
    walk.reached.add("3.4")


def test_3_4_and_3_2_three_nodes_are_up(walk: Tour) -> None:
    walk.needs("3.2")
    walk.needs("3.4")
    all_up = r"^1: UP +node1 [\s\S]*^2: UP +beta [\s\S]*^3: UP +node3 +10\.10\.0\.3 node"
    walk.until(walk.steps["step-3-4-verify"][0], all_up, BOOT_S)
    eventually(lambda: "nodeup 3" in walk.one.text, "the first node's console tells of node 3", log=walk.one.log)
    walk.lab.machines[3].wait(PROMPT, BOOT_S)
    walk.agree(3)


def test_both_nodes_see_the_same_cluster_and_the_same_files(walk: Tour) -> None:
    walk.needs("3.4")
    walk.agree(2)
    walk.ok("echo written on one >/srv/shared")
    assert "written on one" in walk.lines("cat /srv/shared", on=2)
    walk.ok("echo written on two >/srv/back", on=2)
    assert "written on two" in walk.lines("cat /srv/back")
    assert "node1" in walk.lines("cat /etc/nodename")
    assert "beta" in walk.lines("cat /etc/nodename", on=2)
    ids = [re.findall(r"^[0-9a-f]{32}$", walk.ok("cat /etc/machine-id", on=number), re.MULTILINE) for number in (1, 2)]
    assert [len(numbers) for numbers in ids] == [1, 1]
    assert ids[0] != ids[1]
    assert "2" in walk.lines("clusternode_num", on=2)
    assert GUEST_ARGUMENTS in walk.ok("cat /proc/cmdline", on=2).split()  # from the first node's, by ssi-create
    # A file that a program puts in the place of a link becomes the node's own, though the init node serves the file.
    walk.ok("sed -i s/beta/gamma/ /etc/nodename", on=2)
    walk.until("test -L /etc/nodename && cat /cluster/node2/etc/nodename", r"^gamma", BOOT_S)
    assert "node1" in walk.lines("cat /etc/nodename")
    walk.ok("echo beta >/etc/nodename", on=2)
    # ifdown takes the service address away, and with it the root of node 2.
    walk.ok("systemctl restart networking")
    assert "beta" in walk.lines("cat /etc/nodename", on=2)
    assert walk.failed_units(on=2) == 0
    assert "10min" in walk.lines("systemctl show --property DefaultDeviceTimeoutUSec --value | cat", on=2)
    assert "10min" in walk.lines("systemctl show --property TimeoutStartUSec --value systemd-sysctl | cat", on=2)


def test_clocks_agree_and_status_has_nothing_to_complain_of(walk: Tour) -> None:
    walk.needs("3.4")
    walk.until("ssi-timesync --timeout 600", r"^node 2: [+-]0\.\d+ s from", BOOT_S)
    # The load figures of a node that is busy come late, and are then missing.
    walk.until("ssi-status", r"3 of 3 nodes UP[\s\S]*^all is well", BOOT_S)


def test_a_node_is_shut_down_and_removed(walk: Tour) -> None:
    # Early: three machines on two processors are slow for each other, and all that follows needs two.
    walk.needs("3.2")
    walk.ok("ssi-shutdown -h -n 3 -t 1500")
    assert walk.lab.machines[3].wait_end(BOOT_S) == 0
    walk.one.send("\n")
    walk.ok("ssi-rmnode --yes 3")
    assert "node3" not in walk.ok("cluster -v; cat /etc/hosts /etc/clustertab; ls /cluster /tftpboot/ssi")


def test_nothing_of_the_cluster_listens_beyond_the_interconnect(walk: Tour) -> None:
    walk.needs("3.4")
    # sshd is the administrator's own; the last one is DHCP's, for who has no address yet.
    elsewhere = {"0.0.0.0:22", "[::]:22", f"0.0.0.0%{machines.CARD}:67"}
    for number in (1, 2):
        heard = set(walk.ok("ss -Htuln | awk '{ print $5 }'", on=number).split())
        assert f"{machines.NETWORK}.{number}:7946" in heard
        assert {
            address for address in heard if not re.match(rf"{machines.NETWORK}\.|127\.|\[(::1|fe80:|fd)", address)
        } <= elsewhere


def test_3_6_onnode_keeps_user_directory_status_and_input(walk: Tour) -> None:
    walk.needs("3.4")
    assert "beta" in walk.lines("onnode 2 hostname")
    assert "node1" in walk.lines("onnode 1 hostname", on=2)
    status, _ = walk.one.command("onnode 2 sh -c 'exit 7'", BOOT_S)
    assert status == 7
    assert "/srv" in walk.lines("(cd /srv && onnode 2 pwd)")
    assert "through" in walk.lines("echo through | onnode 2 cat")
    assert "alice" in walk.lines("su - alice -c 'onnode 2 id -un && onnode 2 cp /etc/nodename .'")
    assert "beta" in walk.lines("cat /home/alice/nodename")
    assert {"beta", "node1"} <= set(walk.lines("onall -b hostname"))
    assert re.search(r"^ +2 ", walk.ok("ps --node all -C systemd"), re.MULTILINE)
    assert "(ED25519)" in walk.ok("ssi-rotate-keys")
    assert "beta" in walk.lines("onnode 2 hostname")


def test_the_cvip_is_set_later_and_removed_as_its_readme_says(walk: Tour) -> None:
    walk.needs("3.4")
    follow = "onall systemctl restart openssi-cvip"
    walk.ok(f"echo 'cvip = \"{CVIP}\"' >>/cluster/etc/cluster.toml && {follow}")
    walk.ok("setport_weight --start-port=22")
    # sshd runs on every node
    walk.until("cluster --cvip", r"^ +tcp/22 +node 1, 2", BOOT_S)
    walk.until("ipvsadm -Ln", rf"{CVIP}:22 +mh[\s\S]*{machines.NETWORK}\.2:22 +Route +1 ", BOOT_S)
    assert f"{CVIP}/32" in walk.ok("ip -4 address show dev lo", on=2)
    walk.ok(f"sed -i /^cvip/d /cluster/etc/cluster.toml && {follow}")
    assert CVIP not in walk.ok("ip -4 address; ipvsadm -Ln")


def test_apt_on_another_node_changes_the_root_on_the_init_node_and_dpkg_itself_refuses(walk: Tour) -> None:
    walk.needs("3.4")
    log = "grep -c ' status installed procps:' /var/log/dpkg.log"

    def installed(on: int = 1) -> int:
        return int(re.findall(r"^(\d+)$", walk.ok(log, on=on), re.MULTILINE)[-1])

    before = installed()
    # It asks on this console and is typed there, as if it ran here.
    walk.ok("rm /usr/bin/free", on=2)
    output = walk.ok("apt-get -y install --reinstall procps 2>&1 | cat", on=2)
    assert "Setting up procps" in output
    assert installed(on=2) == before + 1
    walk.ok("free", on=2)
    # Debian's own programs, by their paths.
    output = walk.ok("/usr/bin/apt-get -y install --reinstall procps 2>&1 | cat", on=2)
    assert "packages can be installed on the init node only (onnode init apt-get" in output
    assert installed() == before + 1
    for number in (1, 2):
        walk.ok('test -z "$(dpkg --audit)"', on=number)


def test_3_5_1_swap_by_one_command_and_by_hand(walk: Tour) -> None:
    walk.needs("3.4")
    question = (r"Write on /dev/sdb of node 2[\s\S]*\[y\]: ", "y")
    walk.dialogue(walk.steps["step-3-5-1"][0], [question], r"node 2 swaps on /dev/sdb1 ", BOOT_S)
    walk.one.wait(PROMPT, BOOT_S)
    keys = ("o", "n", "p", "1", "", "+200M", "n", "p", "2", "", "", "t", "2", "82", "w")
    walk.dialogue(walk.steps["step-3-5-1-fdisk"][0], [(r"\): ", key) for key in keys], PROMPT, BOOT_S)
    walk.follow("step-3-5-1-hand")
    assert {"/dev/sdb1", "/dev/sda2"} <= set(walk.lines("onnode 2 swapon --noheadings --show=NAME"))
    assert not re.search(r"^/dev/sd", walk.ok("swapon --noheadings --show=NAME; true"), re.MULTILINE)
    walk.reached.add("3.5.1")


def test_3_5_2_a_local_boot_device(walk: Tour) -> None:
    walk.needs("3.5.1")
    output = walk.follow("step-3-5-2")
    assert re.search(r"node 2 boots from /dev/sda1 of its own \(UUID=\S+\)", output)
    assert re.search(r"^2\s.*\sUUID=[-0-9a-f]+$", walk.ok("cat /etc/clustertab"), re.MULTILINE)
    walk.reached.add("3.5.2")
    walk.until("ssi-status", r"^all is well", BOOT_S)


def test_a_node_whose_systemd_crashes_is_down_and_comes_back_from_its_own_disk(walk: Tour) -> None:
    walk.needs("3.5.2")
    walk.lab.machines[2].send("kill -ABRT 1\n")
    walk.lab.machines[2].wait_end(BOOT_S)  # by a reset: to the others it is a power cut
    walk.one.wait(r"nodedown 2", BOOT_S)
    walk.one.send("\n")
    walk.until("cluster -v", r"^2: (?!UP)\w+", BOOT_S)
    without_rom = [
        word.replace("bootindex=1", "romfile=") if word.startswith("virtio-net") else word for word in walk.node_2()
    ]
    two = walk.lab.start(2, without_rom)
    two.wait(r"ssi: mounting 10\.10\.0\.254:/ as node 2", BOOT_S)
    walk.one.wait(r"nodeup 2", BOOT_S)
    walk.one.send("\n")
    walk.until("cluster -v", r"^2: UP", BOOT_S)
    two.wait(PROMPT, BOOT_S)
    # The two disks may have exchanged their names.
    walk.until("swapon --noheadings --show=NAME", r"/dev/sd[ab][12]\s+/dev/sd[ab][12]", BOOT_S, on=2)
    assert "up to date" in walk.ok("ssi-ksync --check", on=2)


def test_a_network_cut_of_a_minute_is_noticed_and_what_was_written_is_there(walk: Tour) -> None:
    walk.needs("3.4")
    two = walk.lab.machines[2]
    walk.start_writing()
    two.monitor("set_link", name="card", up=False)
    walk.one.wait(r"nodedown 2", BOOT_S)
    # The cut itself, which is to last beyond every timeout of NFS and serf: nothing is awaited here. A longer cut proves the same.
    time.sleep(60)
    two.monitor("set_link", name="card", up=True)
    walk.one.wait(r"nodeup 2", BOOT_S)
    walk.one.send("\n")
    walk.goes_on()
    walk.reached.add("cut")


def test_an_upgrade_replaces_what_the_daemons_of_node_2_use(walk: Tour, project: Project) -> None:
    walk.needs("cut")
    running = walk.daemons(2)
    walk.install_packages(project.apt().download(UPGRADED))  # the same versions once more
    assert walk.daemons(2) == running
    walk.reached.add("upgrade")


@pytest.mark.exhaustive
def test_the_power_of_the_init_node_fails_after_an_upgrade_while_nodes_are_added_and_removed(walk: Tour) -> None:
    walk.needs("upgrade")
    walk.reached.remove("upgrade")  # until the init node is back
    running = walk.daemons(2)
    add = f"ssi-addnode --yes --node-number 9 --mac {machines.machine_mac(9)} --boot-protocol P"
    walk.one.send(f"while {add} && ssi-rmnode --yes 9; do echo round $((n+=1)); done\n")
    walk.one.wait(r"^round 2", BOOT_S)  # the third round is under way; the rest holds wherever in it the power fails
    walk.one.kill()
    walk.come_back()
    walk.until("cluster -v", r"^2: UP", BOOT_S)
    _expect_node_2_to_go_on(walk, running)
    assert walk.failed_units() == 0
    # The node is in or out; either way the next command goes on from there.
    if re.search(r"^9\s", walk.ok("cat /etc/clustertab"), re.MULTILINE):
        walk.ok("ssi-rmnode --yes 9")
    walk.ok(f"{add} && ssi-rmnode --yes 9")
    assert "up to date" in walk.ok("ssi-ksync --check")
    assert not re.search(
        r"node9|\.(new|old)-", walk.ok("cat /etc/hosts /etc/clustertab /etc/fstab; ls -A /cluster /tftpboot/ssi")
    )
    walk.reached.add("upgrade")


def test_4_4_a_node_waits_for_the_init_node_that_reboots_and_loses_nothing(walk: Tour) -> None:
    walk.needs("upgrade")
    running = walk.daemons(2)  # they still use the files from before the upgrade
    written = walk.numbers()
    heard = len(walk.lab.machines[2].text)
    walk.one.send("reboot\n")
    walk.come_back()
    walk.until("cluster -v", r"^2: UP", BOOT_S)
    walk.goes_on()
    assert walk.numbers() > written
    output = walk.lab.machines[2].text[heard:]
    assert re.search(r"nfs: server 10\.10\.0\.254 not responding[\s\S]*nfs: server 10\.10\.0\.254 OK", output)
    _expect_node_2_to_go_on(walk, running)
    walk.reached.add("4.4")


def _expect_node_2_to_go_on(walk: Tour, running: list[str]) -> None:
    """Fail unless its writer and its daemons, which have the process numbers ``running``, go on."""
    walk.goes_on()
    walk.drop_programs(2)
    assert walk.daemons(2) == running
    assert failed_units(walk.ok("onnode 2 systemctl --failed --no-pager | cat")) == 0
    walk.goes_on()


def test_4_1_the_server_runs_on_the_interconnect(walk: Tour) -> None:
    walk.needs("2.7")
    assert re.findall(r"^interface=.*", walk.follow("step-4-1"), re.MULTILINE) == [f"interface={machines.CARD}"]


def test_4_none_of_the_known_errors_is_printed(walk: Tour) -> None:
    walk.needs("4.4")
    consoles = "".join(log.read_text(errors="replace") for log in walk.lab.directory.glob("node*.log"))
    # Those of the old guide, and those that no guide could explain. A call trace alone is none: the kernel prints it for programs
    # that wait for the root longer than two minutes, as they do where the init node boots slowly.
    assert not re.findall(
        r"cpio: .*No such file.*|.*(?:BUG:|Oops|WARNING: CPU|Kernel panic|Stale file handle).*", consoles
    )


def test_every_step_of_the_guide_was_typed(walk: Tour) -> None:
    walk.needs("4.4")
    assert walk.steps.keys() - walk.steps.taken == set()


def test_the_tasks_of_a_trial_cluster_look_at_it_and_end_it(walk: Tour, root: Path) -> None:
    walk.needs("4.4")
    top = walk.lab.directory.parent.parent
    watch.hand_over_trial(walk.lab)
    shown = watch.format_status(top)
    assert re.search(r"^node1 +on +init node ", shown[1]) and re.search(r"^node2 +on +nodeup ", shown[2])
    assert shown[-2:] == [f"{'switch':<11} on", f"{'repository':<11} on"]
    walk.lab.machines[2].detach()
    program = root / "tests/support/programs/lab_console.py"
    code, output = on_a_terminal(
        [sys.executable, str(program), str(top), "2"],
        [(b"Ctrl-]", b"\r"), (b"beta# ", b"clusternode_num\r"), (b"\n2\r", b"\x1d")],
    )
    assert code == 0, output
    assert watch.switch_power(top, 3) == "node3: switched on"
    assert re.search(r"^node3 +on ", watch.format_status(top)[3])
    assert watch.stop_trial(top) == "ended: node1, node2, node3"
    assert watch.format_status(top) == ["no trial cluster: inv lab starts one"]
    assert not walk.lab.directory.exists()
    assert (top / "out/log/lab/node2.log").exists()
    eventually(lambda: run.run_status(["pgrep", "--full", f"{top}/"])[0] == 1, "the end of all that was started")
