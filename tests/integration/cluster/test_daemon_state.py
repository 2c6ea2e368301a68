"""Debian's own daemons with the scope every: ssi-service names where each keeps its state, and splits it."""

from __future__ import annotations

import re

import pytest
from support.tools import ROOT

from openssi_build.upstream.chroot import Chroot

pytestmark = [pytest.mark.integration, pytest.mark.exhaustive]

# package: its unit, and what it writes by its own configuration
DAEMONS = {
    "apache2": ("apache2", ["/var/log/apache2", "/var/cache/apache2"]),
    "bind9": ("named", ["/var/cache/bind", "/var/lib/bind"]),
    "beanstalkd": ("beanstalkd", ["/var/lib/beanstalkd"]),
    "fail2ban": ("fail2ban", ["/var/lib/fail2ban"]),
    "lighttpd": ("lighttpd", ["/var/log/lighttpd", "/var/cache/lighttpd"]),
    "mosquitto": ("mosquitto", ["/var/lib/mosquitto", "/var/log/mosquitto"]),
    "postfix": ("postfix", ["/var/spool/postfix", "/var/lib/postfix"]),
    "squid": ("squid", ["/var/log/squid", "/var/spool/squid"]),
    "unbound": ("unbound", ["/var/lib/unbound"]),
    "vnstat": ("vnstat", ["/var/lib/vnstat"]),
    "memcached": ("memcached", []),
}


@pytest.fixture(scope="module")
def debian(project):
    with Chroot(
        project.chroot_base(
            [
                *DAEMONS,
                "python3-clustershell",
                "python3-jinja2",
                "python3-tomlkit",
                "python3-zstandard",
                "python3-msgpack",
            ]
        )
    ) as session:
        session.copy_in(ROOT / "src/openssi", "/usr/lib/python3/dist-packages/openssi")
        session.copy_in(ROOT / "node/tools/usr/sbin/ssi-service", "/usr/sbin/ssi-service")
        session.run(["mkdir", "-p", "/cluster/etc", "/cluster/node1", "/cluster/node2"])
        yield session


@pytest.mark.parametrize("package", DAEMONS)
def test_a_daemon_is_warned_of_until_its_state_is_split(debian, package):
    unit, written = DAEMONS[package]

    def warned():
        status, _, errors = debian.status(["ssi-service", "set", unit, "every"])
        assert status == 0, errors
        return set(re.findall(r"/[\w/.-]+", errors.decode()))

    places = warned()
    assert places >= set(written) if written else not places
    debian.run(["ssi-service", "set", "--split-state", unit, "every"])
    assert [place for place in places if not (debian.path / f"cluster/node2{place}").exists()] == []
    assert warned() == set()
