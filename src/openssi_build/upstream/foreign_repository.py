"""Taking over another apt repository: apt itself checks its signature and every hash, so any layout and any tool's will do."""

from __future__ import annotations

import contextlib
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, combinations
from pathlib import Path

from debian.deb822 import Deb822
from debian.debian_support import version_compare

from openssi.core.errors import Error, redact_passwords
from openssi.core.run import output, run_status
from openssi_build.upstream.private_apt import copy_linked_sources, explain_failure, lay_private_apt

_TIMEOUT = 3600
_AT_ONCE = 1000  # words of a command
_EXPECTED = "expected a .sources file with URIs, Suites, Components and Signed-By: see docs/packages-and-suites.md"
_UNSIGNED = ("Trusted", "Allow-Insecure", "Allow-Weak", "Allow-Downgrade-To-Insecure")  # sources.list(5)
_DIGESTS = ("SHA512", "SHA256", "MD5sum", "Checksums-Sha512", "Checksums-Sha256", "Files")
_NEEDED = {"Packages": ("Package", "Version", "Architecture"), "Sources": ("Package", "Version")}


def download_repository(
    sources: Path, architectures: Sequence[str], directory: Path, say: Callable[[str], None]
) -> dict[str, list[Path]]:
    """Download all packages of the deb822 file ``sources`` into ``directory``; return the .deb and .dsc files, sorted, by component.

    Of binary packages only those for ``architectures`` are taken, and those for all; ``say`` prints the number of the others.
    Raises Error with apt's reason, and unless ``sources`` names one suite, whose signature apt checks, and which has packages,
    each version as one file.
    """
    text = _read_sources(sources)
    places: dict[str, Path] = {}  # the directory of each component; that of a plain directory has no name
    identities: set[tuple[str, str, str]] = set()

    def download(root: Path, command: list[str], packages: Iterable[tuple[str, str]]) -> None:
        """Run the apt-get ``command`` for ``packages``, each a component and the words that mean a package."""
        words: dict[str, list[str]] = {}
        for component, word in packages:
            words.setdefault(component, []).append(word)
        for component in words:
            place = places.setdefault(component, directory / "packages" / str(len(places)))
            place.mkdir(parents=True, exist_ok=True)
            _run_apt(root, place, command, sources, words[component])
            copy_linked_sources(place)

    binaries: dict[Path, list[tuple[str, Deb822]]] = {}  # by the root of the apt of an architecture
    for architecture in architectures:
        root = _update_lists(directory, text, architecture, sources)
        packages = list(_read(root, "Packages", sources))
        identities |= _identify(packages)
        # A flat repository has those of all architectures.
        binaries[root] = [entry for entry in packages if entry[1]["Architecture"] in ("all", architecture)]
    source_packages = list(_read(root, "Sources", sources))
    twins = [
        *_find_twins(chain(*binaries.values()), are_sources=False),
        *_find_twins(source_packages, are_sources=True),
    ]
    if twins:
        raise Error(
            f"{sources}: different files of one version, of which apt would take any: {'; '.join(dict.fromkeys(twins))}",
            hint="have one removed there, or leave its component out; or download the right ones, and inv add DIRECTORY",
        )
    for root, packages in binaries.items():
        download(root, ["download"], (
            (component, f"{package['Package']}:{package['Architecture']}={package['Version']}")
            for component, package in packages
        ))  # fmt: skip
    download(root, ["source", "--download-only", "--only-source"], (
        (component, f"{package['Package']}={package['Version']}") for component, package in source_packages
    ))  # fmt: skip
    for architecture in sorted(_list_architectures(root) - {"all", "source", *architectures}):
        with contextlib.suppress(Error):  # a partial mirror lacks them
            identities |= _identify(_read(_update_lists(directory, text, architecture, sources), "Packages", sources))
    counts = Counter(architecture for _, _, architecture in identities if architecture not in ("all", *architectures))
    for architecture, count in sorted(counts.items()):
        say(f"left out: {count} packages for {architecture}, which is not in 'architectures' in openssi.toml")
    if not places:
        raise Error(f"{sources}: no packages for {', '.join(architectures)}", hint="check its Components and Types")
    if empty := _list_words(text, "Components") - places.keys():
        say(f"warning: {sources}: Components: no packages in {', '.join(sorted(empty))}")
    return {
        component: sorted(path for path in place.iterdir() if path.suffix in (".deb", ".ddeb", ".dsc"))
        for component, place in places.items()
    }


def _find_twins(packages: Iterable[tuple[str, Deb822]], *, are_sources: bool) -> Iterator[str]:
    """Yield name, version and places of each two different files among ``packages`` that apt takes for one package."""
    by_name: dict[tuple[str, tuple[int, ...]], list[tuple[str, Deb822]]] = {}
    for _, package in packages:
        # The files of sources have no epoch in their names, and go into one directory.
        version = package["Version"].split(":", 1)[-1] if are_sources else package["Version"]
        numbers = tuple(filter(None, map(int, re.findall("[0-9]{1,99}", version))))  # the same in equal versions
        by_name.setdefault((package["Package"], numbers), []).append((version, package))
    for (version, one), (other_version, other) in chain(*(combinations(own, 2) for own in by_name.values())):
        architectures = set() if are_sources else {one["Architecture"], other["Architecture"]} - {"all"}
        fields = [field for field in _DIGESTS if field in one and field in other]
        differs = any(sorted(one[field].split()) != sorted(other[field].split()) for field in fields)
        if differs and len(architectures) < 2 and _are_one_version(version, other_version):
            places = (entry.get("Filename") or f"the source in {entry.get('Directory', '.')}" for entry in (one, other))
            yield f"{one['Package']} {one['Version']}: {' and '.join(places)}"


def _are_one_version(one: str, other: str) -> bool:
    try:
        return one == other or version_compare(one, other) == 0
    except ValueError:  # the publish refuses it
        return False


def _read_sources(sources: Path) -> str:
    try:
        text = sources.read_text()
    except (OSError, UnicodeDecodeError) as problem:
        reason = problem.strerror if isinstance(problem, OSError) else "not text"
        raise Error(f"{sources}: {reason}", hint=_EXPECTED) from None
    if re.search(r"^\s*deb(-src)?\s", text, re.MULTILINE):
        raise Error(
            f"{sources}: one line for each source: expected a .sources file, see sources.list(5)",
            hint="apt modernize-sources of Debian 13 converts it",
        )
    if len(suites := _list_words(text, "Suites")) > 1:
        raise Error(
            f"{sources}: Suites: {' '.join(sorted(suites))}: expected one, since all its packages go to one of ours",
            hint="take each over by itself, with --suite",
        )
    for keyring in _list_words(text, "Signed-By"):
        if re.fullmatch(r"/\S+\.(gpg|asc|pgp)", keyring) and not Path(keyring).is_file():
            raise Error(f"{sources}: Signed-By: {keyring}: no such file", hint="put their public key there")
    for field in _UNSIGNED:
        if _list_words(text, field) - {"no"}:
            raise Error(
                f"{sources}: {field}: apt would not check the signature",
                hint="name their key in Signed-By; without any, download the files, and inv add DIRECTORY",
            )
    return text


def _list_words(sources: str, field: str) -> set[str]:
    """Return the words of ``field`` in the enabled stanzas of the text of a .sources file."""
    stanzas = Deb822.iter_paragraphs(sources, use_apt_pkg=False)
    return {word for stanza in stanzas if stanza.get("Enabled") != "no" for word in stanza.get(field, "").split()}


def _update_lists(directory: Path, text: str, architecture: str, sources: Path) -> Path:
    """Return the root of an apt for ``architecture`` that has the lists of the sources ``text``."""
    root = directory / architecture
    lay_private_apt(root, text, architecture)
    _run_apt(root, root, ["update"], sources)
    return root


def _list_architectures(root: Path) -> set[str]:
    """Return the architectures that the Releases name which the apt below ``root`` has."""
    texts = [path.read_text("utf-8", "replace") for path in (root / "lists").glob("*Release")]
    return {
        name
        for text in texts
        for line in re.findall("^Architectures:(.*)", text, re.MULTILINE)
        for name in line.split()
        if re.fullmatch("[a-z0-9][a-z0-9-]{0,63}", name)  # it becomes a directory, and a word in apt.conf
    }


def _identify(packages: Iterable[tuple[str, Deb822]]) -> set[tuple[str, str, str]]:
    return {(package["Package"], package["Version"], package["Architecture"]) for _, package in packages}


def _read(root: Path, index: str, sources: Path) -> Iterator[tuple[str, Deb822]]:
    """Yield the stanzas of all lists of the kind ``index`` that the apt below ``root`` has, each with its component."""
    argv = ["apt-get", "indextargets", "--format", "$(COMPONENT) $(FILENAME)", f"Created-By: {index}"]
    for line in output(argv, env={"APT_CONFIG": str(root / "apt.conf")}, timeout=60).decode().splitlines():
        component, _, name = line.partition(" ")
        argv = ["/usr/lib/apt/apt-helper", "cat-file", name]  # apt may keep a list compressed
        for stanza in Deb822.iter_paragraphs(output(argv, timeout=60), use_apt_pkg=False):
            for field in _NEEDED[index]:
                if field not in stanza:
                    raise Error(f"{sources}: their {index}: the entry {stanza.get('Package', '')!r} has no {field}")
            yield component, stanza


def _run_apt(root: Path, packages: Path, command: list[str], sources: Path, words: Sequence[str] | None = None) -> None:
    """Run apt-get in ``packages`` with ``words``, some at a time; without any of them not at all."""
    words = None if words is None else list(dict.fromkeys(words))
    for start in [0] if words is None else range(0, len(words), _AT_ONCE):
        argv = ["apt-get", "-q", *command, "--", *(words or [])[start : start + _AT_ONCE]]
        code, out, err = run_status(argv, cwd=packages, env={"APT_CONFIG": str(root / "apt.conf")}, timeout=_TIMEOUT)
        if code != 0:
            reason, _ = explain_failure(*(redact_passwords(text.decode("utf-8", "replace")) for text in (out, err)))
            raise Error(f"{sources}: apt-get {command[0]}: {reason}")
