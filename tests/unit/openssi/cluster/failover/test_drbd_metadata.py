"""ssi-failover convert and unconvert: what they refuse, write and run."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from openssi.cluster.failover import drbd_metadata
from openssi.cluster.failover.drbd_metadata import convert_root, is_converted, unconvert_root
from openssi.cluster.ha import failover_settings
from openssi.core import files, run
from openssi.core.errors import Error

MIB = 2**20
REBUILD = "update-initramfs -u -k all"


@pytest.fixture(autouse=True)
def mount(monkeypatch: pytest.MonkeyPatch) -> dict[str, object]:
    """The root as findmnt reports it; the metadata need 32 MiB of its partition."""
    report: dict[str, object] = {"source": "/dev/sda2", "fstype": "ext4", "partuuid": "61-02", "avail": 100 * MIB}
    answers = {"findmnt": {"filesystems": [report]}, "blockdev": 1032 * MIB, drbd_metadata.ROOM: 1000 * MIB}
    monkeypatch.setattr(run, "output", lambda argv, **_: json.dumps(answers[argv[0]]).encode())
    return report


@pytest.fixture(autouse=True)
def commands(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The commands that change something."""
    lines: list[str] = []
    monkeypatch.setattr(run, "run", lambda argv, **_: lines.append(" ".join(argv)))
    return lines


@pytest.fixture(autouse=True)
def directories(tmp_path: Path) -> None:
    for name in ("etc/initramfs-tools/conf.d", "cluster/etc", "run/ssi"):
        (tmp_path / name).mkdir(parents=True)


def test_a_root_that_grows_by_itself_is_refused(tmp_path: Path) -> None:
    (tmp_path / "etc/fstab").write_text("LABEL=root / ext4 rw,x-systemd.growfs 0 1\n")
    with pytest.raises(Error, match="growfs"):
        convert_root(tmp_path, print, dry=True)


def test_there_and_back(tmp_path: Path, commands: list[str]) -> None:
    convert_root(tmp_path, print, dry=True)
    assert not is_converted(tmp_path)
    convert_root(tmp_path, print, dry=False)
    unconvert_root(tmp_path, print, dry=True)
    assert "\nexport OPENSSI_CONVERTED=y\n" in (tmp_path / drbd_metadata.CONVERTED).read_text()
    unconvert_root(tmp_path, print, dry=False)
    assert not is_converted(tmp_path)
    assert commands == [REBUILD, f"{drbd_metadata.ROOM} wipe /dev/sda2", REBUILD, "resize2fs /dev/sda2"]


@pytest.mark.parametrize(
    ("key", "value", "says"),
    [("avail", 90 * MIB, "90 MiB are free: expected 97"), ("fstype", "nfs4", "ext4"), ("partuuid", None, "partition")],
)
def test_a_root_that_cannot_shrink_is_refused(
    tmp_path: Path, mount: dict[str, object], key: str, value: object, says: str
) -> None:
    mount[key] = value
    with pytest.raises(Error, match=says):
        convert_root(tmp_path, print, dry=False)
    assert not is_converted(tmp_path)


@pytest.mark.parametrize("sign", [failover_settings.SETTINGS, "run/ssi/failover"])
def test_the_filesystem_never_grows_over_metadata_that_are_needed(tmp_path: Path, sign: str) -> None:
    files.write_file(tmp_path / sign, 'device = "UUID=0e"\n')
    with pytest.raises(Error, match="root failover is enabled"):
        unconvert_root(tmp_path, print, dry=False)


def test_without_a_new_initramfs_the_root_is_not_converted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(argv: Sequence[str]) -> None:
        raise Error(f"{argv[0]}: No space left on device")

    monkeypatch.setattr(run, "run", fail)
    with pytest.raises(Error, match="No space"):
        convert_root(tmp_path, print, dry=False)
    assert not is_converted(tmp_path)
