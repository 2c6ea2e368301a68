"""Settings of a systemd unit, read from its files: `systemctl show` has none on a node where the unit is masked."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from openssi.core.files import read_text_or_empty

_DIRECTORIES = ("usr/lib/systemd/system", "usr/local/lib/systemd/system", "etc/systemd/system")  # the last one wins
_SETTING = re.compile(r"(?m)^\s*(\w+)\s*=(.*)$")
_ACTIVATORS = {"socket": "Service", "timer": "Unit", "path": "Unit"}  # the setting that names what they start


def _list_names(unit: str) -> list[str]:
    """Return the template of ``unit``, if it has one, and ``unit``."""
    return list(dict.fromkeys([re.sub(r"@.*\.", "@.", unit), unit]))


def find_unit_file(root: Path, unit: str) -> Path | None:
    """Return the file of ``unit`` in the tree ``root``, or its init script; None if it has neither."""
    paths = [root / directory / name for name in _list_names(unit) for directory in _DIRECTORIES]
    script = root / "etc/init.d" / unit.removesuffix(".service")
    return next((path for path in (*reversed(paths), script) if path.is_file()), None)


def read_unit_settings(root: Path, unit: str) -> dict[str, list[str]]:
    """Return the words of each setting of ``unit`` with its drop-ins; specifiers that are the same on all nodes are expanded."""
    drop_ins = {
        path.name: path
        for name in _list_names(unit)
        for directory in _DIRECTORIES
        for path in (root / directory / f"{name}.d").glob("*.conf")
    }
    stem = unit.rpartition(".")[0]
    prefix, _, instance = stem.partition("@")
    specifiers = {"n": unit, "N": stem, "p": prefix, "i": instance, "I": instance.replace("-", "/")}
    specifiers |= {"S": "/var/lib", "L": "/var/log", "C": "/var/cache"}
    settings: dict[str, list[str]] = {}
    for path in filter(None, [find_unit_file(root, unit), *(drop_ins[name] for name in sorted(drop_ins))]):
        lines = (line for line in read_text_or_empty(path).splitlines() if not line.lstrip().startswith(("#", ";")))
        for key, value in _SETTING.findall("\n".join(lines).replace("\\\n", " ")):
            words = [re.sub("%(.)", lambda one: specifiers.get(one[1], one[0]), word) for word in _split(value)]
            settings[key] = [*settings.get(key, []), *words] if words else []  # an empty value resets the list
    return settings


def _split(value: str) -> list[str]:
    try:
        return shlex.split(value)
    except ValueError:  # an apostrophe in a description
        return value.split()


def find_service(root: Path, unit: str) -> str:
    """Return the service that the socket, timer or path ``unit`` starts; any other unit itself."""
    stem, _, kind = unit.rpartition(".")
    if kind not in _ACTIVATORS:
        return unit
    return (read_unit_settings(root, unit).get(_ACTIVATORS[kind]) or [f"{stem}.service"])[-1]
