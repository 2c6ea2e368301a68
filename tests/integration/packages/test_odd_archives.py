"""Packages with odd members: we read those that dpkg unpacks, and name the defect of the others."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import pytest
from support.tools import needs

from openssi.core import run
from openssi.core.errors import Error
from openssi_build.bench.package_pool import make_ar, make_tar
from openssi_build.repository import pool

pytestmark = pytest.mark.integration

CONTROL = b"Package: one\nVersion: 1\nArchitecture: all\nMaintainer: A <a@example.org>\nDescription: x\n"
DATA = make_tar({"etc/one": b"x"})


def make_members(parsed: Mapping[str, bytes]) -> bytes:
    return make_tar({"control": CONTROL, **parsed})


def spoil_sum(tar: bytes, name: bytes) -> bytes:
    """Return ``tar`` with another mode in the header of ``name``, and its sum as it was."""
    at = tar.index(b"./%s\0" % name) + 106
    return tar[:at] + b"0" + tar[at + 1 :]


# control.tar, data.tar, and our message: none for a package that dpkg unpacks
CASES = {
    "usual": (make_members({"conffiles": b"/etc/one\n", "triggers": b"# a\ninterest-noawait /usr/a\n"}), DATA, ""),
    "sum in data": (make_members({}), spoil_sum(DATA, b"etc/one"), "damaged: not a tar header"),
    "sum after control": (spoil_sum(make_members({"md5sums": b""}), b"md5sums"), DATA, "damaged: not a tar header"),
    "longest name": (make_members({}), make_tar({"n" * 246: b""}), ""),
    "long name": (make_members({}), make_tar({"n" * 247: b""}), "a file name of more than 246 bytes"),
    "long path": (make_members({}), make_tar({"/".join(["d" * 200] * 21): b""}), "a path of 4"),
    "relative conffile": (make_members({"conffiles": b"etc/one\n"}), DATA, "conffiles, line 1: is not valid"),
    "cut conffile": (make_members({"conffiles": b"/etc/one"}), DATA, "conffiles: the last line is cut off"),
    "removed conffile": (make_members({"conffiles": b"remove-on-upgrade /etc/old\n"}), DATA, ""),
    "removed and there": (make_members({"conffiles": b"remove-on-upgrade /etc/one\n"}), DATA, "is to be removed"),
    "unknown directive": (make_members({"triggers": b"\nwant a\n"}), DATA, "triggers, line 2: is not valid"),
    "trigger name": (make_members({"triggers": b"interest a_b\n"}), DATA, "triggers, line 1: is not valid"),
}


def dpkg_unpacks(package: Path) -> bool:
    root = package.with_name("root")
    for name in ("info", "updates", "triggers"):
        (root / "var/lib/dpkg" / name).mkdir(parents=True)
    argv = ["dpkg", f"--root={root}", f"--log={os.devnull}", "--force-not-root", "--force-bad-path", "--unpack"]
    return run.run_status([*argv, package])[0] == 0


@pytest.mark.parametrize("case", CASES)
def test_a_package_is_read_if_dpkg_unpacks_it(case: str, tmp_path: Path) -> None:
    needs("dpkg")
    members, content, message = CASES[case]
    package = tmp_path / "one.deb"
    package.write_bytes(make_ar({"debian-binary": b"2.0\n", "control.tar": members, "data.tar": content}))
    assert dpkg_unpacks(package) == (not message)
    if message:
        with pytest.raises(Error, match=message):
            pool.read_deb(str(package), "/repo/", "main")
    else:
        assert pool.read_deb(str(package), "/repo/", "main").identity == (b"one", b"1", b"all")
