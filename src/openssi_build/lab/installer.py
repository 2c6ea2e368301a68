"""Section 1 of the guide by Debian's own installer: its netboot image makes the first machine's disk from a preseed."""

from __future__ import annotations

import gzip
import hashlib
import os
import re
from pathlib import Path
from urllib.parse import urlsplit

from openssi.core.errors import Error
from openssi.core.platforms import suite_named
from openssi.core.qemu import Machine, qemu_command
from openssi.core.text.templates import open_templates
from openssi.initrd.formats import cpio
from openssi_build.cache import make_once
from openssi_build.lab import disk_image, machines
from openssi_build.project import Project
from openssi_build.upstream import debian_packages, host_apt

_SIZE = 16 * 2**30  # of the sparse disk: the installer's partitioning wants 10 GB
_TIMEOUT_S = 4 * 3600
# The text front end waits for a person: after an error, or with a question that the preseed does not answer.
_QUESTION = r"^(?:Prompt:|\[Press enter)"


def install_debian(project: Project, directory: Path) -> Path:
    """Return a raw disk on which Debian's installer has installed the project's suite, made unless the cache has it.

    The console is logged in ``directory``. Raises Error if the mirror lacks the installer's parts, or with the installer's
    last lines if it asks a question.
    """
    texts = {f"lab{path}": text for path, text in disk_image.lab_files(project.platform.console).items()}
    texts["preseed.cfg"] = render_preseed(project)
    entries = cpio.add_directories(cpio.file_entry(name, text.encode()) for name, text in texts.items())
    answers = cpio.pack_cpio(entries, 0)
    package = f"debian-installer-{suite_named(project.suite).number}-netboot-{project.architecture}"
    key = hashlib.sha256(project.apt().show([package])[package].sha256.encode() + answers).hexdigest()[:16]

    def install(disk: Path) -> None:
        kernel, image = fetch_installer(project, package)
        initrd = disk.with_name("initrd.gz")
        initrd.write_bytes(image.read_bytes() + gzip.compress(answers))
        with disk.open("wb") as stream:
            stream.truncate(_SIZE)
        with Machine("node1.installer", installer_command(project, kernel, initrd, disk), directory) as machine:
            machine.wait("reboot: Restarting system", _TIMEOUT_S, fail=_QUESTION)
            machine.wait_end(_TIMEOUT_S)

    return make_once(project.cache / "lab" / key / "disk.img", install)


def fetch_installer(project: Project, package: str) -> tuple[Path, Path]:
    """Return kernel and initrd of the installer in ``package``; raises Error unless apt accepts the mirror's list of udebs."""
    try:
        project.apt(component="main/debian-installer").update()
    except Error as problem:
        raise Error(
            f"--installer: the mirror has no valid list of the installer's parts (udebs): {problem.message}",
            hint="set repository mirror in openssi.toml to a complete mirror, or leave --installer out",
        ) from None
    tree = debian_packages.unpack_packages(project.cache / "unpacked", [project.apt().download([package])[package]])
    (kernel,) = tree.glob("usr/lib/debian-installer/images/*/*/text/debian-installer/*/linux")
    return kernel, kernel.with_name("initrd.gz")


def render_preseed(project: Project) -> str:
    """Return the answers to the installer, with the project's mirror and this machine's proxy.

    Raises Error for a mirror that is no web server, and for an address with a password: the disk in the cache would keep it.
    """
    mirror = urlsplit(_for_guest(project.mirror.archive))
    proxies = re.findall(rf'(?mi)^Acquire::{mirror.scheme}::Proxy "(http.+)";', host_apt.read_acquire_options())
    proxy = next(iter(proxies), os.environ.get(f"{mirror.scheme}_proxy", ""))
    template = open_templates(project.sources / "packaging/templates").get_template("preseed.cfg.j2")
    return template.render(
        suite=project.suite,
        mirror=mirror,
        security=project.mirror.security and _for_guest(project.mirror.security),
        proxy=proxy and _for_guest(proxy),
    )


def _for_guest(uri: str) -> str:
    """Return ``uri`` as a guest reaches it, whose loopback is not this machine's."""
    parts = urlsplit(uri)
    if parts.scheme not in ("http", "https") or parts.username:
        raise Error(
            f"--installer: {uri}: expected http:// or https:// without a password",
            hint="choose another mirror in openssi.toml or another proxy of apt, or leave --installer out",
        )
    return machines.guest_address(uri)


def installer_command(project: Project, kernel: Path, initrd: Path, disk: Path) -> list[str]:
    """Return the qemu command of the installer; disk and card are where the first node has them, so their names stay."""
    lasting = f"console={project.platform.console},115200 {machines.TCG_ARGUMENTS}"
    return [
        *qemu_command("installer", memory_mib=1024, platform=project.platform),
        "-no-reboot",
        "-kernel", str(kernel),
        "-initrd", str(initrd),
        # The installed system gets the words after ---. With TERM=dumb the installer starts no screen(1).
        "-append", f"priority=critical DEBIAN_FRONTEND=text TERM=dumb --- {lasting}",
        *machines.first_node_devices(disk, "raw"),
    ]  # fmt: skip
