"""A Debian in a chroot that has all that our packages need, to install them into."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from openssi_build.packages.depends import list_debian_depends, read_depends
from openssi_build.project import Project
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from support.tools import needs

CARD = "eth1,52:54:00:00:00:01,10.0.0.1/24"  # in no machine: the chroot has no network
ANSWERS = {
    "node-number": "string 3",
    "interconnect": f"select {CARD}",
    "boot-protocol": "select Etherboot",
    "clustername": "string farm",
}
# Packages that Debian's installer and administrators add, and whose units systemd starts without being enabled.
_INSTALLED = (
    "apparmor",
    "corosync-qdevice",
    "cryptsetup",
    "curl",
    "dbus",
    "ipmitool",
    "lvm2",
    "make",
    "nftables",
    "open-iscsi",
    "openipmi",
    "polkitd",
    "sg3-utils",
    "systemd-cryptsetup",
    "systemd-resolved",
)
# One small Debian for a node's daemons, for programs on it, and for apt's clients.
_SMALL = (
    "busybox-static", "dnsmasq-base", "dnsmasq-utils", "iproute2", "man-db", "nftables", "procps", "python3",
    "python3-tomlkit", "python3-zstandard", "serf", "shunit2",
)  # fmt: skip
_UNWANTED = ("openssi-desktop", "openssi-doc", "openssi-etherboot", "openssi-witness")


def machine_base(root: Path, cache: Path) -> Path:
    """Return the tarball of a Debian that has all that our packages need, but for desktops."""
    packages = read_depends(root).keys() - {"openssi-desktop"}
    return make_chroot_base(cache, "trixie", [*list_debian_depends(root, packages), *_INSTALLED])


def small_base(cache: Path) -> Path:
    """Return the tarball of a small Debian that the tests of many things share."""
    return make_chroot_base(cache, "trixie", _SMALL)


def checker_base(project: Project) -> Path:
    """Return the tarball of a Debian with the programs that our packages and images are checked against."""
    return project.chroot_base(["busybox-static", "initramfs-tools", "lintian", "zstd"])


class PackageChroot:
    """A Debian that has all but our packages, and those in /debs."""

    def __init__(self, session: Chroot) -> None:
        self.session = session
        self.tree = session.path
        self.debs = sorted(
            f"/debs/{path.name}" for path in (self.tree / "debs").iterdir() if not path.name.startswith(_UNWANTED)
        )
        self.before = self.picture()

    def apt(self, *words: str, before: str = "true") -> tuple[int, str]:
        """Run apt-get without a network and without a terminal; return its exit status and its output.

        ``before`` is a shell line to run first, in the same namespaces.
        """
        argv = ["sh", "-c", f'{before}; exec "$@"', "sh", "apt-get", "--yes", "--no-install-recommends", *words]
        code, out, err = self.session.status(argv, env={"DEBIAN_FRONTEND": "noninteractive"}, timeout=900)
        return code, (out + err).decode(errors="replace")

    def answer(self, answers: Mapping[str, str]) -> None:
        """Answer beforehand, as an administrator would."""
        lines = "".join(f"openssi openssi/{name} {kind}\n" for name, kind in answers.items())
        self.session.run(["debconf-set-selections"], input=lines.encode())

    def picture(self) -> dict[str, bytes | str]:
        """Return the files and links that ssi-create changes, with their content."""
        names = ("hosts", "hostname", "machine-id", "fstab", "nodename", "clustertab", "clustername", "nfs.conf.d")
        places = [self.tree / "etc" / name for name in names]
        places += [*(self.tree / "etc/exports.d").glob("*"), self.tree / "cluster", self.tree / "tftpboot"]
        contents: dict[str, bytes | str] = {}
        for place in places:
            if place.is_symlink():
                contents[place.name] = str(place.readlink())
            elif place.is_file():
                contents[place.name] = place.read_bytes()
            elif place.exists():
                contents[place.name] = ",".join(sorted(path.name for path in place.iterdir()))
        return contents


@contextmanager
def machine(root: Path, cache: Path, repo: Path) -> Iterator[PackageChroot]:
    """Yield a machine with the packages of the repository ``repo`` in /debs."""
    needs("mmdebstrap")
    with chroot.Chroot(machine_base(root, cache)) as session:
        for package in repo.glob("pool/**/openssi*.deb"):
            session.copy_in(package, f"/debs/{package.name}")
        # no machine of a cluster is called localhost
        (session.path / "etc/hostname").write_text("sun\n")
        # a machine that was booted has an id
        (session.path / "etc/machine-id").write_text("0123456789abcdef0123456789abcdef\n")
        yield PackageChroot(session)
