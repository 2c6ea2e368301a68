"""Generated odd packages, judged by dpkg and apt of two Debians: what we publish they read, and what they read we refuse only by a limit that we name.

`inv fuzz packages` runs these tests with more packages and a seed of its own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.repository.odd_packages import make_odd_packages
from support.repository.publishing import SignedRepository
from support.tools import exhaustive_except, needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.packages.source_package import make_build_chroot
from openssi_build.project import Project
from openssi_build.repository import pool
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import loopback_web
from openssi_build.verify.apt_clients import AptClient

pytestmark = pytest.mark.integration
# In the message for a package that others read.
OUR_LIMITS = re.compile(
    r"by Debian Policy|\(Debian Policy [0-9.]+\)|apt reads at most|is not valid: expected|: expected all or |too many for a file name|obsolete: dpkg reads|our limit"
)
# dpkg-source does not parse relations; the last test shows that apt reads those that we take.
LIMITS_OF_SOURCE = re.compile(OUR_LIMITS.pattern + "|Build-[A-Z].* is not a relation that dpkg and apt can parse")
# Prints the number of each package that dpkg unpacks, and why it refuses the others. The directories are there, as on every machine.
UNPACK = """
cd /dev/shm
for package in /odd/*/package.deb; do
    rm -rf db root && mkdir -p db/updates db/info root/usr/share/odd && touch db/status db/available
    if reason=$(dpkg --admindir=/dev/shm/db --instdir=/dev/shm/root --force-unsafe-io --force-depends --force-architecture --unpack "$package" 2>&1 </dev/null)
    then reason=
    fi
    echo "$package" $reason | tr -d '\\r\\0'
done
"""


@dataclass(frozen=True)
class Odd:
    """A generated package, the kinds of its oddities, and our verdict."""

    path: Path
    oddities: str
    identity: str  # NAME=VERSION; empty if it is refused
    refusal: str


@pytest.fixture(scope="module")
def odd(tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config) -> list[Odd]:
    first, count = pytestconfig.getoption("seed"), pytestconfig.getoption("packages")
    packages = []
    for path, oddities in make_odd_packages(tmp_path_factory.mktemp("odd"), range(first, first + count)):
        try:
            name, version, _ = pool.read_incoming_package(str(path), "/none/", "main", ("amd64",)).identity
            packages.append(Odd(path, oddities, f"{name.decode()}={version.decode()}", ""))
        except Error as problem:
            assert str(problem).startswith(str(path))
            packages.append(Odd(path, oddities, "", str(problem).removeprefix(str(path))))
    assert len([package for package in packages if package.identity]) > count // 4
    return packages


@pytest.fixture(scope="module")
def published(odd: list[Odd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, bytes]]:
    """The address and the keyring of a repository with all packages that we take."""
    site = SignedRepository(tmp_path_factory.mktemp("site"))
    site.publish(*[package.path for package in odd if package.identity])
    with loopback_web.serve_directory(site.repo) as uri:
        yield uri, site.keyring.read_bytes()


@pytest.fixture(scope="module", params=exhaustive_except(["bookworm", "trixie"], "trixie"))
def machine(request: pytest.FixtureRequest, project: Project) -> Iterator[AptClient]:
    """A machine of each suite; the newer one has dpkg-source, too."""
    needs("mmdebstrap")
    newer = request.param == "trixie"
    with chroot.Chroot(
        make_build_chroot(project) if newer else make_chroot_base(project.cache, request.param)
    ) as session:
        yield AptClient(session, debian=False)


def find_faults(odd: list[Odd], complaints: dict[str, str], limits: re.Pattern[str] = OUR_LIMITS) -> list[str]:
    """Return the packages of which the program's complaint, empty if it has none, and our verdict do not fit together."""
    faults = []
    for package in odd:
        number = package.path.parent.name
        if number in complaints:
            if package.identity and complaints[number]:
                faults.append(f"{number}, {package.oddities}: published, but: {complaints[number]}")
            if package.refusal and not complaints[number] and not limits.search(package.refusal):
                faults.append(f"{number}, {package.oddities}: refused, though others read it{package.refusal}")
    return faults


def test_dpkg_unpacks_what_is_published_and_what_else_it_unpacks_is_refused_by_our_limits(
    odd: list[Odd], machine: AptClient
) -> None:
    for package in odd:
        if package.path.suffix == ".deb":
            machine.chroot.copy_in(package.path, f"/odd/{package.path.parent.name}/package.deb")
    output = machine.chroot.output(["sh", "-c", UNPACK], timeout=3600).decode("utf-8", "replace")
    complaints = dict(re.findall(r"^/odd/(\d+)/package\.deb ?(.*)$", output, re.MULTILINE))
    assert len(complaints) == len([package for package in odd if package.path.suffix == ".deb"])
    assert {bool(complaint) for complaint in complaints.values()} == {True, False}
    faults = find_faults(odd, complaints)
    assert not faults, "\n".join(faults)


def test_dpkg_source_unpacks_what_is_published_and_what_else_it_unpacks_is_refused_by_our_limits(
    odd: list[Odd], machine: AptClient, tmp_path: Path
) -> None:
    needs("dpkg-source")
    inside = (machine.chroot.path / "usr/bin/dpkg-source").exists()
    (machine.chroot.path / "unpacked").mkdir()
    complaints = {}
    for package in odd:
        if package.path.suffix == ".dsc":
            number = package.path.parent.name
            source = f"/odd/{number}/{package.path.name}" if inside else str(package.path)
            argv = ["dpkg-source", "--no-check", "--no-copy", "--extract", source]
            if inside:
                machine.chroot.copy_in(package.path.parent, f"/odd/{number}")
                code, _, reason = machine.chroot.status([*argv, f"/unpacked/{number}"])
            else:
                code, _, reason = run.run_status([*argv, tmp_path / number])
            complaints[number] = reason.decode("utf-8", "replace") if code else ""
    faults = find_faults(odd, complaints, LIMITS_OF_SOURCE)
    assert not faults, "\n".join(faults)


def test_apt_reads_and_downloads_all_that_is_published(
    odd: list[Odd], machine: AptClient, published: tuple[str, bytes]
) -> None:
    uri, keyring = published
    machine.use(uri, "trixie", keyring)
    updated = machine.update()
    assert (updated.code, updated.complaints) == (0, []), updated.text
    packages = [package for package in odd if package.identity]
    sources = [package.identity for package in packages if package.path.suffix == ".dsc"]
    (machine.chroot.path / "downloads").mkdir()
    for words in (
        ["download", *(package.identity for package in packages if package.path.suffix == ".deb")],
        ["source", "--download-only", "--only-source", *sources],
    ):
        argv = ["apt-get", "--quiet", "--option=APT::Sandbox::User=root", *words]
        code, _, reason = machine.chroot.status(argv, cwd="/downloads", network=True, timeout=900)
        assert code == 0, reason.decode("utf-8", "replace")
    names = [path.name for path in (machine.chroot.path / "downloads").iterdir()]
    assert len([name for name in names if name.endswith((".deb", ".dsc"))]) == len(packages)
    for source in sources:
        text = machine.apt("build-dep", "--simulate", "--only-source", source).text
        assert "parsing" not in text, text
