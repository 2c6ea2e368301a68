"""The packages of an earlier release, with a cluster, are replaced by today's in a chroot."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.cluster import package_chroot
from support.cluster.package_chroot import ANSWERS, PackageChroot
from support.releases.named_releases import build_release, read_named_releases

import openssi

pytestmark = [pytest.mark.integration, pytest.mark.exhaustive]

RELEASES = read_named_releases()


@pytest.mark.parametrize("name", RELEASES)
def test_dpkg_asks_nothing_and_leaves_nothing_of_the_earlier_release(
    name: str, root: Path, cache: Path, built_repo: Path
) -> None:
    with package_chroot.machine(root, cache, build_release(RELEASES[name], cache)) as machine:
        session, tree = machine.session, machine.tree
        machine.answer(ANSWERS)
        code, output = machine.apt("install", *machine.debs)
        assert code == 0, output
        session.run(["ssi-addnode", "--yes", "--node-number", "2", "--mac", "52:54:00:00:00:02"])
        session.run(["sh", "-c", "echo cron.service 2 >>/etc/openssi/services; rm /debs/*"])
        paths = [tree / name for name in ("cluster/etc/cluster.toml", "etc/clustertab", "etc/openssi/services")]
        sources = {path: path.read_text() for path in paths}
        for package in built_repo.glob("pool/**/openssi*.deb"):
            session.copy_in(package, f"/debs/{package.name}")
        code, output = machine.apt("install", *PackageChroot(session).debs)
        assert code == 0 and "Traceback" not in output, output

        session.run(["/usr/lib/openssi/refresh"])  # no systemd starts it here
        assert {path: path.read_text() for path in sources} == sources
        assert session.output(["dpkg", "--audit"]) == b""
        assert openssi.__version__ in session.output(["cluster", "--version"]).decode()
        assert session.output(["find", "/etc/systemd/system", "-name", "openssi-*", "-xtype", "l"]) == b""
        conffiles = session.output(["dpkg-query", "--show", "--showformat", "${Conffiles}\n", "openssi*"]).decode()
        obsolete = {line.split()[0] for line in conffiles.splitlines() if line.endswith(" obsolete")}
        assert obsolete <= {"/etc/openssi/services"}  # it is the administrator's now
