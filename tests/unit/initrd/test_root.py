"""The node's own directories on the shared root, as the initrd finds and leaves them."""

import re
from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core import run


def test_a_node_notes_the_kernel_that_it_has_booted(tmp_path: Path) -> None:
    part = (ROOT / "initrd/parts/root.sh").read_text()
    for directory in ("root", "run"):
        part = part.replace(f"/{directory}/", f"{tmp_path}/{directory}/")
    (tmp_path / "root/cluster/node3").mkdir(parents=True)
    (tmp_path / "root/cluster/etc").mkdir()
    (tmp_path / "root/cluster/etc/pernode").write_text("/srv/own")  # some editors leave the last line without a newline
    stand_ins = "mount() { :; }\nuname() { echo 6.12.1-amd64; }\nssi_node=3 role=node"
    run.run(["sh", "-c", f"{part}\n{stand_ins}\ngive_node_its_own"], timeout=60)
    assert (tmp_path / "root/cluster/node3/kernel").read_text() == "6.12.1-amd64\n"
    assert (tmp_path / "root/cluster/node3/srv/own").is_dir()


def test_the_init_node_reads_the_last_line_without_a_newline(tmp_path: Path) -> None:
    script = (ROOT / "node/tools/usr/share/initramfs-tools/scripts/init-bottom/openssi").read_text()
    script = script.replace("/run/ssi", f"{tmp_path}/run/ssi")
    for directory in ("cluster/node1/srv/own", "cluster/self", "cluster/etc", "srv/own", "etc/openssi"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "etc/openssi/initnode").write_text("1\n")
    (tmp_path / "cluster/etc/pernode").write_text("/srv/own")
    (tmp_path / "etc/clustertab").write_text("1 10.0.0.1 52:54:00:00:00:01 P 1 -")
    mounts = run.output(["sh", "-c", f'mount() {{ echo "$*"; }}\nrootmnt={tmp_path}\n{script}'], timeout=60).decode()
    assert f"-n -o bind {tmp_path}/cluster/node1/srv/own {tmp_path}/srv/own\n" in mounts
    assert (tmp_path / "run/ssi/interconnect").read_text() == "52:54:00:00:00:01\n"


@pytest.mark.parametrize(
    ("entry", "card", "refused"),
    [
        ("", "52:54:00:00:00:99", False),  # over the network: the entry was written for this machine
        ("52:54:00:00:00:02", "52:54:00:00:00:02", False),
        ("52:54:00:00:00:02", "52:54:00:00:00:99", False),  # a new card that the table does not know yet
        ("52:54:00:00:00:98", "52:54:00:00:00:02", False),  # one that it knows, but the entry does not
        ("52:54:00:00:00:99", "52:54:00:00:00:99", True),
    ],
)
def test_a_machine_that_left_the_cluster_is_not_the_node_of_its_old_entry(
    tmp_path: Path, entry: str, card: str, refused: bool
) -> None:
    (tmp_path / "root/etc").mkdir(parents=True)
    (tmp_path / "root/etc/clustertab").write_text(
        "1 10.0.0.1 a P 1 -\n2 10.0.0.2 52:54:00:00:00:01,52-54-00-00-00-02 P 0 -"
    )
    part = "".join((ROOT / f"initrd/parts/{name}.sh").read_text() for name in ("parameters", "root"))
    part = part.replace("/root/", f"{tmp_path}/root/")
    values = f"ssi_node=2 ssi_mac={entry} mac={card}\ngive_up() {{ echo refused; }}"
    printed = run.output(["sh", "-c", f"{part}\n{values}\nrequire_own_number"], timeout=60)
    assert printed == (b"refused\n" if refused else b"")


@pytest.mark.parametrize(("member", "debug", "attempt"), [(True, "", 10), (True, "1", 1), (False, "", 1)])
def test_a_member_of_root_failover_waits_a_while_and_then_names_the_members_and_the_override(
    tmp_path: Path, member: bool, debug: str, attempt: int
) -> None:
    (tmp_path / "failover.members").write_text("1 10.0.0.1 1\n2 10.0.0.2 1\n5 10.0.0.5 0\n")
    if member:
        (tmp_path / "failover").touch()
    part = (ROOT / "initrd/parts/root.sh").read_text()
    for directory in ("/run/ssi/", "/etc/", "/sys/module/nfs/parameters/"):
        part = part.replace(directory, f"{tmp_path}/")
    idle = "".join(f"{name}() {{ :; }}\n" for name in ("hostname", "load", "say", "sleep"))
    stand_ins = idle + 'mount() { false; }\ncomplain() { echo "$*"; exit; }'
    console = (ROOT / "initrd/parts/console.sh").read_text()
    script = f"{console}\n{part}\n{stand_ins}\nssi_server=10.0.0.254 ssi_node=2 ssi_debug={debug}\nmount_shared_root"
    (line,) = run.output(["sh", "-c", script], timeout=60).decode().splitlines()
    assert ("quorum among nodes 1 2 5 " in line and "ssi.alone" in line) == member
    assert ("is the init node up" in line) != member
    assert f"(attempt {attempt};" in line


@pytest.mark.parametrize("initrd", ["ours", "debian"])
def test_both_initrds_let_the_root_give_the_node_its_pids(tmp_path: Path, initrd: str) -> None:
    root = tmp_path / "root"
    for directory in ("cluster/node3", "cluster/self", "cluster/etc", "etc/openssi", "usr/lib/openssi"):
        (root / directory).mkdir(parents=True)
    for name, text in {"etc/openssi/initnode": "3\n", "etc/clustertab": "", "cluster/etc/pernode": ""}.items():
        (root / name).write_text(text)
    (root / "usr/lib/openssi/enter-pid-range").write_text('echo "$@"')
    if initrd == "ours":
        script = re.sub(r"(?<!\w)/root\b", str(root), (ROOT / "initrd/parts/root.sh").read_text()) + "give_node_its_own"
    else:
        script = (ROOT / "node/tools/usr/share/initramfs-tools/scripts/init-bottom/openssi").read_text()
    script = f"mount() {{ :; }}\nrootmnt={root} ssi_node=3\n" + script.replace("/run/ssi", f"{tmp_path}/run/ssi")
    assert run.output(["sh", "-c", script], timeout=60).decode() == f"{root} 3\n"
