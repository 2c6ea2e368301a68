"""Three installed machines with root failover restart: all at once, one after the other, and without it."""

from __future__ import annotations

import pytest
from support.ha.installed_members import Members
from support.ha.member_stages import failover_on

from openssi_build.lab.installed_members import NUMBERS

pytestmark = [pytest.mark.boot, pytest.mark.timeout(7200)]


def test_the_whole_cluster_is_switched_off_and_on(members: Members) -> None:
    members.resume(failover_on)
    members.shut_down("ssi-shutdown -h -t 1500", on=3)
    members.start_members()


def test_all_members_reboot_one_after_the_other_while_the_root_is_written_to(members: Members) -> None:
    members.resume(failover_on)
    first = members.server(NUMBERS)
    members.lab.machines[3].send("(while echo $((n+=1)) >>/srv/numbers && sync /srv/numbers; do sleep 1; done) &\n")
    members.roll(3, [3 - first, first], "-x 3")
    # The last two that have left have said so: nobody has waited for their timeout.
    departures = "/usr/lib/openssi/in-layer grep -E 'Members left|leave message' /var/log/corosync.log"
    members.ok(f"{departures} | tail -n 2 | grep -c 'Members left' | grep 2", on=3)
    assert members.server(NUMBERS) == 3 - first
    members.goes_on()
    members.ok("kill %%", on=3)


def test_root_failover_is_switched_off(members: Members) -> None:
    members.resume(failover_on)
    # As if the kernel of the time before had been removed.
    members.ok('sed -i "s/$(uname -r)/6.1.0-1-amd64/g" /boot/grub-without-failover/grub.cfg')
    members.switch_failover_off()
    members.start_without_failover()
