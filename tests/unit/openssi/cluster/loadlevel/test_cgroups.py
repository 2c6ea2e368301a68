"""The control groups of programs that come from other nodes."""

from pathlib import Path

from openssi.cluster.loadlevel import cgroups


def test_a_guest_may_come_from_a_group_whose_name_is_not_utf_8(tmp_path: Path) -> None:
    (tmp_path / cgroups.GUESTS).mkdir(parents=True)
    (tmp_path / "proc/7").mkdir(parents=True)
    (tmp_path / "proc/7/cgroup").write_bytes(b"0::/user.slice/user-1000.slice/user@1000.service/\xff\n")
    cgroups.lower_guest(tmp_path, 7, 1000)
    assert (tmp_path / cgroups.GUESTS / "user-1000/job-7/cgroup.procs").read_text() == "7\n"
