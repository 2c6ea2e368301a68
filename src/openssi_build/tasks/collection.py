"""All tasks as one collection of invoke: what the tasks.py of a site or of the checkout exports."""

from __future__ import annotations

from pathlib import Path

from invoke.collection import Collection
from invoke.tasks import Task

from openssi_build.sources import SOURCES
from openssi_build.tasks import boot_tasks, developer_tasks, lab_tasks, package_tasks, repository_tasks, signing_tasks
from openssi_build.tasks.decorator import SITE_KEY
from openssi_build.tasks.plain_invoke import adapt_command_line


def collect_tasks(site: Path) -> Collection:
    """Return the tasks, which work on the directory ``site``: the one with openssi.toml."""
    namespace = Collection()
    for module in (repository_tasks, package_tasks, boot_tasks, signing_tasks, lab_tasks, developer_tasks):
        for value in vars(module).values():
            if isinstance(value, Task):
                namespace.add_task(value)
    if site.resolve() != SOURCES:  # the default
        namespace.configure({SITE_KEY: str(site.resolve())})
    adapt_command_line(namespace)
    return namespace
