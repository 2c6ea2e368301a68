"""The programs by which sites mirror repositories take ours whole, and their copies serve a client."""

from __future__ import annotations

import functools
import http.server
import json
import re
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.repository.publishing import SignedRepository
from support.tools import needs

from openssi.core import run
from openssi_build.signing.gpg import GpgHome
from openssi_build.upstream.private_apt import lay_private_apt
from openssi_build.verify.loopback_web import serve_directory

pytestmark = pytest.mark.integration
SUITE = "trixie"


class _Proxy(http.server.SimpleHTTPRequestHandler):
    """Answers for every host: apt-mirror finds its own files only if the address has no port."""

    def log_message(self, format: str, *arguments: object) -> None:
        """Say nothing."""

    def translate_path(self, path: str) -> str:
        """Return the file for a path, or for the URL that a proxy is asked for."""
        return super().translate_path(re.sub(r"^http://[^/]*", "", path))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> SignedRepository:
    """A repository with a package of an architecture, one of all, and a source."""
    needs("gpg", "apt-get")
    made = SignedRepository(tmp_path_factory.mktemp("site"))
    made.publish(made.deb("one"), made.deb("common", architecture="all"), made.source("one", "1.0-1", ["one"]))
    return made


@pytest.fixture(scope="module")
def address(site: SignedRepository) -> Iterator[str]:
    """The address of the published repository, which is a proxy, too."""
    handler = functools.partial(_Proxy, directory=str(site.repo))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def mirror_by_apt_mirror(site: SignedRepository, address: str, base: Path) -> Path:
    """Mirror by apt-mirror; return the top of the copy, as the others do."""
    for name in ("skel", "mirror", "var"):
        (base / name).mkdir()
    source = f"http://mirror.example {SUITE} main"
    (base / "list").write_text(f"set base_path {base}\nset run_postmirror 0\ndeb-amd64 {source}\ndeb-src {source}\n")
    run.run(["apt-mirror", base / "list"], env={"http_proxy": address, "no_proxy": ""}, timeout=300)
    return base / "mirror/mirror.example"


def mirror_by_debmirror(site: SignedRepository, address: str, base: Path) -> Path:
    """Mirror by debmirror."""
    host = address.removeprefix("http://")
    options = ["--method=http", f"--host={host}", "--root=/", "--arch=amd64", f"--dist={SUITE}", "--section=main"]
    run.run(["debmirror", *options, f"--keyring={site.keyring}", "--rsync-extra=none", base / "copy"], timeout=300)
    return base / "copy"


def mirror_by_reprepro(site: SignedRepository, address: str, base: Path) -> Path:
    """Mirror by reprepro update."""
    (base / "conf").mkdir()
    common = "Components: main\nArchitectures: amd64 source\n"
    (base / "conf/distributions").write_text(f"Codename: {SUITE}\n{common}Update: ours\n")
    with GpgHome() as home:
        (key,) = home.receive(site.keyring.read_bytes(), "keyring")
        (base / "conf/updates").write_text(
            f"Name: ours\nMethod: {address}\nSuite: {SUITE}\n{common}VerifyRelease: {key[-16:]}\n"
        )
        run.run(["reprepro", "--basedir", base, "update"], env={"GNUPGHOME": str(home.path)}, timeout=300)
    return base


def mirror_by_aptly(site: SignedRepository, address: str, base: Path) -> Path:
    """Mirror by aptly mirror, and publish a snapshot of it."""
    settings = {"rootDir": str(base), "architectures": ["amd64"], "gpgProvider": "gpg"}
    (base / "aptly.conf").write_text(json.dumps(settings))
    keyring = f"-keyring={site.keyring}"
    for words in (
        ["mirror", "create", "-with-sources", keyring, "ours", address, SUITE, "main"],
        ["mirror", "update", keyring, "ours"],
        ["snapshot", "create", "first", "from", "mirror", "ours"],
        ["publish", "snapshot", "-architectures=amd64,source", "-skip-signing", f"-distribution={SUITE}", "first"],
    ):
        run.run(["aptly", f"-config={base / 'aptly.conf'}", *words], env={"HOME": str(base)}, timeout=300)
    return base / "public"


@pytest.mark.parametrize(
    ("program", "mirror", "signed"),
    [
        ("apt-mirror", mirror_by_apt_mirror, True),
        ("debmirror", mirror_by_debmirror, True),
        ("reprepro", mirror_by_reprepro, False),  # these two write Releases of their own
        ("aptly", mirror_by_aptly, False),
    ],
)
def test_a_copy_of_the_repository_serves_a_client(
    site: SignedRepository,
    address: str,
    tmp_path: Path,
    program: str,
    mirror: Callable[[SignedRepository, str, Path], Path],
    signed: bool,
) -> None:
    needs(program)
    (tmp_path / "copy").mkdir()
    with serve_directory(mirror(site, address, tmp_path / "copy")) as uri:
        trust = f"Signed-By: {site.keyring}" if signed else "Trusted: yes"
        source = f"Types: deb deb-src\nURIs: {uri}\nSuites: {SUITE}\nComponents: main\n{trust}\n"
        lay_private_apt(tmp_path / "client", source, "amd64")
        env = {"APT_CONFIG": str(tmp_path / "client/apt.conf")}
        run.run(["apt-get", "update"], env=env, timeout=300)
        code, _, err = run.run_status(["apt-get", "download", "one", "common"], cwd=tmp_path, env=env, timeout=300)
        assert code == 0, err
        run.run(["apt-get", "source", "--download-only", "one"], cwd=tmp_path, env=env, timeout=300)
    names = {path.name for path in tmp_path.iterdir() if path.is_file()}
    assert names >= {"one_1.0_amd64.deb", "common_1.0_all.deb", "one_1.0-1.dsc", "one_1.0.orig.tar.xz"}
