"""README and docs/ against the tree: tasks, links, commands, and the files that a client writes."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path

from support.toolchain.tasks import tasks_by_name

from openssi_build import client_files, settings


def documents(root: Path) -> list[Path]:
    return [root / "README.md", *sorted((root / "docs").glob("**/*.md"))]


def block(text: str, behind: str) -> str:
    """Return the first indented block after a phrase."""
    match = re.search(r"\n\n((?:    .*\n|\n)+)", text[text.index(behind) :])
    assert match
    return textwrap.dedent(match[1]).strip()


def test_the_task_reference_names_every_task_and_documents_name_no_other(root: Path) -> None:
    tasks = set(tasks_by_name())
    table = (root / "docs/tasks.md").read_text().partition("\n# Tasks\n")[2].partition("\n# ")[0]
    named = {
        name for row in re.findall(r"^\| (`.*?) \|", table, re.MULTILINE) for name in re.findall(r"`([a-z-]+)`", row)
    }
    assert named == tasks
    used = {task for path in documents(root) for task in re.findall(r"\binv ([a-z]+(?:-[a-z]+)*)", path.read_text())}
    assert used
    assert used <= tasks, used - tasks


def test_the_client_files_in_the_manual_are_those_of_the_package(root: Path) -> None:
    page = (root / "docs/apt-clients.md").read_text()
    repository = settings.RepositorySettings(uri="http://repository.example.org/openssi")

    def plain(text: str) -> str:
        return "\n".join(line for line in text.splitlines() if not line.startswith(("#", "Explanation:"))).strip()

    assert block(page, "sources.list.d/openssi.sources`:") == plain(client_files.render_sources(repository))
    assert block(page, "preferences.d/openssi.pref`") == plain(client_files.render_preferences(repository))


def test_links_lead_to_files(root: Path) -> None:
    links = [(path, target) for path in documents(root) for target in re.findall(r"\]\(([^)#:]+)\)", path.read_text())]
    assert links
    assert [(path, target) for path, target in links if not (path.parent / target).exists()] == []


def test_the_index_lists_every_page(root: Path) -> None:
    """The navigation of the HTML manual is made from it."""
    listed = re.findall(r"^- \[.*\]\((.*)\)$", (root / "docs/index.md").read_text(), re.MULTILINE)
    assert sorted([*listed, "index.md"]) == sorted(path.name for path in (root / "docs").glob("*.md"))


def test_every_command_of_ours_that_a_document_names_exists(root: Path) -> None:
    ours = {path.name for path in root.glob("node/*/usr/*bin/*")}
    heads = [re.search(r"^(\S.*) - ", path.read_text(), re.MULTILINE) for path in (root / "docs/man").iterdir()]
    pages = {name for head in heads if head for name in head[1].split(", ")}
    for path in documents(root):
        named = set(re.findall(r"`(?:[^`\n]*\s)?(ssi-[a-z-]*[a-z])(?!\.service)\b", path.read_text()))
        assert named <= ours | pages, f"{path}: {sorted(named - ours - pages)}"
    assert ours - pages == set(), f"no manual page: {sorted(ours - pages)}"
