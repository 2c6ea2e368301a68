"""The install guide, walked step by step at the consoles of virtual machines. A function is named by its step."""

from __future__ import annotations

import re
import shutil

from openssi.cluster.provision import first_node
from openssi_build.lab import machines
from openssi_build.lab.walk import BOOT_S, PROMPT
from support.machines import devices
from support.machines.outside_client import CVIP
from support.machines.tour import Tour, empty, proxy
from support.tools import needs
from support.waiting import eventually


def guide_cluster(walk: Tour) -> None:
    """Install by the guide: node 1 has /home and swap on a second disk; node 2, beta, has swap and a boot device."""
    needs("tinyproxy")
    _boot_debian(walk)
    _1_1_debian_13_is_installed_and_nothing_of_the_cluster(walk)
    _1_2_the_root_is_ext4_and_boot_a_directory_of_it(walk)
    _1_2_home_is_a_filesystem_of_its_own_beside_encrypted_swap(walk)
    _1_3_grub_is_on_the_first_disk(walk)
    _1_4_the_interconnect_has_a_static_address(walk)
    _1_5_a_firewall_lets_in_what_the_guide_lists_and_nothing_else(walk)
    _2_1_the_source_and_its_key(walk)
    _2_2_the_pin(walk)
    _2_3_a_proxy_by_its_variable(walk)
    _2_1_the_file_that_the_repository_offers_works_as_well(walk)
    _2_2_the_old_pin_by_host_works_as_well(walk)
    _2_4_dist_upgrade_downgrades_what_the_cluster_has_its_own_version_of(walk)
    _2_5_a_driver_may_be_named_before_the_package_is_there(walk)
    _2_6_the_package_asks_and_makes_the_first_node(walk)
    _2_7_the_first_node_is_up_after_a_reboot(walk)
    _2_6_4_the_first_node_has_the_cvip_that_was_answered(walk)
    _3_1_a_floppy_and_a_stick_are_written(walk)
    _3_2_and_4_2_a_driver_for_a_card_that_the_boot_image_cannot_drive(walk)
    _3_3_a_new_machine_says_its_address_and_waits(walk)
    _4_3_a_machine_that_was_added_under_another_address_only_waits(walk)
    _3_4_ssi_addnode_offers_it_and_it_goes_on_by_itself(walk)
    _3_4_and_3_2_three_nodes_are_up(walk)
    _clocks_agree_and_status_has_nothing_to_complain_of(walk)
    _a_node_is_shut_down_and_removed(walk)
    _3_5_1_swap_by_one_command_and_by_hand(walk)
    _3_5_2_a_local_boot_device(walk)
    _3_7_the_demo_shows_one_root_and_names_the_package_that_is_missing(walk)
    _4_1_the_server_runs_on_the_interconnect(walk)


def _boot_debian(walk: Tour) -> None:
    directory = walk.lab.directory
    floppy, stick = directory / "floppy.img", directory / "stick.img"
    extra = [*devices.floppy_words(empty(floppy, 1440 * 2**10)), *devices.stick_words(empty(stick, 64 * 2**20))]
    data = empty(directory / "data.img", 400 * 2**20)
    extra += ["-drive", f"if=none,id=data,format=raw,file={data},cache=unsafe"]
    extra += ["-device", "virtio-blk-pci,drive=data,addr=0x12"]  # the second disk
    walk.boot(walk.debian, extra=extra)


def _1_1_debian_13_is_installed_and_nothing_of_the_cluster(walk: Tour) -> None:
    assert "VERSION_CODENAME=trixie" in walk.lines("cat /etc/os-release")
    packages = walk.lines("dpkg-query -W -f '${Package}\\n'")
    assert "dpkg" in packages
    assert [name for name in packages if "openssi" in name] == []


def _1_2_the_root_is_ext4_and_boot_a_directory_of_it(walk: Tour) -> None:
    assert re.search(r"^ext4\s+/dev/vda1", walk.ok("findmnt -no FSTYPE,SOURCE /"), re.MULTILINE)
    walk.ok("ls /boot/vmlinuz-* && ! findmnt /boot")


def _1_2_home_is_a_filesystem_of_its_own_beside_encrypted_swap(walk: Tour) -> None:
    walk.ok(
        "pvcreate -q /dev/vdb && vgcreate -q data /dev/vdb && lvcreate -q -n home -L 200M data && lvcreate -q -n swap -L 100M data"
    )
    walk.ok("mkfs.ext4 -q /dev/data/home && mount /dev/data/home /mnt && cp -a /home/. /mnt && umount /mnt")
    walk.append("/etc/crypttab", ["cswap /dev/data/swap /dev/urandom swap,cipher=aes-xts-plain64,size=256"])
    walk.append("/etc/fstab", ["/dev/data/home /home ext4 defaults 0 2", "/dev/mapper/cswap none swap sw 0 0"])
    # from the next boot on


def _1_3_grub_is_on_the_first_disk(walk: Tour) -> None:
    assert "GRUB" in walk.lines("head -c 512 /dev/vda | grep -ao GRUB")


def _1_4_the_interconnect_has_a_static_address(walk: Tour) -> None:
    walk.give_address()
    assert f"{machines.NETWORK}.1/24" in walk.ok(f"ip -4 -br address show {machines.CARD}")


def _1_5_a_firewall_lets_in_what_the_guide_lists_and_nothing_else(walk: Tour) -> None:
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


def _2_1_the_source_and_its_key(walk: Tour) -> None:
    walk.name_the_repository()


def _2_2_the_pin(walk: Tour) -> None:
    walk.pin_the_repository()
    assert "release o=OpenSSI,l=OpenSSI,n=trixie" in walk.ok("cat /etc/apt/preferences")


def _2_3_a_proxy_by_its_variable(walk: Tour) -> None:
    directory = walk.lab.directory / "proxy"
    directory.mkdir()
    with proxy(directory) as (port, log):
        for line in walk.steps["step-2-3"]:
            walk.ok(re.sub(r"http://proxy[^ ]*", f"http://{machines.HOST}:{port}", line))
        # Only the proxy reaches this machine's 127.0.0.1; the guest has its own.
        walk.ok("sed -i s,//10.0.2.2:,//127.0.0.1:, /etc/apt/sources.list")
        output = walk.ok("apt-get update 2>&1 | cat")
    assert not re.search(r"^[WE]:", output, re.MULTILINE), output
    assert "InRelease" in log.read_text()
    walk.ok("unset http_proxy; sed -i s,//127.0.0.1:,//10.0.2.2:, /etc/apt/sources.list")


def _2_1_the_file_that_the_repository_offers_works_as_well(walk: Tour) -> None:
    walk.follow("step-2-1-file")
    file = "/etc/apt/sources.list.d/openssi.sources"
    walk.ok(f"sed -i -e 's,^URIs:.*,URIs: {walk.lab.url},' -e '/^Enabled: no/d' {file}")
    output = walk.ok("apt-get update 2>&1 | cat")
    assert not re.search(r"^(W|E):(?!.*configured multiple times)", output, re.MULTILINE), output
    walk.ok(f"mv {file} /root/")


def _2_2_the_old_pin_by_host_works_as_well(walk: Tour) -> None:
    walk.ok("apt-get update 2>&1 | cat")
    assert re.search(r"~openssi3 1001", walk.ok("apt-cache policy procps"))
    walk.ok(f"sed -i 's,^Pin: release.*,Pin: origin {machines.HOST},' /etc/apt/preferences")
    output = walk.ok("apt-cache policy procps")
    assert re.search(r"Candidate: \S+~openssi3", output) and re.search(r"~openssi3 1001", output)
    walk.ok("sed -i 's/^Pin: origin.*/Pin: release o=OpenSSI,l=OpenSSI,n=trixie/' /etc/apt/preferences")


def _2_4_dist_upgrade_downgrades_what_the_cluster_has_its_own_version_of(walk: Tour) -> None:
    walk.upgrade()
    walk.ok("test -e /etc/apt/preferences.d/openssi.pref")
    assert "~openssi3" in walk.ok("dpkg-query -W -f '${Version}' procps")
    assert "is not a node" in walk.one.command("ps --node all", BOOT_S)[1]


def _2_5_a_driver_may_be_named_before_the_package_is_there(walk: Tour) -> None:
    walk.ok("mkdir -p /etc/mkinitrd")
    walk.append("/etc/mkinitrd/modules", ["virtio_net", "e1000", "eepro100"])


def _2_6_the_package_asks_and_makes_the_first_node(walk: Tour) -> None:
    walk.install(CVIP)
    table = walk.ok("cat /etc/clustertab")
    assert re.search(r"^1\s+10\.10\.0\.1\s+52:54:00:0a:0a:01\s+P\s+1\s+-$", table, re.MULTILINE)


def _2_7_the_first_node_is_up_after_a_reboot(walk: Tour) -> None:
    walk.restart()
    assert walk.failed_units() == 0
    assert "drop" in walk.ok("nft list chain inet interconnect input")
    assert "0" in walk.lines("sysctl -n fs.leases-enable")
    assert "/dev/mapper/data-home" in walk.ok("findmnt /home")
    assert "crypt" in walk.ok("lsblk --noheadings --output TYPE $(swapon --noheadings --show=NAME)")


def _2_6_4_the_first_node_has_the_cvip_that_was_answered(walk: Tour) -> None:
    walk.until(f"ip -4 address show dev {machines.CARD}", re.escape(f"{CVIP}/"), BOOT_S)
    assert f"CVIP {CVIP}: node 1 distributes" in walk.ok("cluster --cvip")
    assert CVIP in walk.ok("getent hosts $(clustername)")
    walk.ok("systemctl kill --kill-whom=main openssi-cvip")
    walk.until("systemctl show --value --property NRestarts openssi-cvip", r"^[1-9]", BOOT_S)
    walk.until(f"ip -4 address show dev {machines.CARD}", re.escape(f"{CVIP}/"), BOOT_S)
    # Its daemon takes a tenth of each emulated machine.
    walk.ok("sed -i /^cvip/d /cluster/etc/cluster.toml && systemctl restart openssi-cvip")


def _3_1_a_floppy_and_a_stick_are_written(walk: Tour) -> None:
    walk.ok("modprobe floppy")
    walk.follow("step-3-1")
    [write] = walk.steps["step-3-1-stick"]
    walk.ok(write.replace("sdX", "sda"))
    image = "/usr/share/openssi/etherboot/etherboot.usb"
    walk.ok(f"sync; blockdev --flushbufs /dev/fd0; cmp -n $(stat -c %s {image}) {image} /dev/sda")
    published = next(walk.lab.repo.glob(f"dists/*/*/{machines.FLOPPY}")).read_bytes()
    assert (walk.lab.directory / "floppy.img").read_bytes()[: len(published)] == published
    shutil.copy(walk.lab.directory / "floppy.img", walk.lab.directory / "carried-over.img")


def _3_2_and_4_2_a_driver_for_a_card_that_the_boot_image_cannot_drive(walk: Tour) -> None:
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


def _3_3_a_new_machine_says_its_address_and_waits(walk: Tour) -> None:
    walk.meet(2, walk.node_2())


def _4_3_a_machine_that_was_added_under_another_address_only_waits(walk: Tour) -> None:
    walk.ok(f"ssi-addnode --yes --node-number 8 --mac {machines.machine_mac(8)} --boot-protocol P")
    asked = walk.lookups(2)
    eventually(
        lambda: walk.lookups(2) >= asked + 2, "machine 2 looks for its entry", log=walk.lab.machines[2].log, every=1
    )
    assert "mounting" not in walk.lab.machines[2].text
    walk.ok("ssi-rmnode --yes 8")


def _3_4_ssi_addnode_offers_it_and_it_goes_on_by_itself(walk: Tour) -> None:
    walk.add(2, name="beta")
    walk.lab.machines[2].wait(PROMPT, BOOT_S)


def _3_4_and_3_2_three_nodes_are_up(walk: Tour) -> None:
    all_up = r"^1: UP +node1 [\s\S]*^2: UP +beta [\s\S]*^3: UP +node3 +10\.10\.0\.3 node"
    walk.until(walk.steps["step-3-4-verify"][0], all_up, BOOT_S)
    eventually(lambda: "nodeup 3" in walk.one.text, "the first node's console tells of node 3", log=walk.one.log)
    walk.lab.machines[3].wait(PROMPT, BOOT_S)
    walk.agree(3)


def _clocks_agree_and_status_has_nothing_to_complain_of(walk: Tour) -> None:
    walk.until("ssi-timesync --timeout 600", r"^node 2: [+-]0\.\d+ s from", BOOT_S)
    # The load figures of a node that is busy come late, and are then missing.
    walk.until("ssi-status", r"3 of 3 nodes UP[\s\S]*^all is well", BOOT_S)


def _a_node_is_shut_down_and_removed(walk: Tour) -> None:
    # Early: three machines on two processors are slow for each other, and all that follows needs two.
    walk.ok("ssi-shutdown -h -n 3 -t 1500")
    assert walk.lab.machines[3].wait_end(BOOT_S) == 0
    walk.one.send("\n")
    walk.ok("ssi-rmnode --yes 3")
    assert "node3" not in walk.ok("cluster -v; cat /etc/hosts /etc/clustertab; ls /cluster /tftpboot/ssi")


def _3_5_1_swap_by_one_command_and_by_hand(walk: Tour) -> None:
    question = (r"Write on /dev/sdb of node 2[\s\S]*\[y\]: ", "y")
    walk.dialogue(walk.steps["step-3-5-1"][0], [question], r"node 2 swaps on /dev/sdb1 ", BOOT_S)
    walk.one.wait(PROMPT, BOOT_S)
    keys = ("o", "n", "p", "1", "", "+200M", "n", "p", "2", "", "", "t", "2", "82", "w")
    walk.dialogue(walk.steps["step-3-5-1-fdisk"][0], [(r"\): ", key) for key in keys], PROMPT, BOOT_S)
    walk.follow("step-3-5-1-hand")
    assert {"/dev/sdb1", "/dev/sda2"} <= set(walk.lines("onnode 2 swapon --noheadings --show=NAME"))
    assert not re.search(r"^/dev/sd", walk.ok("swapon --noheadings --show=NAME; true"), re.MULTILINE)


def _3_5_2_a_local_boot_device(walk: Tour) -> None:
    output = walk.follow("step-3-5-2")
    assert re.search(r"node 2 boots from /dev/sda1 of its own \(UUID=\S+\)", output)
    assert re.search(r"^2\s.*\sUUID=[-0-9a-f]+$", walk.ok("cat /etc/clustertab"), re.MULTILINE)
    walk.until("ssi-status", r"^all is well", BOOT_S)


def _3_7_the_demo_shows_one_root_and_names_the_package_that_is_missing(walk: Tour) -> None:
    keys = [(r"q quits", ""), (r"It needs: apt-get install openssi-migrate[\s\S]*q quits", "q")]
    walk.dialogue(walk.steps["step-3-7"][0], keys, r"held: \d.*\n|failed: \d.*\n", BOOT_S)
    walk.one.wait(PROMPT, BOOT_S)
    assert "held: 1; skipped: 2" in walk.one.text


def _4_1_the_server_runs_on_the_interconnect(walk: Tour) -> None:
    assert re.findall(r"^interface=.*", walk.follow("step-4-1"), re.MULTILINE) == [f"interface={machines.CARD}"]
