"""The site that a task works on: root, sources, cache, settings of openssi.toml, mirror, and the printer of messages."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path

from openssi.core.platforms import Architecture, architecture_named
from openssi_build.cache import cache_directory
from openssi_build.settings import Settings, load_settings
from openssi_build.sources import find_sources
from openssi_build.upstream import apt
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.upstream.mirror import Mirror, find_mirror


@dataclass(frozen=True)
class Project:
    """The immutable context of a run."""

    root: Path  # the site: openssi.toml, its keys and out/
    cache: Path
    settings: Settings
    say: Callable[[str], None] = print  # prints one line of progress or warning
    repo_name: str = "repo"  # of the repository's directory below out/
    results: Path | None = None  # by default out/ of the site
    # By package, used where the mirror has them; by default the newest.
    debian_versions: Mapping[str, str] = field(default_factory=dict)
    strict: bool = False  # old package lists of Debian are an error

    @property
    def sources(self) -> Path:
        """The tree with our sources and their data, to be read only: the site if it is a checkout, else the toolchain's."""
        return find_sources(self.root)

    @property
    def out(self) -> Path:
        """The directory of all results."""
        return self.results or self.root / "out"

    @property
    def repo(self) -> Path:
        """The repository that is built and published."""
        return self.out / self.repo_name

    @property
    def log(self) -> Path:
        """The directory of the logs of child programs."""
        return self.out / "log"

    @property
    def suite(self) -> str:
        """The Debian release that the cluster runs."""
        return self.settings.repository.suite

    @property
    def architecture(self) -> str:
        """The architecture of the boot images and of packages that are built for one."""
        return self.settings.repository.architectures[0]

    @property
    def platform(self) -> Architecture:
        """The row of that architecture."""
        return architecture_named(self.architecture)

    @cached_property
    def mirror(self) -> Mirror:
        """The Debian mirror of openssi.toml, else that of this machine's apt; Error where there is none."""
        return find_mirror(self.settings.repository)

    def with_messages_on_stderr(self) -> Project:
        """Return the project with its messages on standard error: standard output is left to the JSON of a report."""
        return replace(self, say=partial(print, file=sys.stderr))

    def apt(self, *, suite: str = "", architecture: str = "", component: str = "main") -> apt.Apt:
        """Return the apt of the project's mirror for a suite and an architecture, by default the project's own."""
        return apt.Apt(
            self.cache,
            suite or self.suite,
            architecture or self.architecture,
            self.mirror,
            component=component,
            say=self.say,
            versions=self.debian_versions,
            strict=self.strict,
        )

    def chroot_base(self, packages: Sequence[str] = ()) -> Path:
        """Return the tarball of a minimal chroot of the project's suite that has ``packages``."""
        return make_chroot_base(
            self.cache, self.suite, packages, architecture=self.architecture, mirror=self.mirror, say=self.say
        )


def open_project(root: Path) -> Project:
    """Return the project of the site ``root``; raises Error naming the wrong line of openssi.toml."""
    return Project(root, cache_directory(root), load_settings(root))
