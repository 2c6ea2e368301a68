"""Wrong or odd input: one line on stderr with the place, the reason and the remedy, the right status, nothing written."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from support.cluster import machine_tree
from support.cluster.commands import run_command

CARD = "eth1,52:54:00:00:00:01,10.0.0.1/24"
ANSWERS = ["--node-number", "1", "--interconnect", CARD, "--boot-protocol", "P", "--clustername", "galaxy"]
Prepare = Callable[[Path], None]


def nothing(_: Path) -> None:
    """The cluster stays as it is."""


def no_cluster(root: Path) -> None:
    for name in ("etc/clustertab", "etc/clustername", "etc/openssi/initnode", "run/ssi/nodenum"):
        (root / name).unlink()


def no_membership(root: Path) -> None:
    (root / "run/ssi/members.json").unlink()


def torn_members(root: Path) -> None:
    (root / "run/ssi/members.json").write_text('{"members": [{"status"')


def other_node(root: Path) -> None:
    (root / "run/ssi/role").write_text("node\n")


def table_is_directory(root: Path) -> None:
    (root / "etc/clustertab").unlink()
    (root / "etc/clustertab").mkdir()


def torn_table(root: Path) -> None:
    (root / "etc/clustertab").write_text("1\t10.0.0.1\t52:54:00:00:00:01\n")


def binary_table(root: Path) -> None:
    (root / "etc/clustertab").write_bytes(b"\xff\xfe\x00")


def torn_settings(root: Path) -> None:
    (root / "cluster/etc/cluster.toml").write_text("interconnect = \n")


def unknown_setting(root: Path) -> None:
    path = root / "cluster/etc/cluster.toml"
    path.write_text(path.read_text() + 'colour = "red"\n')


def kernel_is_gone(root: Path) -> None:
    (root / "cluster/etc/kernels.toml").write_text('[all]\nkernel = "6.12.0"\n')


def bad_services(root: Path) -> None:
    (root / "etc/openssi/services").write_text("cron.service\n")


def services_is_directory(root: Path) -> None:
    (root / "etc/openssi/services").mkdir()


def bad_answers(root: Path) -> None:
    (root / "answers.toml").write_text("node-numbr = 1\n")


def torn_answers(root: Path) -> None:
    (root / "answers.toml").write_text("node-number = = 1\n")


def binary_answers(root: Path) -> None:
    (root / "answers.toml").write_bytes(b"\xff\xff")


def table_is_unreadable(root: Path) -> None:
    (root / "etc/clustertab").unlink()
    (root / "etc/clustertab").symlink_to("clustertab")  # ELOOP, for root too


def lock_is_directory(root: Path) -> None:
    (root / "cluster/etc/lock").unlink()
    (root / "cluster/etc/lock").mkdir()


@pytest.fixture
def tree(cluster_tree: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(cluster_tree)
    (cluster_tree / "modules").write_text("e1000\n")
    return cluster_tree


TABLE: list[tuple[str, Prepare, int, str]] = [
    # no such node
    ("cluster -V 9", nothing, 1, "node 9: not in /etc/clustertab (nodes: 1, 2)"),
    ("cluster -V mars", nothing, 1, "node mars: not in this cluster (nodes: 1, 2)"),
    ("clusternode_getstate 0", nothing, 1, "node 0: not in /etc/clustertab"),
    ("clusternode_getstate", nothing, 2, "the following arguments are required: NODE (see clusternode_getstate --help)"),
    ("loads --node 10.0.0.9", nothing, 1, "node 10.0.0.9: not in this cluster"),
    ("loads --node 2", nothing, 1, "node 2: its load is not known (onnode 2 systemctl status openssi-loads)"),
    ("ssi-rmnode mars --yes", nothing, 1, "node mars: not in this cluster"),
    ("ssi-rmnode 1 --yes", nothing, 1, "node 1: the init node; without it there is no cluster (ssi-create --undo)"),
    ("ssi-rmnode 2 --yes", nothing, 1, "node 2 (earth) is UP (ssi-shutdown -h -n 2 first, or --force)"),
    ("ssi-rmnode 2 --yes", no_membership, 1, "its state is unknown: /run/ssi/members.json: no such file"),
    ("ssi-chnode mars --boot-protocol E", nothing, 1, "node mars: not in this cluster"),
    ("ssi-chnode", nothing, 1, "no node specified (ssi-chnode NODE --device DEVICE)"),
    ("ssi-swap mars /dev/sdb", nothing, 1, "node mars: not in this cluster"),
    ("ssi-shutdown -h -n 9", nothing, 1, "node 9: not in /etc/clustertab"),
    ("mkglobalfile --node mars /etc/motd", nothing, 1, "node mars: not in this cluster"),
    ("mkglobalfile --node 0 /etc/nodename", nothing, 1, "/etc/nodename: node 0 has no copy"),
    # values that do not fit
    ("ssi-addnode --mac 52:54:00:00:00", nothing, 1, "MAC '52:54:00:00:00': expected six hex pairs"),
    ("ssi-addnode --mac 01:54:00:00:00:03", nothing, 1, "MAC '01:54:00:00:00:03': a multicast or null address; expected a NIC's own, as ip link prints it"),
    ("ssi-addnode --mac 52:54:00:00:00:02", nothing, 1, "MAC 52:54:00:00:00:02: node 2 has it; expected an unused MAC"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --ip 192.168.7.1", nothing, 1, "address '192.168.7.1': not in the interconnect; expected one of 10.0.0.0/24"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --ip 10.0.0.999", nothing, 1, "address '10.0.0.999': expected four numbers"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --ip 10.0.0.22", nothing, 1, "address 10.0.0.22: node 2 has it; expected an unused address"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --nodename EARTH", nothing, 1, "nodename EARTH: node 2 has it; expected another name"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --nodename a_b", nothing, 1, "name 'a_b': expected letters, digits and hyphens"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --node-number 126", nothing, 1, "node number '126': expected 1 to 125"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --node-number x", nothing, 2, "argument --node-number: 'x': expected a number"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --node-number 2", nothing, 1, "node 2: taken by earth; expected another number"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --boot-protocol Q", nothing, 1, "boot protocol 'Q': expected P (PXE) or E (Etherboot)"),
    ("ssi-addnode --mac 52:54:00:00:00:03 --failover", nothing, 1, "root failover is not enabled in this cluster"),
    ("ssi-addnode", nothing, 1, "no answer for mac (--mac MAC, --mac waiting, or run it at a console)"),
    ("ssi-addnode --mac waiting", nothing, 1, "--mac waiting: expected one machine that waits, found none (specify it: --mac MAC)"),
    ("ssi-chnode 2 --device sda1", nothing, 1, "device 'sda1': expected /dev/"),
    ("ssi-chnode 2 --ip 10.0.0.1", nothing, 1, "address 10.0.0.1: node 1 has it; expected an unused address"),
    ("ssi-chnode 1 --ip 10.0.0.7", nothing, 1, "node 1: is the init node"),
    ("ssi-chnode 2 --failover", nothing, 1, "node 2: root failover is not enabled"),
    ("ssi-swap 2 sdb", nothing, 1, "device 'sdb': expected /dev/"),
    ("ssi-service set cron everywhere", nothing, 1, "scope 'everywhere': expected every, init, once, none or nodes"),
    ("ssi-service set cron 0", nothing, 1, "scope '0': expected"),
    ("ssi-service set cr*n every", nothing, 1, "unit 'cr*n': expected a name such as cron.service"),
    ("ssi-service set cron", nothing, 2, "set: expected UNIT and its scope"),
    ("ssi-service reset", nothing, 2, "reset: expected UNIT alone"),
    ("ssi-service enable cron", nothing, 2, "argument action: invalid choice: 'enable' (choose from"),
    ("ssi-service list nosuch", nothing, 1, "nosuch.service: no rule; it runs only where systemd has it enabled"),
    ("where_pid 0", nothing, 2, "process 0: expected a number above 0"),
    ("where_pid init", nothing, 2, "argument PID: 'init': expected a number"),
    ("ssi-timesync --timeout soon", nothing, 2, "argument --timeout: 'soon': expected a number"),
    ("ssi-create --node-number 0 --interconnect eth1 --boot-protocol P --clustername x --yes", nothing, 1, "node number '0': expected 1 to 125"),
    ("ssi-create --root-failover perhaps", nothing, 2, "argument --root-failover: 'perhaps': expected yes or no"),
    ("ssi-create --yes", nothing, 1, "no answer for node-number, interconnect, boot-protocol, clustername"),
    ("ssi-create --undo --yes", nothing, 1, "the cluster has other nodes: 2 (ssi-rmnode them first, or --undo --force)"),
    ("ssi-kernel set 6.99", nothing, 1, "kernel 6.99: expected one of 6.12.1-amd64 (mkinitrd makes the image of another)"),
    ("ssi-kernel set -w 1 6.12.1-amd64", nothing, 1, "node 1: the init node; it boots from its own disk, by Debian's GRUB (GRUB_DEFAULT in /etc/default/grub chooses its kernel)"),
    ("ssi-kernel set --arguments a;b", nothing, 1, "kernel arguments 'a;b': expected words without quotes"),
    ("ssi-kernel back", nothing, 1, "no kernel to go back to: the choice was never changed"),
    ("ssi-kernel set", nothing, 2, "set: expected KERNEL or --arguments"),
    ("ssi-kernel reset", nothing, 2, "reset: expected --nodes alone"),
    ("ssi-kernel set -x 2 6.12.1-amd64", nothing, 2, "--exclude: expected --nodes too"),
    ("ssi-kernel list 6.12", nothing, 2, "list: expected no more arguments"),
    ("loadlevel -w mars on", nothing, 1, "node mars: not in this cluster"),
    ("loadlevel -w 2 -x 2 on", nothing, 1, "no node is chosen (-w NODE or -a;"),
    ("loadlevel -a -w 2 on", nothing, 2, "--all: not allowed with --nodes or --exclude"),
    ("loadlevel maybe", nothing, 2, "argument action: invalid choice: 'maybe' (choose from"),
    ("loadlevel -w 2 migrate", nothing, 2, "migrate: is for the whole cluster"),
    ("migrate", nothing, 2, "expected NODE PID, or --why PID, or --from NODE"),
    ("migrate 40000", nothing, 2, "expected NODE PID"),
    ("migrate 2 40000 --from 2", nothing, 2, "expected NODE PID"),
    ("migrate 2 0", nothing, 2, "process 0: expected a number from 1 to"),
    ("migrate 40000 2", nothing, 1, "node 40000: not in /etc/clustertab"),
    ("migrate 2 4194304", nothing, 1, "process 4194304: not on this node"),
    ("migrate --from mars", nothing, 1, "node mars: not in this cluster"),
    ("ssi-failover standby", nothing, 2, "standby: expected a node"),
    ("ssi-failover status 2", nothing, 2, "status: expected no more arguments"),
    ("ssi-failover off --witness 2", nothing, 2, "--witness, --witness-host, --copy: expected the action on"),
    ("ssi-failover", no_cluster, 1, "/etc/clustertab: no such file"),
    # wrong calls
    ("cluster --frce", nothing, 2, "unrecognized arguments: --frce (see cluster --help)"),
    ("clustername galaxy", nothing, 2, "unrecognized arguments: galaxy"),
    ("onall", nothing, 2, "expected a command to run"),
    ("fast --", nothing, 2, "expected a command to run"),
    ("mklocalfile", nothing, 2, "the following arguments are required: PATH"),
    ("ssi-shutdown", nothing, 2, "one of the arguments -h/--halt -r/--reboot --rolling is required"),
    ("ssi-ksync --check --build", nothing, 2, "argument --build: not allowed with argument --check"),
    ("mkinitrd --list", nothing, 2, "argument --list: expected one argument"),
    # no cluster here, or not the right node
    ("cluster", no_cluster, 1, "/etc/clustertab: no such file (not a cluster yet"),
    ("cluster", no_membership, 1, "/run/ssi/members.json: no such file"),
    ("cluster", torn_members, 1, "/run/ssi/members.json: not the members as JSON: Expecting ':' delimiter: line 1 column 23 (char 22) (systemctl restart openssi-membership writes it again)"),
    ("clustername", no_cluster, 1, "/etc/clustername: the cluster has no name (ssi-create asks for it)"),
    ("clusternode_num", no_cluster, 1, "/run/ssi/nodenum: this machine is not a node of a running cluster"),
    ("fastnode", nothing, 1, "/run/ssi/loads.json: no load is known (systemctl status openssi-loads)"),
    ("loads", nothing, 1, "/run/ssi/loads.json: no load is known"),
    ("fast true", no_cluster, 1, "/run/ssi/nodenum: this machine did not boot as a node (ssi-create, then reboot)"),
    ("onall true", no_cluster, 1, "/etc/clustertab: no such file"),
    ("ssi-rotate-keys", no_membership, 1, "no membership agent runs on this node (systemctl restart openssi-membership starts it)"),
    ("where_pid 999999999", no_membership, 1, "/run/ssi/members.json: no such file"),
    ("ssi-status", no_cluster, 1, "/etc/clustertab: no such file"),
    ("ssi-ksync", no_cluster, 1, "/etc/clustertab: no such file"),
    ("ssi-addnode --waiting", no_cluster, 1, "/etc/clustertab: no such file"),
    ("mkglobalfile /etc/motd", no_cluster, 1, "/run/ssi/nodenum: this machine is not a node of a running cluster (specify the node whose copy is kept: --node NODE)"),
    ("ssi-create --yes", other_node, 1, "this is not the init node (run it there: onnode init ssi-create …)"),
    ("ssi-create --undo --yes", other_node, 1, "this is not the init node"),
    # files that are missing, damaged, or not files
    ("ssi-create --answers gone.toml --yes", nothing, 1, "gone.toml: no such file (--answers takes a TOML file of answers)"),
    ("ssi-create --answers answers.toml --yes", bad_answers, 1, "answers.toml: unknown key 'node-numbr' (did you mean 'node-number'? "),
    ("ssi-create --answers answers.toml --yes", torn_answers, 1, "answers.toml: not TOML: Invalid value (at line 1, column 15) (correct that place)"),
    ("ssi-create --answers answers.toml --yes", binary_answers, 1, "answers.toml: line 1: not UTF-8 (save it as UTF-8)"),
    ("ssi-create --answers etc --yes", nothing, 1, "etc: Is a directory (expected a file that can be read)"),
    ("cluster", table_is_directory, 1, "etc/clustertab: Is a directory (expected a file; move the directory away)"),
    ("cluster", table_is_unreadable, 1, "etc/clustertab: Too many levels of symbolic links (remove the link that leads to itself)"),
    ("cluster", torn_table, 1, "etc/clustertab: line 1: 3 columns: expected number, address, MAC"),
    ("cluster", binary_table, 1, "etc/clustertab: not UTF-8: byte 2 (save it as UTF-8)"),
    ("ssi-addnode --mac 52:54:00:00:00:03", torn_settings, 1, "cluster/etc/cluster.toml: not TOML: Invalid value (at line 1, column 16) (correct that place)"),
    ("ssi-ksync --check", unknown_setting, 1, "cluster/etc/cluster.toml: unknown key 'colour'"),
    ("ssi-ksync", kernel_is_gone, 1, "kernel 6.12.0: not in /boot with an initrd for nodes (there are: 6.12.1-amd64) (mkinitrd 6.12.0 makes it; ssi-kernel set chooses another)"),
    ("ssi-service set cron every --dry-run", bad_services, 1, "/etc/openssi/services: line 1: 'cron.service': expected UNIT SCOPE"),
    ("ssi-service set cron every", bad_services, 1, "/etc/openssi/services: line 1: 'cron.service': expected UNIT SCOPE"),
    ("ssi-service", services_is_directory, 1, "etc/openssi/services: Is a directory"),
    ("ssi-rmnode 2 --yes --force", lock_is_directory, 1, "cluster/etc/lock: Is a directory"),
    ("mklocalfile /etc/nosuch", nothing, 1, "/etc/nosuch: no such file or directory (make it first; each node gets a copy)"),
    ("mklocalfile /usr/share", nothing, 1, "/usr/share: /usr can't differ from node to node (other directories can, such as /etc, /srv and /var)"),
    ("mklocalfile /", nothing, 1, "/: expected an absolute path below /"),
    ("mkglobalfile /etc/motd", nothing, 1, "/etc/motd: not node-specific"),
    ("mkinitrd --list gone.img", nothing, 1, "gone.img: No such file or directory (specify a boot image: /boot/openssi-initrd.img-VERSION)"),
    ("mkinitrd --list etc", nothing, 1, "etc: Is a directory (specify a boot image: /boot/openssi-initrd.img-VERSION)"),
    ("mkinitrd --list modules", nothing, 1, "modules: expected a cpio archive or a known compression at byte 0 (specify a boot image: /boot/openssi-initrd.img-VERSION)"),
    ("mkinitrd 6.12.99-amd64", nothing, 1, "lib/modules/6.12.99-amd64: no such kernel (installed: none; apt install linux-image-6.12.99-amd64)"),
    ("mkinitrd 6.12.1-amd64 --kernel 6.12.2-amd64", nothing, 1, "two kernels: 6.12.1-amd64 and --kernel 6.12.2-amd64 (name one)"),
]  # fmt: skip


@pytest.mark.parametrize(("line", "prepare", "status", "message"), TABLE)
def test_the_message_is_one_line_with_place_and_reason(
    tree: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    line: str,
    prepare: Prepare,
    status: int,
    message: str,
) -> None:
    prepare(tree)
    before = machine_tree.picture(tree)
    command, *words = line.split()
    assert run_command(command, words, monkeypatch) == status
    lines = capsys.readouterr().err.splitlines()
    assert len(lines) == 1, lines
    assert lines[0].startswith(f"{command}: error: ")
    assert message in lines[0]
    assert "expected " in lines[0] or lines[0].endswith(")"), "no word on what to do"
    assert machine_tree.picture(tree) == before


@pytest.mark.parametrize("command", ["cluster", "ssi-create", "mkinitrd", "onall", "ssi-shutdown"])
def test_help_and_version_are_on_stdout(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    for option, start in (("--help", f"usage: {command} "), ("--version", f"{command} (OpenSSI) ")):
        assert run_command(command, [option], monkeypatch) == 0
        printed = capsys.readouterr()
        assert printed.out.startswith(start)
        assert printed.err == ""


def test_a_user_who_is_not_root_gets_an_error(
    tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(13, "Permission denied", str(tree / "cluster/etc/lock"))

    monkeypatch.setattr("openssi.core.files.os.open", refuse)
    assert run_command("mklocalfile", ["/etc/motd"], monkeypatch) == 1
    assert "cluster/etc/lock: Permission denied (run it as root)" in capsys.readouterr().err


def test_an_interrupt_is_130(tree: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("openssi.commands.cluster.observe_cluster", interrupt)
    assert run_command("cluster", [], monkeypatch) == 130
    assert capsys.readouterr().err == "cluster: interrupted\n"
