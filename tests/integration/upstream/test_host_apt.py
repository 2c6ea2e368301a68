"""Our apt and that of a chroot accept the same sources, keys, passwords and proxies as the host's."""

from __future__ import annotations

import base64
import contextlib
import functools
import http.server
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from support.repository.gpg_signer import EphemeralSigner, PlainSigner
from support.repository.repositories import SmallRepository
from support.tools import needs

from openssi.core.errors import Error
from openssi_build import build
from openssi_build.packages import source_package
from openssi_build.project import Project
from openssi_build.upstream import apt, host_apt
from openssi_build.upstream.chroot import Chroot
from openssi_build.upstream.chroot_apt import configure_chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.upstream.mirror import Mirror, find_host_mirror

pytestmark = pytest.mark.integration

_LOGIN = f"Basic {base64.b64encode(b'reader:s3cr3t').decode()}"
_SUITE = "stable"


class _Closed(http.server.SimpleHTTPRequestHandler):
    """Files for those who have the password."""

    def log_message(self, format: str, *arguments: object) -> None:
        """Say nothing."""

    def do_GET(self) -> None:
        """Send the file, or 401."""
        if self.headers["Authorization"] == _LOGIN:
            super().do_GET()
        else:
            self.send_error(401)


@contextlib.contextmanager
def serve_closed(directory: Path) -> Iterator[str]:
    """Serve ``directory`` to those who have the password; yield the host and port."""
    with http.server.ThreadingHTTPServer(
        ("127.0.0.1", 0), functools.partial(_Closed, directory=str(directory))
    ) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()


@pytest.fixture(scope="module")
def debian(tmp_path_factory: pytest.TempPathFactory) -> SmallRepository:
    """A small Debian with a key of its own, as a site's mirror may have one."""
    needs("apt-get", "gpg")
    base = tmp_path_factory.mktemp("small_debian")  # apt escapes the underscore in the names of its lists
    signer = EphemeralSigner(base / "gpg")
    site = SmallRepository(base, signer, origin="Debian", label="Debian", suite=_SUITE, valid_for_days=0)
    site.publish(site.deb("one"), site.deb("apt"))
    (base / "key.gpg").write_bytes(signer.public_keys())
    return site


@pytest.fixture(scope="module")
def vendor(tmp_path_factory: pytest.TempPathFactory) -> SmallRepository:
    """A vendor's repository with the same suite and component."""
    base = tmp_path_factory.mktemp("vendor")
    signer = EphemeralSigner(base / "gpg")
    site = SmallRepository(base, signer, origin="Vendor", label="Vendor", suite=_SUITE, valid_for_days=0)
    site.publish(site.deb("browser"))
    (base / "key.gpg").write_bytes(signer.public_keys())
    return site


@pytest.fixture(scope="module")
def tarball(cache: Path) -> Path:
    """A chroot of Debian, made by the apt that this machine really has."""
    needs("mmdebstrap")
    return make_chroot_base(cache, "trixie")


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[Mapping[str, str]], Path]]:
    """A function that configures this machine's apt with files below /etc/apt; it returns that directory."""
    etc = tmp_path / "etc"
    for directory in ("etc/sources.list.d", "etc/auth.conf.d", "lists/partial", "cache"):
        (tmp_path / directory).mkdir(parents=True)

    def configure(texts: Mapping[str, str]) -> Path:
        for name, text in texts.items():
            (etc / name).write_text(text)
        return etc

    configure(
        {
            "apt.conf": f'Dir::Etc "{etc}";\nDir::State::Lists "{tmp_path}/lists";\nDir::Cache "{tmp_path}/cache";\n'
            f'Dir::Etc::Parts "{etc}/apt.conf.d";\nAcquire::Languages "none";\n'
        }
    )
    monkeypatch.setenv("APT_CONFIG", str(etc / "apt.conf"))
    monkeypatch.setattr(apt, "_unreachable", set())
    cached = (find_host_mirror, host_apt.read_sources, host_apt._dump_options, host_apt.find_paths)
    for function in cached:
        function.cache_clear()
    yield configure
    for function in cached:
        function.cache_clear()


def show_one(directory: Path, mirror: Mirror) -> str:
    """Return the version of the package ``one`` that an apt of our own finds."""
    return apt.Apt(directory / "own", _SUITE, mirror=mirror).show(["one"])["one"].version


@pytest.fixture(autouse=True)
def suite_without_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    """The small Debian has no STABLE-updates."""
    whole = Mirror.sources

    def sources(self: Mirror, suite: str, *, deb_src: bool = False, component: str = "main") -> str:
        return whole(self, suite, deb_src=deb_src, component=component).replace(f" {suite}-updates", "")

    monkeypatch.setattr(Mirror, "sources", sources)


def test_debian_is_found_by_its_origin_behind_a_vendors_stable_main(
    host: Callable[[Mapping[str, str]], Path], debian: SmallRepository, vendor: SmallRepository, tmp_path: Path
) -> None:
    etc = host(
        {
            "sources.list": f"deb cdrom:[Debian GNU/Linux 13]/ {_SUITE} main\n"
            f"deb [signed-by={vendor.base}/key.gpg] file:{vendor.repo} {_SUITE} main\n"
            f"deb [arch=amd64 signed-by={vendor.base}/key.gpg,{debian.base}/key.gpg check-valid-until=no] file:{debian.repo} {_SUITE} main\n"
        }
    )
    # Before its first update the host's apt knows no origin; after it, nobody needs to be asked.
    found = find_host_mirror()
    assert found.archive == f"file:{debian.repo}"
    assert "Check-Valid-Until: no\n" in found.archive_options
    assert show_one(tmp_path, found) == "1.0"
    release = f"{debian.repo}/dists/{_SUITE}/InRelease".replace("_", "%5f").replace("/", "_")
    (etc.parent / "lists" / release).write_bytes((debian.repo / f"dists/{_SUITE}/InRelease").read_bytes())
    debian.repo.rename(debian.base / "away")
    try:
        for function in (host_apt.read_sources, find_host_mirror):
            function.cache_clear()
        assert find_host_mirror() == found
    finally:
        (debian.base / "away").rename(debian.repo)


def test_a_list_of_mirrors_with_an_embedded_key_works_in_a_chroot_too(
    host: Callable[[Mapping[str, str]], Path], debian: SmallRepository, tmp_path: Path, tarball: Path
) -> None:
    key = host_apt.render_keys((debian.base / "key.gpg").read_bytes())
    host(
        {
            "sources.list.d/off.sources": f"Enabled: no\nTypes: deb\nURIs: file:/none\nSuites: {_SUITE}\nComponents: main\n",
            "sources.list.d/on.sources": f"Types: deb deb-src\nURIs: mirror+file:{tmp_path}/mirrors\nSuites: {_SUITE}\n"
            f"Components: main\n{key}\n"
            f"Enabled: no\nTypes: deb\nURIs: mirror+file:{tmp_path}/mirrors\nSuites: {_SUITE}\nTrusted: yes\n",
        }
    )
    (tmp_path / "mirrors").write_text(f"file:{debian.base}/none\tpriority:2\nfile:{debian.repo}\tpriority:1\n")
    found = find_host_mirror()
    assert found.archive == f"mirror+file:{tmp_path}/mirrors"
    assert "Trusted" not in found.archive_options
    assert show_one(tmp_path, found) == "1.0"
    with Chroot(tarball) as chroot:
        for path in (chroot.path / "etc/apt/sources.list.d").iterdir():
            path.unlink()
        (chroot.path / "etc/apt/sources.list.d/debian.sources").write_text(found.sources(_SUITE))
        configure_chroot(chroot.path)
        chroot.run(["apt-get", "update", "-o", "APT::Update::Error-Mode=any"], network=True, timeout=300)
        assert b"Candidate: 1.0" in chroot.output(["apt-cache", "policy", "one"])


def test_a_chroot_is_made_from_a_mirror_that_is_a_directory(debian: SmallRepository, tmp_path: Path) -> None:
    needs("mmdebstrap")
    if os.geteuid() != 0:
        pytest.skip("in its user namespace mmdebstrap cannot read the directories of the tests")
    mirror = Mirror(f"file:{debian.repo}", archive_options=host_apt.render_keys((debian.base / "key.gpg").read_bytes()))
    # It comes as far as dpkg, which this small Debian lacks.
    with pytest.raises(Error, match=r"dpkg --install .*/archives/apt_1\.0_amd64\.deb"):
        make_chroot_base(tmp_path, _SUITE, mirror=mirror)


def test_a_password_of_auth_conf_is_used_and_written_nowhere_for_others_to_read(
    host: Callable[[Mapping[str, str]], Path], debian: SmallRepository, tmp_path: Path
) -> None:
    with serve_closed(debian.repo) as site:
        host(
            {
                "sources.list": f"deb [signed-by={debian.base}/key.gpg] http://{site}/ {_SUITE} main\n",
                "auth.conf.d/mirror.conf": f"machine http://{site}/ login reader password s3cr3t\n",
            }
        )
        (tmp_path / "etc/auth.conf.d/mirror.conf").chmod(0o600)
        assert show_one(tmp_path, find_host_mirror()) == "1.0"
    root = tmp_path / "session/root"
    (root / "etc/apt/apt.conf.d").mkdir(parents=True)
    configure_chroot(root)
    holders = [path for path in tmp_path.rglob("*") if path.is_file() and b"s3cr3t" in path.read_bytes()]
    assert root / "etc/apt/auth.conf.d/host.conf" in holders
    assert [path for path in holders if path.stat().st_mode & 0o077] == []


def test_a_proxy_that_a_program_of_the_host_detects_is_named_in_a_chroot(
    host: Callable[[Mapping[str, str]], Path], tmp_path: Path
) -> None:
    detector = tmp_path / "detect"
    detector.write_text("#!/bin/sh\ncase $1 in *inside*) echo DIRECT ;; *) echo http://proxy.example:3142 ;; esac\n")
    detector.chmod(0o755)
    authority = tmp_path / "authority.pem"
    authority.write_text("a certificate\n")
    conf = host({}) / "apt.conf"
    conf.write_text(
        f'{conf.read_text()}Acquire::http::Proxy-Auto-Detect "{detector}";\nAcquire::https::CaInfo "{authority}";\n'
        'Acquire::http::Proxy::other.example "http://second.example:3128";\n'
    )
    root = tmp_path / "session/root"
    for directory in ("apt.conf.d", "sources.list.d"):
        (root / "etc/apt" / directory).mkdir(parents=True)
    (root / "etc/apt/sources.list.d/debian.sources").write_text(
        "URIs: http://debian.example/debian http://inside.example/debian https://closed.example/debian\n"
    )
    configure_chroot(root)
    options = (root / "etc/apt/apt.conf.d/10host").read_text()
    assert "Detect" not in options
    assert 'Acquire::http::Proxy::debian.example "http://proxy.example:3142";\n' in options
    assert 'Acquire::http::Proxy::inside.example "DIRECT";\n' in options
    assert 'Acquire::http::Proxy::other.example "http://second.example:3128";\n' in options
    assert (root / "etc/ssl/certs/ca-certificates.crt").is_file()
    assert (root / str(authority).lstrip("/")).read_text() == "a certificate\n"


def test_a_mirror_that_is_taken_unsigned_is_named_at_the_end_of_a_build(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_package, "make_build_chroot", lambda _: tmp_path)
    for options, problems in (
        ("Trusted: no\n", []),
        (
            "Allow-Weak: no\nTrusted: yes\n",
            [
                "http://***@mirror.example.org/debian: taken without a valid signature, for this machine's apt sets "
                "Trusted: whoever owns this mirror owns the packages"
            ],
        ),
    ):
        made = build.Build(replace(project), tmp_path, PlainSigner())  # type: ignore[arg-type]
        place = "http://reader:s3cr3t@mirror.example.org/debian"
        vars(made.project)["mirror"] = Mirror(place, place, archive_options=options)  # where the property keeps it
        build.STEPS[0].act(made)
        assert made.problems == problems


def test_a_build_without_security_updates_names_the_missing_key(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_package, "make_build_chroot", lambda _: tmp_path)
    made = build.Build(replace(project), tmp_path, PlainSigner())  # type: ignore[arg-type]
    vars(made.project)["mirror"] = Mirror("http://mirror.example.org/debian")
    build.STEPS[0].act(made)
    (problem,) = made.problems
    assert problem.startswith("no security updates of Debian: ")
    assert "repository security-mirror in openssi.toml" in problem
