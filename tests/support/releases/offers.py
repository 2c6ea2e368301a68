"""What a release offers to scripts, as the text of tests/releases/NAME.txt, and what of it a later tree has broken.

The text has sections such as ``[task publish]``; a line is a name, and after a tab its description.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

from support.releases.offered_commands import Sections, list_commands, list_tasks
from support.releases.offered_json import list_json_keys
from support.releases.offered_python import describe_name, list_python, list_settings, takes_same_calls

KINDS = ("task", "command", "json", "settings", "python")
# A later description that takes all that an earlier one took.
_WIDER = {("value", "value?"), ("value", "values"), ("value", "values?"), ("value?", "values?"), ("values", "values?")}


def list_offers(tree: Path, kinds: Collection[str] = KINDS) -> Sections:
    """Return the tasks and commands of ``tree``, and its other ``kinds``; its src must be what this process imports."""
    sections = list_tasks(tree) | list_commands(tree)
    if "json" in kinds:
        sections |= list_json_keys(tree, [title for title, flags in sections.items() if "--json" in flags])
    return (
        sections | (list_settings() if "settings" in kinds else {}) | (list_python(tree) if "python" in kinds else {})
    )


def format_offers(sections: Sections) -> str:
    """Return the text of ``sections``."""
    return "".join(
        f"[{title}]\n" + "".join(f"{name}\t{description}".rstrip() + "\n" for name, description in names.items())
        for title, names in sections.items()
    )


def parse_offers(text: str) -> Sections:
    """Return the sections of ``text``."""
    sections: Sections = {}
    for line in text.splitlines():
        if line.startswith("["):
            names = sections[line[1:-1]] = {}
        else:
            name, _, description = line.partition("\t")
            names[name] = description
    return sections


def find_broken_offers(before: Sections, now: Sections) -> Iterator[tuple[str, str]]:
    """Yield ``TITLE: NAME`` and the fault for all of ``before`` that ``now`` lacks, or has with another meaning.

    Python's names are imported instead, so that one that has moved is whole as long as its old module gives it.
    """
    for title, names in before.items():
        kind, _, subject = title.partition(" ")
        if kind == "python":
            faults = _compare_module(subject, names)
        else:
            faults = _compare_section(names, now[title]) if title in now else iter([("", "is gone")])
        yield from ((f"{title}: {name}".removesuffix(": "), fault) for name, fault in faults)


def _compare_module(module: str, names: dict[str, str]) -> Iterator[tuple[str, str]]:
    for name, before in {"": "", **names}.items():
        now = describe_name(module, name)
        if now is None:
            yield name, "is gone"
        elif not takes_same_calls(before, now):
            yield name, f"took {before}, takes {now}"


def _compare_section(old: dict[str, str], new: dict[str, str]) -> Iterator[tuple[str, str]]:
    for name in (name for name in new if name.endswith("required")):
        table = name.removesuffix("required").removesuffix(".")
        if (not table or table in old) and (more := set(new[name].split()) - set(old.get(name, "").split())):
            yield name, f"{' '.join(sorted(more))} could be left out"
    for name, before in old.items():
        if name.endswith("required") or (" choice " in name and _takes_any_value(name, new)):
            continue
        if name not in new:
            yield name, "is gone"
        elif not _means_the_same(_resolve(name, old), before, name, new):
            yield name, f"was {before}, is {new[name]}"


def _takes_any_value(choice: str, names: dict[str, str]) -> bool:
    return not any(name.startswith(choice.partition(" choice ")[0] + " choice ") for name in names)


def _resolve(name: str, names: dict[str, str]) -> str:
    """Return the flag that ``name`` is a spelling of."""
    description = names.get(name, "")
    return description if description.startswith("-") else name


def _means_the_same(flag: str, before: str, name: str, new: dict[str, str]) -> bool:
    if flag != name:  # a further spelling, or a word of a task
        return _resolve(name, new) == _resolve(flag, new)
    (kind, _, default), (new_kind, _, new_default) = (
        text.partition(" = ") for text in (before, new[_resolve(name, new)])
    )
    return default == new_default and (kind == new_kind or (kind, new_kind) in _WIDER)
