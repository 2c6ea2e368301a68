"""A site that the real code of an earlier release has made, of small made-up packages, and today's tasks on it."""

from __future__ import annotations

import contextlib
import io
import shutil
import sys
import time
from collections.abc import Iterable
from pathlib import Path

import pytest

from openssi.core import run
from openssi.core.digests import hash_file
from openssi_build import build
from openssi_build.boot.qualified_kernels import HeldKernel
from openssi_build.publish.tree import read_tree
from openssi_build.settings import edit_settings
from openssi_build.tasks import decorator
from openssi_build.tasks.program import InvProgram
from openssi_build.verify import verifier
from support.repository.repositories import SmallRepository, list_pool
from support.tools import ROOT

KERNEL = "kernels/trixie-amd64.toml"
_OF_CHECKOUT = ("debian", "kernels", "packaging/derived")  # earlier releases ran in a checkout only


def hash_files(top: Path) -> dict[str, str]:
    """Return the SHA256 of each file of the repository ``top`` by its path."""
    return {path: item.sha256 for path, item in read_tree(top).items()}


def _make_kernel(maker: SmallRepository) -> None:
    """Make two packages of ours, and the record that holds them as if they were a kernel's."""
    debs = [maker.deb(name, changes="* First") for name in ("openssi-tools", "openssi-netboot")]
    hashes = {deb.name: hash_file(deb) for deb in debs}
    held = HeldKernel("openssi-netboot", "trixie", "amd64", "1.0", "openssi-tools", "1.0", hashes)
    (maker.base / KERNEL).parent.mkdir()
    (maker.base / KERNEL).write_text(held.toml())


class EarlierSite:
    """The site ``root``, whose target ``site`` is its directory www; the path must be short enough for gpg-agent's socket."""

    def __init__(self, root: Path) -> None:
        self.root, self.repo, self.www = root, root / "out/repo", root / "www"
        self.maker = SmallRepository(root / "made")

    def begin(self, tree: Path) -> None:
        """Write the openssi.toml of the release in ``tree``, with an address and a target."""
        target = '[[publish]]\nname = "site"\nto = "./www"\n'
        (self.root / "openssi.toml").write_text((tree / "openssi.toml").read_text() + target)
        edit_settings(self.root, "repository", {"uri": "http://127.0.0.1/openssi", "keep": 2})

    def copy(self, root: Path) -> EarlierSite:
        shutil.copytree(self.root, root, symlinks=True, dirs_exist_ok=True, ignore=shutil.ignore_patterns("S.*"))
        return EarlierSite(root)

    def make_results(self, version: str) -> Path:
        """Return a directory with what a build makes: ``version`` of a package, its source and boot images, and some that stay."""
        maker = SmallRepository(self.root / "builds" / version)
        maker.deb("openssi", version, "all", changes="* New")
        maker.source("openssi", version, ["openssi"])
        maker.images(f"6.12-{version}")
        if not (lasting := self.root / "builds/lasting").exists():
            _make_kernel(SmallRepository(lasting))
            SmallRepository(lasting).source("procps", "1.0", ["procps"])
        shutil.copytree(lasting, maker.base / "lasting")
        return maker.base

    def run_earlier(self, tree: Path, lines: Iterable[str]) -> None:
        """Run tasks of the release in ``tree``; the line ``build-repo VERSION`` builds that version."""
        script = "".join(
            f"next {self.make_results(line.split()[1])}\nbuild-repo\n" if line.startswith("build-repo") else f"{line}\n"
            for line in lines
        )
        (self.root / "packaging").mkdir(exist_ok=True)
        for name in _OF_CHECKOUT:
            (self.root / name).symlink_to(tree / name)
        argv: list[str | Path] = [sys.executable, "-B", ROOT / "tests/support/programs/earlier_inv.py", tree, self.root]
        environment = {"PYTHONPATH": str(tree / "src"), "XDG_CACHE_HOME": str(self.root / "cache")}
        run.output(argv, input=script.encode(), cwd=self.root, env=environment, timeout=600)
        for name in _OF_CHECKOUT:
            (self.root / name).unlink()

    def inv(self, line: str, *, version: str = "", status: int = 0) -> str:
        """Run a task of this tree, which must end with ``status``, and return what it prints; `build-repo` builds ``version``."""

        def take_results(made: build.Build) -> str:
            results = self.make_results(version)
            made.packages += list_pool(results)
            maker = SmallRepository(results, made.signer)
            maker.date = int(time.time())
            made.images.append(maker.images(f"6.12-{version}"))
            return version

        steps = (build.BuildStep("made-up packages", "1 s", take_results), build.STEPS[-1])
        printed, code = io.StringIO(), 0
        with (
            pytest.MonkeyPatch.context() as patch,
            contextlib.redirect_stdout(printed),
            contextlib.redirect_stderr(printed),
        ):
            patch.setattr(decorator, "ROOT", self.root)
            patch.setattr(build, "STEPS", steps)
            patch.setattr(verifier, "_check_dependencies", lambda *_: None)  # Debian's lists are not in this cache
            patch.setenv("XDG_CACHE_HOME", str(self.root / "cache"))
            patch.delenv("OPENSSI_SIGNING_KEY", raising=False)
            try:
                InvProgram(name="inv", binary="inv").run(["inv", "--search-root", str(ROOT), *line.split()])
            except SystemExit as end:
                code = int(end.code or 0)
        assert code == status, f"inv {line}\n{printed.getvalue()}"
        return printed.getvalue()
