"""When a saved cluster is used, made again and removed; its machines are off, so it is its disks alone."""

from __future__ import annotations

import lzma
import os
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from support.tools import needs

from openssi.core.errors import Error
from openssi_build.lab import guest_apt
from openssi_build.lab.machines import Lab
from openssi_build.lab.saved_clusters import ClusterRecipe, SavedClusters, prune_clusters
from openssi_build.settings import DAY_S

pytestmark = pytest.mark.integration


@dataclass
class Site:
    """A lab, and what has happened to it."""

    top: Path
    lab: Lab
    installs: int = 0
    warnings: list[str] = field(default_factory=list)

    def publish(self, **packages: str) -> None:
        index = "".join(f"Package: {name.replace('_', '-')}\nSHA256: {digest}\n\n" for name, digest in packages.items())
        (self.lab.repo / "Packages.xz").write_bytes(lzma.compress(index.encode()))

    def start(self, made_from: str = "", **flags: bool) -> str:
        """Return the content of the disk, and then write to it."""
        disk = self.lab.directory / "disk.img"

        def install() -> None:
            assert self.lab.list_files() == []
            self.installs += 1
            disk.write_text(f"installation {self.installs}")

        self.lab.reset()
        SavedClusters(self.top, self.lab, self.warnings.append).start(ClusterRecipe("a", [made_from], install), **flags)
        text = disk.read_text()
        disk.write_text("worked on")
        return text

    def list_saved(self) -> list[Path]:
        return list(self.top.glob("lab/saved/a/[!.]*"))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    needs("vde_switch", "zstd")
    (tmp_path / "repo").mkdir()
    (tmp_path / "repo/openssi-archive-keyring.gpg").write_bytes(b"key")
    with Lab(tmp_path / "work", tmp_path / "repo") as lab:
        site = Site(tmp_path, lab)
        site.publish(openssi="1", linux_image="1")
        assert site.start() == "installation 1"
        yield site


def test_each_copy_is_as_it_was_saved_until_a_fresh_one_replaces_it(site: Site) -> None:
    assert [site.start(), site.start()] == ["installation 1"] * 2
    assert [site.start(fresh=True), site.start()] == ["installation 2"] * 2
    assert [place.stat().st_mode & 0o777 for place in site.list_saved()] == [0o700]


def test_whatever_it_was_made_from_makes_another_one(site: Site) -> None:
    assert site.start("another qemu", upgrade=True) == "installation 2"
    assert site.start() == "installation 1"
    site.publish(openssi="2", linux_image="1")
    assert site.start() == "installation 3"
    site.publish(openssi="2", linux_image="2")
    assert site.start(upgrade=True) == "installation 4"
    (site.lab.repo / "openssi-archive-keyring.gpg").write_bytes(b"another key")
    assert site.start(upgrade=True) == "installation 5"
    assert (len(site.list_saved()), site.warnings) == (2, [])


@pytest.mark.parametrize("name", ["disk.img.zst", "machines.json", "packages.json"])
@pytest.mark.parametrize("damage", ["missing", "cut", "changed"])
def test_a_damaged_one_is_made_again(site: Site, name: str, damage: str) -> None:
    path = site.list_saved()[0] / name
    content = path.read_bytes()
    path.unlink()
    if damage != "missing":
        path.write_bytes(content[:-6] + (b"" if damage == "cut" else b"\xff" + content[-5:]))
    assert [site.start(), site.start()] == ["installation 2"] * 2
    (warning,) = site.warnings
    assert warning.startswith(f"warning: {path.parent}: ") and warning.endswith("installing the cluster again")


def test_an_upgrade_that_fails_is_followed_by_an_installation(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(lab: Lab, names: list[str], say: object) -> None:
        raise Error(f"no {names}")

    monkeypatch.setattr(guest_apt, "upgrade_packages", fail)
    site.publish(openssi="2", linux_image="1")
    assert site.start(upgrade=True) == "installation 2"
    assert "no ['openssi']" in site.warnings[0]
    site.publish(openssi="1", linux_image="1")
    assert site.start() == "installation 1"


def test_those_unused_for_long_and_those_beyond_the_budget_are_removed(tmp_path: Path) -> None:
    for name, days in {"a/new": 0, "b/used": 1, "c/too-much": 2, "d/old": 15}.items():
        (tmp_path / name).mkdir(parents=True)
        (tmp_path / name / "disk").write_bytes(bytes(0 if name == "d/old" else 100))
        os.utime(tmp_path / name, (time.time() - days * DAY_S,) * 2)
    prune_clusters(tmp_path / "a/new", budget=250)
    assert sorted(path.name for path in tmp_path.glob("*/*")) == ["new", "used"]
    prune_clusters(tmp_path / "a/new", budget=1)
    assert [path.name for path in tmp_path.glob("*/*")] == ["new"]
