"""`inv renew`: sign the repository again, so that it does not expire; nothing is built."""

from __future__ import annotations

from dataclasses import replace

from openssi_build.next_snapshot import make_repository_writer, open_known_signer
from openssi_build.project import Project
from openssi_build.repository.formats.release import format_date
from openssi_build.repository.freshness import NOTHING, Allowed
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.repository.writer import choose_date
from openssi_build.signing import keys


def renew_repository(
    project: Project,
    *,
    allowed: Allowed = NOTHING,
    without_key: bool = False,
    date: int | None = None,
    info_change: bool = False,
) -> Snapshot:
    """Make a snapshot with the packages of the newest one, a new date, and the present keys and settings; print the next step.

    ``without_key``, ``date`` and ``info_change`` are as in build.build_repository(). Raises Error unless ``out/repo`` is the newest state.
    """
    date = choose_date(project.settings.repository, date)
    with open_known_signer(project, allowed=allowed, without_key=without_key) as signer:
        if without_key:
            from openssi_build import unsigned  # a third of the time of a renewal

            project = unsigned.begin_unsigned(project, signer)
        snapshot = replace(
            make_repository_writer(project, signer, allowed=allowed), date=date, info_change=info_change
        ).renew()
        for warning in keys.expiry_warnings(signer.signing_keys(), project.settings.signing.warn_days):
            project.say(f"warning: {warning}")
    if without_key:
        unsigned.write_sums(project.root)
    validity = f"is valid until {format_date(snapshot.valid_until)}" if snapshot.valid_until else "never expires"
    next_step = "inv sign signs it, where the key is" if without_key else "inv publish brings it to the target"
    project.say(f"snapshot {snapshot.number} {validity}; {next_step}")
    return snapshot
