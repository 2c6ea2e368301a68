"""The findings of `inv doctor` on a machine that lacks something."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from openssi.core.errors import Error
from openssi_build.dev import doctor
from openssi_build.dev.doctor import Finding


def test_an_old_python_is_a_problem() -> None:
    assert doctor.check_python((3, 9, 2)).state == "problem"
    assert doctor.check_python((3, 11, 0)).state == "ok"


def test_missing_packages_are_named_with_the_command_that_installs_them(tmp_path: Path) -> None:
    (tmp_path / "list").write_text("# a list\ndpkg      # is there\nno-such-package-a\nno-such-package-b # why\n")
    finding = doctor.check_packages(tmp_path / "list")
    assert finding.line() == (
        "problem  packages    missing: no-such-package-a no-such-package-b "
        "(apt install no-such-package-a no-such-package-b)"
    )
    (tmp_path / "list").write_text("dpkg gpg\nno-such-package-a lab\n")
    assert doctor.check_packages(tmp_path / "list", ["gpg"]).line() == (
        "ok       packages    all that build-repo needs; 1 of other tasks are not installed"
    )
    (tmp_path / "list").write_text("dpkg\n")
    assert doctor.check_packages(tmp_path / "list").state == "ok"


def test_without_kvm_guests_are_slow_and_the_reason_is_given(tmp_path: Path) -> None:
    finding = doctor.check_kvm(lambda: "tcg", tmp_path / "kvm")
    assert (finding.state, finding.text) == ("slow", f"no {tmp_path}/kvm: guests are emulated, about ten times slower")
    (tmp_path / "kvm").touch()
    assert "no guest runs under it" in doctor.check_kvm(lambda: "tcg", tmp_path / "kvm").text
    assert doctor.check_kvm(lambda: "kvm", tmp_path / "kvm").state == "ok"


def test_a_clock_behind_the_mirror_is_a_problem() -> None:
    date = "Sat, 06 Sep 2025 09:00:00 UTC"
    assert doctor.check_clock(date, 1757149200 + 1).state == "ok"
    finding = doctor.check_clock(date, 1757149200 - 7200)
    assert (finding.state, finding.text) == ("problem", "2.0 hours behind the mirror")
    for wrong in ("yesterday", "Sat, 01 Jan 99999999999999999999 00:00:00 UTC"):
        assert doctor.check_clock(wrong, 0).state == "problem"


def test_little_room_is_a_problem_and_some_room_is_slow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "_LEAST_GB", 10**9)
    assert doctor.check_disk_space("out", tmp_path).state == "problem"
    monkeypatch.setattr(doctor, "_LEAST_GB", 0)
    monkeypatch.setattr(doctor, "_GOOD_GB", 10**9)
    assert doctor.check_disk_space("out", tmp_path).state == "slow"
    monkeypatch.setattr(doctor, "_GOOD_GB", 0)
    assert doctor.check_disk_space("out", tmp_path).state == "ok"


def test_a_problem_is_an_error_and_slow_is_none() -> None:
    lines: list[str] = []
    doctor.report_findings(iter([Finding("a", "ok", "x"), Finding("b", "slow", "y", "do")]), lines.append)
    assert lines == ["ok       a           x", "slow     b           y (do)"]
    with pytest.raises(Error, match="doctor: 1 to repair: b"):
        doctor.report_findings(iter([Finding("b", "problem", "y", "do")]), lines.append, as_json=True)
    assert json.loads(lines[-1]) == [{"check": "b", "state": "problem", "text": "y", "remedy": "do"}]
    with pytest.raises(Error, match="doctor: 2 to repair: b, c"):
        doctor.report_findings(iter([Finding("b", "problem", "y"), Finding("c", "problem", "z")]), lines.append)
