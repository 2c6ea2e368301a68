"""A site whose tasks run in this process on a clock of the test, and real apt clients of its target that share that clock.

Only the builds are made up: a small package and small boot images. The keyring package, keys and signatures are real.
"""

from __future__ import annotations

import contextlib
import io
import shlex
import shutil
import time
from collections.abc import Iterator, Sequence
from hashlib import sha256
from pathlib import Path

import pytest

from openssi.core import run
from openssi_build import build, client_files
from openssi_build.project import Project
from openssi_build.publish.publisher import publish_tree
from openssi_build.publish.pull import pull_repository
from openssi_build.repository.image_versions import SUMS, PublishedImages, name_image_version
from openssi_build.repository.keyring_package import KEYRING_PACKAGE
from openssi_build.settings import DAY_S, load_settings
from openssi_build.signing.gpg import GpgHome
from openssi_build.tasks.site_program import SiteProgram
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import verifier
from openssi_build.verify.apt_clients import AptClient
from support.repository.repositories import SmallRepository
from support.tools import needs

BUILT = "procps"  # the package of a made-up build: one of our names
_DAYS_AGO = 600  # the clock begins in the past: programs that do not share it refuse signatures of the future


class RefusedError(Exception):
    """A task has ended with a line that says why; that is its text."""


class PlayedSite:
    """The site ``root``, still empty; ``www`` is for its target."""

    def __init__(self, base: Path, patch: pytest.MonkeyPatch) -> None:
        needs("gpg", "gpgv", "dpkg-deb")
        self.root, self.www = base / "site", base / "www"
        self.root.mkdir(parents=True)
        self.packages = SmallRepository(base / "made")
        self.builds = 0
        self.behind_s = _DAYS_AGO * DAY_S
        clock, generate = time.time, GpgHome.generate
        publish = next(step for step in build.STEPS if step.name == "publish")
        patch.setattr(time, "time", lambda: clock() - self.behind_s)
        for function in (publish_tree, pull_repository):
            patch.setitem(function.__kwdefaults__, "now", time.time)
        patch.setattr(
            GpgHome, "generate", lambda home, name, date=0, **key: generate(home, name, date=self._born(date), **key)
        )
        patch.setattr(build, "STEPS", (build.BuildStep("made up", "1 s", self._build), publish))
        patch.setattr(verifier, "_check_dependencies", lambda *_: None)  # Debian's lists are not in this cache
        patch.setenv("XDG_CACHE_HOME", str(base / "cache"))
        for name in ("OPENSSI_SIGNING_KEY", "SOURCE_DATE_EPOCH"):
            patch.delenv(name, raising=False)

    def _born(self, date: int) -> int:
        return min(date or int(time.time()), int(time.time()) - 60)

    def _build(self, made: build.Build) -> str:
        self.builds += 1
        made.packages.append(self.packages.deb(BUILT, f"{self.builds}.0"))
        self.packages.signer, self.packages.date = made.signer, int(time.time())
        images = self.packages.images(f"{self.builds}.0")
        digest = sha256((images.source / SUMS).read_bytes()).hexdigest()
        version = name_image_version(images.version, digest, made.signer.fingerprints)
        made.images.append(PublishedImages(images.source, images.names, images.architecture, version))
        return version

    def pass_days(self, days: int) -> None:
        """Let the clock go on."""
        self.behind_s -= days * DAY_S
        assert self.behind_s >= 0

    def inv(self, *lines: str, root: Path | None = None) -> str:
        """Type each line after `openssi-build`, here or at the site ``root``; return the output, or raise RefusedError."""
        out = io.StringIO()
        for line in lines:
            errors = io.StringIO()
            with (
                contextlib.chdir(root or self.root),
                contextlib.redirect_stdout(out),
                contextlib.redirect_stderr(errors),
            ):
                try:
                    SiteProgram(name="inv", binary="inv").run(["inv", *shlex.split(line)])
                except SystemExit:
                    (reason,) = errors.getvalue().splitlines()
                    raise RefusedError(f"{line}: {reason}\n{out.getvalue()}") from None
        return out.getvalue()

    def edit(self, old: str, new: str) -> None:
        """Replace a text of openssi.toml, or with an empty ``old`` append one."""
        path = self.root / "openssi.toml"
        text = path.read_text()
        assert old in text
        path.write_text(text.replace(old, new) if old else text + new)

    def clone(self) -> Path:
        """Return a new site with what is committed of this one, as a job of CI has it."""
        clone = self.root.with_name("clone")
        shutil.rmtree(clone, ignore_errors=True)
        shutil.copytree(self.root, clone, ignore=shutil.ignore_patterns("out"))
        return clone


class TimedClient(AptClient):
    """A machine that gets nothing but what ``site`` publishes, and has its clock."""

    def __init__(self, chroot: Chroot) -> None:
        super().__init__(chroot, debian=False)
        self.suite = ""

    def set_clock(self, site: PlayedSite) -> None:
        """Give apt the time of ``site``."""
        self.write("etc/faketimerc", f"-{site.behind_s}\n")

    def subscribe(self, site: PlayedSite, suite: str = "") -> None:
        """Do what the page of the published repository says, for the first suite and ``suite`` beside it."""
        for pattern in ("etc/apt/*.d/openssi*", "var/lib/apt/lists/*_*", "var/cache/apt/archives/*.deb"):
            for path in self.chroot.path.glob(pattern):  # of another test
                path.unlink()
        self.chroot.run(["dpkg", "--purge", "--force-depends", KEYRING_PACKAGE, BUILT, "openssi"])
        repository = load_settings(site.root).repository
        self.suite = suite or repository.suite
        self.write(client_files.KEYRING, (site.www / Path(client_files.KEYRING).name).read_bytes())
        self.write("etc/apt/sources.list.d/openssi.sources", (site.www / "openssi.sources").read_bytes())
        if other := suite and repository.find_suite(suite):
            self.write("etc/apt/sources.list.d/openssi-2.sources", client_files.render_sources(repository, other))
            self.write("etc/apt/preferences.d/openssi-2.pref", client_files.render_preferences(repository, other))
        self.follow(site, "install", KEYRING_PACKAGE)

    def follow(self, site: PlayedSite, *words: str) -> None:
        """Update, and upgrade or do what ``words`` say; fail unless apt has no complaint and prefers the repository."""
        self.set_clock(site)
        updated = self.update()
        assert (updated.code, updated.complaints) == (0, []), updated.text
        upgraded = self.apt("--yes", "--allow-downgrades", *(words or ["dist-upgrade"]))
        assert upgraded.code == 0, upgraded.text
        policy = self.policy(KEYRING_PACKAGE)
        assert policy.installed == policy.candidate
        assert set(policy.priorities.values()) == {1001, 100}, policy  # 100: installed


@contextlib.contextmanager
def timed_clients(project: Project, releases: Sequence[str]) -> Iterator[list[TimedClient]]:
    """Yield a machine of each of these Debian ``releases``, whose apt has libfaketime."""
    needs("mmdebstrap")
    with contextlib.ExitStack() as stack:
        clients = []
        for release in releases:
            chroot = stack.enter_context(Chroot(make_chroot_base(project.cache, release)))
            library = project.apt(suite=release).download(["libfaketime"])["libfaketime"]
            run.run(["dpkg-deb", "--extract", library, chroot.path / "opt"])
            (path,) = chroot.path.glob("opt/usr/lib/*/faketime/libfaketime.so.1")
            clients.append(client := TimedClient(chroot))
            preload = f"NO_FAKE_STAT=1 LD_PRELOAD=/{path.relative_to(chroot.path)}"
            client.write("usr/local/bin/apt-get", f'#!/bin/sh\n{preload} exec /usr/bin/apt-get "$@"\n')
            (chroot.path / "usr/local/bin/apt-get").chmod(0o755)
        yield clients
