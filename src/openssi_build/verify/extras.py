"""Checking the files beside the indexes: page, keyring, .sources, preferences, and the records of held kernels."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from pathlib import Path

from openssi import __version__
from openssi.core import config, files
from openssi.core.errors import Error
from openssi_build import client_files
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.project import Project
from openssi_build.publish.publisher import name_some
from openssi_build.repository import package_texts, web_page
from openssi_build.repository.formats import own_stanzas
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import RepositorySettings
from openssi_build.signing import keyrings
from openssi_build.verify import published_tree
from openssi_build.verify.published_tree import PublishedTree


def find_extra_faults(
    tree: PublishedTree,
    settings: RepositorySettings,
    newest: Snapshot,
    numbers: Sequence[int],
    signers: Iterable[str],
    keys: bytes,
    say: Callable[[str], None] = print,
) -> Iterator[str]:
    """Yield the faults of the files that ``inv build-repo`` writes beside the indexes of ``newest``, the last of the snapshots ``numbers``.

    ``signers`` are the fingerprints of Signed-By in its Release: the keyring must have exactly these keys, as they are in
    the keyring ``keys`` if it has them too. Another release words these files differently: then source and pin are compared by
    their meaning, and ``say`` prints the pages that cannot be checked.
    """
    is_ours = newest.toolchain == __version__
    name = Path(client_files.KEYRING).name
    if fault := _find_keyring_fault(published_tree.read_tree_file(tree, name), signers, keys):
        yield f"{name}: {fault}"
    for name, expected in (
        (web_page.SOURCES, client_files.render_sources(settings)),
        (web_page.PREFERENCES, client_files.render_preferences(settings)),
    ):
        text = published_tree.read_tree_file(tree, name)
        if text is None:
            yield f"{name}: gone"
        elif text != expected.encode() and (is_ours or _list_rules(text) != _list_rules(expected.encode())):
            yield f"{name}: differs from openssi.toml: inv build-repo writes it"
    try:
        pages = _render_pages(tree, settings, newest, numbers, signers)
    except Error as problem:  # a file that they are made from is damaged
        yield f"{web_page.PAGE}: not checked: {problem}"
        return
    texts = ((name, published_tree.read_tree_file(tree, name)) for name in pages)
    others = {name: text is None for name, text in texts if text != pages[name].encode()}
    if is_ours:
        for name, is_gone in others.items():
            yield f"{name}: gone" if is_gone else f"{name}: not the page of snapshot {newest.number}"
    elif others:
        say(f"not checked: {name_some([*others])}: another release wrote snapshot {newest.number} and its pages")


def _list_rules(text: bytes) -> list[bytes]:
    """Return the lines of a source or of preferences that apt obeys; of a pin only the origin, which every release names first."""
    lines = (line for line in text.split(b"\n") if not line.startswith((b"#", b"Explanation:")))
    return [line.partition(b",")[0] if line.startswith(b"Pin:") else line for line in lines]


def _render_pages(
    tree: PublishedTree, settings: RepositorySettings, newest: Snapshot, numbers: Sequence[int], signers: Iterable[str]
) -> dict[str, str]:
    """Return the pages that ``inv build-repo`` writes for the snapshot ``newest``, by name; Error if a file that they need is damaged."""
    digests = {f"{newest.directory}/{path}": digest for path, digest in newest.indexes.items()}
    with tempfile.TemporaryDirectory(prefix="ossi-") as directory:

        def list_inputs() -> Iterator[str]:
            yield from web_page.list_inputs(newest, numbers)
            yield from package_texts.find_manual(package_texts.read_shown_items(Path(directory), newest))

        for name in list_inputs():
            copy = files.path_below(Path(directory), name)
            copy.parent.mkdir(parents=True, exist_ok=True)
            content = published_tree.read_tree_file(tree, name) or b""
            if name in digests and sha256(content).hexdigest() != digests[name]:
                raise Error(f"{name}: its hash is not the one that its Release names")
            copy.write_bytes(content)
        keyring = published_tree.read_tree_file(tree, Path(client_files.KEYRING).name) or b""
        return dict(web_page.render_pages(Path(directory), newest, settings, sorted(signers), keyring))


def _find_keyring_fault(keyring: bytes | None, signers: Iterable[str], keys: bytes) -> str:
    """Return the fault of the published keyring, or nothing."""
    if keyring is None:
        return "gone"
    if keyring.startswith(b"-----"):
        return "armored, but apt expects a binary keyring in a file that ends in .gpg"
    try:
        own, trusted_keys = (keyrings.export_each_key(keyring, "keyring") for keyring in (keyring, keys))
    except Error as problem:
        return str(problem)
    if own.keys() != set(signers):
        return f"does not have the keys of Signed-By in Release: {', '.join(sorted(signers))}"
    if len(keyring) != sum(map(len, own.values())) or any(
        trusted_keys.get(name, key) != key for name, key in own.items()
    ):
        return "has other data than the keys that are trusted here"
    return ""


def find_kernel_faults(
    records: Mapping[str, str], project: Project, packages: Mapping[tuple[str, str, str], bytes]
) -> Iterator[str]:
    """Yield the faults in the ``records`` of the boot images' kernels (text by file name), for those that ``packages`` has."""
    digests = {
        Path(path).name: digest for stanza in packages.values() for path, _, digest in own_stanzas.stanza_files(stanza)
    }
    for name in initrd_images.list_kernel_names(project):
        path = f"kernels/{name}.toml"
        kernel = qualified_kernels.read_description(project.root, name)
        if not any(package == kernel.package for package, _, _ in packages):
            continue
        if f"{name}.toml" not in records:
            yield f"{path}: gone"
            continue
        try:
            held_kernel = config.parse_toml(records[f"{name}.toml"], qualified_kernels.HeldKernel, path)
        except Error as problem:
            yield str(problem)
            continue
        for file, digest in held_kernel.files.items():
            if digests.get(file.replace("%3a", ":")) != digest and digests.get(file) != digest:
                yield f"{path}: holds {file}, but no index names it with that hash"
