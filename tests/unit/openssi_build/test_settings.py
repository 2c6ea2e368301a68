"""Every mistake in openssi.toml is one line that names the table, the key and what was expected."""

from __future__ import annotations

import tomllib
from dataclasses import fields, is_dataclass
from itertools import zip_longest
from pathlib import Path

import pytest
import tomlkit
from hypothesis import given, strategies
from support.toolchain.checkout import read_shipped_settings

from openssi.core import config, platforms
from openssi.core.errors import Error
from openssi_build import settings
from openssi_build.settings import Settings

TARGET = '[[publish]]\nname = "a"\nto = "/srv/www"\n'
MISTAKES = [
    ('[repository]\norigin = ""', "repository: key 'origin': expected one line of text without a comma, for a pin, got ''"),
    ('[repository]\norigin = "A, B"', "repository: key 'origin': expected one line of text without a comma"),
    ('[repository]\nlabel = "a\\nValid-Until: never"', r"repository: key 'label': expected one line of text without a comma, for a pin, got 'a\nValid"),
    ('[repository]\ndescription = " a"', "repository: key 'description': expected one line of text, got ' a'"),
    ('[repository]\nsuite = "../trixie"', "repository: key 'suite': expected lower-case letters, digits, '.', '+', '-', got"),
    ('[repository]\ncomponent = "main/x"', "repository: key 'component': expected lower-case letters, digits"),
    ("[repository]\narchitectures = []", "repository: key 'architectures': expected at least one"),
    ('[repository]\narchitectures = ["all"]', "repository: key 'architectures': expected Debian architectures; 'all' and"),
    ('[repository]\naccept = ["tool"]', "repository: key 'accept': expected 'NAME: reason', the name of a package and why"),
    ('[repository]\narchitectures = ["amd64", "amd64"]', "repository: key 'architectures': 'amd64' is repeated"),
    ('[repository]\nuri = "www.example.org"', "repository: key 'uri': expected a URL, got 'www.example.org'"),
    ('[repository]\nmirror = "http://a b/"', "repository: key 'mirror': expected a URL, got 'http://a b/'"),
    ('[repository]\nsecurity-mirror = ""', "repository: key 'security-mirror': expected a URL or 'none', got ''"),
    ('[repository]\ncompress = ["bz2"]', "repository: key 'compress': expected some of xz, gz, zst, got 'bz2'"),
    ("[repository]\ncompress = []", "repository: key 'compress': expected at least one"),
    ("[repository]\nvalid-for-days = -1", "repository: key 'valid-for-days': expected at least 0, got -1"),
    ("[repository]\nkeep = 0", "repository: key 'keep': expected at least 1, got 0"),
    ('[repository]\nfailover-layer = "yes"', "repository: key 'failover-layer': expected true or false, got a string ('yes')"),
    ("[repository]\nsnapshots = 0", "repository: key 'snapshots': expected at least 1, got 0"),
    ("[repository]\nby-hash-generations = 2", "repository: key 'by-hash-generations': expected at least 3, got 2"),
    ('[repository]\npackages = ["*-dev"]', "repository: key 'packages': expected names of packages, or their beginning and '*'"),
    ('[signing]\nkeys = ["abc"]', "signing: key 'keys': expected a fingerprint, 40 or 64 hexadecimal digits in upper case"),
    ("[signing]\nhome = 1", "signing: key 'home': expected a string, got an integer (1)"),
    ("[signing]\nkeyring = 1", "signing: key 'keyring': expected a string, got an integer (1)"),
    ('[signing]\nkey-variable = "A B"', "signing: key 'key-variable': expected the name of an environment variable"),
    ('[signing]\npassphrase-variable = ""', "signing: key 'passphrase-variable': expected the name of an environment"),
    ('[signing]\ncarry = "old.gpg"', "signing: key 'carry': expected an array, got a string ('old.gpg')"),
    ("[signing]\nretired = 1", "signing: key 'retired': expected an array, got an integer (1)"),
    ("[signing]\nrevoked = [1]", "signing: key 'revoked[0]': expected a string, got an integer (1)"),
    ("[signing]\nwarn-days = -1", "signing: key 'warn-days': expected at least 0, got -1"),
    ('[[suite]]\nsuite = "testing"', "suite[0]: missing key 'codename'"),
    ('[[suite]]\ncodename = "a/b"', "suite[0]: key 'codename': expected lower-case letters, digits, '.', '+', '-', got 'a/b'"),
    ('[[suite]]\ncodename = "a"\nsuite = "A"', "suite[0]: key 'suite': expected lower-case letters"),
    ('[[suite]]\ncodename = "a"\narchitectures = ["all"]', "suite[0]: key 'architectures': expected Debian architectures"),
    ('[[suite]]\ncodename = "a"\ncomponents = "main"', "suite[0]: key 'components': expected an array, got a string"),
    ('[[suite]]\ncodename = "a"\nnot-automatic = 1', "suite[0]: key 'not-automatic': expected true or false"),
    ('[[suite]]\ncodename = "a"\nbut-automatic-upgrades = true', "suite[0]: key 'but-automatic-upgrades': has an effect only with"),
    ('[[suite]]\ncodename = "a"\nkeep = -1', "suite[0]: key 'keep': expected at least 0, got -1"),
    ('[[suite]]\ncodename = "a"\nbuilds = "yes"', "suite[0]: key 'builds': expected true or false"),
    ('[[suite]]\ncodename = "a"\n' * 2, "suite: two are called 'a'"),
    ('[[suite]]\ncodename = "a"\nsuite = "trixie"', "suite: two are called 'trixie'"),
    ('[[suite]]\ncodename = "a"\nbuilds = true\n[[suite]]\ncodename = "b"\nbuilds = true', "suite: key 'builds': expected true in one table"),
    ('[[suite]]\ncodename = "a"\nbuilds = true\ncomponents = ["x"]', "suite: key 'components' of a: expected also main, that of"),
    ('[[suite]]\ncodename = "trixie"\ncomponents = ["x"]', "suite: key 'components' of trixie: expected also main, that of"),
    ('[[suite]]\ncodename = "trixie"\narchitectures = ["amd64"]', "suite: key 'architectures' of trixie: set it in [repository]"),
    ('[[initrd]]\nname = "a/b"', "initrd[0]: key 'name': expected lower-case letters, digits, '.', '+', '-', got 'a/b'"),
    ('[[initrd]]\nkernel = "../x"', "initrd[0]: key 'kernel': expected lower-case letters"),
    ("[[initrd]]\ndrivers = [1]", "initrd[0]: key 'drivers[0]': expected a string, got an integer (1)"),
    ('[[initrd]]\nfirmware = ["A B"]', "initrd[0]: key 'firmware': expected lower-case letters"),
    ('[[initrd]]\ncompress = "bz2"', "initrd[0]: key 'compress': expected zstd, gzip, xz, lz4 or none, got 'bz2'"),
    ('[[initrd]]\nmicrocode = "a"', "initrd[0]: key 'microcode': expected an array"),
    ("[[initrd]]\noverlays = [[]]", "initrd[0]: key 'overlays[0]': expected a string, got an array"),
    ('[[initrd]]\nstrict = "yes"', "initrd[0]: key 'strict': expected true or false, got a string ('yes')"),
    ("[[initrd]]\nnodes = [3, 4, 3]", "initrd: key 'nodes': 3 is there twice; expected one image for each node"),
    ("[[initrd]]\n[[initrd]]", "initrd: two are called 'default'"),
    ("initrd = []", "initrd: expected at least one table"),
    ('[[publish]]\nname = "a"', "publish[0]: missing key 'to'"),
    ('[[publish]]\nname = ""\nto = "x"', "publish[0]: key 'name': expected one line of text, got ''"),
    ('[[publish]]\nname = "a"\nto = ""', "publish[0]: key 'to': expected one line of text, got ''"),
    (f'{TARGET}endpoint = "s3.example.org"', "publish[0]: key 'endpoint': expected a URL"),
    (f"{TARGET}region = 1", "publish[0]: key 'region': expected a string, got an integer (1)"),
    (f"{TARGET}identity = []", "publish[0]: key 'identity': expected a string, got an array"),
    (f"{TARGET}known-hosts = 1", "publish[0]: key 'known-hosts': expected a string, got an integer (1)"),
    (f"{TARGET}uploads = 0", "publish[0]: key 'uploads': expected at least 1, got 0"),
    (f"{TARGET}wait-s = -1", "publish[0]: key 'wait-s': expected at least 0, got -1"),
    (TARGET + TARGET, "publish: two are called 'a'"),
    ("repository = 1", "repository: expected a table, got an integer (1)"),
    ("[repositry]", "unknown key 'repositry' (did you mean 'repository'? known: repository, signing, suite, initrd, include, publish, format)"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "message"), MISTAKES, ids=[text.replace("\n", " ") for text, _ in MISTAKES])
def test_a_mistake_is_one_line_with_its_place(text: str, message: str) -> None:
    with pytest.raises(Error) as caught:
        config.parse_toml(text, Settings, "openssi.toml")
    assert str(caught.value).startswith(f"openssi.toml: {message}")
    assert "\n" not in str(caught.value)


def test_no_key_is_left_out_above() -> None:
    tables = {"repository": settings.RepositorySettings, "signing": settings.SigningSettings}
    tables |= {"suite": settings.SuiteSettings, "initrd": settings.InitrdSettings, "publish": settings.PublishSettings}
    for table, schema in tables.items():
        assert is_dataclass(schema)
        for field in fields(schema):
            if "derived" in field.metadata:
                continue
            key = field.name.replace("_", "-")
            assert any(
                output.startswith((f"{table}: ", f"{table}[0]: ")) and f"key '{key}" in output for _, output in MISTAKES
            ), f"{table}: {key}"


def test_the_file_in_the_tree_is_what_an_empty_one_means(root: Path, tmp_path: Path) -> None:
    shipped = read_shipped_settings(root)
    (tmp_path / "openssi.toml").write_text(shipped)
    assert settings.load_settings(tmp_path) == Settings()
    # The tests get the same from the file of a project that has an address, keys and a target.
    with_address = settings.set_toml_values(shipped, "repository", {"uri": "https://example.org/openssi"})
    keys = {
        "keys": ["A" * 40],
        "home": "keys",
        "keyring": "all.asc",
        "carry": ["a"],
        "retired": ["b"],
        "revoked": ["c"],
    }
    (tmp_path / "openssi.toml").write_text(settings.set_toml_values(with_address, "signing", keys) + TARGET)
    assert tomllib.loads(read_shipped_settings(tmp_path)) == tomllib.loads(shipped)


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ('[repository]\nsuite = "potato"', "key 'suite': 'potato' is not supported (supported: bookworm, trixie)"),
        ('[repository]\narchitectures = ["m68k", "amd64"]', "key 'architectures': 'm68k' is not supported (supported: amd64)"),
    ],
)  # fmt: skip
def test_a_platform_without_a_row_is_refused(tmp_path: Path, text: str, fault: str) -> None:
    (tmp_path / "openssi.toml").write_text(text)
    with pytest.raises(Error) as caught:
        settings.load_settings(tmp_path)
    assert str(caught.value) == f"{tmp_path}/openssi.toml: repository: {fault}"


def test_a_row_is_all_that_a_platform_needs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    invented = platforms.ARCHITECTURES["amd64"]._replace(name="m68k")
    monkeypatch.setitem(platforms.ARCHITECTURES, "m68k", invented)
    monkeypatch.setitem(platforms.SUITES, "potato", platforms.Suite("potato", 14, clients=("potato",)))
    (tmp_path / "openssi.toml").write_text('[repository]\nsuite = "potato"\narchitectures = ["m68k"]\n')
    repository = settings.load_settings(tmp_path).repository
    assert (repository.suite, repository.architectures) == ("potato", ("m68k",))


def test_packages_are_indexed_for_architectures_that_nothing_is_built_for(tmp_path: Path) -> None:
    (tmp_path / "openssi.toml").write_text('[repository]\narchitectures = ["amd64", "i386"]\n')
    assert settings.load_settings(tmp_path).repository.architectures == ("amd64", "i386")


@pytest.mark.parametrize(
    ("text", "edited"),
    [
        ("", '[signing]\nkeys = ["N"]\n'),
        ("[repository]\nkeep = 3\n", '[repository]\nkeep = 3\n\n[signing]\nkeys = ["N"]\n'),
        ("[signing]\n", '[signing]\nkeys = ["N"]\n'),
        ("[signing]", '[signing]\nkeys = ["N"]\n'),
        (
            '[signing]\nkey-variable = "keys = x"\nkeys = ["A", "B"]  # two\n[other]\nkeys = []\n',
            '[signing]\nkey-variable = "keys = x"\nkeys = ["N"]  # two\n[other]\nkeys = []\n',
        ),
        ("[signing]\n[other]\n# keys = []\n", '[signing]\nkeys = ["N"]\n[other]\n# keys = []\n'),
        ("signing = {warn-days = 3}\n", 'signing = {warn-days = 3, keys = ["N"]}\n'),
        ("[signing]\nwarn-days = 3\n\n[other]\n", '[signing]\nwarn-days = 3\nkeys = ["N"]\n\n[other]\n'),
        ("[signing]\n# keys = []  # none\nwarn-days = 3\n", '[signing]\nkeys = ["N"]  # none\nwarn-days = 3\n'),
        ('[signing]\nkeys = [\n  "A",\n  "B",\n]\ncarry = []\n', '[signing]\nkeys = ["N"]\ncarry = []\n'),
    ],
)
def test_a_key_of_a_table_is_set_and_all_else_stays(text: str, edited: str) -> None:
    assert settings.set_toml_values(text, "signing", {"keys": ["N"]}) == edited
    assert tomllib.loads(edited)["signing"]["keys"] == ["N"]


_KEYS = strategies.text("abcdefgh-_", min_size=1, max_size=4) | strategies.sampled_from(["keys", "home", "carry"])
_SCALARS = (
    strategies.integers(-(2**62), 2**62) | strategies.booleans() | strategies.dates() | strategies.floats(allow_nan=False)
    | strategies.text(strategies.characters(exclude_categories=["Cs"]), max_size=12)
)  # fmt: skip
_VALUES = strategies.recursive(
    _SCALARS, lambda inner: strategies.lists(inner, max_size=3) | strategies.dictionaries(_KEYS, inner, max_size=3)
)
_TABLES = strategies.dictionaries(
    strategies.sampled_from(["signing", "repository", "publish", "a", "b"]),
    strategies.dictionaries(_KEYS, _VALUES, max_size=5),
)
_REMARKS = strategies.sampled_from(
    ["", "# remark", "# keys = []  # remark", '# home = "/x"', "  # carry =", "#keys = 1"]
)
_SET = strategies.fixed_dictionaries(
    {"keys": strategies.lists(strategies.text("ABCDEF0123456789", min_size=40, max_size=40), max_size=3)},
    optional={"home": strategies.text(max_size=9), "carry": strategies.lists(strategies.text(max_size=9), max_size=2)},
)


@given(_TABLES, strategies.lists(_REMARKS, max_size=30), _SET)
def test_editing_changes_the_values_it_sets_and_no_other(
    tables: dict[str, dict[str, object]], remarks: list[str], values: dict[str, object]
) -> None:
    lines = tomlkit.dumps(tables).split("\n")  # no other line break counts in TOML
    text = "".join(f"{remark}\n{line}\n" for remark, line in zip_longest(remarks[: len(lines)], lines, fillvalue=""))
    before = tomllib.loads(text)
    section = before.get("signing", {})
    edited = settings.set_toml_values(text, "signing", values)
    assert tomllib.loads(edited) == {**before, "signing": {**section, **values}}
    if "{" not in str([section.get(key) for key in values]):  # the remarks in a table go with it
        assert text.count("# remark") == edited.count("# remark")
