"""A repository of the tests that publish, and the real targets that it is published to."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner
from support.repository.publishing import End, SignedRepository, object_server, ssh_server, web_server
from support.tools import exhaustive_except, needs

from openssi_build import settings

KINDS = ("directory", "ssh", "s3")


@pytest.fixture(scope="module")
def signer(tmp_path_factory: pytest.TempPathFactory) -> EphemeralSigner:
    """A key for all repositories of a file."""
    needs("gpg", "gpgv")
    return EphemeralSigner(tmp_path_factory.mktemp("gpg"))


@pytest.fixture
def memory(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A directory in memory, which temporary files are in too."""
    place = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="ossi-", dir=place) as name:
        (Path(name) / "tmp").mkdir()
        monkeypatch.setattr(tempfile, "tempdir", f"{name}/tmp")
        yield Path(name)


@pytest.fixture
def site(tmp_path: Path, signer: EphemeralSigner) -> SignedRepository:
    """An empty repository."""
    return SignedRepository(tmp_path, signer)


@pytest.fixture(params=exhaustive_except(KINDS, "directory"))
def end(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[End]:
    """An empty target of each kind, and the address at which clients find it."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    if request.param == "directory":
        with web_server(tmp_path / "www") as uri:
            yield End(settings.PublishSettings("www", str(tmp_path / "www"), wait_s=600), uri)
    elif request.param == "ssh":
        needs("ssh", "sshd", "rsync")
        with ssh_server(tmp_path / "ssh") as table, web_server(tmp_path / "ssh/site") as uri:
            yield End(table, uri)
    else:
        with object_server() as table:
            yield End(table, f"{table.endpoint}/{table.to.removeprefix('s3://')}")
