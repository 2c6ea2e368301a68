"""packaging/install-packages with real apt and dpkg in a chroot: no service starts, and none stays enabled."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from support.cluster.package_chroot import small_base

from openssi.core import files
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration

_POLICY = "#!/bin/sh\nexit 0\n"
# What dh_installinit and dh_installsystemd write.
_POSTINST = """#!/bin/sh -e
update-rc.d {0} defaults
if deb-systemd-helper --quiet was-enabled {0}.service; then deb-systemd-helper enable {0}.service; fi
RUNLEVEL=2 invoke-rc.d {0} start
[ {0} != broken ]
"""
_INIT = "#!/bin/sh\n### BEGIN INIT INFO\n# Provides: {0}\n# Default-Start: 2 3 4 5\n### END INIT INFO\ntouch /srv/{0}.started\n"
_CONTROL = "Package: {0}\nVersion: 1\nArchitecture: all\nMaintainer: Test <test@example.org>\nDescription: a server\n"


def make_server(machine: Chroot, name: str, depends: str = "base-files") -> str:
    """Build a package with a service; return its path in the chroot."""
    texts = {
        "DEBIAN/control": f"{_CONTROL}Depends: {depends}\n",
        "DEBIAN/postinst": _POSTINST,
        f"etc/init.d/{name}": _INIT,
        f"usr/lib/systemd/system/{name}.service": "[Install]\nWantedBy=multi-user.target\nAlias={0}d.service\n",
    }
    for path, text in texts.items():
        (machine.path / "srv" / name / path).parent.mkdir(parents=True, exist_ok=True)
        files.write_file(machine.path / "srv" / name / path, text.format(name), mode=0o755, durable=False)
    machine.run(["dpkg-deb", "--build", "-Znone", f"/srv/{name}"])
    return f"/srv/{name}.deb"


def read_state(machine: Chroot, name: str) -> tuple[bool, int, int]:
    """Return whether a service was started, and the numbers of its links for systemd and for sysvinit."""
    links = [*(machine.path / "etc/systemd").rglob(f"{name}*.service")], [*machine.path.glob(f"etc/rc?.d/S??{name}")]
    return (machine.path / f"srv/{name}.started").exists(), len(links[0]), len(links[1])


@pytest.fixture
def machine(root: Path, cache: Path) -> Iterator[Chroot]:
    """A Debian that starts services, and whose only source of packages is broken."""
    with Chroot(small_base(cache)) as machine:
        machine.copy_in(root / "packaging/install-packages", "/srv/install-packages")
        (machine.path / "usr/sbin/policy-rc.d").write_text(_POLICY)
        for path in machine.path.glob("etc/apt/sources.list.d/*"):
            path.unlink()
        (machine.path / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/nowhere ./\n")
        yield machine


def test_new_services_stay_off_and_earlier_ones_stay_on(machine: Chroot) -> None:
    machine.run(["dpkg", "--install", make_server(machine, "earlier")])
    assert read_state(machine, "earlier") == (True, 2, 4)
    debs = [make_server(machine, "first", depends="second"), make_server(machine, "second")]
    code, out, err = machine.status(["sh", "/srv/install-packages", *debs])
    assert code == 0, err
    assert b"warning: apt-get update failed for a source" in err
    assert b"first.service (system) stays disabled\n" in out
    assert [read_state(machine, name) for name in ("first", "second")] == [(False, 0, 0)] * 2
    assert read_state(machine, "earlier") == (True, 2, 4)
    assert [path.read_text() for path in machine.path.glob("usr/sbin/policy-rc.d*")] == [_POLICY]
    machine.run(["dpkg", "--install", debs[0]])  # as an upgrade
    assert read_state(machine, "first")[1:] == (0, 0)


def test_an_installation_that_fails_leaves_no_service_and_no_policy(machine: Chroot) -> None:
    (machine.path / "usr/sbin/policy-rc.d").unlink()
    assert machine.status(["sh", "/srv/install-packages", make_server(machine, "broken")])[0] != 0
    assert read_state(machine, "broken") == (False, 0, 0)
    assert list(machine.path.glob("usr/sbin/policy-rc.d*")) == []


@pytest.mark.exhaustive
def test_debians_sshd_is_installed_and_not_enabled(root: Path, cache: Path) -> None:
    with Chroot(small_base(cache)) as machine:
        machine.copy_in(root / "packaging/install-packages", "/srv/install-packages")
        before = set((machine.path / "etc/systemd").rglob("*.wants/*"))
        machine.run(["sh", "/srv/install-packages", "openssh-server", "systemd", "rsync"], network=True, timeout=900)
        assert (machine.path / "usr/sbin/sshd").exists()
        assert machine.status(["systemctl", "is-enabled", "ssh.service", "ssh.socket"])[1] == b"disabled\ndisabled\n"
        assert set((machine.path / "etc/systemd").rglob("*.wants/*")) == before
