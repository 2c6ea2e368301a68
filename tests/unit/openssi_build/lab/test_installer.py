"""The answers to Debian's installer."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.tools import ROOT

from openssi.core.errors import Error
from openssi_build.lab import installer
from openssi_build.project import Project
from openssi_build.settings import Settings
from openssi_build.upstream.mirror import Mirror


def render_lines(monkeypatch: pytest.MonkeyPatch, mirror: Mirror, apt_options: str = "") -> list[str]:
    monkeypatch.setattr("openssi_build.project.find_mirror", lambda _: mirror)
    monkeypatch.setattr("openssi_build.upstream.host_apt.read_acquire_options", lambda: apt_options)
    return installer.render_preseed(Project(ROOT, Path(), Settings())).splitlines()


def test_the_installer_gets_the_mirrors_and_the_proxy_as_a_guest_reaches_them(monkeypatch: pytest.MonkeyPatch) -> None:
    mirror = Mirror("http://localhost.example.org:81/pub/debian", "http://127.0.0.1/security")
    assert {
        "d-i mirror/http/hostname string localhost.example.org:81",
        "d-i mirror/http/directory string /pub/debian",
        "d-i mirror/http/proxy string http://10.0.2.2:3142",
        "d-i apt-setup/local0/repository string http://10.0.2.2/security trixie-security main",
    } <= set(render_lines(monkeypatch, mirror, 'Acquire::http::Proxy "http://localhost:3142";\n'))


@pytest.mark.parametrize("uri", ["file:/srv/debian", "https://me:secret@mirror.example.org/debian"])
def test_a_directory_and_a_password_are_refused(monkeypatch: pytest.MonkeyPatch, uri: str) -> None:
    with pytest.raises(Error, match="expected http:// or https:// without a password") as refusal:
        render_lines(monkeypatch, Mirror(uri))
    assert "secret" not in str(refusal.value)
