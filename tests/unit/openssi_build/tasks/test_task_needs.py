"""What a task needs of this machine, and what happens when that is missing."""

from __future__ import annotations

import itertools
import re
import tomllib
from pathlib import Path

import pytest
from support.toolchain.tasks import tasks_by_name
from support.tools import ROOT

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.dev import host_packages, python_tools
from openssi_build.tasks import task_needs
from openssi_build.tasks.program import InvProgram


def list_packages(name: str, **flags: object) -> set[str]:
    groups = task_needs.find_task_needs(ROOT, name, flags).groups
    return {package.name for package in host_packages.read_host_packages(host_packages.BUILD_DEPS, groups)}


def test_each_task_has_its_groups_and_each_package_a_task_and_a_reason() -> None:
    assert {name for name in tasks_by_name() if not name.startswith("lab-")} == set(task_needs.GROUPS) - {"lab-console"}
    packages = host_packages.read_host_packages(host_packages.BUILD_DEPS)
    used = {group for groups in task_needs.GROUPS.values() for group in groups}
    assert {package.group for package in packages} == {*used, "venv"}
    assert [package.name for package in packages if not package.reason] == []
    assert list_packages("test") == {package.name for package in packages} - {"python3-venv"}


@pytest.mark.parametrize("name", ["build-repo", "netboot-images"])
def test_a_build_needs_no_server_emulator_linter_or_rival(name: str) -> None:
    others = r".*server|qemu|dnsmasq|shellcheck|aptly|reprepro|.*mirror|rsync|systemd"
    assert {"gpg", "xorriso"} <= list_packages(name)
    assert [package for package in list_packages(name) if re.match(others, package)] == []
    assert task_needs.find_task_needs(ROOT, name, {}).tools == ()


def test_flags_decide_too() -> None:
    assert list_packages("publish", to="web@example.org:/srv") - list_packages("publish", to="/srv") == {
        "openssh-client",
        "rsync",
    }
    assert "mmdebstrap" in list_packages("verify-repo") - list_packages("verify-repo", quick=True)
    assert "chromium" in list_packages("test", only="boot") - list_packages("test", only="unit/test_names.py")
    assert "qemu-utils" in list_packages("bench", part="netboot") - list_packages("bench", part="repo")


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[list[str]]:
    """The packages of each call of the installer, on a machine that lacks one of `docs` and one of `initrd`."""
    lines = [
        "dpkg chroot # is there",
        "no-such-a chroot # makes chroots",
        "no-such-bb kernel # indexes",
        "no-such-c lab",
    ]
    (tmp_path / "list").write_text("\n".join(lines))
    monkeypatch.setattr(host_packages, "BUILD_DEPS", tmp_path / "list")
    monkeypatch.setattr("os.geteuid", lambda: 0)
    calls: list[list[str]] = []

    def install(argv: list[str], **_: object) -> int:
        calls.append(argv[[Path(word).name for word in argv].index("install-packages") + 1 :])
        return 0

    monkeypatch.setattr(run, "run_interactive", install)
    return calls


def run_inv(line: str) -> int:
    try:
        InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(ROOT), *line.split()])
    except SystemExit as ending:
        return int(ending.code or 0)
    return 0


def test_what_several_tasks_lack_is_named_before_the_first_one_runs(
    installed: list[list[str]], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_inv("snapshots docs initrd") == 1
    remedy = "as root: apt-get install --no-install-recommends no-such-a no-such-bb"
    assert capsys.readouterr() == (
        "",
        f"error: docs, initrd: missing Debian packages: no-such-a no-such-bb ({remedy})\n",
    )
    assert installed == []


def test_it_is_installed_at_once_with_the_reasons(
    installed: list[list[str]], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_inv("--install-only snapshots docs initrd") == 0
    lines = "Installing Debian packages for docs, initrd:\n  no-such-a   makes chroots\n  no-such-bb  indexes\n"
    assert capsys.readouterr() == ("", lines)
    assert installed == [["no-such-a", "no-such-bb"]]


@pytest.mark.parametrize(
    "line", ["--list", "--help docs", "docs --help", "docs --strikt", "docs pull", "--install-only snapshots"]
)
def test_help_and_usage_errors_install_nothing(line: str, installed: list[list[str]]) -> None:
    assert run_inv(f"--install {line}") in (0, 2)
    assert installed == []


@pytest.mark.parametrize(
    "line",
    ["test --only boots", "test --exhaustive --shard 9/8", "fuzz --times 0", "bench foo", "docs lab --nodes 10"],
)
def test_a_wrong_value_is_refused_before_anything_is_installed(
    line: str, installed: list[list[str]], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_inv(f"--install {line}") == 1
    assert installed == []
    assert ": expected " in capsys.readouterr().err


def test_a_user_without_sudo_gets_the_line_for_root(
    installed: list[list[str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(Error, match=r"^docs: not root and no sudo: .*\(as root: apt-get install .* no-such-a\)$"):
        task_needs.provide_for_tasks(ROOT, [("docs", {})], install=True)
    task_needs.provide_for_tasks(ROOT, [("doctor", {})])
    assert installed == []


def test_a_missing_python_tool_is_named_with_its_lock(tmp_path: Path) -> None:
    (tmp_path / "pyproject.toml").write_text('[dependency-groups]\ntest = ["pytest>=1", "no-such-tool[extra]"]\n')
    with pytest.raises(Error, match=r"^fuzz: missing Python packages: no-such-tool \(.*requirements-test.lock\)$"):
        python_tools.require_python_tools(tmp_path, "test", "fuzz")


def test_the_locks_agree_with_each_other_and_with_pyproject() -> None:
    locks = {"": ROOT / "requirements.lock", **{n: ROOT / f"packaging/requirements-{n}.lock" for n in ("lint", "test")}}
    pins = {name: set(re.findall(r"(?m)^([\w-]+)==(\S+)", path.read_text())) for name, path in locks.items()}
    for one, other in itertools.combinations(pins.values(), 2):  # a lock may have a version for each Python
        assert {name for name, _ in one ^ other}.isdisjoint(dict(one).keys() & dict(other).keys())
    content = tomllib.loads((ROOT / "pyproject.toml").read_text())
    for group, locked in pins.items():
        for requirement in content["dependency-groups"][group] if group else content["project"]["dependencies"]:
            name, version = re.split(r"[^\w-]", requirement)[0], requirement.partition("==")[2]
            assert dict(locked)[name] == version or not version
    tools = {name for name, _ in pins["lint"] | pins["test"]} & set(content["dependency-groups"]["lint"])
    assert tools and tools.isdisjoint(dict(pins[""]))
