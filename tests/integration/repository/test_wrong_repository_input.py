"""Wrong or odd input to the tasks of repository and keys is one line: where, the reason, and what to do."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.toolchain.checkout import read_shipped_settings
from support.tools import ROOT, needs

from openssi_build.signing import gpg
from openssi_build.tasks import decorator
from openssi_build.tasks.program import InvProgram
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration
KEY = "A" * 40
NO_URL = "expected a directory or a URL of http or https (http://HOST[:PORT]/DIRECTORY)"
RESTORE = "(restore the repository from a copy, or by inv pull from where it is published)"
EXPIRES = "expected a number of days, 10w, 18m, 3y, a future date as 2039-01-31, or never"
NO_KEYS = "no OpenPGP key in it: no valid OpenPGP data found (expected the output of gpg --export)"


@pytest.fixture
def checkout(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A checkout with nothing built, under a path that gpg-agent's socket fits into."""
    needs("gpg")
    with gpg.GpgHome() as home:
        top = home.path / "t"
        top.mkdir()
        (top / "openssi.toml").write_text(read_shipped_settings(ROOT))
        monkeypatch.setattr(decorator, "ROOT", top)
        monkeypatch.setenv("XDG_CACHE_HOME", str(top / "cache"))
        monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
        (top / "text").write_text("no key\n")
        (top / "empty").touch()
        (top / "directory").mkdir()
        yield top


def nothing(_: Path) -> None:
    pass


def settings(text: str) -> Callable[[Path], None]:
    """Return a change of openssi.toml to ``text``."""

    def write(top: Path) -> None:
        (top / "openssi.toml").write_text(text)

    return write


def settings_in_latin1(top: Path) -> None:
    (top / "openssi.toml").write_bytes('[repository]\nlabel = "Grün"\n'.encode("latin-1"))


def settings_are_a_directory(top: Path) -> None:
    (top / "openssi.toml").unlink()
    (top / "openssi.toml").mkdir()


def settings_are_a_loop(top: Path) -> None:
    (top / "openssi.toml").unlink()
    (top / "openssi.toml").symlink_to("openssi.toml")


def no_settings(top: Path) -> None:
    (top / "openssi.toml").unlink()


def repository_is_a_file(top: Path) -> None:
    (top / "out").mkdir()
    (top / "out/repo").touch()


def lab_state_is_cut_off(top: Path) -> None:
    (top / "out/lab").mkdir(parents=True)
    (top / "out/lab/lab.json").write_text('{"helpers"')


def with_kernels(top: Path) -> None:
    (top / "kernels").symlink_to(ROOT / "kernels")


def snapshot(record: str | None) -> Callable[[Path], None]:
    """Return a change that makes snapshot 1 with this record."""

    def write(top: Path) -> None:
        (top / "out/repo/snapshots/1").mkdir(parents=True)
        if record is not None:
            (top / "out/repo/snapshots/1/snapshot.json").write_text(record)

    return write


@pytest.mark.parametrize(
    ("words", "change", "error"),
    [
        ("snapshots", settings("[repository\n"), "{top}/openssi.toml: not TOML: Expected ']' at the end of a table"),
        ("snapshots", settings("[signing]\nkeys =\n"), "{top}/openssi.toml: not TOML: Invalid value (at line 2, column"),
        ("snapshots", settings("[signing]\n[signing]\n"), "{top}/openssi.toml: not TOML: Cannot declare ('signing',) twice"),
        ("snapshots", settings("[repositroy]\n"), "{top}/openssi.toml: unknown key 'repositroy' (did you mean 'repository'? known: "),
        ("snapshots", settings("repository = 3\n"), "{top}/openssi.toml: repository: expected a table, got an integer (3)"),
        ("snapshots", settings('[repository]\nkeep = "3"\n'), "{top}/openssi.toml: repository: key 'keep': expected an"),
        ("snapshots", settings('[repository]\nsuite = "trixy"\n'), "{top}/openssi.toml: repository: key 'suite': 'trixy' is"),
        ("snapshots", settings_in_latin1, "{top}/openssi.toml: line 2: not UTF-8 (save it as UTF-8)"),
        ("snapshots", settings_are_a_directory, "{top}/openssi.toml: Is a directory (expected a file that can be read)"),
        ("snapshots", settings_are_a_loop, "{top}/openssi.toml: Too many levels of symbolic links (expected a file"),
        ("snapshots", no_settings, "{top}/openssi.toml: no such file"),
        ("snapshots", nothing, "{top}/out/repo: nothing is published here (inv pull, inv build-repo or inv add)"),
        ("snapshots", repository_is_a_file, "{top}/out/repo: nothing is published here (inv pull, inv build-repo or inv add)"),
        ("snapshots", snapshot(None), "{top}/out/repo/snapshots/1/snapshot.json: damaged: No such file or directory " + RESTORE),
        ("snapshots", snapshot("{}"), "{top}/out/repo/snapshots/1/snapshot.json: damaged: no 'releases' " + RESTORE),
        ("snapshots", snapshot("[]"), "{top}/out/repo/snapshots/1/snapshot.json: damaged: 'list' object is not a mapping"),
        ("rollback", nothing, "{top}/out/repo: nothing is published here (inv pull, inv build-repo or inv add)"),
        ("rollback 3", nothing, "{top}/out/repo: nothing is published here (inv pull, inv build-repo or inv add)"),
        ("rollback 3", snapshot("{}"), "{top}/out/repo/snapshots/3: no such snapshot (there are: 1)"),
        ("rollback --number=-1", snapshot("{}"), "{top}/out/repo/snapshots/-1: no such snapshot (there are: 1)"),
        ("verify-repo", nothing, "{top}/out/repo: no such directory (inv build-repo makes out/repo)"),
        ("verify-repo {top}/text", nothing, "{top}/text: not a directory (expected the top directory of a repository"),
        ("verify-repo {top}/directory", nothing, "{top}/directory: no repository here: neither dists/trixie/InRelease nor"),
        ("verify-repo {web}/no", nothing, "{web}/no: no repository here: neither dists/trixie/InRelease nor InRelease (check"),
        ("verify-repo http://127.0.0.1:1/", nothing, "http://127.0.0.1:1/dists/trixie/InRelease: Connection refused (check"),
        ("verify-repo ftp://example.org/", nothing, "ftp://example.org/: " + NO_URL),
        ("verify-repo http:/example.org", nothing, "http:/example.org: " + NO_URL),
        ("verify-repo http://", nothing, "http://: " + NO_URL),
        ("verify-repo http://127.0.0.1:99999/", nothing, "http://127.0.0.1:99999/: " + NO_URL),
        ("verify-repo {top}/directory --keyring {top}/no", nothing, "{top}/no: No such file or directory (expected a file of"),
        ("verify-repo {top}/directory --keyring {top}", nothing, "{top}: Is a directory (expected a file of public keys)"),
        ("verify-repo {top}/directory --keyring {top}/text", nothing, "{top}/text: " + NO_KEYS),
        ("verify-repo {top}/directory --keyring {top}/empty", nothing, "{top}/empty: " + NO_KEYS),
        ("sign", nothing, "{top}/out/unsigned: nothing to sign (inv build-repo --unsigned)"),
        ("build-repo --unsigned --fresh", nothing, "--fresh: not with --unsigned (clients may know the versions"),
        ("build-repo --unsigned", with_kernels, "openssi.toml: [signing] keyring: not set: the public keys of the signer are unknown (where"),
        ("pull --from {top}/site", settings('[signing]\nkeyring = "no"\n'), "openssi.toml: [signing] keyring: {top}/no: No such file or directory (expected"),
        ("pull --from {top}/site", settings('[signing]\nkeyring = "text"\n'), "openssi.toml: [signing] keyring: text: " + NO_KEYS),
        ("lab-status", lab_state_is_cut_off, "{top}/out/lab/lab.json: damaged: Expecting ':' delimiter: line 1 column 11 (char 10) (pkill --full"),
        ("lab-stop", lab_state_is_cut_off, "{top}/out/lab/lab.json: damaged: Expecting ':' delimiter: line 1 column 11 (char 10) (pkill --full"),
        ("doctor", settings("[signing\n"), "{top}/openssi.toml: not TOML: Expected ']' at the end of a table"),
        ("keys show", nothing, "inv keys show: expected list, make, export, rotate, standby or revoke"),
        ("keys revoke", nothing, "inv keys revoke: the development key signs: no client should trust it (inv keys make)"),
        ("keys revoke", settings(f'[signing]\nkeys = ["{KEY}"]\n'), "openssi.toml: [signing] carry: no standby key: clients know no"),
        ("keys rotate", nothing, "inv keys rotate: the development key cannot be rotated (inv keys make makes a key for"),
        ("keys make --algorithm md5", nothing, "--algorithm md5: not one that apt accepts for years (one of ed25519, "),
        ("keys make --expires soon", nothing, "--expires soon: " + EXPIRES),
        ("keys make --expires 2020-01-01", nothing, "--expires 2020-01-01: " + EXPIRES),
        ("keys make --expires 2039-02-30", nothing, "--expires 2039-02-30: " + EXPIRES),
        ("keys make --name=a\nb", nothing, r"--name 'a\nb': expected one line of text"),
        ("keys make", settings('[signing]\nhome = "text"\n'), "{top}/text: not a directory (set 'home' of [signing] to a directory)"),
        ("keys make --dry-run", settings('[signing]\nhome = "text/in"\n'), "{top}/text: not a directory (set 'home' of [signing] to"),
        ("keys make", settings(f'[signing]\nkeys = ["{KEY}"]\n'), "openssi.toml: [signing] keys: keys are set already (inv keys"),
        ("keys list", settings(f'[signing]\nkeys = ["{KEY}"]\nhome = "no"\n'), "openssi.toml: [signing] keys: no keyring at {top}/no (set 'home'"),
        (
            "keys export",
            settings(f'[signing]\nkeys = ["{KEY}"]\nhome = "directory"\n'),
            f"openssi.toml: [signing] keys: {{top}}/directory: no secret key {KEY} (gpg --homedir {{top}}/directory --list-secret-keys)",
        ),
        ("keys list", settings('[signing]\ncarry = ["no"]\n'), "openssi.toml: [signing] carry: {top}/no: No such file or directory (expected"),
        ("keys list", settings('[signing]\ncarry = ["text"]\n'), "openssi.toml: [signing] carry: text: " + NO_KEYS),
        ("verify-repo {top}/directory", settings('[signing]\nretired = ["no"]\n'), "{top}/directory: no repository here"),
        ("keys export --output {top}/directory", nothing, "{top}/directory: Is a directory (--output is the file to write)"),
        (
            "keys export --secret --output {top}/none/such/key",
            nothing,
            "{top}/none/such: no such directory (--output is the file to write)",
        ),
        ("keys export --output {top}/text/key", nothing, "{top}/text: not a directory (--output is the file to write)"),
    ],
)  # fmt: skip
def test_wrong_input_is_one_line_with_the_reason_and_the_remedy(
    words: str, change: Callable[[Path], None], error: str, checkout: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    change(checkout)
    with serve_directory(checkout) as web, pytest.raises(SystemExit) as ended:
        argv = [word.format(top=checkout, web=web) for word in words.split(" ")]
        InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(ROOT), *argv])
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith(f"error: {error.format(top=checkout, web=web)}"), line
    assert "expected " in line or line.endswith(")"), line
    assert ended.value.code == 1


@pytest.mark.parametrize(
    ("exported", "error"),
    [
        ("no key", NO_KEYS.replace("--export", "--export-secret-keys --armor")),
        ("public", "no secret key {key} (expected the output of gpg --export-secret-keys --armor)"),
    ],
)
def test_a_variable_without_a_secret_key_is_named(
    exported: str, error: str, checkout: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with gpg.GpgHome() as home:
        key = home.generate("CI <ci@example.org>", expires="0")
        monkeypatch.setenv(
            "OPENSSI_SIGNING_KEY", home.export([key], armor=True).decode() if exported == "public" else exported
        )
    with pytest.raises(SystemExit):
        InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(ROOT), "keys", "rotate"])
    assert capsys.readouterr().err == f"error: $OPENSSI_SIGNING_KEY: {error.format(key=key)}\n"
