"""Wrong or odd input to a task is one line: where, the reason, and what to do."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from support.toolchain.checkout import read_shipped_settings
from support.tools import ROOT

from openssi_build.dev import host_packages, python_tools
from openssi_build.tasks import decorator
from openssi_build.tasks.program import InvProgram


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A checkout with nothing built, whose cache is empty and whose stdin is closed."""
    (tmp_path / "openssi.toml").write_text(read_shipped_settings(ROOT))
    (tmp_path / "debian").mkdir()
    (tmp_path / "debian/changelog").write_bytes((ROOT / "debian/changelog").read_bytes())
    (tmp_path / "kernels").mkdir()
    for name in ("one", "two"):
        (tmp_path / f"kernels/{name}.toml").write_text(
            'package = "linux-image"\nsuite = "trixie"\narchitecture = "amd64"\n'
        )
    monkeypatch.setattr(decorator, "ROOT", tmp_path)
    monkeypatch.setattr(host_packages, "find_missing_packages", lambda _: [])  # no task gets as far as its programs
    monkeypatch.setattr(python_tools, "require_python_tools", lambda *_: None)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("OPENSSI_SIGNING_KEY", raising=False)
    monkeypatch.setattr("sys.stdin", io.StringIO(""))
    (tmp_path / "table").write_text("1\t10.0.0.1\t52:54:00:00:00:01\tP\t1\t-\n")
    (tmp_path / "list").mkdir()
    (tmp_path / "packaging/derived/procps").mkdir(parents=True)
    (tmp_path / "packaging/derived/procps/recipe.toml").write_text("colour = 3\n")
    return tmp_path


def error_of(words: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    with pytest.raises(SystemExit) as ended:
        InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(ROOT), *words])
    (line,) = capsys.readouterr().err.splitlines()
    return int(ended.value.code or 0), line


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("verify-netboot", "{top}/out/netboot: no boot images: no SHA256SUMS (inv netboot-images makes them)"),
        (
            "verify-netboot --directory {top}/list",
            "{top}/list: no boot images: no SHA256SUMS (inv netboot-images makes them)",
        ),
        (
            "verify-netboot --directory {top}/no",
            "{top}/no: no boot images: no SHA256SUMS (inv netboot-images makes them)",
        ),
        ("keys rotate --json", "inv keys rotate: --json goes with the list alone (inv keys --json)"),
        ("serve-netboot --interface nosuch", "--interface nosuch: no interface to other machines (there are: "),
        ("serve-netboot --interface lo", "--interface lo: no interface to other machines (there are: "),
        ("serve-netboot --interface lo --table {top}/no", "--interface lo: no interface to other machines"),
        (
            "qualify --name nosuch",
            "{top}/kernels/nosuch.toml: no such kernel (there are: one, two)",
        ),
        ("boot-medium", "boot medium: expected either --node and --table, or --mac, --ip and --server"),
        ("boot-medium --node 3", "boot medium: node 3: expected --table (--table /etc/clustertab of its init node)"),
        ("boot-medium --node 3 --table {top}/no", "{top}/no: no such file"),
        ("boot-medium --node 3 --table {top}/list", "{top}/list: Is a directory"),
        ("boot-medium --node 3 --table {top}/table", "{top}/table: no node 3 (there are: 1)"),
        ("boot-medium --mac xx --ip 10.0.0.2/24 --server 10.0.0.1", "MAC 'xx': expected six hex pairs"),
        ("boot-medium --mac 52:54:00:00:00:02 --ip 10.0.0.2 --server 10.0.0.1", "boot medium: 10.0.0.2: expected"),
        ("boot-medium --mac 52:54:00:00:00:02 --ip 10.0.0.2/24 --server 10.9.0.1", "boot medium: server 10.9.0.1: "),
        (
            "boot-medium --mac 52:54:00:00:00:02 --ip 10.0.0.2/24 --server 10.0.0.1 --console tty0",
            "boot medium: --console tty0: expected ttyS0 to ttyS3",
        ),
        ("nic-drivers --kernel nosuch", "{top}/kernels/nosuch.toml: no such kernel"),
        ("add", "inv add: expected packages, or --from and a .sources file (inv --help add)"),
        ("add {top}/no.deb", "{top}/no.deb: no such file (expected a .deb, a .dsc, a .changes or a directory of them)"),
        (
            "add {top}/list",
            "{top}/list: no packages in it (expected a .deb, a .dsc, a .changes or a directory of them)",
        ),
        (
            "withdraw tool --why secret",
            "{top}/out/repo: nothing is published here (inv pull, inv build-repo or inv add)",
        ),
        (
            "promote --from testing --to stable",
            "inv promote: expected names of packages (inv promote '*' promotes all)",
        ),
        ("lab --nodes 0", "--nodes 0: expected 1 to 9"),
        ("lab --nodes 10", "--nodes 10: expected 1 to 9"),
        ("lab --boot disk", "--boot disk: expected one of pxe, uefi, etherboot, mixed"),
        ("lab --record {top}/no/file.md", "--record {top}/no/file.md: no such directory"),
        ("demo --picture a.png", "--picture a.png: expected a name that ends in .svg"),
        ("lab-console 7", "node 7: no such machine (inv lab starts a trial cluster)"),
        ("lab-power", "expected the number of a machine (inv lab starts a trial cluster)"),
        (
            "rebuild --from nosuch",
            "nosuch: no [[publish]] target of that name in openssi.toml (there are: none) and no address",
        ),
        (
            "rebuild --from http://",
            "http://: expected a directory or a URL of http or https (http://HOST[:PORT]/DIRECTORY)",
        ),
        (
            "rebuild --from {top}/no --keyring {top}/none",
            "{top}/none: No such file or directory (expected a file of public keys)",
        ),
        (
            "publish --to nosuch",
            "nosuch: no [[publish]] target of that name in openssi.toml (there are: none) and no address",
        ),
        # The kernel that openssi.toml names is none of this checkout's.
        ("initrd", "{top}/kernels/trixie-amd64.toml: no such kernel (there are: one, two)"),
        ("netboot-images", "{top}/kernels/trixie-amd64.toml: no such kernel (there are: one, two)"),
        (
            "derived",
            "{top}/packaging/derived/procps/recipe.toml: unknown key 'colour' (known: revision, ",
        ),
        ("lint", "{top}: not a git checkout: git: exit status 128: "),
        ("reproduce", "{top}: not a git checkout: git: exit status 128: "),
        ("test --only foo", "--only foo: expected one of unit, integration, boot, failover"),
        ("test --only failover/test_none.py", "--only failover/test_none.py: expected one of unit, "),
        ("test --exhaustive --shard 3/2", "--shard 3/2: expected K/N with K from 1 to N"),
        ("test --exhaustive --minutes -1", "--minutes -1: expected a number from 1 on"),
        ("test --minutes 5", "--fresh, --minutes, --shard: expected with --exhaustive or --only failover"),
        ("test --only failover --match x --fresh", "--fresh, --minutes, --shard: expected with "),
        ("fuzz --times 0", "--times 0: expected a number from 1 on"),
        ("fuzz --seed -1", "--seed -1: expected a number from 0 on"),
        ("bench foo", "bench: 'foo': expected one of repo, netboot, node-boot, initrd, cluster"),
    ],
)
def test_wrong_input_is_one_line(checkout: Path, capsys: pytest.CaptureFixture[str], words: str, error: str) -> None:
    code, line = error_of(words.format(top=checkout).split(), capsys)
    assert (code, line[: len("error: ")]) == (1, "error: ")
    assert line.removeprefix("error: ").startswith(error.format(top=checkout))
    assert "expected " in line or line.endswith(")"), "no word on what to do"


@pytest.mark.parametrize("name", ["docs", "firmware-files", "nics"])
def test_a_wrong_setting_is_named_before_anything_is_fetched(
    checkout: Path, capsys: pytest.CaptureFixture[str], name: str
) -> None:
    (checkout / "openssi.toml").write_text('[repository]\nsuite = "potato"\n')
    error = f"error: {checkout}/openssi.toml: repository: key 'suite': 'potato' is not supported (supported: bookworm, trixie)"
    assert error_of([name], capsys) == (1, error)
