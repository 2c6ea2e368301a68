"""The kernel of the repository: the newest at first, then the same one, until it is moved."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from pathlib import Path

import pytest
from support.repository.gpg_signer import PlainSigner
from support.repository.repositories import SmallRepository

from openssi.core.errors import Error
from openssi_build import build, project
from openssi_build.boot import initrd_images, qualified_kernels
from openssi_build.build import Build
from openssi_build.project import Project
from openssi_build.settings import InitrdSettings, RepositorySettings, Settings
from openssi_build.upstream import apt
from openssi_build.upstream.debian_packages import DebianPackage


class Mirror:
    """A mirror that moves on."""

    def __init__(self) -> None:
        self.versions = ["6.12.2-1"]
        self.suites: list[str] = []
        self.parts: tuple[str, ...] = ()  # packages beside the image, as Debian 14 has them
        self.downloads: list[str] = []

    def apt(
        self,
        cache: Path,
        suite: str,
        architecture: str,
        _: object = None,
        *,
        component: str = "main",
        say: object = None,
        versions: object = None,
        strict: object = None,
    ) -> FakeApt:
        self.suites.append(suite)
        return FakeApt(self, cache, architecture)


class FakeApt:
    """A stand-in for apt with the calls of kernels."""

    def __init__(self, mirror: Mirror, cache: Path, architecture: str) -> None:
        self.mirror, self.cache, self.architecture = mirror, cache, architecture

    def update(self, *, max_age: float = 0) -> None:
        pass

    def _package(self, word: str) -> DebianPackage:
        name, _, version = word.partition("=")
        version = version or self.mirror.versions[0]
        if version not in self.mirror.versions:
            raise Error(f"{word}: not in Debian")
        content = f"{name} {version}".encode()
        digest = hashlib.sha256(content).hexdigest()
        return DebianPackage(name, version, "amd64", f"{name}_{version}_amd64.deb", digest, name, version, "")

    def versions(self, name: str) -> list[DebianPackage]:
        return [self._package(f"{name}={version}") for version in self.mirror.versions]

    def show(self, words: Iterable[str]) -> dict[str, DebianPackage]:
        return {word: self._package(word) for word in words}

    def depends(self, word: str) -> str:
        version = self._package(word).version
        kernel = f"{version.partition('-')[0]}+deb13-amd64"
        return ", ".join(f"linux-{part}-{kernel} (= {version})" for part in ("image", *self.mirror.parts))

    def download(self, words: Sequence[str]) -> dict[str, Path]:
        paths = {}
        for word, package in self.show(words).items():
            paths[word] = self.cache.absolute() / "debs" / package.sha256 / package.filename
            paths[word].parent.mkdir(parents=True, exist_ok=True)
            paths[word].write_text(f"{package.name} {package.version}")
            self.mirror.downloads.append(package.filename)
        return paths


@pytest.fixture
def mirror(monkeypatch: pytest.MonkeyPatch) -> Mirror:
    mirror = Mirror()
    monkeypatch.setattr(apt, "Apt", mirror.apt)
    monkeypatch.setattr(project, "find_mirror", lambda _: None)

    def unpack(top: Path, debs: Sequence[Path], _: object) -> Path:
        deb = debs[0]
        tree = top / deb.stem
        (tree / "boot").mkdir(parents=True, exist_ok=True)
        (tree / "boot" / f"vmlinuz-{deb.name.split('_')[0].removeprefix('linux-image-')}").touch()
        return tree

    monkeypatch.setattr(qualified_kernels, "unpack_packages", unpack)
    return mirror


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    root = tmp_path / "tree"
    describe(root)
    return root


def describe(root: Path, more: str = "") -> None:
    (root / "kernels").mkdir(parents=True, exist_ok=True)
    text = f'package = "linux-image-amd64"\nsuite = "trixie"\narchitecture = "amd64"\n{more}'
    (root / "kernels/trixie-amd64.toml").write_text(text)


def pool(root: Path, cache: Path) -> None:
    """Move the packages from the cache to where the repository keeps them."""
    directory = root / "out/repo/pool/main/l/linux"
    directory.mkdir(parents=True)
    for deb in list((cache / "debs").glob("*/*.deb")):
        deb.rename(directory / deb.name)


def test_the_newest_is_taken_first_and_held_when_the_mirror_moves_on(
    mirror: Mirror, tree: Path, tmp_path: Path
) -> None:
    first = qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    assert first.abi == "6.12.2+deb13-amd64"
    assert [path.name for path in first.debs] == [
        "linux-image-6.12.2+deb13-amd64_6.12.2-1_amd64.deb", "linux-image-amd64_6.12.2-1_amd64.deb",
    ]  # fmt: skip
    mirror.versions = ["6.12.3-1"]
    assert qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())) == first
    assert len(mirror.downloads) == 2


def test_the_packages_of_a_held_kernel_come_back_from_the_repository(
    mirror: Mirror, tree: Path, tmp_path: Path
) -> None:
    first = qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    pool(tree, tmp_path)
    mirror.versions = []
    again = qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    assert again == first
    assert all(path.exists() for path in again.debs)


def test_a_package_of_the_same_name_with_other_bytes_is_not_taken(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    pool(tree, tmp_path)
    next((tree / "out/repo/pool").rglob("linux-image-6*.deb")).write_text("other")
    mirror.versions = []
    with pytest.raises(Error, match=r"linux-image-6.12.2\+deb13-amd64=6.12.2-1: held .*gone from cache, repository"):
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))


def test_a_held_kernel_that_is_gone_everywhere_is_an_error_with_the_remedy(
    mirror: Mirror, tree: Path, tmp_path: Path
) -> None:
    qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    for deb in (tmp_path / "debs").glob("*/*.deb"):
        deb.unlink()
    mirror.versions = ["6.12.3-1"]
    with pytest.raises(Error, match="inv qualify moves to the newest"):
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    difference = qualified_kernels.move_kernel(Project(tree, tmp_path, Settings()), "trixie-amd64", "", dry_run=True)
    before, now = qualified_kernels.hold_newest_kernel(Project(tree, tmp_path, Settings()), "trixie-amd64")
    assert before and before != now  # the dry run has held nothing
    assert {f'-version = "{before.version}"', f'+version = "{now.version}"'} <= set(difference.splitlines())
    assert before is not None
    assert (before.version, now.version) == ("6.12.2-1", "6.12.3-1")
    assert qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())).abi == "6.12.3+deb13-amd64"


def test_a_kernel_of_backports_has_all_its_packages(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    (tree / "kernels/new.toml").write_text(
        'package = "linux-image-amd64"\nsuite = "trixie-backports"\narchitecture = "amd64"\n'
    )
    mirror.parts = ("binary", "modules")
    settings = Settings(initrd=(InitrdSettings(kernel="new"),))
    kernel = qualified_kernels.fetch_kernel(Project(tree, tmp_path, settings))
    assert [path.name.partition("_")[0] for path in kernel.debs] == [
        "linux-image-6.12.2+deb13-amd64", "linux-binary-6.12.2+deb13-amd64", "linux-modules-6.12.2+deb13-amd64",
        "linux-image-amd64",
    ]  # fmt: skip
    assert set(mirror.suites) == {"trixie-backports"}
    assert initrd_images.list_kernel_names(Project(tree, tmp_path, settings)) == ["new"]


def test_a_kernel_package_of_ones_own_is_taken_from_its_file(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    qualified_kernels.fetch_kernel(
        Project(tree, tmp_path, Settings())
    )  # Debian's is held, and must not be taken for it
    (tree / "kernels/trixie-amd64.toml").write_text('deb = "own.deb"\nsuite = "trixie"\narchitecture = "amd64"\n')
    with pytest.raises(Error, match=r"kernels/trixie-amd64.toml: deb: .*/own.deb: no such file"):
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    site = SmallRepository(tmp_path / "site")
    site.deb("linux-image-6.15.0-own", "6.15.0-1", architecture="amd64").rename(tree / "own.deb")
    first = qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    assert (first.abi, [path.name for path in first.debs]) == (
        "6.15.0-own", ["linux-image-6.15.0-own_6.15.0-1_amd64.deb"],
    )  # fmt: skip
    site.deb("linux-image-6.15.0-own", "6.15.0-2", architecture="amd64").rename(tree / "own.deb")
    assert (
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())).debs[0].name.endswith("_6.15.0-2_amd64.deb")
    )
    (tree / "own.deb").unlink()  # the repository has it
    assert (
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())).debs[0].name.endswith("_6.15.0-2_amd64.deb")
    )
    for name in ("hello", "linux-image-amd64"):
        site.deb(name, "1", architecture="amd64").rename(tree / "own.deb")
        with pytest.raises(Error, match=f"has {name} for amd64; expected linux-image-VERSION for amd64"):
            qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))


def test_a_description_names_a_package_or_a_file(tree: Path) -> None:
    for text in ("", 'package = "linux-image-amd64"\ndeb = "own.deb"\n'):
        (tree / "kernels/trixie-amd64.toml").write_text(f'suite = "trixie"\narchitecture = "amd64"\n{text}')
        with pytest.raises(Error, match="expected either key 'package' or key 'deb'"):
            qualified_kernels.read_description(tree, "trixie-amd64")


def test_a_description_names_its_architecture(tree: Path) -> None:
    (tree / "kernels/trixie-amd64.toml").write_text('suite = "trixie"\npackage = "linux-image-amd64"\n')
    with pytest.raises(Error, match="architecture"):
        qualified_kernels.read_description(tree, "trixie-amd64")


def test_qualify_takes_a_version_that_is_asked_for(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    mirror.versions = ["6.12.3-1", "6.12.2-1"]
    assert qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())).abi == "6.12.3+deb13-amd64"
    assert (
        qualified_kernels.hold_newest_kernel(Project(tree, tmp_path, Settings()), "trixie-amd64", version="6.12.2-1")[
            1
        ].version
        == "6.12.2-1"
    )
    assert qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())).abi == "6.12.2+deb13-amd64"


def test_a_described_version_is_exactly_that_one(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    mirror.versions = ["6.12.3-1", "6.12.2-1"]
    qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    describe(tree, 'version = "6.12.2-1"\n')
    assert qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings())).abi == "6.12.2+deb13-amd64"
    with pytest.raises(Error, match=r"kernels/trixie-amd64.toml: version: fixed at 6.12.2-1 \(change it there\)"):
        qualified_kernels.hold_newest_kernel(Project(tree, tmp_path, Settings()), "trixie-amd64")


def test_a_described_version_that_left_the_mirror_is_taken_from_the_cache(
    mirror: Mirror, tree: Path, tmp_path: Path
) -> None:
    describe(tree, 'version = "6.12.2-1"\n')
    first = qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    mirror.versions = ["6.12.3-1"]
    other = tmp_path / "clone"
    describe(other, 'version = "6.12.2-1"\n')
    assert qualified_kernels.fetch_kernel(Project(other, tmp_path, Settings())) == first


def test_a_described_version_that_is_nowhere_is_an_error_that_names_what_there_is(
    mirror: Mirror, tree: Path, tmp_path: Path
) -> None:
    mirror.versions = ["6.12.3-1", "6.12.2-1"]
    describe(tree, 'version = "6.12.1-1"\n')
    with pytest.raises(Error) as caught:
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    assert str(caught.value) == (
        "kernels/trixie-amd64.toml: linux-image-amd64 6.12.1-1: neither in the cache nor on the mirror of Debian trixie "
        "(the mirror has 6.12.3-1, 6.12.2-1: set version to one of them, or leave it out)"
    )


def test_an_image_with_another_hash_than_described_is_refused(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    describe(tree, f'sha256 = "{"0" * 64}"\n')
    with pytest.raises(Error, match=r"sha256: linux-image-6.12.2\+deb13-amd64_6.12.2-1_amd64.deb of the mirror has"):
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    describe(tree, 'sha256 = "12"\n')
    with pytest.raises(Error, match="key 'sha256': expected 64 hexadecimal digits"):
        qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))


def test_the_record_is_in_the_repository_and_moves_with_it(mirror: Mirror, tree: Path, tmp_path: Path) -> None:
    qualified_kernels.fetch_kernel(Project(tree, tmp_path, Settings()))
    mirror.versions = ["6.12.3-1"]
    pool(tree, tmp_path)
    clone, cache = tmp_path / "clone", tmp_path / "empty"
    describe(clone)
    (clone / "out").mkdir()
    (tree / "out/repo").rename(clone / "out/repo")
    assert qualified_kernels.fetch_kernel(Project(clone, cache, Settings())).abi == "6.12.2+deb13-amd64"


def test_the_repository_carries_the_kernels_of_the_boot_images(
    mirror: Mirror, tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mirror.versions = ["6.12.3-1", "6.12.2-1"]
    (tree / "kernels/before.toml").write_text(
        'package = "linux-image-amd64"\nsuite = "trixie"\narchitecture = "amd64"\nversion = "6.12.2-1"\n'
    )
    images = (InitrdSettings("one", kernel="before"), InitrdSettings("two", kernel="before", drivers=("e1000",)))
    made = Build(Project(tree, tmp_path, Settings(initrd=images)), tree / "out/repo", PlainSigner())  # type: ignore[arg-type]
    steps = {step.name: step for step in build.STEPS}
    assert steps["qualified kernels"].act(made) == "6.12.2+deb13-amd64"
    assert [path.name for path in made.packages] == [
        "linux-image-6.12.2+deb13-amd64_6.12.2-1_amd64.deb",
        "linux-image-amd64_6.12.2-1_amd64.deb",
    ]


def test_a_newer_kernel_that_is_published_already_is_named(
    mirror: Mirror, tree: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    published = SmallRepository(tree / "out")
    made = Build(Project(tree, tmp_path, Settings()), published.repo, PlainSigner())  # type: ignore[arg-type]
    step = next(step for step in build.STEPS if step.name == "qualified kernels")
    published.publish(*(published.deb("linux-image-amd64", version) for version in ("6.12.1-1", "6.12.2-1")))
    assert step.act(made) == "6.12.2+deb13-amd64"
    published.publish(published.deb("linux-image-amd64", "6.12.10-1"))
    with pytest.raises(
        Error, match=r"^linux-image-amd64 6\.12\.10-1 is published, newer than 6\.12\.2-1, .*inv rollback"
    ):
        step.act(made)
    made.fresh = True
    assert step.act(made) == "6.12.2+deb13-amd64"


@pytest.mark.parametrize(
    ("repository", "error"),
    [
        (RepositorySettings(suite="bookworm"), "of Debian trixie, but [repository] suite is bookworm"),
        (RepositorySettings(architectures=("arm64",)), "for amd64, but [repository] architectures are arm64"),
    ],
)
def test_a_kernel_that_the_repositorys_clients_cannot_have_is_refused(
    tree: Path, tmp_path: Path, repository: RepositorySettings, error: str
) -> None:
    settings = Settings(repository=repository, initrd=(InitrdSettings(kernel="trixie-amd64"),))
    with pytest.raises(Error) as caught:
        build.build_repository(Project(tree, tmp_path / "cache", settings))
    assert str(caught.value) == f"openssi.toml: initrd 'default': key 'kernel': trixie-amd64 is {error}"
    assert not (tree / "out").exists()
