"""`inv rebuild`: verify the signature of a repository, make everything again, and print which packages are bit-identical."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from rich.console import Console
from rich.table import Table

from openssi.core.errors import Error
from openssi_build.console import make_console
from openssi_build.project import Project
from openssi_build.rebuild.image_comparison import compare_images
from openssi_build.rebuild.package_comparison import Verdict, compare_packages
from openssi_build.rebuild.published import PublishedRepository, open_place
from openssi_build.signing import keyrings

IMAGES = "images"  # the word for the boot images, beside the names of source packages


def rebuild_repository(
    project: Project,
    where: str,
    *,
    keyring: Path | None = None,
    only: str = "",
    console: Console | None = None,
    as_json: bool = False,
) -> list[Verdict]:
    """Make the packages and boot images of the repository at ``where`` again, and print the comparison, as a table or as JSON.

    Its Release must be signed by a key in the file ``keyring``, by default by one of [signing]. ``only`` is the name of one
    source package, or IMAGES. Raises Error if anything is not bit-identical; the rebuilt files stay in out/rebuild.
    """
    directory = project.out / "rebuild"
    tell = project.say
    if as_json:
        project = project.with_messages_on_stderr()
    with open_place(project, where) as read_file:
        keys = keyrings.read_public_keys(keyring, project.root, project.settings.signing)
        repository = PublishedRepository(where, read_file, project.settings.repository, keys)
        for line in repository.lines():
            project.say(line)
        shutil.rmtree(directory, ignore_errors=True)
        verdicts = [] if only == IMAGES else list(compare_packages(project, repository, directory, only))
        if only in ("", IMAGES):
            verdicts += compare_images(project, repository, directory)
    if not verdicts:
        raise Error(f"{where}: nothing to rebuild" + (f": no packages of a source package '{only}'" if only else ""))
    if as_json:
        tell(json.dumps([verdict._asdict() for verdict in verdicts], indent=2))
    else:
        _print_table(verdicts, console or make_console())
    differing = sum(bool(verdict.difference) for verdict in verdicts)
    if differing:
        raise Error(f"{where}: {differing} of {len(verdicts)} not shown to be bit-identical", hint=f"see {directory}")
    project.say(f"{where}: all {len(verdicts)} are bit-identical")
    return verdicts


def _print_table(verdicts: list[Verdict], console: Console) -> None:
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in ("package", "version"):
        table.add_column(column, no_wrap=True)
    table.add_column("made again", overflow="fold")
    for verdict in verdicts:
        table.add_row(verdict.package, verdict.version, verdict.difference or "bit-identical")
    console.print()
    console.print(table)
