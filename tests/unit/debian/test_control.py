"""debian/control declares what the packages need."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

from debian.deb822 import Deb822, PkgRelation
from support.toolchain.sources import list_imports

from openssi_build.packages.depends import list_debian_depends

PYTHON_PACKAGES = {
    "ClusterShell": "python3-clustershell",
    "jinja2": "python3-jinja2",
    "lz4": "python3-lz4",
    "msgpack": "python3-msgpack",
    "rich": "python3-rich",
    "tomlkit": "python3-tomlkit",
    "zstandard": "python3-zstandard",
}
# Imported only where a user asks for it, with an error that names the package.
OPTIONAL = {"python3-lz4"}


def imports(source: Path) -> Iterator[tuple[str, str]]:
    """Yield each module that the node side imports from elsewhere, in functions too, and the place of the import."""
    for path in sorted(source.rglob("*.py")):
        for node in list_imports(path):
            if isinstance(node, ast.Import):
                names = [alias.name for alias in node.names]
            else:
                assert not node.level, f"{path}:{node.lineno}: a relative import"
                names = [node.module or ""]
            for name in names:
                top = name.partition(".")[0]
                if top not in sys.stdlib_module_names and name.split(".")[0] != "openssi":
                    yield top, f"{path.relative_to(source)}:{node.lineno}"


def relations(package: Deb822, *fields: str) -> set[str]:
    return {
        choice["name"]
        for field in fields
        for choices in PkgRelation.parse_relations(package.get(field, ""))
        for choice in choices
    }


def test_a_trial_machine_is_offered_all_of_debian_that_the_cluster_needs(root: Path) -> None:
    needed = set(list_debian_depends(root, ["openssi"]))
    assert {"busybox-static", "serf", "ipxe"} <= needed
    assert not [name for name in needed if "openssi" in name or "misc" in name]
    assert "pacemaker" in set(list_debian_depends(root, ["openssi", "openssi-failover"])) - needed


def test_what_ships_on_nodes_declares_what_it_imports(root: Path) -> None:
    packages = {
        stanza["Package"]: stanza
        for stanza in Deb822.iter_paragraphs((root / "debian/control").read_text())
        if "Package" in stanza
    }
    tools = packages["openssi-tools"]
    depended, offered = relations(tools, "Depends"), relations(tools, "Depends", "Recommends", "Suggests")
    imported = dict(imports(root / "src/openssi"))
    assert {"jinja2", "zstandard"} <= imported.keys()
    for module, place in imported.items():
        package = PYTHON_PACKAGES.get(module)
        assert package, f"{place}: {module}: no Debian package is known for it"
        assert package in (offered if package in OPTIONAL else depended), f"{place}: openssi-tools lacks {package}"
