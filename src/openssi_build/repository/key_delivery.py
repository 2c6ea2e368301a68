"""What makes every suite follow the keys that sign: the present keyring package, and boot images with the present signature."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from openssi_build.repository import image_versions, plan, pool
from openssi_build.repository.formats.release import ReleaseSigner
from openssi_build.repository.image_versions import CURRENT, SUMS, BootImagePlan, PublishedImages
from openssi_build.repository.index import tables
from openssi_build.repository.index.chunks import IndexTable
from openssi_build.repository.keyring_package import KEYRING_PACKAGE, KeyringPackage
from openssi_build.repository.pool import IncomingPackage
from openssi_build.settings import RepositorySettings

_SIGNED_VERSION = re.compile(r"(.+)\.[0-9a-f]{12}")  # see image_versions.name_image_version()


@dataclass(frozen=True)
class KeyDelivery:
    """The part of one publish to ``repo`` that depends on its keys; new files are made in ``directory``."""

    repo: Path
    settings: RepositorySettings
    signer: ReleaseSigner
    keyring: KeyringPackage
    directory: Path

    @cached_property
    def _package(self) -> IncomingPackage:
        path = self.keyring.provide(self.repo, self.directory)
        return pool.read_deb(str(path), f"{self.repo}/", self.settings.component)

    def plan_keyring(self, current: Mapping[str, IndexTable]) -> dict[str, plan.PackagePlan]:
        """Return the plans, by SUITE/COMPONENT, that make the present keyring package the only one of each suite."""
        plans = {}
        for suite in self.settings.suites:
            component = self.settings.component if self.settings.component in suite.components else suite.components[0]
            place = f"{suite.codename}/{component}"
            only_one = replace(self.settings.places[place], keep=1)
            own = plan.plan_packages(self.repo, tables.select_place(current, place), [self._package], only_one)
            if own.changes:
                plans[place] = own
        return plans

    def leave_out_keyrings(
        self, packages: Mapping[str, Sequence[IncomingPackage]], foreign: Set[str], say: Callable[[str], None]
    ) -> dict[str, list[IncomingPackage]]:
        """Return ``packages``, by SUITE/COMPONENT, without other keyring packages; ``say`` names those of ``foreign``."""
        name = KEYRING_PACKAGE.encode()
        for package in (package for own in packages.values() for package in own if package.identity[0] == name):
            if package.incoming[0].origin in foreign:
                say(f"{package.incoming[0].origin}: left out: this repository has its own {KEYRING_PACKAGE}")
        return {place: [package for package in own if package.identity[0] != name] for place, own in packages.items()}

    def sign_images(
        self, boot: BootImagePlan, date: int, read_history: Callable[[], Iterable[Mapping[str, str]]]
    ) -> BootImagePlan:
        """Return ``boot`` with a new version, of the same files, for all current images that other keys have signed."""
        for top, versions in boot.listed.items():
            match = _SIGNED_VERSION.fullmatch(versions[CURRENT])
            version = match and image_versions.name_image_version(
                match[1], versions[match[0]], self.signer.fingerprints
            )
            if version and version != versions[CURRENT]:
                place, _, architecture = top.removeprefix("dists/").rpartition("/netboot-")
                promoted = (images.source for other, images in boot.new if other == top)  # not there yet
                source, names = self._sign_copy(next(promoted, self.repo / top / versions[CURRENT] / "images"), date)
                images = [PublishedImages(source, names, architecture, version)]
                own = image_versions.plan_images(
                    self.repo, self.settings.places[place], boot.listed, images, read_history
                )
                boot = BootImagePlan(boot.listed | own.listed, boot.new + own.new)
        return boot

    def _sign_copy(self, images: Path, date: int) -> tuple[Path, tuple[str, ...]]:
        """Return a directory with links to the files of ``images`` and a new signature, and the names in it."""
        copy = self.directory / images.relative_to(images.anchor)
        sums = (images / SUMS).read_bytes()
        names = (*(name for name, _ in image_versions.parse_sums(sums.decode())), SUMS)
        if not copy.exists():  # else the writer begins again without its cache
            for name in names:
                (copy / name).parent.mkdir(parents=True, exist_ok=True)
                (copy / name).symlink_to(images / name)
            (copy / f"{SUMS}.gpg").write_bytes(self.signer.detach(sums, date))
        return copy, (*names, f"{SUMS}.gpg")
