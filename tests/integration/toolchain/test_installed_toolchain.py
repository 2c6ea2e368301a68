"""The toolchain as pip installs it, at a site that has none of our sources."""

from __future__ import annotations

import os
import shutil
import sys
import sysconfig
import zipfile
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.cluster.package_chroot import small_base
from support.toolchain.checkout import clone
from support.tools import ROOT, needs

from openssi.core import run
from openssi.core.digests import hash_file
from openssi_build.client_files import KEYRING
from openssi_build.repository import freshness
from openssi_build.signing.signers import DEVELOPMENT_KEY
from openssi_build.upstream import chroot

pytestmark = pytest.mark.integration


@dataclass(frozen=True)
class Site:
    path: Path
    venv: Path
    cache: Path

    def status(self, line: str, cwd: str = ".") -> tuple[int, str]:
        program, *words = line.split()
        env = {"XDG_CACHE_HOME": str(self.cache.parent)}
        code, out, err = run.run_status([self.venv / "bin" / program, *words], cwd=self.path / cwd, env=env)
        return code, (out + err).decode()

    def run(self, line: str, cwd: str = ".") -> str:
        code, text = self.status(line, cwd)
        assert code == 0, text
        return text


def build_archive(tree: Path, target: str, directory: Path) -> Path:
    run.run([sys.executable, "-m", "hatchling", "build", "--target", target, "--directory", directory], cwd=tree)
    (archive,) = directory.iterdir()
    return archive


def hash_files(top: Path) -> dict[Path, str]:
    return {path.relative_to(top): hash_file(path) for path in top.rglob("*") if path.is_file()}


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    needs("git")
    return build_archive(ROOT, "wheel", tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def venv(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A venv with the wheel. It borrows the dependencies of this process, so that no index is asked."""
    venv = tmp_path_factory.mktemp("venv")
    run.run([sys.executable, "-m", "venv", "--without-pip", venv])
    (packages,) = venv.glob("lib/*/site-packages")
    (packages / "borrowed.pth").write_text(sysconfig.get_path("purelib"))
    run.run([venv / "bin/python", "-m", "pip", "install", "--no-index", "--ignore-installed", "--no-deps", wheel])
    script = Path(sysconfig.get_path("scripts"), "invoke").read_text()
    (venv / "bin/invoke").write_text(f"#!{venv}/bin/python\n{script[script.index('import ') :]}")
    (venv / "bin/invoke").chmod(0o755)
    return venv


@pytest.fixture
def site(venv: Path, cache: Path, tmp_path: Path) -> Site:
    (tmp_path / "site").mkdir()
    return Site(tmp_path / "site", venv, cache)


def check_builds_as_the_checkout(site: Site, built_repo: Path) -> None:
    site.run("openssi-build init")
    assert sorted(path.name for path in site.path.iterdir()) == [".gitignore", "openssi.toml", "tasks.py"]
    (site.path / DEVELOPMENT_KEY).parent.mkdir(parents=True)
    shutil.copy(site.cache / "trial" / DEVELOPMENT_KEY, site.path / DEVELOPMENT_KEY)

    site.run("invoke netboot-images")
    (images,) = built_repo.glob("dists/*/*/netboot-*/current/images")
    assert (site.path / "out/netboot/SHA256SUMS").read_text() == (images / "SHA256SUMS").read_text()
    site.run("invoke build-repo --strict")
    pool = hash_files(site.path / "out/repo/pool")
    assert any(path.name.startswith("openssi-tools_") for path in pool)
    assert pool == hash_files(built_repo / "pool")


def test_an_empty_directory_gets_the_packages_and_images_of_the_checkout_and_apt_installs_them(
    site: Site, built_repo: Path
) -> None:
    before = hash_files(site.venv)
    check_builds_as_the_checkout(site, built_repo)
    with (site.path / "openssi.toml").open("a") as stream:
        stream.write('[[publish]]\nname = "site"\nto = "www"\n')
    site.run("openssi-build publish --to site --development-key", cwd="out")
    assert (site.path / freshness.FILE).exists()
    assert hash_files(site.venv) == before

    with chroot.Chroot(small_base(site.cache)) as client:
        ignore = shutil.ignore_patterns("linux-*", "netboot-*", "snapshots")  # 200 MB that no step below reads
        shutil.copytree(site.path / "www", client.path / "srv/openssi", ignore=ignore)
        client.copy_in(site.path / "www" / Path(KEYRING).name, KEYRING)
        (client.path / "srv/local.list").write_text(f"deb [signed-by={KEYRING}] file:/srv/openssi trixie main\n")
        apt = ["apt-get", "--yes", "-o", "Dir::Etc::SourceList=/srv/local.list", "-o", "Dir::Etc::SourceParts=-"]
        client.run([*apt, "--error-on=any", "update"], timeout=600)
        for name in ("openssi-archive-keyring", "procps"):  # the pin of the first prefers ours of the second
            client.run([*apt, "install", "--allow-downgrades", name], timeout=600)
        assert b"~openssi" in client.output(["dpkg-query", "--show", "procps"])
        assert b"--node" in client.output(["ps", "--help", "all"])


def test_plain_invoke_reads_the_documented_lines_and_tasks_of_a_checkout_say_so(site: Site) -> None:
    hint = "(openssi-build init makes this directory a site)"
    assert site.status("openssi-build build-repo") == (1, f"error: {site.path}/openssi.toml: no such file {hint}\n")
    assert "  init " in site.run("openssi-build --list")
    site.run("openssi-build init")
    with (site.path / "tasks.py").open("a") as stream:
        stream.write("import invoke\nnamespace.add_task(invoke.Task(lambda _: print('mine'), name='own'))\n")
    assert site.run("openssi-build own") == site.run("invoke own") == "mine\n"

    assert "+ gpg " in site.run("invoke -v keys export --output public.asc")
    assert "BEGIN PGP PUBLIC KEY" in (site.path / "public.asc").read_text()
    assert site.status("invoke lab --nodes three") == (1, "--nodes three: expected a number\n")
    assert site.status("invoke keys make --dry")[0] == 2
    for line in ("invoke test", "openssi-build snapshots lint"):
        task = line.split()[-1]
        cause = f"{task}: needs the sources of openssi, but {site.path} is a site without them"
        assert site.status(line) == (1, f"error: {cause} (run ./inv {task} in a git clone of openssi)\n")


@pytest.mark.exhaustive
def test_the_sdist_makes_the_same_wheel(wheel: Path, tmp_path: Path) -> None:
    run.run(["tar", "--extract", "--file", build_archive(ROOT, "sdist", tmp_path / "sdist")], cwd=tmp_path)
    (tree,) = tmp_path.glob("openssi-*")
    with zipfile.ZipFile(wheel) as one, zipfile.ZipFile(build_archive(tree, "wheel", tmp_path / "wheel")) as other:
        ours, theirs = ({(i.filename, i.CRC, i.external_attr) for i in zip_.infolist()} for zip_ in (one, other))
    assert ours == theirs


@pytest.mark.exhaustive
def test_pip_installs_it_from_a_git_url_with_its_dependencies(cache: Path, built_repo: Path, tmp_path: Path) -> None:
    origin, site = clone(ROOT, tmp_path / "origin"), Site(tmp_path / "site", tmp_path / "venv", cache)
    run.run([sys.executable, "-m", "venv", site.venv])
    env = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
    run.run([site.venv / "bin/pip", "install", f"git+file://{origin}"], env=env, log_to=tmp_path / "pip.log")
    shutil.rmtree(origin)
    site.path.mkdir()
    check_builds_as_the_checkout(site, built_repo)
