"""A private apt for a suite: Debian's own signatures, the host's mirror, and no change to the host."""

from __future__ import annotations

import hashlib
import json
import os
import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC
from email.utils import parsedate_to_datetime
from functools import partial
from pathlib import Path

from debian.debian_support import Version

from openssi.core import files
from openssi.core.digests import hash_file
from openssi.core.errors import Error, redact_passwords
from openssi.core.platforms import host_architecture
from openssi.core.run import output, run, run_status
from openssi_build.cache import discard_directory, has_content, has_private_content, make_once
from openssi_build.upstream.debian_packages import DebianPackage, DebianSource, parse_package, parse_source
from openssi_build.upstream.mirror import Mirror, find_host_mirror
from openssi_build.upstream.private_apt import copy_linked_sources, explain_failure, lay_private_apt

_DAY = 24 * 3600
_MAX_AGE = _DAY
_LASTING = 30 * _DAY  # lists without a Valid-Until, as those of Debian's releases are
_OFFLINE = "OPENSSI_OFFLINE"
_TIMEOUT = 900
_VALID_UNTIL = re.compile(r"^Valid-Until: (.*[0-9:]) UTC$", re.MULTILINE)
_unreachable: set[Path] = set()  # the apts of this run that go on with old lists


def stay_offline() -> None:
    """Use the package lists of the cache from now on, however old they are, as OPENSSI_OFFLINE=1 in the environment does."""
    os.environ[_OFFLINE] = "1"


class UnknownPackageError(Error):
    """The mirror was reached, and has no such package."""


class Apt:
    """apt for ``suite`` and ``architecture`` with lists and downloads of its own below ``cache``.

    Packages are kept by content in ``cache/debs/<sha256>/``, so that no package is fetched twice.
    """

    def __init__(
        self,
        cache: Path,
        suite: str,
        architecture: str = "",
        mirror: Mirror | None = None,
        *,
        component: str = "main",
        say: Callable[[str], None] = print,
        versions: Mapping[str, str] | None = None,
        strict: bool = False,
    ) -> None:
        self.cache = cache.absolute()
        self.suite = suite
        self.architecture = architecture = architecture or host_architecture().name
        self.mirror = mirror or find_host_mirror()
        self.component = component
        self.say = say  # prints one line
        self.chosen_versions = versions or {}  # by package: used instead of the newest where the mirror has them
        self.strict = strict  # old lists are an Error, for whatever reason
        self.root = self.cache / "apt" / "-".join([suite, architecture, *([component] if component != "main" else [])])

    @property
    def lists(self) -> str:
        """A text that changes with every update of the package lists, and with the mirror."""
        stamp = self.root / "updated"
        mirror = hashlib.sha256(self.mirror.archive.encode()).hexdigest()  # it may have a password
        return f"{mirror} {stamp.stat().st_mtime_ns if stamp.exists() else 0}"

    @property
    def _env(self) -> dict[str, str]:
        return {"APT_CONFIG": str(self.root / "apt.conf")}

    def _configure(self) -> None:
        sources = self.mirror.sources(self.suite, deb_src=True, component=self.component)
        if lay_private_apt(self.root, sources, self.architecture):
            (self.root / "updated").unlink(missing_ok=True)

    def update(self, *, max_age: float = _MAX_AGE) -> None:
        """Bring the package lists up to date unless they are younger than ``max_age`` seconds and have not expired.

        Old lists stay in use, with a warning, if the mirror is unreachable, which is tried once a run, or after stay_offline().
        Raises Error naming the mirror and the reason if there are none or if they have expired, or if the mirror answers with
        what apt refuses: a bad signature, an unknown key, an expired Release, wrong hashes.
        """
        # apt does not check its lists again, and the hashes of packages come from them.
        if self.root.exists() and not has_private_content(self.root):
            discard_directory(self.root)
        with files.lock_file(self.root / "lock"):
            self._configure()
            stamp = self.root / "updated"
            due = min(stamp.stat().st_mtime + max_age, self._find_expiry()) if stamp.exists() else 0
            if due and (time.time() < due or self.root in _unreachable):
                return
            if stamp.exists() and not self.strict and os.environ.get(_OFFLINE, "0") not in ("", "0"):
                self._keep_lists("offline")
                return
            code, out, err = run_status(["apt-get", "-q", "update"], env=self._env, timeout=_TIMEOUT)
            printed, errors = (redact_passwords(text.decode("utf-8", "replace")) for text in (out, err))
            files.write_file(self.root / "update.log", printed + errors, mode=0o600, durable=False)
            if code == 0:
                stamp.touch()
                self._warn_if_expired()
                return
            reason, answered = explain_failure(printed, errors)
            key, uri = "mirror", self.mirror.archive
            if self.mirror.security and f" {self.suite}-security " in reason:
                key, uri = "repository security-mirror", self.mirror.security
            if answered and not _is_directory_missing(uri):
                own_key = re.search("NO_PUBKEY|Missing key", reason)
                remedy = (
                    "if its key is right, name it by Signed-By of the source in /etc/apt" if own_key else "use another"
                )
                raise Error(
                    f"{self.suite}: apt-get update: {reason}",
                    hint=f"expected a mirror with a valid signature; {key} {uri}: {remedy}",
                )
            if not stamp.exists():
                raise Error(f"{self.suite}: apt-get update: {reason}", hint=f"{key} {uri}")
            # Whoever drops the connection could withhold security updates for ever.
            expired = time.time() > self._find_expiry()
            if expired or self.strict:
                age = "have expired" if expired else "are old"
                raise Error(
                    f"{self.suite}: apt-get update: {reason}; the package lists of {self.suite} {age}: newer ones may be withheld",
                    hint=f"repair the connection to {key} {uri}; inv --offline uses these, without --strict",
                )
            self._keep_lists(f"{redact_passwords(uri)}: unreachable: {reason}")

    def _keep_lists(self, why: str) -> None:
        """Use the lists that are there for the rest of the run, and print their age."""
        _unreachable.add(self.root)
        age = (time.time() - (self.root / "updated").stat().st_mtime) / _DAY
        self.say(f"warning: {why}; the package lists of {self.suite} used instead are {age:.1f} days old")

    def _find_expiry(self) -> float:
        """Return when the lists expire: at their Valid-Until, or a month after they were fetched."""
        fetched = (self.root / "updated").stat().st_mtime
        # If the host's apt does not check their dates, they may have expired before.
        return min([fetched + _LASTING, *(date for date in self._read_expiry_dates() if date > fetched)])

    def _read_expiry_dates(self) -> list[float]:
        texts = (path.read_text("utf-8", "replace") for path in (self.root / "lists").glob("*Release"))
        dates = (parsedate_to_datetime(date) for text in texts for date in _VALID_UNTIL.findall(text))
        return [date.replace(tzinfo=UTC).timestamp() for date in dates]

    def _warn_if_expired(self) -> None:
        """Print the age of lists that have expired, which apt takes if the host's apt does not check their dates."""
        days = (time.time() - min(self._read_expiry_dates(), default=time.time())) / _DAY
        if days > 0:
            self.say(
                f"warning: {redact_passwords(self.mirror.archive)}: the package lists of {self.suite} expired {days:.1f} days ago, and this "
                "machine's apt does not check that: newer ones may be withheld"
            )

    def show(self, names: Iterable[str]) -> dict[str, DebianPackage]:
        """Return the candidate of each package by name (``name`` or ``name=version``); raises Error naming a package that the mirror lacks."""
        self.update()
        words = list(dict.fromkeys(names))
        noted = self._shown()
        records = noted | self._show_candidates([word for word in words if word not in noted and "=" not in word])
        packages: dict[str, DebianPackage] = {}
        for word in words:
            chosen_version = self.chosen_versions.get(word)
            for request in [f"{word}={chosen_version}", word] if chosen_version else [word]:
                package = records.get(request) or next(iter(self._show_candidates([request]).values()), None)
                if package:
                    packages[word] = records[request] = package
                    break
            else:
                raise UnknownPackageError(
                    f"{word}: not in Debian {self.suite} ({self.architecture})",
                    hint="a version may have left the mirror",
                )
        if records.keys() - noted.keys():
            notes = {"lists": self.lists, "packages": {word: asdict(package) for word, package in records.items()}}
            files.write_file(self.root / "shown.json", json.dumps(notes), durable=False)
        return packages

    def _show_candidates(self, words: Sequence[str]) -> dict[str, DebianPackage]:
        """Return by name the candidates of those ``words`` that the mirror has."""
        packages = self._show_stanzas(["--no-all-versions", "--", *words]) if words else []
        return {package.name: package for package in packages}

    def _show_stanzas(self, arguments: Sequence[str]) -> list[DebianPackage]:
        code, out, _ = run_status(["apt-cache", "show", *arguments], env=self._env, timeout=60)
        return [parse_package(stanza) for stanza in out.decode().split("\n\n") if stanza.strip()] if code == 0 else []

    def _shown(self) -> dict[str, DebianPackage]:
        """Return the packages noted at an earlier call for the same lists: asking apt takes half a second."""
        try:
            noted = json.loads((self.root / "shown.json").read_bytes())
            if noted["lists"] == self.lists:
                return {word: DebianPackage(**package) for word, package in noted["packages"].items()}
        except (OSError, ValueError, TypeError, KeyError):
            pass
        return {}

    def depends(self, name: str) -> str:
        """Return the Depends field of ``name`` (or ``name=version``), empty when it has none."""
        self.update()
        stanza = output(["apt-cache", "show", "--no-all-versions", "--", name], env=self._env, timeout=60).decode()
        match = re.search(r"^Depends: (.*)$", stanza, re.MULTILINE)
        return match[1] if match else ""

    def resolve(self, names: Sequence[str]) -> list[str]:
        """Return the sorted names of all packages that apt would install for ``names`` on an empty system, without recommended ones."""
        self.update()
        argv = ["apt-get", "-qq", "--print-uris", "--no-install-recommends", "install", "--", *names]
        listing = output(argv, env=self._env, timeout=_TIMEOUT).decode()  # 'URI' NAME_VERSION_ARCHITECTURE.deb …
        return sorted(re.findall(r"^'.*' ([^_ ]+)_", listing, re.MULTILINE))

    def versions(self, name: str) -> list[DebianPackage]:
        """Return every version of ``name`` that the mirror has, newest first as apt lists them."""
        self.update()
        return self._show_stanzas(["--", name])

    def download(self, names: Sequence[str]) -> dict[str, Path]:
        """Return the .deb of each package by name, fetched where the cache lacks it and checked by apt against the signed lists."""
        packages = self.show(names)
        where = {word: self.cache / "debs" / package.sha256 / package.filename for word, package in packages.items()}
        lacking = [word for word, path in where.items() if not has_content(path, packages[word].sha256, self.say)]
        if lacking:
            self._fetch([packages[word] for word in lacking])
        return where

    def _fetch(self, packages: Sequence[DebianPackage]) -> None:
        with files.lock_file(self.root / "lock"):
            run(
                ["apt-get", "-q", "download", *(f"{package.name}={package.version}" for package in packages)],
                cwd=self.root / "archives/partial",
                env=self._env,
                log_to=self.root / "download.log",
                timeout=_TIMEOUT,
            )
            for package in packages:
                target = self.cache / "debs" / package.sha256 / package.filename
                target.parent.mkdir(parents=True, exist_ok=True)
                (self.root / "archives/partial" / package.downloaded_name).replace(target)

    def show_source(self, name: str) -> DebianSource:
        """Return the newest source package ``name`` (or ``name=version``) of the suite; raises Error if the mirror has none."""
        self.update()
        name, _, version = name.partition("=")
        argv = ["apt-cache", "showsrc", "--only-source", "--", name]
        code, out, _ = run_status(argv, env=self._env, timeout=60)
        stanzas = [stanza for stanza in out.decode().split("\n\n") if stanza.strip()] if code == 0 else []
        sources = [source for source in map(parse_source, stanzas) if version in ("", source.version)]
        if not sources:
            label = f"{name} {version}" if version else name
            raise Error(f"{label}: no such source package in Debian {self.suite}")
        return max(sources, key=lambda source: Version(source.version))

    def fetch_source(self, source: DebianSource) -> Path:
        """Return the .dsc of ``source`` beside its files, in ``cache/sources/<sha256 of the .dsc>/``, checked by apt.

        Fetched where the cache lacks it; raises Error with apt's reason.
        """
        directory = self.cache / "sources" / source.sha256

        def is_whole(place: Path) -> bool:
            return all(has_content(place / name, sha256, self.say) for name, sha256 in source.files.items())

        return make_once(directory, partial(self._fetch_source, source), is_whole=is_whole, say=self.say) / source.dsc

    def _fetch_source(self, source: DebianSource, directory: Path) -> None:
        directory.mkdir()
        argv = ["apt-get", "-q", "source", "--download-only", "--only-source", f"{source.name}={source.version}"]
        with files.lock_file(self.root / "lock"):
            code, _, err = run_status(argv, cwd=directory, env=self._env, timeout=_TIMEOUT)
        if code != 0:
            text = err.decode("utf-8", "replace").strip().splitlines()
            reason = next((line for line in text if line.startswith("E:")), text[-1] if text else "apt-get failed")
            raise Error(
                f"{source.name} {source.version}: source unavailable from Debian {self.suite}: {reason.removeprefix('E: ')}"
            )
        copy_linked_sources(directory)
        _check_files(directory, source)


def _check_files(directory: Path, source: DebianSource) -> None:
    """Raise Error unless ``directory`` holds the files of ``source`` with the hashes of the signed index."""
    for name, sha256 in source.files.items():
        path = directory / name
        if not path.is_file() or hash_file(path) != sha256:
            raise Error(f"{source.name} {source.version}: {name} differs from Debian's signed index")


def _is_directory_missing(uri: str) -> bool:
    """Return True if the mirror is a directory that is not there, such as one that is not mounted."""
    kind, _, path = uri.partition(":")
    return kind == "file" and not Path(path).is_dir()
