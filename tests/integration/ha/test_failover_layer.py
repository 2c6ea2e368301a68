"""The HA layer: its programs start without the system that they come from, and the published one is that of a node."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi.initrd import failover_layer
from openssi.initrd.formats import codecs
from openssi_build.boot import manifest, netboot_images
from openssi_build.project import Project
from openssi_build.signing import signers

pytestmark = pytest.mark.integration

_PACK = (
    "import sys, pathlib, openssi.initrd.failover_layer as layer; sys.stdout.buffer.write("
    "layer.pack_layer(pathlib.Path('/'), {'etc/failover.conf': ''}, programs=['/usr/bin/curl']))"
)


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """The lists of a layer with one program, beside a library in ``private``."""
    needs("cc")
    (tmp_path / "programs").write_text("/usr/bin/true\n")
    (tmp_path / "private").mkdir()
    source = b"int answer(void) { return 42; }"
    run.run(["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", tmp_path / "private/libanswer.so"], input=source)
    return tmp_path


def pack_program(data: Path, status: str, *options: str) -> bytes:
    """Return the layer with ``data``/program, which exits with the C expression ``status``."""
    source = f"int answer(void); int main(void) {{ return {status}; }}".encode()
    run.run(["cc", "-x", "c", "-", "-o", data / "program", f"-L{data}/private", *options], input=source)
    return failover_layer.pack_layer(Path("/"), {}, data, [f"{data}/program"])


@pytest.mark.parametrize(
    "words",
    [
        "42 -static",
        "answer() -lanswer -Wl,--enable-new-dtags,-rpath,{data}/private",
        "answer() -lanswer -Wl,--disable-new-dtags,-rpath,/nowhere:{data}/private",
    ],
)
def test_a_program_of_the_administrator_starts_in_the_layer(data: Path, words: str) -> None:
    layer, tree = pack_program(data, *words.format(data=data).split()), data / "tree"
    for segment in codecs.read_segments(layer, "layer"):
        for entry in (entry for entry in segment.entries if entry.content):
            (tree / entry.name).parent.mkdir(parents=True, exist_ok=True)
            (tree / entry.name).touch(entry.mode, exist_ok=False)
            (tree / entry.name).write_bytes(entry.content)
    assert run.run_status(["unshare", "--map-root-user", "--root", tree, data / "program"]) == (42, b"", b"")


def test_a_library_is_found_beside_its_program(data: Path) -> None:
    _, own = codecs.read_segments(pack_program(data, "answer()", "-lanswer", "-Wl,-rpath,$ORIGIN/private"), "layer")
    assert {Path("/", entry.name) for entry in own.entries if entry.content} == {
        data / "program",
        data / "private/libanswer.so",
    }


def test_a_library_that_the_linker_would_not_find_in_the_layer_is_named(data: Path) -> None:
    with pytest.raises(Error, match=r"/program: needs libanswer\.so, which is not in /lib/"):
        pack_program(data, "answer()", "-lanswer")


def test_a_program_needs_no_sections_but_all_of_its_segments(data: Path) -> None:
    pack_program(data, "answer()", "-lanswer", f"-Wl,-rpath,{data}/private")
    program = data / "program"
    image = bytearray(program.read_bytes())
    image[40:48], image[58:64] = bytes(8), bytes(6)  # as sstrip leaves it
    program.write_bytes(image)
    _, own = codecs.read_segments(failover_layer.pack_layer(Path("/"), {}, data, [str(program)]), "layer")
    assert any(entry.name.endswith("/libanswer.so") for entry in own.entries)
    program.write_bytes(image[:2000])
    with pytest.raises(Error, match="/program: broken ELF file"):
        failover_layer.pack_layer(Path("/"), {}, data, [str(program)])


def test_a_program_in_sbin_leaves_the_link_to_the_modprobe_of_the_boot_image(data: Path) -> None:
    _, own = codecs.read_segments(failover_layer.pack_layer(Path("/"), {}, data, ["/sbin/ldconfig"]), "layer")
    assert [entry.name for entry in own.entries] == ["bin", "bin/ldconfig"]


def test_a_new_library_gets_into_the_layer_whose_texts_stay(data: Path) -> None:
    (data / "layer").mkdir()
    (data / "layer/script").write_text("#!/bin/sh\n")
    pack_program(data, "answer()", "-lanswer", f"-Wl,-rpath,{data}/private")
    layer, library = data / "layer.img", data / "private/libanswer.so"
    pack = partial(failover_layer.pack_layer, Path("/"), {"etc/hosts": "ours"}, data, [f"{data}/program"])

    def renew() -> tuple[list[str], bytes]:
        names, archives = failover_layer.renew_programs(Path("/"), layer, data)
        return names, failover_layer.pack_archives(archives)

    layer.write_bytes(pack())
    assert renew() == ([], pack())
    library.write_bytes(library.read_bytes() + b"newer")
    assert renew() == ([str(library)], pack())
    (data / "layer/script").write_text("#!/bin/sh\n# It needs other texts.\n")
    assert renew() == ([], layer.read_bytes())


def test_no_file_of_this_machine_gets_into_the_layer_of_another_tree(data: Path) -> None:
    (data / "usr/bin").mkdir(parents=True)
    (data / "usr/bin/true").symlink_to("/etc/passwd")
    with pytest.raises(Error, match="/usr/bin/true: a symbolic link leads out of"):
        failover_layer.pack_layer(data, {}, data)


@pytest.mark.exhaustive
def test_the_layer_of_a_node_begins_with_the_published_one(project: Project, built_repo: Path, tmp_path: Path) -> None:
    needs("gpg", "mcopy", "xorriso")
    project.apt().update(max_age=0)
    repository = replace(project.settings.repository, failover_layer=True)
    publishing = replace(project, settings=replace(project.settings, repository=repository))
    with (
        signers.open_signer(signers.DEVELOPMENT_SIGNING, project.cache / "trial") as signer,
        package_chroot.machine(project.root, project.cache, built_repo) as node,
    ):
        result = netboot_images.update_netboot_images(publishing, signer, out=tmp_path)
        (image,) = tmp_path.glob("failover-*.img")
        assert image.name in netboot_images.select_images_to_publish(project, result).names
        assert netboot_images.update_netboot_images(publishing, signer, out=tmp_path).changed == ()
        manifest.check_manifest(tmp_path, signer.public_keys())

        node.session.run(["sh", "-c", "apt-get update && apt-get --yes upgrade"], network=True)
        code, output = node.apt("install", *node.debs)
        assert code == 0, output
        # Only the cache of the node's linker leads there.
        shutil.copy(node.tree / "usr/lib" / project.platform.triplet / "libz.so.1", node.tree / "usr/local/lib")
        node.session.run(["ldconfig"])
        is_equal = node.session.output(["python3", "-c", _PACK]).startswith(image.read_bytes())
        assert is_equal, "other files, or the zstandard of requirements.lock has another libzstd than Debian"

        listed = {package["name"] for package in json.loads((tmp_path / manifest.SBOM).read_text())["packages"]}
        assert {"pacemaker", "pacemaker-common", "libc6", "zlib1g", "util-linux"} <= listed
        assert not {"python3", "base-files", "netbase"} & listed
        assert f"removed  {image.name}" in netboot_images.update_netboot_images(project, signer, out=tmp_path).changed
        manifest.check_manifest(tmp_path, signer.public_keys())
