"""Terminals for tests: their real image, built without emulation, and a machine whose screen and keyboard a test can use."""

from __future__ import annotations

import hashlib
import re
import shutil
from collections.abc import Callable
from pathlib import Path

from openssi.cluster.config import configuration
from openssi.core.qemu import Machine, qemu_command
from openssi.desktop.terminals import apt_sources, image
from openssi_build.cache import make_once
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot
from support.cluster.clusters import make_cluster
from support.tools import ROOT, needs
from support.waiting import eventually

SECRET = "c1u5ter-5ecret"  # in every planted file
ACCOUNT, NODENAME = "zebedee", "sun-of-galaxy"
# What a cluster has and no terminal may get. Appended to what the builder's root has.
PLANTED = {
    "cluster/etc/serf-key": f"{SECRET}\n",
    "cluster/etc/failover-power": f"1 ipmi 10.0.0.101 admin {SECRET}\n",
    "etc/corosync/authkey": SECRET,
    "etc/ssh/ssh_host_ed25519_key": SECRET,
    "etc/ssh/ssh_host_ed25519_key.pub": f"ssh-ed25519 {SECRET}\n",
    "etc/xrdp/key.pem": SECRET,
    "etc/ltsp/ltsp.conf": f"[clients]\nPASSWORDS_X={SECRET}\n",
    "etc/passwd": f"{ACCOUNT}:x:1000:1000::/home/{ACCOUNT}:/bin/bash\n",
    "etc/group": f"{ACCOUNT}:x:1000:\n",
    "etc/shadow": f"{ACCOUNT}:{SECRET}:20000:0:99999:7:::\n",
    "etc/hostname": f"{NODENAME}\n",
    "etc/hosts": f"10.0.0.1 {NODENAME}\n",
    "etc/resolv.conf": f"\n# {SECRET}\n",
    "etc/apt/auth.conf.d/planted.conf": f"machine mirror.invalid login {ACCOUNT} password {SECRET}\n",
    "etc/apt/apt.conf.d/50planted": f'Acquire::http::Proxy::mirror.invalid "http://{ACCOUNT}:{SECRET}@proxy.invalid";\n',
    "etc/apt/sources.list": f"# deb http://{ACCOUNT}:{SECRET}@mirror.invalid/debian stable main\n",
    f"home/{ACCOUNT}/.ssh/id_ed25519": SECRET,
    "root/.ssh/id_ed25519": SECRET,
}
MAC, CVIP = "52:54:00:0b:0b:01", "192.168.1.100"
BOOT_S = 1800.0  # a safety net: an idle machine without KVM takes three minutes
_BUILD = "from pathlib import Path; from openssi.desktop.terminals import image; image.build_image(Path('/'))"
_PROMPT_COLOUR = bytes.fromhex("1d3246")
# qemu's names of the keys of an American keyboard
_KEYS = {
    " ": "spc", "\n": "ret", "\t": "tab", "-": "minus", "_": "shift-minus", ".": "dot", ",": "comma", "/": "slash",
    ";": "semicolon", ":": "shift-semicolon", "=": "equal", "@": "shift-2", "$": "shift-4", "&": "shift-7",
    ">": "shift-dot", "|": "shift-backslash", "'": "apostrophe", "~": "shift-grave_accent",
}  # fmt: skip


def builder_base(project: Project) -> Path:
    """Return the tarball of a Debian that can build the image, and unpack it."""
    return project.chroot_base(["cpio", "mmdebstrap", "mount", "python3", "squashfs-tools", "xz-utils", "zstd"])


def make_terminal_image(project: Project) -> tuple[Path, str]:
    """Return the directory of the image that the shipped code builds on a root with PLANTED, kept by content.

    With it the path on a cluster at which ``ssi-desktop terminals`` takes a copy of that directory for up to date.
    """
    needs("mmdebstrap")
    recipe = image.hash_recipe(project.suite)
    sources = b"".join(Path(str(module.__file__)).read_bytes() for module in (image, apt_sources))
    key = hashlib.sha256(sources + repr((recipe, PLANTED, builder_base(project).name)).encode()).hexdigest()[:16]
    place = make_once(
        project.cache / "terminals" / key, lambda target: _build(project, target), is_whole=image.is_whole
    )
    return place, f"/{image.IMAGES}/{recipe}-1"


def _build(project: Project, target: Path) -> None:
    with Chroot(builder_base(project)) as node:
        node.copy_in(ROOT / "src/openssi", "/usr/lib/python3/dist-packages/openssi")
        node.copy_in(image.recipe_directory(), "/usr/share/openssi/terminal")
        for path in (node.path / "etc/apt/sources.list.d").iterdir():  # as Debian's installer writes them
            path.write_text(path.read_text().replace("Components: main", "Components: main non-free-firmware"))
        for name, text in PLANTED.items():
            (node.path / name).parent.mkdir(parents=True, exist_ok=True)
            with (node.path / name).open("a") as stream:
                stream.write(text)
        try:
            named = ["unshare", "--uts", "sh", "-c", f'hostname {NODENAME} && exec "$@"', "sh"]
            node.run([*named, "python3", "-c", _BUILD], network=True, timeout=3600)
        finally:
            if (node.path / image.LOG).exists():
                node.copy_out(f"/{image.LOG}", project.cache / "terminals/build.log")
        (built,) = (node.path / image.IMAGES).iterdir()
        shutil.copytree(built, target)


def terminal_words(card: str = "") -> list[str]:
    """Return the qemu command of a terminal without its cable, the netdev ``net``; ``card`` are further options of its NIC."""
    return [
        *qemu_command("terminal", memory_mib=1024),
        "-device", "VGA",
        "-device", "virtio-keyboard-pci",
        "-device", "virtio-tablet-pci",
        "-device", f"virtio-net-pci,netdev=net,mac={MAC},bootindex=1{card}",
    ]  # fmt: skip


def save_screenshot(terminal: Machine, path: Path) -> Path:
    """Write the terminal's screen to the PNG file ``path``, and return that."""
    terminal.monitor("screendump", filename=str(path.absolute()), format="png")
    return path


def read_screen(terminal: Machine) -> bytes:
    """Return the pixels of the terminal's screen, three bytes each."""
    path = (terminal.directory / f"{terminal.name}.ppm").absolute()
    terminal.monitor("screendump", filename=str(path))
    return re.sub(rb"\AP6\s\d+ \d+\s255\s", b"", path.read_bytes())


def shows_prompt(screen: bytes) -> bool:
    """Return True if ``screen`` is the prompt: mostly its colour, and its white field."""
    return screen.count(_PROMPT_COLOUR) > len(screen) / 3 * 0.8 and b"\xff" * 3 * 200 in screen


def shows_login(screen: bytes) -> bool:
    """Return True if ``screen`` has xrdp's dialog, by the colour of its background."""
    return screen.count(bytes.fromhex("f0f0f0") * 300) > 100


def wait_for_screen(terminal: Machine, condition: Callable[[bytes], bool], event: str) -> None:
    """Wait until ``condition`` is true of read_screen(); when it fails, the last screen is in the machine's directory."""
    try:
        eventually(lambda: condition(read_screen(terminal)), event, log=terminal.log, patience=BOOT_S, every=2)
    except AssertionError:
        save_screenshot(terminal, terminal.directory / f"{terminal.name}.png")
        raise


def wait_for_prompt(terminal: Machine) -> None:
    """Wait until the terminal shows its prompt for the user's name."""
    wait_for_screen(terminal, shows_prompt, "the terminal's prompt")


def press_keys(terminal: Machine, *chords: str) -> None:
    """Press each of ``chords``, such as ``ret`` or ``ctrl-alt-f2``, in qemu's names of keys."""
    for chord in chords:
        keys = [{"type": "qcode", "data": key} for key in chord.split("-")]
        terminal.monitor("send-key", keys=keys, **{"hold-time": 30})


def type_text(terminal: Machine, text: str) -> None:
    """Type ``text`` on the terminal's keyboard, an American one; a newline is Enter."""
    press_keys(terminal, *(_KEYS.get(char, f"shift-{char.lower()}" if char.isupper() else char) for char in text))


def make_terminal_cluster(root: Path, suite: str) -> Path:
    """Return ``root``, made the tree of a cluster of Debian ``suite`` with the interconnect 10.0.0.0/24 and the CVIP."""
    make_cluster(root)
    with (root / configuration.SETTINGS).open("a") as stream:
        stream.write(f'cvip = "{CVIP}"\n')
    (root / "etc/os-release").write_text(f"VERSION_CODENAME={suite}\n")
    return root
