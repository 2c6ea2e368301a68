"""Where the repository of a [[publish]] table can be read as its clients read it."""

from __future__ import annotations

from pathlib import Path

from openssi.core.errors import Error
from openssi_build.project import Project
from openssi_build.publish.targets import registry


def find_public_address(project: Project, where: str) -> str:
    """Return ``where``, or for the name of a table its directory, else ``uri``; Error if that is not set."""
    table = next((table for table in project.settings.publish if table.name == where), None)
    if table is None:
        if where and project.settings.publish and not ({"/", ":"} & set(where) or Path(where).exists()):
            names = ", ".join(table.name for table in project.settings.publish)
            raise Error(f"{where}: no such directory or target", hint=f"the targets are: {names}")
        return where
    if "://" not in table.to and not registry.is_ssh_target([table], where, project.root):
        return str(project.root / table.to)
    if not project.settings.repository.uri:
        raise Error(
            f"{where}: not on this machine, and openssi.toml does not say where clients find it",
            hint="set uri in [repository], or give the URL",
        )
    return project.settings.repository.uri
