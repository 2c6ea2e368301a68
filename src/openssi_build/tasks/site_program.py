"""The command `openssi-build` of the installed toolchain: the tasks for the site around the working directory, and init."""

from __future__ import annotations

import os
from pathlib import Path

from invoke.context import Context

import openssi
from openssi_build.settings import ADDRESSES
from openssi_build.tasks.collection import collect_tasks
from openssi_build.tasks.decorator import ExplainedTask, errors_as_one_line
from openssi_build.tasks.program import InvProgram

_NAME = "openssi-build"
_INIT_HELP = {
    "uri": "the address at which clients will find the repository",
    "to": f"where inv publish puts it: {ADDRESSES}",
    "testing": "add a second suite, which gets builds and added packages first",
    "packages": "names of packages that inv add may publish, with commas between them",
}


def init(_: Context, uri: str = "", to: str = "", testing: bool = False, packages: str = "") -> None:
    """Make this directory a site: openssi.toml and tasks.py."""
    from openssi_build.new_site import SiteChoices, make_site

    with errors_as_one_line():
        make_site(Path.cwd(), print, SiteChoices(uri, to, testing, tuple(packages.replace(",", " ").split())))


class SiteProgram(InvProgram):
    """Reads the tasks.py of a site alone, never that of another project further up, and works without one."""

    def load_collection(self) -> None:
        """Load the tasks of the nearest directory, from here upwards, that has openssi.toml."""
        start = Path(self.args["search-root"].value or ".").resolve()
        site = next((place for place in (start, *start.parents) if os.path.lexists(place / "openssi.toml")), None)
        if site and (site / "tasks.py").is_file():
            self.args["search-root"].value = str(site)
            super().load_collection()
        else:
            self.collection = collect_tasks(site or start)
        if "init" not in self.collection:
            self.collection.add_task(ExplainedTask(init, help=dict(_INIT_HELP), auto_shortflags=False))


def main() -> None:
    """Run `openssi-build`."""
    SiteProgram(name=_NAME, binary=_NAME, binary_names=[_NAME], version=openssi.__version__).run()
