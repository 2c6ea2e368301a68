"""The login to network disks goes where the passwords go, and its programs into the HA layer."""

from __future__ import annotations

from pathlib import Path

import pytest

from openssi.cluster.failover import enable
from openssi.cluster.ha import iscsi
from openssi.cluster.ha.failover_settings import FailoverSettings
from openssi.core import files
from openssi.core.errors import Error
from openssi.initrd.formats import codecs

SCRIPT = b"#!/bin/sh\n# not /usr/sbin/iscsiadm\nuntil /usr/sbin/iscsistart -w secret; do /bin/sleep 1; done\n"


def write_script(root: Path, text: bytes, mode: int = 0o600) -> None:
    (root / iscsi.LOGIN).parent.mkdir(parents=True)
    files.write_file(root / iscsi.LOGIN, text, mode=mode)


def test_the_script_is_a_secret_and_its_programs_are_not(tmp_path: Path) -> None:
    write_script(tmp_path, SCRIPT)
    (segment,) = codecs.read_segments(enable.pack_secrets(tmp_path), "key")
    assert [entry.content for entry in segment.entries if entry.name == iscsi.IN_IMAGE] == [SCRIPT]
    assert enable.list_programs(tmp_path, FailoverSettings("UUID=0e57fc0c-4b1d-4a49-9e6f-5f6b4d4c6f0a")) == [
        "/usr/sbin/iscsid",
        "/usr/sbin/iscsistart",
    ]


@pytest.mark.parametrize(
    ("text", "mode", "message"), [(SCRIPT, 0o644, "other users"), (b"\nfi\n", 0o600, r"login: .*2")]
)
def test_a_script_that_is_public_or_broken_is_refused(tmp_path: Path, text: bytes, mode: int, message: str) -> None:
    write_script(tmp_path, text, mode)
    with pytest.raises(Error, match=message):
        iscsi.read_login_script(tmp_path)


@pytest.mark.parametrize(("name", "closed"), [("san", "san"), ("san", "."), ("san/login", "san/login")])
def test_a_program_that_is_kept_from_users_does_not_go_into_the_public_image(
    name: str, closed: str, tmp_path: Path
) -> None:
    write_script(tmp_path, f"/usr/local/sbin/{name}\n".encode())
    directory = tmp_path / "usr/local/sbin"
    (directory / name).parent.mkdir(parents=True)
    files.write_file(directory / name, "#!/bin/sh\n", mode=0o755)
    if name == "san":
        assert iscsi.list_login_programs(tmp_path) == ["/usr/local/sbin/san"]
    (directory / closed).chmod(0o700)
    with pytest.raises(Error, match="/usr/local/sbin/san: expected a file that all users can read"):
        iscsi.list_login_programs(tmp_path)


@pytest.mark.parametrize(
    "line",
    [
        "until iscsistart -b; do sleep 5; done",
        "answer=$(iscsistart -b)",
        "modprobe iscsi_tcp # it isn't /sbin/modprobe\n/usr/sbin/iscsistart -b",
        "echo 'try #1' \"of #2\" $#; /usr/sbin/iscsistart -b",
    ],
)
def test_the_programs_are_those_of_the_commands_and_not_of_the_comments(tmp_path: Path, line: str) -> None:
    write_script(tmp_path, f"{line}\n".encode())
    assert iscsi.list_login_programs(tmp_path) == ["/usr/sbin/iscsid", "/usr/sbin/iscsistart"]


def test_debian_s_modprobe_is_refused(tmp_path: Path) -> None:
    write_script(tmp_path, b"/usr/sbin/modprobe iscsi_tcp\n")
    with pytest.raises(Error, match="failover-login: /usr/sbin/modprobe: expected modprobe"):
        iscsi.list_login_warnings(tmp_path)


@pytest.mark.parametrize(
    ("line", "warns"),
    [
        (". /etc/name", True),
        ("/usr/sbin/iscsistart -i $(cat /etc/name)", True),
        ("name=a # as in /etc/name", False),
        ('echo a > "/etc/name"; /usr/sbin/iscsistart -i $(cat /etc/name)', False),
    ],
)
def test_a_file_that_the_boot_image_will_lack_is_named(tmp_path: Path, line: str, warns: bool) -> None:
    write_script(tmp_path, f"{line}\n".encode())
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/name").touch()
    named = [warning.split(": ")[1] for warning in iscsi.list_login_warnings(tmp_path)]
    assert named == (["/etc/name"] if warns else [])
