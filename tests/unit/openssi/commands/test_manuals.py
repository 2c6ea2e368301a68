"""The manual pages agree with the code: options with the commands' parsers; keys, defaults and examples with the files' readers."""

from __future__ import annotations

import dataclasses
import json
import re
import textwrap
import types
import typing
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.tools import ROOT, STUBS

from openssi.cluster.boot import kernel_choice
from openssi.cluster.config import clustertab, configuration, fstab, services
from openssi.cluster.ha import bmc, failover_settings, iscsi
from openssi.cluster.loadlevel import placement, program_table
from openssi.cluster.provision import answers
from openssi.commands.completions import stub_table
from openssi.cvip import port_weights
from openssi.initrd import drivers, hooks, image_settings

ALIASES = {"openssi-config-node": "ssi-addnode"}
_TERM = re.compile(r"^(\*\*\\?-.*)\n: ", re.MULTILINE)
_OPTION = re.compile(r"\*\*\\?(-[-\w]+)\*\*")


def manual(command: str) -> str:
    (path,) = (ROOT / "docs/man").glob(f"{ALIASES.get(command, command)}.[0-9].md")
    return path.read_text()


@pytest.mark.parametrize("stub", STUBS, ids=lambda stub: stub.name)
def test_the_manual_documents_the_options_of_the_parser_and_no_other(stub: Path) -> None:
    documented = {option for term in _TERM.findall(manual(stub.name)) for option in _OPTION.findall(term)}
    assert documented == set(stub_table(stub).options)


@pytest.mark.parametrize("stub", STUBS, ids=lambda stub: stub.name)
def test_the_synopsis_names_only_options_of_the_parser(stub: Path) -> None:
    synopsis = manual(stub.name).partition("# SYNOPSIS")[2].partition("\n# ")[0]
    assert set(_OPTION.findall(synopsis)) <= set(stub_table(stub).options)


def test_hyphens_and_dollars_are_escaped_where_pandoc_makes_a_dash_or_a_formula_of_them() -> None:
    for path in (ROOT / "docs/man").glob("*.md"):
        text = "\n".join(line for line in path.read_text().splitlines() if not line.startswith("    "))
        assert re.findall(r"(?<![\\-])--\w|(?<!\\)\$", text) == [], path.name


PAGES = sorted((ROOT / "docs/man").glob("*.md"))
SCHEMAS: dict[str, Any] = {
    "cluster.toml": configuration.ClusterSettings,
    "cvip.toml": port_weights.CvipSettings,
    "failover.toml": failover_settings.FailoverSettings,
    "kernels.toml": kernel_choice.KernelSettings,
    "loadlevel.toml": placement.LoadlevelSettings,
    "mkinitrd.conf": image_settings.ImageSettings,
    "ssi-answers": answers.Answers,
}
_KEY = re.compile(r"^\*\*([-.\w]+)\*\* \((.*)\)\n: ", re.MULTILINE)
_BLOCK = re.compile(r"^    .*\n(?:\n?    .*\n)*", re.MULTILINE)
_TYPES = {str: "string", int: "integer", bool: "boolean"}


def section(page: str, title: str) -> str:
    return page.partition(f"\n# {title}\n")[2].partition("\n# ")[0]


def examples(page: str) -> list[str]:
    return [textwrap.dedent(block) for block in _BLOCK.findall(section(page, "EXAMPLES"))]


def describe_default(schema: Any, name: str) -> str:
    if dataclasses.is_dataclass(schema):
        (field,) = (field for field in dataclasses.fields(schema) if field.name == name)
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
    else:
        default = schema._field_defaults.get(name, dataclasses.MISSING)
    if default is dataclasses.MISSING:
        return "required"
    if default is None or default == {} or dataclasses.is_dataclass(default):
        return "optional"
    return f"default `{json.dumps(default)}`"


def describe_keys(schema: Any, prefix: str, described: set[type]) -> dict[str, str]:
    """Return "type, default" by dotted key. The keys of a table that occurs in several places are listed for the first."""
    keys = {}
    for name, hint in typing.get_type_hints(schema).items():
        key = prefix + name.replace("_", "-")
        if isinstance(hint, types.UnionType):
            hint = typing.get_args(hint)[0]
        origin = typing.get_origin(hint)
        item = typing.get_args(hint)[origin is dict] if origin else hint
        kind = "table" if origin is dict or dataclasses.is_dataclass(item) else _TYPES[item]
        keys[key] = f"{f'array of {kind}s' if origin is tuple else kind}, {describe_default(schema, name)}"
        if isinstance(item, type) and dataclasses.is_dataclass(item) and item not in described:
            described.add(item)
            keys |= describe_keys(item, f"{key}.", described)
    return keys


@pytest.mark.parametrize("name", SCHEMAS)
def test_the_page_of_a_file_has_the_keys_types_and_defaults_of_the_code_and_no_other(name: str) -> None:
    assert dict(_KEY.findall(section(manual(name), "KEYS"))) == describe_keys(SCHEMAS[name], "", set())


def read_levelled_programs(root: Path) -> list[str]:
    (root / placement.STAY).parent.mkdir(parents=True)
    (root / placement.STAY).touch()
    return program_table.plan_program_table(root, placement.LoadlevelSettings(), 1)


def read_text_of(path: str, parse: Callable[[str, str], object]) -> tuple[str, Callable[[Path], object]]:
    return path, lambda root: parse((root / path).read_text(), path)


def read_node_options(text: str, _: str) -> list[str]:
    return [entry.nodes for entry in fstab.parse_fstab(text) if entry.nodes]


_FAILOVER = (failover_settings.SETTINGS, failover_settings.read_failover_settings)
# For each example of a page, in order: where the file lies, and the function that reads it from such a tree.
READERS: dict[str, list[tuple[str, Callable[[Path], object]]]] = {
    "cluster.toml": [(configuration.SETTINGS, configuration.load_cluster_settings)],
    "clustertab": [read_text_of(configuration.TABLE, clustertab.parse_clustertab)],
    "cvip.toml": [(port_weights.FILE, port_weights.read_cvip_settings)],
    "failover-login": [(str(iscsi.LOGIN), iscsi.list_login_programs)],
    "failover-power": [(str(bmc.BOARDS), bmc.read_boards)],
    "failover.toml": [_FAILOVER, _FAILOVER],
    "kernels.toml": [(kernel_choice.KERNELS, kernel_choice.read_kernel_settings)],
    "loadlevel.toml": [(placement.SETTINGS, placement.read_loadlevel_settings)],
    "loadlevellist": [(placement.LIST, read_levelled_programs)],
    "mkinitrd.conf": [
        (image_settings.FILE, image_settings.read_image_settings),
        read_text_of("modules", drivers.parse_driver_list),
        ("hooks/before-root/10-report", lambda root: hooks.find_hooks(root / "hooks")),
    ],
    "nodeup.d": [("before-root/20-mail.sh", hooks.find_hooks)],  # any executable will do: only the shell's syntax
    "pernode": [(configuration.PERNODE, configuration.list_node_directories)],
    "ssi-answers": [("answers.toml", lambda root: answers.read_answers(root / "answers.toml"))],
    "ssi-fstab": [read_text_of("fstab", read_node_options), read_text_of("crypttab", read_node_options)],
    "ssi-services": [(services.OWN, services.load_services)],
}


@pytest.mark.parametrize("name", READERS)
def test_the_examples_of_a_file_are_accepted_by_its_reader(name: str, tmp_path: Path) -> None:
    for text, (file, read) in zip(examples(manual(name)), READERS[name], strict=True):
        path = tmp_path / file
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o600)
        assert read(tmp_path)


def test_the_page_of_each_file_is_held_against_its_reader() -> None:
    files = {path.name.removesuffix(".5.md") for path in PAGES if path.name.endswith(".5.md")}
    assert files == {*READERS, "ssi-exports"}  # which exportfs(8) reads
    assert {name for name in files if section(manual(name), "KEYS")} == set(SCHEMAS)


def test_every_page_has_examples_and_references() -> None:
    for path in PAGES:
        assert examples(path.read_text()), path.name
        assert section(path.read_text(), "SEE ALSO").strip(), path.name


def test_every_page_is_installed_by_exactly_one_package() -> None:
    lists = (ROOT / "debian").glob("*.manpages")
    installed = [line.rpartition("/")[2] for path in lists for line in path.read_text().split()]
    assert sorted(installed) == sorted(path.stem for path in PAGES)
