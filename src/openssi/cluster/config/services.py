"""The policy of which unit runs on which node: /usr/lib/openssi/services, overridden by /etc/openssi/services.

openssi-generator reads the same two files when a node boots, and calls plain-table unless each line is plain.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from openssi.cluster.config.stored_sets import StoredSets
from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text import edited_files

SHIPPED = "usr/lib/openssi/services"
OWN = "etc/openssi/services"
WORDS = ("every", "init", "once", "none")
_UNIT = re.compile(r"[A-Za-z0-9:_.@\\-]+\.(service|socket|target|timer|path|mount|automount|swap|slice)")


@dataclass(frozen=True)
class ServiceRule:
    """The scope of a unit, and the file with the rule."""

    unit: str
    scope: str
    source: str

    def runs_on(self, number: int, *, init: bool) -> bool:
        """Return True if the unit runs on node ``number``; ``init`` is True for the init node."""
        if self.scope in ("init", "once"):
            return init
        return self.scope == "every" or str(number) in self.scope.split(":")


def _add_suffix(text: str) -> str:
    # A dot may be part of a name: php8.4-fpm
    return text if text.rpartition(".")[2].isalpha() and "." in text else f"{text}.service"


def check_unit(text: str) -> str:
    """Return ``text`` as the name of a unit, with ``.service`` added when it has no suffix; Error when it is invalid."""
    name = _add_suffix(text)
    if not _UNIT.fullmatch(name):
        raise Error(f"unit '{text}': expected a name such as cron.service")
    return name


def _has_unit_file(root: Path, unit: str) -> bool:
    names = (unit, re.sub(r"@.*\.", "@.", unit))
    tops = ("etc", "usr/local/lib", "usr/lib")
    return any((root / top / "systemd/system" / name).exists() for top in tops for name in names)


def _list_scripts(root: Path, prefix: str, unit: str) -> list[Path]:
    return [path for end in ("", ".sh") for path in root.glob(f"{prefix}{unit.removesuffix('.service')}{end}")]


def is_installed(root: Path, unit: str) -> bool:
    """Return True if the tree ``root`` has a file for ``unit``: its own, its template, or an executable init script."""
    scripts = _list_scripts(root, "etc/init.d/", unit)
    return _has_unit_file(root, unit) or any(os.access(path, os.X_OK) for path in scripts)


def is_enabled(root: Path, unit: str) -> bool:
    """Return True if the tree ``root`` has a link that starts ``unit``, as systemctl enable makes them."""
    if _list_scripts(root, "etc/rc[2-5].d/S??", unit) and not _has_unit_file(root, unit):
        return True
    directories = (f"{top}/systemd/system/*.{kind}" for top in ("etc", "usr/lib") for kind in ("wants", "requires"))
    return any((directory / unit).is_symlink() for pattern in directories for directory in root.glob(pattern))


def check_scope(text: str, sets: StoredSets | None = None) -> str:
    """Return ``text``, a word or a set of nodes, as a scope: every, init, once, none or node numbers between colons.

    Error otherwise; without ``sets`` also for the name of a node.
    """
    if text.lower() in WORDS:
        return text.lower()
    try:
        return ":".join(map(str, sorted((sets or StoredSets()).expand(text))))
    except Error as problem:
        raise Error(
            f"scope '{text}': expected {', '.join(WORDS)} or node numbers such as 2:3: {problem.message}"
        ) from None


def parse_services(text: str, where: str, root: Path | None = None) -> list[ServiceRule]:
    """Return the rules of the file ``where`` with the content ``text``; Error names file and line of the first bad one.

    Names of nodes are those of the cluster in ``root``.
    """
    sets = StoredSets(root)
    return [_parse_rule(words, where, line, sets) for line, words in edited_files.split_lines(text)]


def _parse_rule(words: list[str], where: str, line: int, sets: StoredSets) -> ServiceRule:
    try:
        if len(words) < 2 or (len(words) > 2 and words[1].lower() in WORDS):
            raise Error(f"'{' '.join(words)}': expected UNIT SCOPE, such as 'cron.service every'")
        return ServiceRule(check_unit(words[0]), check_scope(" ".join(words[1:]), sets), where)
    except Error as problem:
        raise Error(f"{where}: line {line}: {problem}") from None


def list_boot_rules(root: Path, warn: Callable[[str], None]) -> Iterator[ServiceRule]:
    """Yield the rules of both files for a node that boots; ``warn`` gets a line for each faulty one, which is left out.

    If that one is the only rule of its unit, the unit runs nowhere.
    """
    sets, units = StoredSets(root), set()
    for name in (SHIPPED, OWN):
        text = edited_files.read_edited_text_or_empty(root / name, edited_files.ANYWHERE)
        for line, words in edited_files.split_lines(text):
            unit = _add_suffix(words[0])
            try:
                yield _parse_rule(words, f"/{name}", line, sets)
            except Error as problem:
                warn(str(problem))
                if len(words) > 1 and unit not in units and _UNIT.fullmatch(unit):
                    yield ServiceRule(unit, "none", f"/{name}")
            units.add(unit)


def load_services(root: Path) -> dict[str, ServiceRule]:
    """Return the rules by unit, in the order of the files; the administrator's replace the shipped ones."""
    return _load(root, SHIPPED, OWN)


def load_shipped_services(root: Path) -> dict[str, ServiceRule]:
    """Return the shipped rules by unit."""
    return _load(root, SHIPPED)


def _load(root: Path, *names: str) -> dict[str, ServiceRule]:
    rules: dict[str, ServiceRule] = {}
    for name in names:
        text = edited_files.read_edited_text_or_empty(root / name)
        rules.update({rule.unit: rule for rule in parse_services(text, f"/{name}", root)})
    return rules


def put_rule(text: str, unit: str, scope: str | None) -> str:
    """Return the administrator's file ``text`` with the line of ``unit`` set to ``scope``, or without it when None."""
    lines = [line for line in text.splitlines() if unit not in map(_add_suffix, line.split()[:1])]
    if scope is not None:
        lines.append(f"{unit} {scope}")
    return "".join(f"{line}\n" for line in lines)


def drop_node_from_rules(text: str, number: int, root: Path | None = None) -> str:
    """Return the administrator's file ``text`` without node ``number``; a unit that ran there alone runs nowhere: ``none``."""
    lines, sets = text.split("\n"), StoredSets(root)
    for line, (unit, *words) in edited_files.split_lines(text):
        scope = " ".join(words)
        if scope.lower() not in (*WORDS, "@all") and sets.depends_on(scope, number):
            others = [str(node) for node in sets.expand(scope) if node != number]
            _, mark, comment = lines[line - 1].partition("#")
            lines[line - 1] = f"{unit} {':'.join(others) or 'none'}" + (f"  #{comment}" if mark else "")
    return "\n".join(lines)


def change_rule(root: Path, unit: str, scope: str | None) -> None:
    """Set the administrator's rule for ``unit`` to ``scope``, or remove it when None; Error if the file is faulty."""
    path = root / OWN
    text = edited_files.read_edited_text_or_empty(path)
    parse_services(text, f"/{OWN}", root)
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write_if_changed(path, put_rule(text, unit, scope))
