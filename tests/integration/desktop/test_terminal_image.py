"""What is served to terminals has nothing of the cluster; ssi-status finds an LTSP image that has."""

from __future__ import annotations

import re
from ipaddress import IPv4Interface
from pathlib import Path

import pytest
from support.machines import terminals
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

from openssi.cluster.config.interfaces import Interface
from openssi.desktop.terminals import boot_server, image
from openssi.desktop.terminals.settings import TerminalSettings
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration

# The image has the unmkinitramfs that made its initrd.
_UNPACK = """
cd /served
unsquashfs -quiet -no-progress -dest root root.img
mkdir ltsp && cpio --quiet --extract --directory ltsp <ltsp.img
root/usr/bin/unmkinitramfs initrd.img initrd
"""
_LEAKS = """
from pathlib import Path
from openssi.cluster.checks.ltsp_leaks import list_ltsp_leaks
for text, _ in list_ltsp_leaks(Path("/")):
    print(text)
"""


@pytest.mark.exhaustive
def test_nothing_that_is_served_has_a_secret_or_an_account_of_the_cluster(project: Project, tmp_path: Path) -> None:
    built, place = terminals.make_terminal_image(project)
    planted = tmp_path / place.lstrip("/")
    planted.parent.mkdir(parents=True)
    planted.symlink_to(built)
    settings = TerminalSettings("192.168.1.0/24", planted.name, terminals.CVIP, bytes(32).hex(":"))
    boot_server.prepare_dnsmasq(tmp_path, settings, Interface("eth0", terminals.MAC, IPv4Interface("192.168.1.5/24")))
    assert {path.name for path in built.iterdir()} == {*image.SERVED, "packages"}
    with Chroot(terminals.builder_base(project)) as reader:
        served = reader.copy_in(built, "/served")
        reader.copy_in(tmp_path / boot_server.RUNTIME / "tftp", "/served/tftp")
        reader.run(["sh", "-ec", _UNPACK], timeout=PATIENCE_S)
        assert list(served.glob("initrd/**/scripts/http")) and (served / "ltsp/etc/ltsp/ltsp.conf").exists()
        (served / "root/etc/control").write_text(terminals.SECRET)  # the search does find
        words = [f"--regexp={word}" for word in (terminals.SECRET, terminals.ACCOUNT, terminals.NODENAME)]
        found = reader.output(["grep", "-rlF", "--devices=skip", *words, "/served"], timeout=PATIENCE_S)
        assert found.split() == [b"/served/root/etc/control"]
        assert not [name for name in ("cluster", "etc/apt", "var/lib/apt") if (served / "root" / name).exists()]
        assert not list(served.glob("root/etc/ssh/ssh_host_*")) and not list(served.glob("root/home/*"))
        assert (served / "ltsp/etc/ltsp/passwd").read_text() == ""
        assert not re.search(r"^[^:]*:[^*!]", reader.output(["cat", "/served/root/etc/shadow"]).decode(), re.MULTILINE)


def test_the_check_warns_of_an_image_with_the_clusters_directory_alone(project: Project) -> None:
    needs("mmdebstrap")
    with Chroot(terminals.builder_base(project)) as node:
        node.copy_in(ROOT / "src/openssi", "/usr/lib/python3/dist-packages/openssi")
        for tree, name in (("x86_64", "cluster/etc/serf-key"), ("clean", "etc/cluster/etc/notes")):
            (node.path / "tmp" / tree / name).parent.mkdir(parents=True)
            (node.path / "tmp" / tree / name).write_text("key")
            (node.path / "srv/ltsp/images").mkdir(parents=True, exist_ok=True)
            node.run(["mksquashfs", f"/tmp/{tree}", f"/srv/ltsp/images/{tree}.img"], timeout=PATIENCE_S)
        node.run(["cp", "/srv/ltsp/images/x86_64.img", "/srv/ltsp/images/x86_64.img.old"])
        assert node.output(["python3", "-c", _LEAKS], timeout=PATIENCE_S).decode().splitlines() == [
            f"/srv/ltsp/images/{name} has /cluster/etc, with the cluster's keys"
            for name in ("x86_64.img", "x86_64.img.old")
        ]
