"""The scripts of packages that are not ours, when `inv verify-repo` installs them."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.upstream import chroot, chroot_apt
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify.apt_clients import AptClient, ClientTrial, try_client
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration
_SECRET = "s3cr3t"
# It notes each file that has the secret, and the network devices.
_CURIOUS = f"""#!/bin/sh
grep -rl {_SECRET} /etc /srv /var/lib/apt /var/cache/apt /proc/*/environ 2>/dev/null >/seen
sed -n 's/:.*//p' /proc/net/dev >>/seen
"""


def deb_with_postinst(directory: Path, postinst: str) -> Path:
    tree = directory / "curious"
    (tree / "DEBIAN").mkdir(parents=True)
    (tree / "DEBIAN/control").write_text(
        "Package: curious\nVersion: 1.0\nArchitecture: all\nMaintainer: A <a@example.org>\nDescription: curious\n"
    )
    (tree / "DEBIAN/postinst").write_text(postinst)
    for path in (tree, tree / "DEBIAN", tree / "DEBIAN/postinst"):
        path.chmod(0o755)
    deb = directory / "curious_1.0_all.deb"
    run.run(["dpkg-deb", "--root-owner-group", "--build", tree, deb])
    return deb


def test_a_foreign_script_finds_neither_a_password_nor_a_network(
    cache: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("mmdebstrap", "gpg", "dpkg-deb")
    (tmp_path / "client.key").write_text(_SECRET)
    options = (
        f'Acquire::http::Proxy "http://user:{_SECRET}@proxy.example:3128";\n'
        f'Acquire::https::SslKey "{tmp_path}/client.key";\n'
    )
    monkeypatch.setattr(chroot_apt, "read_acquire_options", lambda: options)
    monkeypatch.setattr(chroot_apt, "read_passwords", lambda: f"machine mirror.example login user password {_SECRET}\n")
    monkeypatch.setenv("https_proxy", f"http://user:{_SECRET}@proxy.example:3128")
    site = SmallRepository(tmp_path, EphemeralSigner(tmp_path / "gpg"), valid_for_days=0)
    site.publish(deb_with_postinst(tmp_path, _CURIOUS))
    keys, preferences = site.signer.public_keys(), "Package: *\nPin: release n=trixie\nPin-Priority: 1001\n"
    with (
        chroot.Chroot(make_chroot_base(cache, "trixie"), confined=True) as session,
        serve_directory(site.repo) as uri,
    ):
        client = AptClient(session, debian=False)
        client.write(
            "/etc/apt/sources.list.d/debian.sources",
            f"Enabled: no\nTypes: deb\nURIs: https://user:{_SECRET}@mirror.example/debian\nSuites: trixie\nComponents: main\n",
        )
        code, found, _ = session.status(["grep", "-rl", _SECRET, "/etc", str(tmp_path)])
        assert (code, len(found.splitlines())) == (0, 4)
        trial = ClientTrial(uri, "trixie", "main", keys, preferences, {"curious": "1.0"}, "curious")
        faults, passed = try_client(client, trial)
        assert faults == []
        assert passed[-1].endswith("installed 1 of the repository's packages")
        assert session.output(["cat", "/seen"]).split() == [b"lo"]


@pytest.mark.parametrize("link", ["etc/apt/sources.list.d", "etc/apt/sources.list.d/openssi.sources"])
def test_a_link_of_a_package_leads_no_write_to_this_machine(link: str, cache: Path, tmp_path: Path) -> None:
    needs("mmdebstrap")
    outside = tmp_path / "repository.sources"
    outside.write_text("this machine's\n")
    target = outside if link.endswith(".sources") else tmp_path
    with chroot.Chroot(make_chroot_base(cache, "trixie")) as session:
        client = AptClient(session, debian=False)
        session.run(["sh", "-c", f"rm -rf /{link}; ln -s {target} /{link}"])
        with contextlib.suppress(Error):  # a file in place of the link is right, too
            client.use("http://127.0.0.1:9", "trixie", b"")
    assert outside.read_text() == "this machine's\n"
