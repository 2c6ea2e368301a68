"""The units in which users run programs deny them the cluster's ports above 1023."""

import re

import pytest
from support.tools import ROOT

_UNITS = "node/tools/usr/lib/systemd/system"


@pytest.mark.parametrize(
    ("path", "section"),
    [
        (f"{_UNITS}/user.slice.d/openssi.conf", "Slice"),
        (f"{_UNITS}/cron.service.d/openssi.conf", "Service"),
        (f"{_UNITS}/atd.service.d/openssi.conf", "Service"),
        ("node/loadlevel/usr/lib/systemd/system/openssi-guests.service", "Service"),
    ],
)
def test_the_units_of_users_deny_the_ports_of_the_cluster(path: str, section: str) -> None:
    settings = (ROOT / path).read_text().partition(f"[{section}]\n")[2].partition("\n[")[0]
    denied = re.findall(r"(?m)^SocketBindDeny=(.*)$", settings)
    assert denied == ["2049", "udp:5405", "7373", "7788", "7946"]
