"""The repository that waits for its signatures: built without the key, compared with a second build, signed.

`inv build-repo --unsigned` makes out/unsigned: out/repo with one more snapshot, in which signers.UNSIGNED is in the place of each
signature. `inv sign` replaces these, and out/repo by the result. Nothing here needs more than Python and GnuPG, so that the machine
that has the key installs no other packages.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from openssi.core import files, run
from openssi.core.compression import decompress_file
from openssi.core.errors import Error
from openssi_build.packages.names import list_own_names
from openssi_build.publish.publisher import read_kept_inreleases
from openssi_build.publish.signed_snapshots import open_snapshot
from openssi_build.publish.tree import read_tree
from openssi_build.repository import plan, retired, snapshots
from openssi_build.repository.formats import deb822, own_stanzas, release
from openssi_build.repository.formats.release import FUTURE_S, ListedFile
from openssi_build.repository.freshness import Allowed, check_newest, read_published_states
from openssi_build.repository.image_versions import SUMS
from openssi_build.repository.index import indexes, tables
from openssi_build.repository.index.store import COMPRESSIONS
from openssi_build.repository.snapshot_records import Snapshot
from openssi_build.settings import DAY_S, Settings, load_settings
from openssi_build.signing import keyrings, policy, signers
from openssi_build.signing.signed_text import RevokedKeyError, SignedText, open_signed_text
from openssi_build.verify.directory_contents import find_content_faults

if TYPE_CHECKING:  # a machine that only signs lacks the packages that it needs
    from openssi_build.project import Project

DIRECTORY = "out/unsigned"  # below the checkout
LIST = "out/unsigned.sums"  # of its files, to compare two builds
_REPOSITORY = "out/repo"
_SIGNED = "out/signed"  # the next out/repo while it is completed
_AGAIN = "inv build-repo --unsigned builds it again"
# The only links of a repository: path and target.
_LINK = re.compile(r"snapshots/[0-9]+/pool -> \.\./\.\./pool|dists/.+/netboot-[^/]+/current -> [^/.][^/]*")


def copy_repository(root: Path) -> Path:
    """Recreate DIRECTORY, with the files of out/repo as hard links, and return it."""
    repo, copy = root / _REPOSITORY, root / DIRECTORY
    with files.lock_file(repo / ".lock"):
        _link_files(repo, copy)
    return copy


def begin_unsigned(project: Project, signer: signers.GpgSigner) -> Project:
    """Return the project with a copy of out/repo as its repository; Error unless every file of it follows from its signed Releases.

    Another job may have brought it, and the signer will sign what is built on it.
    """
    if project.repo.is_dir() and any(path for path in project.repo.iterdir() if path.name != ".lock"):
        keys = b"".join(map(signer.public_key, signer.fingerprints))
        old_keys = signer.public_keys() + keyrings.read_former_keys(project.settings.signing, project.root)
        faults, _, others = find_content_faults(project.repo, project.settings.repository, keys, old_keys)
        for fault in (*faults, *(f"{path}: no signed Release names it" for path in others)):
            raise Error(f"{project.repo}: {fault}", hint="inv pull downloads the repository again, and checks it")
    return replace(project, repo_name=copy_repository(project.root).name)


def _link_files(tree: Path, copy: Path) -> None:
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(tree, copy, symlinks=True, copy_function=os.link, ignore=shutil.ignore_patterns(".lock"))


def write_sums(root: Path) -> None:
    """Write LIST: SHA256 and path of each file of DIRECTORY; of a link, its target follows."""
    files.write_file(root / LIST, "".join(f"{line}\n" for line in _list_sums(root / DIRECTORY)))


def _list_sums(tree: Path) -> Iterator[str]:
    for path, item in read_tree(tree).items():
        yield f"{item.sha256}  {path}" + (f" -> {item.source.readlink()}" if item.source.is_symlink() else "")


def sign_repository(
    root: Path, settings: Settings, say: Callable[[str], None], *, second: Path | None = None, older: bool = False
) -> None:
    """Sign the newest snapshot in DIRECTORY of the checkout ``root`` and replace out/repo by the result.

    It takes no Project: the machine that signs has only Python and GnuPG.
    First everything that the signatures will vouch for is checked; raises Error, with nothing signed, for a file that is not as its
    Release says, and, with ``second``, the LIST of a second build, for one that the two builds made differently.
    """
    tree, repo = root / DIRECTORY, root / _REPOSITORY
    _check_names(tree)
    if not snapshots.snapshot_numbers(tree):
        raise Error(f"{tree}: nothing to sign", hint="inv build-repo --unsigned")
    if second:
        _compare_builds(tree, second)
    newest = snapshots.read_snapshots(tree)[-1]
    check_newest(tree, read_published_states(root).values(), Allowed(older=older))
    with files.lock_file(repo / ".lock"):
        _check_descent(tree, repo)
        with signers.open_signer(settings.signing, root) as signer:
            for fingerprint, reason in policy.find_host_refusals(signer).items():
                raise Error(f"{fingerprint}: {reason}", hint="inv keys rotate, where the key was made")
            former = keyrings.read_former_keys(settings.signing, root)
            names = (*list_own_names(root), *settings.repository.packages, *settings.repository.accepted)
            signatures = _Signing(tree, settings, signer, former, names).sign(newest)
        signed_directory = root / _SIGNED
        _link_files(tree, signed_directory)
        for path, signature in signatures.items():
            files.write_file(signed_directory / path, signature)
        snapshots.install_snapshot(signed_directory, newest)
        files.exchange_names(signed_directory, repo)
    shutil.rmtree(signed_directory)
    shutil.rmtree(tree)
    say(f"{repo}: snapshot {newest.number}, signed")


def _check_names(tree: Path) -> None:
    """Raise Error naming a link, a pipe or a hidden file that a repository does not have."""
    if tree.is_symlink():
        raise Error(f"{tree}: a symbolic link: expected a directory")
    for directory, names, others in os.walk(tree):
        for path in (Path(directory, name) for name in sorted([*names, *others])):
            if path.is_symlink() and not _LINK.fullmatch(f"{path.relative_to(tree)} -> {path.readlink()}"):
                raise Error(f"{path}: a symbolic link: expected a file")
            if not (path.is_symlink() or path.is_file() or path.is_dir()):
                raise Error(f"{path}: expected a file")
            if path.name.startswith(".") and path != tree / ".lock":
                raise Error(f"{path}: a hidden file: it does not belong to a repository", hint=_AGAIN)


def _compare_builds(tree: Path, second: Path) -> None:
    """Raise Error naming the first file that is not the same in ``tree`` and in the list ``second``."""
    try:
        theirs = second.read_text(errors="surrogateescape").splitlines()
    except OSError as problem:
        raise Error(f"{second}: {problem.strerror}", hint=f"expected {LIST} of a second build") from None
    for line in sorted(set(theirs) ^ set(_list_sums(tree)), key=lambda line: line.partition("  ")[2]):
        raise Error(
            f"{tree}: {line.partition('  ')[2]}: two builds differ in it",
            hint="build both again, in case Debian's archive changed in between; inv reproduce shows differences",
        )


def _check_descent(tree: Path, repo: Path) -> None:
    """Raise Error unless ``repo`` is empty or as it was when ``tree`` was made from it."""
    for path, old_texts in read_kept_inreleases(tree).items():
        if (repo / path).exists() and (repo / path).read_bytes() not in old_texts:
            raise Error(f"{repo}: has changed since {tree} was built", hint="inv build-repo --unsigned")


class _Signing:
    """One run with the key: the snapshots of ``tree``, and the signatures to be written."""

    def __init__(
        self, tree: Path, settings: Settings, signer: signers.GpgSigner, former: bytes, names: Sequence[str]
    ) -> None:
        self.tree = tree
        self.signer = signer
        self.keyring = b"".join(map(signer.public_key, signer.fingerprints))
        self.old_keyring = signer.public_keys() + former
        self.names = names  # of the packages that may be published
        self.settings = settings.repository

    def sign(self, newest: Snapshot) -> dict[str, bytes]:
        """Return the missing signatures of the snapshot ``newest`` by path; raises Error if anything is not as it should be."""
        self._check_history(newest)
        signatures = self._make_signatures(newest)
        releases = {}
        listed_digests: dict[str, str] = {}
        for prefix in newest.releases:
            path = f"{newest.directory}/{prefix}InRelease"
            text = open_signed_text(signatures.get(path) or self._read(path), self.keyring, f"{self.tree / path}")
            releases[prefix] = text
            listed_digests |= self._check_text(text, prefix, newest)
        if listed_digests != newest.indexes:
            raise Error(
                f"{self.tree / newest.directory}: the indexes of its Release and of its record differ", hint=_AGAIN
            )
        faults, _, others = find_content_faults(
            self.tree, self.settings, self.keyring, self.old_keyring, signatures=signatures
        )
        for fault in (*faults, *(f"{path}: no signed Release names it" for path in others)):
            raise Error(f"{self.tree}: {fault}", hint=_AGAIN)
        for prefix, text in releases.items():
            self._check_plain_indexes(text, newest.directory, prefix)
        signed_snapshot = open_snapshot(self.tree, newest.number, releases, str(self.tree))
        # Beside a snapshot of a revoked key there may be others, whose text has not been checked.
        sum_signatures = {
            f"{place}/{version}/images/{SUMS}.gpg" for place, of in signed_snapshot.images.items() for version in of
        }
        for path in signatures:
            if path.endswith(f"/{SUMS}.gpg") and path not in sum_signatures:
                raise Error(f"{self.tree}: {path.removesuffix('.gpg')}: no signed Release names it", hint=_AGAIN)
        for stanza in signed_snapshot.stanzas:
            deb822.parse_stanza(stanza, str(self.tree))  # apt reads another name where a field is repeated
        new = signed_snapshot.stanzas - self._read_signed_stanzas()  # the others were allowed when they were new
        plan.check_names(((own_stanzas.stanza_identity(stanza)[0], str(self.tree)) for stanza in new), self.names)
        withdrawn = {tuple(part.encode() for part in entry[:3]): entry for entry in newest.withdrawn}
        for entry in filter(None, map(withdrawn.get, map(own_stanzas.stanza_identity, signed_snapshot.stanzas))):
            raise Error(f"{self.tree}: {entry.package} {entry.version} was withdrawn: {entry.why}", hint=_AGAIN)
        return signatures

    def _read_signed_stanzas(self) -> frozenset[bytes]:
        """Return the stanzas of the snapshot before, whose files have been checked; none if its key is revoked."""
        for before in snapshots.read_snapshots(self.tree)[-2:-1]:
            path = f"{before.directory}/InRelease"
            with contextlib.suppress(RevokedKeyError):
                text = open_signed_text(self._read(path), self.old_keyring, f"{self.tree / path}", expired=True)
                return open_snapshot(self.tree, before.number, {"": text}, str(self.tree)).stanzas
        return frozenset()

    def _check_history(self, newest: Snapshot) -> None:
        """Raise Error unless ``newest`` has the configured suite, every other one that was published before, and the latest date."""
        where = self.tree / newest.directory
        *earlier, _ = snapshots.read_snapshots(self.tree)
        own = tables.release_trees(self.settings)
        others = (prefix for record in earlier[-1:] for prefix in record.releases if prefix not in own)
        if newest.releases != (*own, *others):
            raise Error(f"{where}: not the suites of this repository", hint=_AGAIN)
        withdrawals = {entry[:3] for entry in newest.withdrawn}  # its files may be public again, with another revision
        if not {entry[:3] for record in earlier for entry in record.withdrawn} <= withdrawals:
            raise Error(f"{where}: a package that was withdrawn could come back", hint=_AGAIN)
        # A date of the future is one that clients have refused.
        latest = time.time() + FUTURE_S
        if any(newest.date < before.date <= latest for before in earlier):
            raise Error(f"{where}: its Release is older than that of an earlier snapshot", hint=_AGAIN)
        # Clients take an old copy for the newest state as long as it is valid.
        days = self.settings.valid_for_days
        if newest.valid_until != (newest.date + days * DAY_S if days else 0):
            raise Error(f"{where}: its Release is not valid for {days} days, as openssi.toml says", hint=_AGAIN)

    def _make_signatures(self, newest: Snapshot) -> dict[str, bytes]:
        """Return the missing signatures of Releases and boot images by path; until all is checked, they are in this process alone."""
        texts = {
            path: path.removesuffix(".gpg") for path in read_tree(self.tree) if path.endswith(f"/images/{SUMS}.gpg")
        }
        for directory in (f"{newest.directory}/{prefix}" for prefix in newest.releases):
            texts |= {f"{directory}{name}": f"{directory}Release" for name in ("Release.gpg", "InRelease")}
        signatures = {}
        for path, text in texts.items():
            if self._read(path).endswith(signers.UNSIGNED):
                sign = self.signer.detach if path.endswith(".gpg") else self.signer.clearsign
                signatures[path] = sign(self._read(text), newest.date)
        return signatures

    def _read(self, path: str) -> bytes:
        try:
            return files.path_below(self.tree, path).read_bytes()
        except OSError as problem:
            raise Error(f"{self.tree / path}: {problem.strerror}", hint=_AGAIN) from None

    def _check_text(self, text: SignedText, prefix: str, newest: Snapshot) -> dict[str, str]:
        """Return the SHA256 of the index files that a Release of ``newest`` lists; Error unless it is, byte by byte, as it is written here.

        Clients could interpret any other text differently: by another hash, or a field name in another case.
        """
        where = f"{self.tree / newest.directory / prefix}/Release"
        fields = release.parse_release_fields(text)
        keys = ",".join(self.signer.client_fingerprints)
        if fields.get("Signed-By") != keys:
            raise Error(
                f"{where}: made for the keys {fields.get('Signed-By')}, and the signer has {keys}",
                hint="write [signing] keyring again by inv keys export --output, then build again",
            )
        listed_files = release.parse_listed_files(text)
        suite = tables.release_trees(self.settings).get(prefix)
        if suite is None:
            suite = retired.read_suite(text)
            empty = retired.list_empty_indexes(suite)
            listed_files = {path.removeprefix(prefix): index for path, index in empty.items()}
        expected = indexes.format_tree_release(
            prefix, listed_files, suite, self.settings, self.signer, date=newest.date, valid_until=newest.valid_until,
            record=fields.get(release.RECORD_FIELD, ""),
        )  # fmt: skip
        index_paths = {*tables.index_layout(self.settings), *tables.suite_layout(suite)}
        others = [
            path
            for path in (f"{prefix}{name}" for name in listed_files)
            if path not in index_paths
            and not (path.rpartition(".")[0] in index_paths and path.rpartition(".")[2] in self.settings.compress)
            and not path.endswith(f"/images/{SUMS}")
        ]
        if text.text + b"\n" != expected or others:
            raise Error(f"{where}: not as it is written here", hint=_AGAIN)
        return {
            f"{prefix}{name}": index.sha256
            for name, index in listed_files.items()
            if name.rpartition(".")[2] in COMPRESSIONS
        }

    def _check_plain_indexes(self, text: SignedText, directory: str, prefix: str) -> None:
        """Raise Error unless a Release lists the plain form of each index with the hash of the compressed ones, unpacked.

        No such file exists, but apt asks for it when a web server lacks the others.
        """
        listed_files = release.parse_listed_files(text)
        for name, index in listed_files.items():
            if name.rpartition(".")[2] in COMPRESSIONS or name.endswith(f"/{SUMS}"):
                continue
            forms = [f"{name}.{form}" for form in COMPRESSIONS if f"{name}.{form}" in listed_files]
            contents = [decompress_file(self.tree / directory / f"{prefix}{form}") for form in forms] or [b""]
            if any(index != ListedFile(len(content), sha256(content).hexdigest()) for content in contents):
                raise Error(f"{self.tree / directory}: {prefix}{name}: not what its Release lists", hint=_AGAIN)


def main(argv: Sequence[str]) -> None:
    """Sign as `inv sign` does, without `inv` and its packages: ``python3 -m openssi_build.unsigned [LIST]`` in the checkout.

    ``argv`` are the words after the program's name.
    """
    root = Path(__file__).resolve().parents[2]
    try:
        second = Path(argv[0]) if argv else None
        with run.interrupted_by_signals():  # the key must not outlive us
            sign_repository(root, load_settings(root), print, second=second)
    except Error as problem:
        sys.exit(f"error: {problem}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main(sys.argv[1:])
