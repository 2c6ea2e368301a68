"""Three small machines with the HA layer, two of which can serve the root: busybox on a disk that is made for a test."""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from openssi.cluster.config import configuration, fstab
from openssi.cluster.config.clustertab import Node
from openssi.cluster.config.fstab import FstabEntry
from openssi.cluster.etc import derived_files
from openssi.cluster.failover import enable
from openssi.cluster.ha import bmc, failover_settings, moved_filesystems
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import files, run
from openssi.core.platforms import host_architecture
from openssi.core.qemu import Machine, qemu_command
from openssi.initrd import assembly, failover_layer
from openssi.initrd.formats import codecs, cpio
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.lab.machines import TCG_ARGUMENTS, Lab, machine_mac
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings
from openssi_build.sources import HA_DATA

DISK = "0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a"  # the root's filesystem
FURTHER = "UUID=5d0a7c5e-93a1-4b7e-8a55-0a5d1f0c2b11"  # one that moves with the root
MIB = 2**20
SIZE_MIB = 64  # of that
# The second card leads to the host; it is there before the engine starts.
_CARD = "ip address add 10.0.2.15/24 dev eth1\nip link set eth1 up\n"
SERVES = "failover: the root is served from this node"
SETTLED = "] SETTLED"
# The first process on the root: it makes one file after the other, and says which are on the disk. The line "off" that is typed on one
# node takes all down in the order of ssi-shutdown -h: first the engine everywhere, last the node that serves the root. "start COMMAND"
# runs that on the root, in the background. "halt" ends this node alone, as systemd does. Any other line is a command of the HA layer.
_INIT = r"""#!/bin/busybox sh
export PATH=/bin
number=$(cat /run/ssi/nodenum)
rm -rf /off # of the time before
mkdir -p $(awk '$1 == "d" { print $2 }' /tmpfiles.conf) # as on an installed node, whose /run is the layer's, too
# The system's log takes no more messages, as when journald waits for the root.
mkdir -p /run/systemd/journal
ln -sf /run/systemd/journal/dev-log /dev/log
syslogd -n -O /dev/null &
until [ -S /dev/log ]; do sleep 1; done
kill -STOP $!
yes | logger &
echo "<5>node $number: on the root" >/dev/kmsg
while read -r line; do
    case $line in
    off) /in-layer crm_attribute --name maintenance-mode --update true && mkdir /off ;;
    halt) : >/run/halt ;;
    start\ *) sh -c "${line#start }" </dev/null >/dev/kmsg 2>&1 & ;;
    *) /in-layer $line; echo "<5>$line: $?" >/dev/kmsg ;;
    esac
done </dev/console &
go_off() {
    /in-layer /lib/failover/stop
    mkdir /off/$number
    for other in $(cat /numbers); do
        until [ -d /off/$other ] || ! ping -c 1 -W 10 10.10.0.$other >/dev/null; do sleep 1; done
    done
    for other in $(cat /numbers); do
        [ -e /run/ssi/root/served-here ] && [ $other != $number ] || continue
        while ping -c 1 -W 10 10.10.0.$other >/dev/null; do sleep 1; done
    done
    exec /in-layer sh -c '/lib/failover/end; exec poweroff -n -f' # without a sync, which would wait for the root
}
go_off_alone() {
    for round in 1 2; do
        for pid in $(/in-layer cat /sys/fs/cgroup/cgroup.procs); do [ $pid != 1 ] && [ -e /proc/$pid/exe ] && kill -KILL $pid; done 2>/dev/null
    done
    /in-layer sh -c '/lib/failover/end; poweroff -n -f'
}
# One node at a time has the lock, whoever gives it.
while sleep $(cat /pause); do
    /lib/ld --library-path /lib /lib/flock /lock sh -c "
        echo $number >/owner && sleep 0.2 && [ \$(cat /owner) != $number ] && echo '<5>node $number: THE LOCK WAS GIVEN TWICE' >/dev/kmsg"
done &
i=$(ls /written | sed -n "s/^$number-//p" | sort -n | tail -n 1)
while :; do
    [ ! -d /off ] || go_off
    [ ! -e /run/halt ] || go_off_alone
    i=$((i + 1))
    echo $i | dd of=/written/$number-$i conv=fsync 2>/dev/null && echo "<5>WRITTEN $number-$i." >/dev/kmsg
    sleep $(cat /pause)
done
"""


def ask_engine(machine: Machine, online: str) -> int:
    """Let ``machine`` print SETTLED when the engine has the members ``online``, such as "node1 node2", and nothing left to do.

    Return how often it has before.
    """
    count = machine.text.count(SETTLED)
    # A node that is back before its last life counts as fenced is online until then; crm_resource does not wait for that.
    fencing = f"crm_mon -1 | grep -qE ' of ({online.replace(' ', '|')}) .*pending'"
    ready = f"! {fencing} && crm_mon -1 | grep -qF 'Online: [ {online} ]' && crm_resource --wait"
    machine.send(f"""start /in-layer sh -c "until {ready}; do sleep 2; done"; echo '<5>SETTLED'\n""")
    return count


def list_nodes(roles: str) -> list[Node]:
    """Return a node for each letter of ``roles``, from node 1 on: s can serve the root, w is a witness."""
    return [
        Node(n, f"10.10.0.{n}", machine_mac(n), initnode=role == "s", bootdev="LABEL=boot")
        for n, role in enumerate(roles, start=1)
    ]


NODES = list_nodes("ssw")


def make_root(
    project: Project,
    debian: Path,
    directory: Path,
    nodes: Sequence[Node] = NODES,
    further: Path | None = None,
    pause_s: float = 1,
    further_device: str = FURTHER,
) -> Path:
    """Return the image of the root's filesystem: busybox of ``debian``, and what the boot image and the layer read. Its tree is ``root`` beside it.

    Each node writes a file every ``pause_s`` seconds, to ``further``, an image of a filesystem that moves with the root, if there is one.
    The server mounts that as ``further_device``.
    """
    top = directory / "root"
    for name in ("bin", "lib", "dev", "proc", "run", "sys", "written", "cluster/self", "cluster/etc", "etc/exports.d"):
        (top / name).mkdir(parents=True)
    for node in nodes:
        (top / f"cluster/node{node.number}").mkdir()
    shutil.copy(assembly.find_busybox(debian), top / "bin/busybox")
    shutil.copy(project.sources / "node/failover/usr/lib/openssi/in-layer", top)
    shutil.copy(project.sources / "node/tools/usr/lib/tmpfiles.d/openssi.conf", top / "tmpfiles.conf")
    for name in run.output([top / "bin/busybox", "--list"]).decode().split():
        if name != "busybox":
            (top / "bin" / name).symlink_to("busybox")
    libraries = debian / "usr/lib" / project.platform.triplet
    for source, name in (
        (debian / "usr/bin/flock", "flock"),
        (libraries / project.platform.linker, "ld"),
        (libraries / "libc.so.6", "libc.so.6"),
    ):
        shutil.copy(source, top / "lib" / name)
    (top / "pause").write_text(f"{pause_s}")
    (top / "numbers").write_text(" ".join(str(node.number) for node in nodes))
    (top / "init").write_text(_INIT)
    (top / "init").chmod(0o755)
    (top / "cluster/etc/pernode").write_text("")
    (top / configuration.SETTINGS).write_text('interconnect = "10.10.0.0/24"\nservice-address = "10.10.0.100"\n')
    (top / configuration.TABLE).write_text("".join(node.line for node in nodes))
    points = ["/written"] if further else []
    (top / derived_files.EXPORTS).write_text(derived_files.exports_text(configuration.load_cluster(top), points))
    if further:
        line = FstabEntry(further_device, "/written", "ext4", ("auto", "nodev", "chard", "x-ssi.node=1:2"))
        (top / fstab.MOVED_LIST).write_text(moved_filesystems.format_list([line]))
        run.run(["mke2fs", "-q", "-t", "ext4", "-U", FURTHER.removeprefix("UUID="), further, "16M"])
    image = directory / "root.img"
    run.run(["mke2fs", "-q", "-t", "ext4", "-U", DISK, "-d", top, image, f"{SIZE_MIB}M"])
    return image


@dataclass(frozen=True)
class SmallMembers:
    """The machines of ``lab``: they boot ``image``, and those in ``disks`` have one with the root, by number, and a ``further`` one.

    ``outside``: each has a second card, by which it reaches the host at 10.0.2.2. ``netdev``: another interconnect than the
    lab's switch, as qemu's option has it. ``memory_mib``: by number, of those that have more than the least.
    """

    lab: Lab
    kernel: Path
    image: Path
    disks: Mapping[int, Path]
    numbers: Sequence[int]
    outside: bool
    further: Mapping[int, Path] = field(default_factory=dict)
    netdev: str = ""
    memory_mib: Mapping[int, int] = field(default_factory=dict)

    def start(self, number: int, word: str = "") -> Machine:
        """Switch the machine of node ``number`` on, with a further ``word`` for its boot image."""
        mac, console = machine_mac(number), host_architecture().console
        entry = f"ssi.node={number} ssi.mac={mac} ssi.ip=10.10.0.{number}/24 ssi.server=10.10.0.100 init=/init {word}"
        argv = [
            *qemu_command(f"node{number}", memory_mib=self.memory_mib.get(number, 640)),
            "-action", "reboot=shutdown,watchdog=reset", "-device", "i6300esb",
            "-kernel", str(self.kernel), "-initrd", str(self.image),
            "-append", f"console={console} quiet loglevel=6 {failover_settings.IN_MEMORY} {TCG_ARGUMENTS} {entry}",
            "-netdev", (self.netdev or f"vde,sock={self.lab.switch}") + ",id=inside",
            "-device", f"virtio-net-pci,netdev=inside,mac={mac},romfile=",
        ]  # fmt: skip
        for name, disks in (("disk", self.disks), ("further", self.further)):
            if number in disks:
                argv += ["-drive", f"if=none,id={name},format=raw,file={disks[number]},cache=unsafe,file.locking=off"]
                argv += ["-device", f"virtio-blk-pci,drive={name}"]
        if self.outside:
            argv += ["-netdev", "user,id=outside,ipv6=off", "-device", "virtio-net-pci,netdev=outside,romfile="]
        return self.lab.start(number, argv)

    def with_hook(self, name: str, text: str) -> SmallMembers:
        """Return these machines with the hook ``name`` before the root.

        Hooks run in the order of their names; the one that starts the engine is failover.
        """
        entries = cpio.add_directories([cpio.file_entry(f"lib/openssi/hooks/before-root/{name}", text.encode())])
        archive = codecs.compress_archive(cpio.pack_cpio(entries, date=0), "zstd")
        image = self.lab.directory / f"initrd-{name}.img"
        files.write_file(image, self.image.read_bytes() + archive)
        return replace(self, image=image)


def make_members(
    project: Project,
    debian: Path,
    settings: FailoverSettings,
    lab: Lab,
    disks: Mapping[int, Path],
    more_drivers: Sequence[str] = (),
    boards: str = "",
) -> SmallMembers:
    """Return the machines, with a boot image made from the programs of ``debian``, for the root that make_root() has made in the lab's directory.

    ``boards`` is the list of management boards; the machines reach them on the host.
    """
    kernel = qualified_kernels.fetch_kernel(project)
    module_lines = (project.sources / HA_DATA / "modules").read_text().splitlines()
    drivers = [
        *(line for line in module_lines if line and not line.startswith("#")),
        "virtio_net",
        "virtio_blk",
        "i6300esb",
    ]
    image_settings = InitrdSettings("test", drivers=(*drivers, *more_drivers), firmware=())
    inputs, _ = initrd_images.fetch_initrd_inputs(project, image_settings, kernel)
    top = lab.directory / "root"
    files.write_file(top / bmc.BOARDS, boards, mode=0o600)
    cluster = configuration.load_cluster(top)
    texts = failover_settings.engine_files(cluster, settings, project.sources / HA_DATA / "templates")
    outside = bool(boards or settings.witness_host)
    if outside:
        texts["lib/openssi/hooks/before-root/card"] = _CARD
    layer, key, image = (lab.directory / name for name in ("layer.img", "key.img", "initrd.img"))
    programs = enable.list_programs(top, settings)
    layer.write_bytes(failover_layer.pack_layer(debian, texts, project.sources / HA_DATA, programs))
    key.write_bytes(enable.pack_secrets(top))
    inputs = inputs._replace(overlays=(layer, key))
    image.write_bytes(assembly.pack_initrd(inputs, assembly.plan_initrd(inputs)))
    return SmallMembers(lab, kernel.vmlinuz, image, disks, [node.number for node in cluster.nodes], outside)
