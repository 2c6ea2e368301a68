"""Lets the command `invoke` read our documented lines: `invoke keys make`, `invoke --offline build-repo`."""

from __future__ import annotations

import sys

from invoke.collection import Collection

from openssi_build.tasks.program import SWITCHES, with_flags


def adapt_command_line(namespace: Collection) -> None:
    """Under plain invoke, obey our flags before the first task, and give the words after a task of ``namespace`` their flag.

    invoke loads tasks.py after it has read its own flags and before it reads the rest, and has no hook in between.
    """
    core = getattr(getattr(sys.modules.get("invoke.main"), "program", None), "core", None)
    if core is None:  # our own program is running
        return
    words = list(core.unparsed)
    while words and (switch := next((switch for switch in SWITCHES if words[0] in switch.flags), None)):
        switch.obey()
        del words[0]
    core.unparsed = with_flags(words, {name: namespace[name] for name in namespace.task_names})
