"""`openssi-build init`: the files that make a directory a site."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import tomlkit

from openssi.core import files
from openssi.core.errors import Error
from openssi_build.sources import SOURCES

_TASKS = '''"""The tasks of this site: invoke --list shows them, namespace.add_task() adds one of your own."""

from pathlib import Path

from openssi_build.tasks.collection import collect_tasks

namespace = collect_tasks(Path(__file__).parent)
'''
_IGNORED = "# Results, and secret keys in out/keys.\n/out/\n__pycache__/\n"


def read_default_settings(sources: Path) -> str:
    """Return openssi.toml of ``sources`` without the keys, the targets and the address that whoever publishes it has set."""
    text = (sources / "openssi.toml").read_text(encoding="utf-8")
    document = tomlkit.parse(re.sub(r"(?m)^(?=(uri|home|keyring) *=)", "# ", text))  # they are shipped as comments
    document.pop("publish", None)
    signing = document.get("signing", {})
    for key in ("keys", "carry", "retired", "revoked"):
        if signing.get(key):
            signing[key] = []
    return tomlkit.dumps(document)


def make_site(directory: Path, say: Callable[[str], None]) -> None:
    """Write openssi.toml, tasks.py and .gitignore into ``directory``, all or none; a .gitignore that is there stays.

    Raises Error if one of the other two exists.
    """
    texts = {"tasks.py": _TASKS, "openssi.toml": read_default_settings(SOURCES)}
    for name in reversed(texts):
        if os.path.lexists(directory / name):
            raise Error(
                f"{directory / name}: exists, and init overwrites nothing",
                hint="move it away, or use another directory",
            )
    ignored = directory / ".gitignore"
    if not os.path.lexists(ignored):
        texts = {ignored.name: _IGNORED, **texts}
    elif not re.search(rb"(?m)^(\xef\xbb\xbf)?/?out(/\*{0,2})? *\r?$", ignored.read_bytes()):
        say(f"warning: {ignored} stays as it is: add the line /out/, or git takes the secret keys in out/keys")
    with ExitStack() as undo:
        for name, text in texts.items():
            files.write_file(directory / name, text)
            undo.callback((directory / name).unlink)
        undo.pop_all()
    say(f"written  {', '.join(reversed(texts))} in {directory}")
    say("next     openssi-build build-repo builds the repository; openssi-build --list shows all tasks")
