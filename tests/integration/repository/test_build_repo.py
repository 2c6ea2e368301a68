"""The repository of everything, as `inv build-repo` makes it."""

from __future__ import annotations

import gzip
import re
from pathlib import Path

import pytest
from debian.deb822 import Packages
from support.cluster.package_chroot import small_base
from support.repository.gpg_signer import read_signed_file
from support.tools import needs

from openssi.core import run
from openssi.netboot import media
from openssi_build import build
from openssi_build.boot import netboot_images
from openssi_build.client_files import KEYRING
from openssi_build.project import Project
from openssi_build.upstream import chroot

pytestmark = pytest.mark.integration


def index(repo: Path) -> dict[str, str]:
    """Return the versions by name that the published amd64 index has."""
    import lzma

    text = lzma.decompress((repo / "dists/trixie/main/binary-amd64/Packages.xz").read_bytes())
    return {stanza["Package"]: stanza["Version"] for stanza in Packages.iter_paragraphs(text, use_apt_pkg=False)}


def test_our_packages_the_derived_and_the_kernel_are_published_and_signed(built_repo: Path, root: Path) -> None:
    versions = index(built_repo)
    control = (root / "debian/control").read_text()
    ours = set(re.findall(r"^Package: (\S+)$", control, re.MULTILINE))
    assert {*ours, "openssi-archive-keyring", "linux-image-amd64"} <= set(versions)
    assert "~openssi" in versions["procps"]
    read_signed_file(built_repo / "dists/trixie/InRelease", built_repo / Path(KEYRING).name)


def test_the_boot_media_in_the_package_are_those_of_netboot_images(
    project: Project, built_repo: Path, root: Path, cache: Path, tmp_path: Path
) -> None:
    needs("mcopy", "xorriso")
    (deb,) = built_repo.glob("pool/**/openssi-etherboot_*.deb")
    run.run(["dpkg-deb", "--extract", deb, tmp_path / "package"], timeout=600)
    loaders = netboot_images.fetch_loaders(project)
    made = media.make_boot_media(tmp_path, media.find_medium_parts(loaders.tree))
    packed = tmp_path / "package/usr/share/openssi/etherboot"
    assert sorted(packed.iterdir()) == sorted(packed / path.name for path in made)
    assert [path.read_bytes() == (packed / path.name).read_bytes() for path in made] == [True] * 3


def test_the_boot_media_come_with_the_licences_and_the_names_of_their_sources(built_repo: Path, tmp_path: Path) -> None:
    (deb,) = built_repo.glob("pool/**/openssi-etherboot_*.deb")
    sources = re.findall(r"(\S+) \(= \S+\)", run.output(["dpkg-deb", "--field", deb, "Built-Using"]).decode())
    assert sources == ["grub-efi-amd64-signed", "grub2", "ipxe", "shim", "shim-signed", "syslinux"]
    run.run(["dpkg-deb", "--extract", deb, tmp_path], timeout=600)
    licences = {
        path.name.split(".")[1]: (gzip.open if path.suffix == ".gz" else open)(path, "rt").read()
        for path in tmp_path.glob("usr/share/doc/openssi-etherboot/copyright.*")
    }
    named = {"grub-efi-amd64-bin": "GPL-3", "ipxe": "GPL-2", "shim-unsigned": "OpenSSL", "syslinux": "GPL-2"}
    assert {name: named[name] in text for name, text in licences.items()} == dict.fromkeys(named, True)


def test_the_same_tree_is_the_same_repository_at_once(
    project: Project, built_repo: Path, root: Path, cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chroot, "Chroot", lambda *_: pytest.fail("something was built again"))
    before = (built_repo / "dists/trixie/InRelease").read_bytes()
    assert build.make_repository_by_content(project) == built_repo
    assert (built_repo / "dists/trixie/InRelease").read_bytes() == before


def test_a_client_installs_openssi_tools_and_runs_a_command(built_repo: Path, cache: Path) -> None:
    base = small_base(cache)
    with chroot.Chroot(base) as client:
        client.copy_in(built_repo / "dists", "/srv/openssi/dists")
        (client.path / "srv/openssi/pool").mkdir()
        for deb in built_repo.glob("pool/**/openssi*.deb"):
            client.copy_in(deb, f"/srv/openssi/{deb.relative_to(built_repo)}")
        client.copy_in(built_repo / Path(KEYRING).name, KEYRING)
        source = f"deb [signed-by={KEYRING}] file:/srv/openssi trixie main\n"
        (client.path / "etc/apt/sources.list.d/local.list").write_text(source)
        local = ["-o", "Dir::Etc::SourceList=/etc/apt/sources.list.d/local.list", "-o", "Dir::Etc::SourceParts=-"]
        client.run(["apt-get", "update", *local], timeout=600)
        install = ["apt-get", "install", "--yes", "--no-install-recommends", "openssi-archive-keyring"]
        client.run(install, env={"DEBIAN_FRONTEND": "noninteractive"}, timeout=600)
        # The package's own key is the one that signed it, and its pin lets an older version win.
        client.run(["apt-get", "update", *local], timeout=600)
        # The pin of the package lets an older version win.
        policy = client.output(["apt-cache", "policy", *local, "procps"]).decode()
        candidate = policy.split("Candidate:")[1].split()[0]
        assert "~openssi" in candidate, policy
        client.run(["dpkg", "--unpack", *_inside(client, "openssi-tools")])
        code, out, err = client.status(["clusternode_num"])
        assert (code, out) == (1, b"")
        assert err.decode().startswith("clusternode_num: error: /run/ssi/nodenum: this machine is not a node")
        assert b"print the number" in client.output(["man", "clusternode_num"], env={"MANPAGER": "cat"})


def _inside(client: chroot.Chroot, name: str) -> list[str]:
    return [f"/{path.relative_to(client.path)}" for path in client.path.glob(f"srv/openssi/pool/**/{name}_*.deb")]
