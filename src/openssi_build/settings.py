"""The settings in openssi.toml. Each table is a dataclass; its defaults make an empty file work."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from openssi.core import config, files, platforms
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi_build.stored_format import FORMAT, read_numbered_toml

DAY_S = 86400
_LINE = r"[^\s\x00-\x1f\x7f](?:[^\x00-\x1f\x7f]*[^\s\x00-\x1f\x7f])?", "one line of text"
_PINNED = _LINE[0].replace("[^", "[^,"), "one line of text without a comma, for a pin"
_NAME = r"[a-z0-9][a-z0-9.+-]*", "lower-case letters, digits, '.', '+', '-'"
_PACKAGES = r"[a-z0-9][a-z0-9.+-]*\*?|\*", "names of packages, or their beginning and '*'"
_ACCEPT = r"[A-Za-z0-9][A-Za-z0-9.+_-]*: " + _LINE[0], "'NAME: reason', the name of a package and why it is accepted"
_URL = r"[a-z][a-z0-9+.-]*:/\S+", "a URL"
NO_MIRROR = "none"
_ARCHITECTURE = (
    r"(?!(?:all|source)$)[a-z0-9]+(?:-[a-z0-9]+)*",
    "Debian architectures; 'all' and sources are always included",
)
_FINGERPRINT = (
    r"([0-9A-F]{40}|[0-9A-F]{64})!?",
    "a fingerprint, 40 or 64 hexadecimal digits in upper case, and '!' after that of a subkey",
)
_VARIABLE = r"[A-Za-z_][A-Za-z0-9_]*", "the name of an environment variable"


class NoTargetError(Error):
    """The command line names no target, and openssi.toml has no single one: an error of usage."""


def _check(table: object, key: str, form: tuple[str, str]) -> None:
    """Raise ValueError unless each text of ``key`` in ``table`` matches ``form``, and no text is repeated."""
    value = getattr(table, key.replace("-", "_"))
    texts = value if isinstance(value, tuple) else () if value is None else (value,)
    pattern, expected = form
    for text in texts:
        if not re.fullmatch(pattern, text):
            raise ValueError(f"key '{key}': expected {expected}, got {text!r}")
        if texts.count(text) > 1:
            raise ValueError(f"key '{key}': {text!r} is repeated")


def _at_least(table: object, **least: int) -> None:
    for name, number in least.items():
        if getattr(table, name) < number:
            raise ValueError(f"key '{name.replace('_', '-')}': expected at least {number}, got {getattr(table, name)}")


def _distinct(table: str, names: list[str]) -> None:
    """Raise ValueError when two tables ``table`` have the same name."""
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"{table}: two are called '{name}'")


@dataclass(frozen=True)
class SuiteSettings:
    """[[suite]]: a suite beside that of [repository], or more about that one; empty values are as in [repository]."""

    codename: str  # its directory below dists, and Codename of its Release
    suite: str = ""  # Suite of its Release, such as "stable"; by default the codename
    architectures: tuple[str, ...] = ()
    components: tuple[str, ...] = ()
    not_automatic: bool = False  # apt installs from it only what is asked for
    but_automatic_upgrades: bool = False  # then apt upgrades the packages that came from it
    keep: int = 0  # versions of a package
    builds: bool = False  # `inv build-repo` publishes in this suite

    def __post_init__(self) -> None:
        _at_least(self, keep=0)
        for key in ("codename", "components"):
            _check(self, key, _NAME)
        _check(self, "suite", (f"(?:{_NAME[0]})?", _NAME[1]))
        _check(self, "architectures", _ARCHITECTURE)
        if self.but_automatic_upgrades and not self.not_automatic:
            raise ValueError("key 'but-automatic-upgrades': has an effect only with 'not-automatic'")

    @property
    def prefix(self) -> str:
        """The directory of its tree below the repository, with a slash at the end."""
        return f"dists/{self.codename}/"


@dataclass(frozen=True)
class RepositorySettings:
    """[repository]: the identity that apt sees, and the versions and snapshots that are kept."""

    origin: str = "OpenSSI"
    label: str = "OpenSSI"
    description: str = "OpenSSI clusters on Debian"
    suite: str = "trixie"
    architectures: tuple[str, ...] = ("amd64",)  # builds are for the first one; packages of the others can be added
    uri: str | None = None  # where clients find the repository; without it the .sources is a disabled example
    mirror: str | None = None  # Debian's archive; by default the one of the host's apt
    security_mirror: str | None = None  # of Debian's security updates; NO_MIRROR: without them
    component: str = "main"
    compress: tuple[str, ...] = ("xz",)  # forms of each index: xz, gz, zst
    valid_for_days: int = 30  # Valid-Until; 0: none
    keep: int = 3  # versions of a package
    snapshots: int = 10  # kept at least; those that a client may still have cached are kept too
    by_hash_generations: int = 5  # old indexes kept at least, in addition to those replaced within the last day
    packages: tuple[str, ...] = ()  # packages that may be published besides our own; ``lib*``: a prefix
    accept: tuple[str, ...] = ()  # packages that break Debian Policy, but not dpkg: "NAME: reason"
    failover_layer: bool = False  # the boot images have the common part of the HA layer, too
    suite_tables: tuple[SuiteSettings, ...] = field(default=(), metadata=config.DERIVED)  # the [[suite]] tables
    accepted: tuple[str, ...] = field(default=(), metadata=config.DERIVED)  # the names in every ``accept``

    def __post_init__(self) -> None:
        _at_least(self, keep=1, snapshots=1, by_hash_generations=3, valid_for_days=0)
        for key in ("origin", "label"):
            _check(self, key, _PINNED)
        _check(self, "description", _LINE)
        for key in ("suite", "component"):
            _check(self, key, _NAME)
        for key in ("uri", "mirror"):
            _check(self, key, _URL)
        _check(self, "security-mirror", (f"{_URL[0]}|{NO_MIRROR}", f"a URL or '{NO_MIRROR}'"))
        _check(self, "architectures", _ARCHITECTURE)
        _check(self, "packages", _PACKAGES)
        _check(self, "accept", _ACCEPT)
        _check(self, "compress", ("xz|gz|zst", "some of xz, gz, zst"))
        for key in ("architectures", "compress"):
            if not getattr(self, key):
                raise ValueError(f"key '{key}': expected at least one")

    @cached_property
    def suites(self) -> tuple[SuiteSettings, ...]:
        """All suites with all their values, that of ``suite`` first."""
        tables = {table.codename: table for table in self.suite_tables}
        tables = {self.suite: SuiteSettings(self.suite)} | tables
        return tuple(
            replace(
                table,
                suite=table.suite or table.codename,
                architectures=table.architectures or self.architectures,
                components=table.components or (self.component,),
                keep=table.keep or self.keep,
            )
            for table in tables.values()
        )

    @cached_property
    def places(self) -> Mapping[str, RepositorySettings]:
        """These settings for one component of one suite alone, by its directory below dists, such as ``trixie/main``."""
        return {
            f"{suite.codename}/{component}": replace(
                self,
                suite=suite.codename,
                component=component,
                architectures=suite.architectures,
                keep=suite.keep,
                suite_tables=(),
            )
            for suite in self.suites
            for component in suite.components
        }

    @property
    def main_place(self) -> str:
        """The one of ``places`` that ``suite`` and ``component`` name."""
        return f"{self.suite}/{self.component}"

    @property
    def build_place(self) -> str:
        """The one of ``places`` in which builds are published."""
        return next(
            (f"{table.codename}/{self.component}" for table in self.suite_tables if table.builds), self.main_place
        )

    def find_suite(self, codename: str) -> SuiteSettings:
        """Return the suite that has this ``codename``, or else this name, with all its values; Error if there is none."""
        for suite in sorted(self.suites, key=lambda suite: suite.codename != codename):
            if codename in (suite.codename, suite.suite):
                return suite
        raise Error(
            f"{codename}: not a suite of the repository",
            hint=f"there are: {', '.join(suite.codename for suite in self.suites)}; [[suite]] tables in openssi.toml add others",
        )

    def find_place(self, suite: str = "", component: str = "") -> str:
        """Return the one of ``places`` with these names, by default those of ``build_place``; Error if there is none."""
        place = f"{self.find_suite(suite or self.build_place.partition('/')[0]).codename}/{component or self.component}"
        if place not in self.places:
            raise Error(
                f"{place}: not a component of the repository",
                hint=f"there are: {', '.join(self.places)}; add it to 'components' in a [[suite]] table in openssi.toml",
            )
        return place


@dataclass(frozen=True)
class SigningSettings:
    """[signing]: the keys that sign the repository."""

    keys: tuple[str, ...] = ()  # fingerprints in the keyring ``home``; all of them sign; "FINGERPRINT!": a subkey
    home: Path | None = None  # GNUPGHOME of those keys; by default gpg's own
    keyring: Path | None = None  # file of the public keys that sign, for builds and checks without the secret ones
    key_variable: str = "OPENSSI_SIGNING_KEY"
    passphrase_variable: str = "OPENSSI_SIGNING_PASSPHRASE"  # noqa: S105 - a variable's name
    carry: tuple[str, ...] = ()  # files with more public keys that clients trust: the standby key
    retired: tuple[str, ...] = ()  # files with public keys that verify earlier snapshots only
    revoked: tuple[str, ...] = ()  # files with revoked public keys: nobody trusts them
    warn_days: int = 90  # before a key expires

    def __post_init__(self) -> None:
        _at_least(self, warn_days=0)
        _check(self, "keys", _FINGERPRINT)
        for key in ("key-variable", "passphrase-variable"):
            _check(self, key, _VARIABLE)


@dataclass(frozen=True)
class InitrdSettings:
    """[[initrd]]: one boot image, a kernel with a set of drivers."""

    name: str = "default"  # its directory below out/initrd
    kernel: str = ""  # of kernels/NAME.toml; by default that of the suite and its first architecture
    drivers: tuple[str, ...] | None = None  # lines as in /etc/mkinitrd/modules; by default initrd/modules.default
    firmware: tuple[str, ...] = (  # Debian packages
        "firmware-bnx2",
        "firmware-intel-misc",
        "firmware-misc-nonfree",
        "firmware-realtek",
    )
    compress: str = "zstd"  # zstd, gzip, xz, lz4 or none
    microcode: tuple[Path, ...] = ()  # uncompressed archives that go first
    overlays: tuple[Path, ...] = ()  # archives that are appended
    strict: bool = False  # missing firmware is an error
    nodes: tuple[int, ...] = ()  # numbers of the nodes of `inv serve-netboot` that boot it; the others boot the first

    def __post_init__(self) -> None:
        for key in ("name", "firmware"):
            _check(self, key, _NAME)
        _check(self, "kernel", (f"(?:{_NAME[0]})?", _NAME[1]))
        _check(self, "compress", ("zstd|gzip|xz|lz4|none", "zstd, gzip, xz, lz4 or none"))


@dataclass(frozen=True)
class IncludeSettings:
    """[[include]]: packages that were built elsewhere; each publish adds them."""

    files: tuple[str, ...]  # patterns, ``**`` for any directories: .deb, .dsc, .changes, directories
    suite: str = ""  # by default that of builds
    component: str = ""
    accept: tuple[str, ...] = ()  # as in [repository]

    def __post_init__(self) -> None:
        _check(self, "files", _LINE)
        _check(self, "accept", _ACCEPT)
        if not self.files:
            raise ValueError("key 'files': expected at least one")


# The addresses that ``to`` of [[publish]] and the flags of inv publish and inv pull take, for help texts and hints.
ADDRESSES = "./DIRECTORY, HOST:/DIRECTORY, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX"


@dataclass(frozen=True)
class PublishSettings:
    """[[publish]]: a place where the repository is published."""

    name: str
    to: str  # a directory, [USER@]HOST:/DIRECTORY, ssh://[USER@]HOST[:PORT]/DIRECTORY, or (s3|gs|az)://BUCKET/PREFIX
    endpoint: str | None = None  # of object storage other than Amazon's
    region: str | None = None
    identity: Path | None = None  # file with the secret key of ssh; by default as ssh_config says
    known_hosts: Path | None = None
    uploads: int = 8  # at a time, to object storage
    wait_s: int = 600  # for another publisher

    def __post_init__(self) -> None:
        _at_least(self, uploads=1, wait_s=0)
        for key in ("name", "to"):
            _check(self, key, _LINE)
        _check(self, "endpoint", _URL)


@dataclass(frozen=True)
class Settings:
    """The whole file."""

    repository: RepositorySettings = field(default_factory=RepositorySettings)
    signing: SigningSettings = field(default_factory=SigningSettings)
    suite: tuple[SuiteSettings, ...] = ()
    initrd: tuple[InitrdSettings, ...] = (InitrdSettings(),)
    include: tuple[IncludeSettings, ...] = ()
    publish: tuple[PublishSettings, ...] = ()
    format: int = field(default=FORMAT, repr=False)  # of this file: see stored_format

    def __post_init__(self) -> None:
        _at_least(self, format=1)
        if not self.initrd:
            raise ValueError("initrd: expected at least one table")
        _distinct("suite", [table.codename for table in self.suite])
        accept = (*self.repository.accept, *(entry for table in self.include for entry in table.accept))
        accepted = tuple(entry.partition(":")[0] for entry in accept)
        object.__setattr__(self, "repository", replace(self.repository, suite_tables=self.suite, accepted=accepted))
        _check_suites(self.repository)
        kernel = f"{self.repository.suite}-{self.repository.architectures[0]}"
        tables = tuple(replace(table, kernel=table.kernel or kernel) for table in self.initrd)
        object.__setattr__(self, "initrd", tables)
        _distinct("initrd", [table.name for table in self.initrd])  # directories in out/initrd
        numbers = [number for table in self.initrd for number in table.nodes]
        for number in numbers:
            if numbers.count(number) > 1:
                raise ValueError(f"initrd: key 'nodes': {number} is there twice; expected one image for each node")
        _distinct("publish", [table.name for table in self.publish])

    def name_target(self, name: str) -> str:
        """Return ``name``, or if it is empty that of the only [[publish]] table; Error if there are none or several."""
        if name or len(self.publish) == 1:
            return name or self.publish[0].name
        names = ", ".join(table.name for table in self.publish)
        raise NoTargetError(
            f"openssi.toml: {len(self.publish) or 'no'} [[publish]] tables: expected a target",
            hint=f"name one of them: {names}" if names else f"add a table, or give an address: {ADDRESSES}",
        )


def _check_suites(repository: RepositorySettings) -> None:
    """Raise ValueError unless the [[suite]] tables fit each other and [repository]."""
    _distinct("suite", [suite.suite for suite in repository.suites])  # clients may ask for it by that name
    for table in repository.suite_tables:
        if table.codename == repository.suite and table.architectures:
            raise ValueError(f"suite: key 'architectures' of {table.codename}: set it in [repository]")
    if sum(table.builds for table in repository.suite_tables) > 1:
        raise ValueError("suite: key 'builds': expected true in one table at most")
    for place in (repository.main_place, repository.build_place):
        if place not in repository.places:
            suite, component = place.split("/")
            raise ValueError(f"suite: key 'components' of {suite}: expected also {component}, that of [repository]")


def load_settings(root: Path) -> Settings:
    """Read ``openssi.toml`` of the checkout; Error names the line, the key or the platform that is wrong."""
    path = root / "openssi.toml"
    settings = read_numbered_toml(path, Settings)
    for key, names, rows in (
        ("suite", (settings.repository.suite,), platforms.SUITES),
        ("architectures", settings.repository.architectures[:1], platforms.ARCHITECTURES),
    ):
        for name in names:
            if name not in rows:
                raise Error(
                    f"{path}: repository: key '{key}': '{name}' is not supported (supported: {', '.join(rows)})"
                )
    return settings


def edit_settings(root: Path, table: str, values: Mapping[str, object]) -> None:
    """Set keys of ``table`` in ``openssi.toml`` of the tree ``root``; all else stays as it is.

    Error, with nothing written, when the result would not have exactly these values.
    """
    path = root / "openssi.toml"
    text = edited_files.read_toml_text(path) if path.exists() else ""
    edited = set_toml_values(text, table, values)
    before = tomllib.loads(text)
    if tomllib.loads(edited) != {**before, table: {**before.get(table, {}), **values}}:
        lines = "; ".join(f"{key} = {value!r}" for key, value in values.items())
        raise Error(f"{path}: cannot be edited", hint=f"set in [{table}]: {lines}")
    config.parse_toml(edited, Settings, str(path))
    files.write_if_changed(path, edited)


def set_toml_values(text: str, table: str, values: Mapping[str, object]) -> str:
    """Return the TOML ``text`` with ``values`` set in the top-level ``table``, comments and layout kept.

    A commented default of a key (``# home = "…"  # comment``) becomes the line of the key.
    """
    import tomlkit  # 30 ms that only the tasks which edit pay

    document = tomlkit.parse(text)
    if table not in document:
        document[table] = tomlkit.table()
    for key, value in values.items():
        section: Any = document[table]
        if key in section:
            section[key] = value
            continue
        for _, item in section.value.body:
            default = isinstance(item, tomlkit.items.Comment) and _commented(key).fullmatch(item.trivia.comment)
            if default:
                item.trivia.comment = f"{key} = {tomlkit.item(value).as_string()}{default[1] or ''}"
                document = tomlkit.parse(tomlkit.dumps(document))
                break
        else:
            section.add(key, value)
    return tomlkit.dumps(document)


def _commented(key: str) -> re.Pattern[str]:
    return re.compile(rf"# *{re.escape(key)} *=[^#]*?([ \t]*#.*)?")
