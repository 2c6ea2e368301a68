"""README on a machine that has nothing but Debian and a clone.

It is the release, Debian 12 or 13, that these tests do not run on: a fresh machine of CI is such a newcomer itself.
"""

from __future__ import annotations

import os
import platform
import re
from pathlib import Path

import pytest
from support.toolchain import workflows
from support.toolchain.checkout import clone
from support.tools import needs

from openssi_build.packages import derived, source_package
from openssi_build.project import Project
from openssi_build.upstream import chroot
from openssi_build.upstream.chroot_base import make_chroot_base
from openssi_build.verify import published_tree, verifier

pytestmark = [pytest.mark.integration, pytest.mark.exhaustive]
_TIMEOUT_S = 1800
_NOT_FOR_A_BUILD = r".*-server$|qemu|aptly|reprepro|apt-mirror|debmirror|shellcheck|dnsmasq|tinyproxy|systemd$"
_AUTHORITIES = Path("/etc/ssl/certs/ca-certificates.crt")


def test_both_commands_of_readme_work_on_a_clean_debian(
    root: Path, cache: Path, project: Project, tmp_path: Path
) -> None:
    needs("mmdebstrap", "git")
    suite = "bookworm" if platform.freedesktop_os_release().get("VERSION_CODENAME") == "trixie" else "trixie"
    first, second = _commands(root)
    with chroot.Chroot(make_chroot_base(cache, suite)) as machine:
        machine.copy_in(clone(root, tmp_path / "openssi"), "/root/openssi")
        # What other tests have made from nothing: the chroot to build in, and the derived packages.
        made = {path.parent for path in derived.build_derived_packages(project, strict=True).files}
        for place in (source_package.make_build_chroot(project), *made):
            for path in (place, place.with_name(f"{place.name}.sha256")):
                machine.copy_in(path, f"/root/.cache/openssi/{path.relative_to(cache)}")
        # How this machine reaches Python's index holds for the new one too.
        env = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        if _AUTHORITIES.exists():
            machine.copy_in(_AUTHORITIES, "/root/authorities.crt")
            env["PIP_CERT"] = "/root/authorities.crt"
        log = tmp_path / "log"
        # The steps of CI before it calls ./inv.
        workflow = workflows.load(root / workflows.GITLAB)
        for line in workflow["default"]["before_script"]:
            machine.run(
                ["sh", "-eu", "-c", line],
                env={"CI_PROJECT_DIR": "/root/openssi", "WITHOUT_SECRETS": workflow["variables"]["WITHOUT_SECRETS"]},
                network=True,
                log_to=log,
                timeout=900,
            )

        def run(line: str, *, network: bool) -> str:
            log.unlink(missing_ok=True)
            try:
                machine.run(line.split(), cwd="/root/openssi", env=env, network=network, log_to=log, timeout=_TIMEOUT_S)
            except Exception:
                print(log.read_text(errors="replace")[-4000:])
                raise
            return log.read_text(errors="replace")

        output = run(first, network=True)
        assert "publish: snapshot 1 " in output
        assert not re.search(r"\bderived package \S+ is left out: ", output), output
        assert re.search(r"^Installing Debian packages for build-repo:\n(  \S+ +\w.*\n)+", output, re.MULTILINE), output
        installed = machine.output(["dpkg-query", "--show", "--showformat=${Package}\n"]).decode().split()
        assert [name for name in installed if re.match(_NOT_FOR_A_BUILD, name)] == []
        tools = {path.name for path in (machine.path / "root/openssi/out/venv/bin").iterdir()}
        assert ("invoke" in tools, tools & {"ruff", "mypy", "pytest", "moto_server"}) == (True, set())
        archive = machine.path / "root/openssi/out/repo"
        keyring = (archive / "openssi-archive-keyring.gpg").read_bytes()
        assert verifier.check_tree(published_tree.DirectoryTree(archive), "trixie", keyring).faults == []
        # The second time nothing is fetched: it works with no network.
        assert "snapshot 1," in run(first, network=False)
        # The whole of it would call this test again.
        run("./inv --install-only test --only unit", network=True)
        output = run(f"{second} --only unit", network=False)
        assert re.search(r"\b\d+ passed\b.* in \d", output), output
        assert not re.search(r"^SKIPPED ", output, re.MULTILINE), output
        _, out, err = machine.status(["./inv", "doctor"], cwd="/root/openssi", network=True, timeout=600)
        states = {line.split()[1]: line.split()[0] for line in out.decode().splitlines()}
        assert len(states) >= 8
        assert "problem" not in states.values(), out.decode() + err.decode()


def _commands(root: Path) -> tuple[str, str]:
    """Return README's two commands."""
    lines = re.findall(r"^    (\./inv \S+) +#", (root / "README.md").read_text(), re.MULTILINE)
    assert lines[:2] == ["./inv build-repo", "./inv test"]
    return lines[0], lines[1]
