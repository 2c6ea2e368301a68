"""`openssi-build init`: the files that make a directory a site."""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import tomlkit

from openssi.core import config, files
from openssi.core.errors import Error
from openssi_build.publish.targets import registry
from openssi_build.settings import Settings, set_toml_values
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


@dataclass(frozen=True)
class SiteChoices:
    """The flags of `openssi-build init`: the settings that have no default."""

    uri: str = ""
    to: str = ""  # the address of the target "site"
    testing: bool = False  # a second suite gets the builds
    packages: tuple[str, ...] = ()

    def apply(self, text: str, directory: Path) -> str:
        """Return the settings ``text`` of the site ``directory`` with these choices; Error names a wrong one."""
        values = {"uri": self.uri, "packages": list(self.packages)}
        text = set_toml_values(text, "repository", {key: value for key, value in values.items() if value})
        if self.testing:
            codename = f"{tomllib.loads(text)['repository']['suite']}-testing"
            text += "\n" + tomlkit.dumps({"suite": [{"codename": codename, "builds": True}]})
        if self.to:
            text += "\n" + tomlkit.dumps({"publish": [{"name": "site", "to": self.to}]})
        for table in config.parse_toml(text, Settings, "init").publish:
            if not table.to.startswith(("s3://", "gs://", "az://")):  # these would look for credentials
                registry.open_target(table, directory)  # refuses what is no address, and connects to nothing
        return text


def make_site(directory: Path, say: Callable[[str], None], choices: SiteChoices | None = None) -> None:
    """Write openssi.toml, tasks.py and .gitignore into ``directory``, all or none; a .gitignore that is there stays.

    Raises Error if one of the other two exists, and for wrong ``choices``.
    """
    choices = choices or SiteChoices()
    texts = {"tasks.py": _TASKS, "openssi.toml": choices.apply(read_default_settings(SOURCES), directory)}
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
    if choices.to:
        say("next     openssi-build keys make; then build-repo, or add with your own packages; then publish")
    else:
        say("next     openssi-build build-repo builds the repository; openssi-build --list shows all tasks")
