"""The completions for bash, in a bash."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from support.tools import STUBS

from openssi.commands import completions

SCRIPT = """
. "$1"; shift
COMP_WORDS=("$@"); COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); COMPREPLY=()
[[ $(complete -p "$1") == "complete -F _openssi_${1//-/_} $1" ]] && "_openssi_${1//-/_}"
printf '%s\\n' "${COMPREPLY[@]}"
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("completions")
    completions.main([str(made), *map(str, STUBS)])
    return made


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/clustertab").write_text(
        "# number\taddress\n1\t10.0.0.1\t52:54:00:00:00:01\tP\t1\t-\n12\t10.0.0.2\t52:54:00:00:00:02\tP\t0\t-\n"
    )
    (tmp_path / "cluster/node12/etc").mkdir(parents=True)
    (tmp_path / "cluster/node12/etc/nodename").write_text("earth\n")
    (tmp_path / "usr/lib/systemd/system").mkdir(parents=True)
    (tmp_path / "usr/lib/systemd/system/cron.service").touch()
    (tmp_path / "boot").mkdir()
    (tmp_path / "boot/openssi-initrd.img-6.12.1-amd64").touch()
    (tmp_path / "a file").touch()
    return tmp_path


def offered(directory: Path, root: Path, *words: str) -> list[str]:
    """Return what bash offers for the last of ``words``."""
    result = subprocess.run(
        ["bash", "--norc", "-c", SCRIPT, "bash", directory / words[0], *words],
        cwd=root, env={"PATH": "/usr/bin:/bin", "OPENSSI_ROOT": str(root)}, capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert result.stderr == ""
    return sorted(set(result.stdout.split("\n")[:-1]))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("ssi-rmnode ", ["1", "12", "earth", "node1"]),
        ("ssi-rmnode e", ["earth"]),
        ("ssi-rmnode --yes 1", ["1", "12"]),
        ("ssi-rmnode earth --f", ["--force"]),
        ("loads -n e", ["earth"]),
        ("loads --node = e", ["earth"]),
        ("cluster -V no", ["node1"]),
        ("onnode i", ["init"]),
        ("onnode -v earth sha256su", ["sha256sum"]),
        ("onall -t 5 sha256su", ["sha256sum"]),
        ("ssi-service se", ["set"]),
        ("ssi-service set cr", ["cron.service"]),
        ("ssi-service set cron e", ["earth", "every"]),
        ("ssi-kernel -w earth set 6", ["6.12.1-amd64"]),
        ("ssi-create --root-failover ", ["no", "yes"]),
        ("ssi-create --answers a", ["a file"]),
        ("ssi-addnode --boot-protocol ", ["E", "P"]),
        ("ssi-addnode --mac ", ["waiting"]),
        ("ssi-chnode earth --device n", ["none"]),
        ("ssi-addnode --node-number ", [""]),
        ("mkinitrd --compress l", ["lz4"]),
        ("mkinitrd --config e", ["etc"]),
        ("mklocalfile a", ["a file"]),
        ("mklocalfile x a", ["a file"]),
        ("ssi-rmnode -- --f", [""]),
        ("openssi-config-node --wai", ["--waiting"]),
        ("ssi-shutdown --rol", ["--rolling"]),
    ],
)
def test_a_line_is_completed(directory: Path, tree: Path, line: str, words: list[str]) -> None:
    assert offered(directory, tree, *line.split(" ")) == words


def test_a_nodename_is_never_run(directory: Path, tree: Path) -> None:
    (tree / "cluster/node12/etc/nodename").write_text("$(touch evil)\n")
    assert "$(touch evil)" in offered(directory, tree, "ssi-rmnode", "")
    assert not (tree / "evil").exists()


@pytest.mark.parametrize("stub", STUBS, ids=lambda stub: stub.name)
def test_every_option_is_offered(directory: Path, tree: Path, stub: Path) -> None:
    words = offered(directory, tree, stub.name, "-")
    table = completions.stub_table(stub)
    assert words == sorted(table.options)
    assert {"--help", "--version"} <= set(words)
