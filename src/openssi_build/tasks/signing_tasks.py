"""Tasks of the keys that sign."""

from __future__ import annotations

from collections.abc import Sequence

from openssi_build.project import Project
from openssi_build.tasks.decorator import DRY_RUN_HELP, REINSTALL_HELP, task


@task(
    word="action",
    help={
        "action": "list, make, export, rotate, standby or revoke",
        "name": "user ID of a new key",
        "expires": "make, rotate: 3y, 18m, 90d, a date, or never",
        "algorithm": "of a new key: ed25519, nistp256, rsa4096 ...",
        "finish": "rotate: let the newest key sign alone",
        "output": "export: the file; binary if it ends in .gpg",
        "secret": "export: the secret keys, for a CI secret",
        "dry_run": DRY_RUN_HELP,
        "json": "list: as JSON",
        "reinstall_keyring": REINSTALL_HELP,
    },
)
def keys(
    project: Project,
    action: str = "list",
    name: str = "",
    expires: str = "3y",
    algorithm: str = "ed25519",
    finish: bool = False,
    output: str = "",
    secret: bool = False,
    dry_run: bool = False,
    json: bool = False,
    reinstall_keyring: bool = False,
) -> None:
    """List, make, export, rotate or revoke the signing keys."""
    from openssi_build.signing.keys import manage_keys

    def check_successors(signing: Sequence[str]) -> None:
        from openssi_build.next_snapshot import check_next_keys

        check_next_keys(project, signing, is_urgent=action == "revoke")

    manage_keys(
        project, action, name=name, expires=expires, algorithm=algorithm, finish=finish, output=output, secret=secret,
        dry_run=dry_run, as_json=json, check_successors=check_successors, reinstall_keyring=reinstall_keyring,
    )  # fmt: skip
