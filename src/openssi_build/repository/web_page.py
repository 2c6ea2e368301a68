"""Files beside the indexes: the pages for people, the files that they link to, the feed and the list of snapshots."""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import replace
from hashlib import sha256
from itertools import chain
from pathlib import Path
from zlib import crc32

from openssi.core import files
from openssi.core.platforms import ARCHITECTURES
from openssi.core.text.templates import open_templates
from openssi_build import client_files
from openssi_build.repository import package_texts, snapshot_feed, snapshot_records, snapshots
from openssi_build.repository.formats import release
from openssi_build.repository.formats.release import ReleaseSigner
from openssi_build.repository.index import tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.snapshot_records import PublishChanges, Snapshot
from openssi_build.repository.suite_sections import SuiteSection, is_shown, make_section, read_section, sums_path
from openssi_build.settings import RepositorySettings, SuiteSettings

PAGE = "index.html"
SOURCES = "openssi.sources"
PREFERENCES = "openssi.pref"
_KEYRING = Path(client_files.KEYRING).name
# Files that each publish writes again: they are not downloaded. With many packages there are more pages.
EXTRAS = frozenset((PAGE, SOURCES, PREFERENCES, _KEYRING, snapshot_feed.FEED, snapshot_records.LIST))
# A repository with many packages lists them on pages of their own, each with a range of names. Whether a name begins a page depends on
# that name alone, and no list links to another one: a publish makes only the pages of its own packages again.
LIST_PAGE = re.compile(r"packages-[0-9a-f]{12}\.html")
_MOST = 300  # packages on the main page
_MEAN = 100  # packages on a page of their own
_NAMES = re.compile(rb"\n\nPackage: (.*)")

_NAMED = (b"openssi", b"openssi-archive-keyring")  # PAGE says how to install them

_Lists = Mapping[str, Sequence[str]]  # the names of packages, sorted, by the page that lists them


def divide_packages(packages: Set[str]) -> _Lists:
    """Return the pages beside PAGE in a repository with these binary and source ``packages``, each with its packages."""
    lists: dict[str, list[str]] = {}
    for package in sorted(packages) if len(packages) > _MOST else ():
        if not lists or crc32(package.encode()) % _MEAN == 0:
            page = lists[f"packages-{sha256(package.encode()).hexdigest()[:12]}.html"] = []
        page.append(package)
    return lists


def list_inputs(snapshot: Snapshot, numbers: Sequence[int]) -> list[str]:
    """Return the files of a repository with the snapshots ``numbers``, ascending, that render_pages() reads; ``snapshot`` is the newest.

    It also reads the package that package_texts.find_manual() finds in these.
    """
    records = [
        f"{snapshot_records.DIRECTORY}/{number}/{name}"
        for number in snapshot_feed.select_entries(numbers)
        for name in (snapshot_records.RECORD, snapshot_records.CHANGES)
    ]
    indexes = [path for path in snapshot.indexes if "/Contents-" not in path]
    releases = [f"{prefix}InRelease" for prefix in snapshot.releases]
    sums = [sums_path(place, version) for place, version in snapshot.current.items()]
    return [*records, *(f"{snapshot.directory}/{path}" for path in (*indexes, *releases)), *sums]


def render_pages(
    repo: Path, snapshot: Snapshot, settings: RepositorySettings, fingerprints: Sequence[str], keyring: bytes
) -> Iterator[tuple[str, str]]:
    """Yield name and text of each page of the published ``snapshot``, of the feed, and of the texts of packages.

    They are for clients with the ``keyring``, which has the keys ``fingerprints``.
    """
    sections = [read_section(repo, snapshot, suite, settings) for suite in settings.suites]
    texts = package_texts.render_package_texts(repo, snapshot, package_texts.read_shown_items(repo, snapshot))
    yield from texts.items()
    lists = divide_packages({name for section in sections for name in (*section.packages, *section.sources)})
    yield from _render_main(
        repo, snapshot, settings, fingerprints, keyring, sections, lists, package_texts.GUIDE in texts
    )
    for name, packages in lists.items():
        yield name, _render_list(sections, packages, settings)


def _render_main(
    repo: Path,
    snapshot: Snapshot,
    settings: RepositorySettings,
    fingerprints: Sequence[str],
    keyring: bytes,
    sections: Sequence[SuiteSection],
    lists: _Lists,
    has_guide: bool,
) -> Iterator[tuple[str, str]]:
    """Yield the feed and PAGE; with ``lists``, the ``sections`` need no packages but _NAMED."""
    entries = snapshot_feed.read_entries(repo)
    yield snapshot_feed.FEED, snapshot_feed.render_feed(entries, PAGE, settings)
    template = open_templates(client_files.TEMPLATES, html=True).get_template("repository.html.j2")
    yield (
        PAGE,
        template.render(
            label=settings.label,
            sections=sections,
            feed=snapshot_feed.FEED,
            guide=package_texts.GUIDE if has_guide else "",
            preferences_hash=client_files.format_fingerprint(client_files.render_preferences(settings).encode()),
            description=settings.description,
            uri=settings.uri.rstrip("/") if settings.uri else "ADDRESS",
            has_address=bool(settings.uri),
            keyring=client_files.KEYRING,
            keyring_name=_KEYRING,
            keyring_hash=client_files.format_fingerprint(keyring),
            source_hash=client_files.format_fingerprint(client_files.render_sources(settings).encode()),
            fingerprints=[" ".join(fingerprint[at : at + 4] for at in range(0, 40, 4)) for fingerprint in fingerprints],
            date=release.format_date(snapshot.date),
            number=snapshot.number,
            entries=entries,
            platforms=ARCHITECTURES,
            lists=[(packages[0], name) for name, packages in lists.items()],
        ),
    )


def _render_list(sections: Sequence[SuiteSection], packages: Sequence[str], settings: RepositorySettings) -> str:
    template = open_templates(client_files.TEMPLATES, html=True).get_template("package_list.html.j2")
    section_rows = [(section, section.list_packages(packages), section.list_sources(packages)) for section in sections]
    return template.render(label=settings.label, first=packages[0], last=packages[-1], page=PAGE, chosen=section_rows)


def write_web_page(repo: Path, snapshot: Snapshot, settings: RepositorySettings, signer: ReleaseSigner) -> None:
    """Write the files beside the indexes for the published ``snapshot``; files that are up to date are not touched."""
    keyring = signer.public_keys()
    texts: dict[str, str] = {}

    def select_pages() -> Iterator[tuple[str, str]]:
        for name, text in render_pages(repo, snapshot, settings, signer.client_fingerprints, keyring):
            if "/" in name:
                texts[name] = text
            else:
                yield name, text

    _write_files(repo, settings, keyring, select_pages())
    package_texts.write_package_texts(repo, texts)


def _write_files(
    repo: Path,
    settings: RepositorySettings,
    keyring: bytes,
    pages: Iterable[tuple[str, str]],
    kept_lists: Iterable[str] = (),
) -> None:
    """Write ``pages``, by name, and the other files; remove the lists that are neither among them nor ``kept_lists``."""
    files.write_if_changed(repo / SOURCES, client_files.render_sources(settings))
    files.write_if_changed(repo / PREFERENCES, client_files.render_preferences(settings))
    names = set(kept_lists)
    for name, text in pages:
        files.write_if_changed(repo / name, text)
        names.add(name)
    for name in _find_lists(repo) - names:
        (repo / name).unlink()
    files.write_if_changed(repo / _KEYRING, keyring)
    files.write_if_changed(repo / snapshot_records.LIST, _format_list(repo))


def _find_lists(repo: Path) -> set[str]:
    return {path.name for path in repo.iterdir() if LIST_PAGE.fullmatch(path.name)}


def _format_list(repo: Path) -> str:
    return snapshot_records.format_snapshot_list(snapshots.snapshot_numbers(repo))


def hash_page_state(repo: Path, settings: RepositorySettings, keyring: bytes) -> str:
    """Return a digest that changes with each file beside the indexes, and with all that it is made from, this package's code too."""
    program = sorted((*Path(__file__).parent.rglob("*.py"), *client_files.TEMPLATES.iterdir()))
    written = [repo / name for name in sorted(EXTRAS | _find_lists(repo))]
    states = (path.lstat() for path in (*program, *written) if path.exists())
    identities = [(status.st_ino, status.st_size, status.st_ctime_ns) for status in states]
    newest = snapshots.read_newest_snapshot(repo)
    return sha256(repr((identities, settings, keyring, newest)).encode()).hexdigest()


def update_web_page(
    repo: Path,
    snapshot: Snapshot,
    settings: RepositorySettings,
    signer: ReleaseSigner,
    published: Mapping[str, IndexTable],
) -> None:
    """Do what write_web_page() does, where the files are those of the snapshot before: see hash_page_state().

    ``published`` are the tables of ``snapshot``. Only the lists that it changes are made again.
    """
    names = {name: _list_names(table) for name, table in published.items() if tables.has_stanzas(name)}
    lists = divide_packages(set().union(*names.values()))
    if not lists:
        write_web_page(repo, snapshot, settings, signer)
        return
    changes = snapshots.read_changes(repo, snapshot.number)
    changed = _find_changed_lists(lists, changes)
    changed |= lists.keys() - _find_lists(repo)
    keys = sorted({*_NAMED, *(package.encode() for name in changed for package in lists[name])})
    sections = [
        replace(
            make_section(repo, snapshot, suite, settings, tables.find_suite_items(published, suite, is_shown, keys)),
            package_count=_count_names(names, suite, "/Packages"),
            source_count=_count_names(names, suite, "/Sources"),
        )
        for suite in settings.suites
    ]
    keyring = signer.public_keys()
    package_texts.update_package_texts(repo, snapshot, published, changes)
    has_guide = (repo / package_texts.GUIDE).exists()
    main = _render_main(repo, snapshot, settings, signer.client_fingerprints, keyring, sections, lists, has_guide)
    pages = ((name, _render_list(sections, lists[name], settings)) for name in changed)
    _write_files(repo, settings, keyring, chain(main, pages), lists)


def _list_names(table: IndexTable) -> set[str]:
    return {name.decode() for text in table.texts() for name in _NAMES.findall(b"\n\n" + text)}


def _count_names(names: Mapping[str, Set[str]], suite: SuiteSettings, index: str) -> int:
    """Return how many different ``names``, which are by table, the indexes of ``suite`` have whose paths end with ``index``."""
    own = (parts[0] for path, parts in tables.suite_layout(suite).items() if path.endswith(index))
    return len(set().union(*(names[table] for table in own)))


def _find_changed_lists(lists: _Lists, changes: PublishChanges) -> set[str]:
    """Return the pages that have a package of ``changes``, or that had it; one that begins with it was cut off the page before."""
    pages, firsts = list(lists), [packages[0] for packages in lists.values()]
    names = {change.package for change in chain(*changes)}
    numbers = {find(firsts, name) - 1 for name in names for find in (bisect_left, bisect_right)}
    return {pages[number] for number in numbers if number >= 0}
