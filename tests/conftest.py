"""Fixtures of all tests, and the order of the suites."""

from __future__ import annotations

import gc
import os
from pathlib import Path
from typing import TYPE_CHECKING

import hypothesis
import pytest
from support.runner import pidfd, shell_state
from support.runner.file_times import FileTimes, ProcessorClock
from support.runner.progress import Progress
from support.tools import ROOT, needs
from xdist.scheduler import LoadFileScheduling

if TYPE_CHECKING:
    from openssi_build.project import Project

pytest.register_assert_rewrite("support.machines.guide_walk", "support.ha.member_stages", "support.machines.tour")
pidfd.provide_pidfd_open()

# How long an example takes says how busy the machine is. CI has the same examples each time; other runs have new ones, and fewer.
hypothesis.settings.register_profile(
    "openssi",
    max_examples=100 if "CI" in os.environ else 50,
    deadline=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)
hypothesis.settings.load_profile("openssi")

# It takes as long as all others together: a worker of its own has it from the start, and builds the packages that others need, too.
# The other files follow it there, since they resume its cluster.
_WALK = ("boot/test_install_guide.py", "boot/test_installed_cluster.py", "boot/test_shared_root.py", "boot/test_lab.py")
# The files that take minutes, longest first, so that at the end no worker waits for another: see --durations of `inv test`.
# The first three need no packages, and the machines of the first are off before the walk starts its second one.
_LONGEST = (
    "boot/test_failover.py",
    "boot/test_netboot_uefi.py",
    "boot/test_netboot_failures.py",
    "integration/toolchain/test_newcomer.py",
    "boot/test_cvip.py",
    "integration/toolchain/test_ci.py",
    "boot/test_initrd.py",
    "boot/test_netboot_media.py",
    "boot/test_local_boot.py",
    "boot/test_netboot_pxe.py",
    "integration/clients/test_repository_clients.py",
    "integration/publish/test_publish.py",
    "integration/publish/test_verify_beside.py",
    "integration/cluster/test_install.py",
    "integration/packages/test_reproduce.py",
    "integration/images/test_initrd_kernels.py",
    "integration/cluster/test_cluster_killed.py",
    "integration/clients/test_apt_rules.py",
    "integration/publish/test_publish_beside_others.py",
    "integration/repository/test_repository_writers.py",
)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options of `inv test` and `inv fuzz`."""
    parser.addoption("--file-times", type=Path, metavar="LOG", help="print the time of each file, and write it to LOG")
    parser.addoption("--mutations", type=int, default=1000, help="how often a published repository is mutated")
    parser.addoption("--packages", type=int, default=200, help="how many odd packages are generated")
    parser.addoption("--kills", type=int, default=60, help="how many operations on a repository are killed")
    parser.addoption("--losses", type=int, default=4, help="how often something of a cluster with root failover fails")
    parser.addoption("--seed", type=int, default=1, help="of the first of them; the next ones count on")


@pytest.hookimpl(trylast=True)  # after the terminal reporter
def pytest_configure(config: pytest.Config) -> None:
    """Undo what the caller's shell hands down; register the plugins that print failures at once, and times at the end."""
    shell_state.reset_environment()
    if not config.getoption("tx", None) or hasattr(config, "workerinput"):  # workers must inherit nohup's SIGHUP
        shell_state.reset_signals()
    config.pluginmanager.register(ProcessorClock(), "openssi-processor-clock")
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    if terminal is not None and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Progress(terminal), "openssi-progress")
        if log := config.getoption("file_times"):
            config.pluginmanager.register(FileTimes(log), "openssi-file-times")


def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LoadFileScheduling | None:
    """Give whole files to the workers, and all of _WALK to one."""

    class Scheduling(LoadFileScheduling):
        def _split_scope(self, nodeid: str) -> str:
            file = super()._split_scope(nodeid)
            return "walk" if file.endswith(_WALK) else file

    return Scheduling(config, log) if config.getoption("dist") == "loadfile" else None


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print what tests have recorded as the property ``summary``."""
    for report in terminalreporter.getreports("passed"):
        for name, line in report.user_properties if report.when == "call" else ():
            if name == "summary":
                terminalreporter.write_line(line)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Begin with the walk and the unit tests, then the longest files, then the others; within a file the order stays."""
    tests = ROOT / "tests"
    order = (*_WALK, "unit", *_LONGEST)
    assert [name for name in order if not (tests / name).exists()] == []
    places = {tests / name: place for place, name in enumerate(order)}

    def place(item: pytest.Item) -> int:
        return places[tests / "unit"] if item.path.is_relative_to(tests / "unit") else places.get(item.path, len(order))

    items.sort(key=place)


def pytest_collection_finish() -> None:
    """Keep the collector of garbage away from the modules and tests, and call it less often: it took a tenth of the unit tests."""
    gc.freeze()
    gc.set_threshold(50_000)


@pytest.fixture(scope="session")
def root() -> Path:
    """The top of the checkout."""
    return ROOT


@pytest.fixture(scope="session")
def cache() -> Path:
    """The cache that the tasks use too: downloads, chroots and images by content."""
    from openssi_build.cache import cache_directory

    return cache_directory(ROOT)


@pytest.fixture(scope="session")
def project(root: Path, cache: Path) -> Project:
    """The checkout as the tasks open it, with the settings as they are shipped; its messages are dropped."""
    from support.toolchain.checkout import read_shipped_settings

    from openssi.core.config import parse_toml
    from openssi_build.project import Project
    from openssi_build.settings import Settings

    return Project(root, cache, parse_toml(read_shipped_settings(root), Settings, "openssi.toml"), lambda _: None)


@pytest.fixture(scope="session")
def built_repo(project: Project) -> Path:
    """The repository that `inv build-repo` makes of this tree, all packages and the kernel in it, kept by content.

    It is signed by a key of the tests; the keyring lies at its top. It does not expire and must not be written to.
    """
    needs("mmdebstrap", "gpg")
    from openssi_build import build

    return build.make_repository_by_content(project)
