"""`inv doctor`: check this machine for problems, and show the fix for each. Every check tries the real thing."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from openssi.core import qemu, run
from openssi.core.errors import CommandError, Error, redact_passwords
from openssi_build.dev import host_packages
from openssi_build.project import Project
from openssi_build.repository.formats.release import parse_date
from openssi_build.repository.snapshots import read_newest_snapshot
from openssi_build.signing import gpg, signers
from openssi_build.upstream import chroot

_LEAST_GB, _GOOD_GB = 4, 12  # a build alone; all tests and a trial cluster
_MACHINE_GB = 1.6  # memory of the qemu process of one node, emulated
_OLDEST_PYTHON = (3, 11)


@dataclass(frozen=True)
class Finding:
    """The result of a check: ``state`` is ok, slow (it works, but not at full speed), warning or problem."""

    check: str
    state: str
    text: str
    remedy: str = ""

    def line(self) -> str:
        """Return the finding as a line of the report."""
        return f"{self.state:<8} {self.check:<11} {self.text}" + (f" ({self.remedy})" if self.remedy else "")


def check_python(version: tuple[int, ...] = tuple(sys.version_info[:3])) -> Finding:
    """Check the interpreter's version."""
    text = ".".join(map(str, version))
    if version < _OLDEST_PYTHON:
        return Finding("python", "problem", f"{text}: expected 3.11 or newer", "use Debian 12 or 13")
    return Finding("python", "ok", text)


def check_packages(build_deps: Path, groups: Collection[str] | None = None) -> Finding:
    """Check that the Debian packages of ``groups`` of the list ``build_deps``, or all, are installed; count the others that are not."""
    listed = host_packages.read_host_packages(build_deps)
    missing = host_packages.find_missing_packages(listed)
    if names := " ".join(package.name for package in missing if groups is None or package.group in groups):
        return Finding("packages", "problem", f"missing: {names}", f"apt install {names}")
    if missing:
        return Finding("packages", "ok", f"all that build-repo needs; {len(missing)} of other tasks are not installed")
    return Finding("packages", "ok", f"all {len(listed)} of packaging/build-deps")


# As chroot_session.py does it; some containers allow mounts alone.
_NEW_ROOT = "mount -t tmpfs tmpfs /tmp; cd /tmp; mkdir old; exec pivot_root . old"


def check_namespaces() -> Finding:
    """Check that this user can make the namespaces of chroots and test networks."""
    user = "root" if os.geteuid() == 0 else "an ordinary user"
    try:
        chroot.check_privileges()
        options = [] if os.geteuid() == 0 else ["--user", "--map-root-user", "--map-auto"]
        run.run(
            ["unshare", *options, "--mount", "--pid", "--ipc", "--net", "--fork", "sh", "-ec", _NEW_ROOT], timeout=30
        )
    except CommandError as problem:
        remedy = "in a container: start it privileged; else as root: sysctl kernel.unprivileged_userns_clone=1"
        restricted = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
        if restricted.exists() and restricted.read_text().strip() == "1":
            remedy = "as root: sysctl kernel.apparmor_restrict_unprivileged_userns=0"
        return Finding("namespaces", "problem", problem.message, remedy)
    except Error as problem:
        return Finding("namespaces", "problem", problem.message, problem.hint)
    return Finding("namespaces", "ok", f"as {user}")


def check_disk_space(check: str, directory: Path) -> Finding:
    """Check the free space of the filesystem that has ``directory``."""
    free = shutil.disk_usage(directory).free / 1e9
    text = f"{directory}: {free:.0f} GB free"
    if not os.access(directory, os.W_OK):
        return Finding(check, "problem", f"{directory}: not writable", f"as root: chown {os.geteuid()} {directory}")
    if free < _LEAST_GB:
        return Finding(check, "problem", f"{text}, a build needs {_LEAST_GB}", "make room")
    if free < _GOOD_GB:
        return Finding(check, "slow", f"{text}, all tests and a trial cluster need {_GOOD_GB}", "make room")
    return Finding(check, "ok", text)


def check_memory(machines: int = 3, source: Path = Path("/proc/meminfo")) -> Finding:
    """Check that a trial cluster of ``machines`` machines fits into the free memory."""
    match = re.search(r"^MemAvailable: +(\d+) kB", source.read_text(), re.MULTILINE)
    free = int(match[1]) / 1e6 if match else 0
    needed = machines * _MACHINE_GB
    text = f"{free:.1f} GB of memory free"
    if free < needed:
        return Finding("memory", "slow", f"{text}, {machines} virtual machines need {needed:.1f}", "end other programs")
    return Finding("memory", "ok", text)


def check_kvm(probe: Callable[[], str] = qemu.find_accelerator, device: Path = Path("/dev/kvm")) -> Finding:
    """Check by a real guest that virtual machines run under KVM."""
    try:
        if probe() == "kvm":
            return Finding("kvm", "ok", "a guest ran under it")
    except Error as problem:
        return Finding("kvm", "problem", problem.message, problem.hint)
    if not device.exists():
        cause, remedy = f"no {device}", "switch virtualization on in the firmware setup, or nested virtualization"
    elif not os.access(device, os.R_OK | os.W_OK):
        cause, remedy = f"{device}: no permission", "as root: adduser YOU kvm, then log in again"
    else:
        cause, remedy = (
            f"{device} exists, but no guest runs under it",
            "modprobe kvm_intel or kvm_amd, and see dmesg; a virtual machine needs nested virtualization",
        )
    return Finding("kvm", "slow", f"{cause}: guests are emulated, about ten times slower", remedy)


def check_signing_key(project: Project) -> Finding:
    """Check that gpg makes a key and signs, and that the keys of [signing] are present, at least the public ones."""
    try:
        with gpg.GpgHome() as home:
            home.generate("probe <probe@openssi.invalid>", expires="0")
        if signers.signs_with_development_key(project.settings.signing):
            return Finding("gpg", "ok", "works; no keys in [signing], so a development key signs")
        try:
            signers.open_unchecked_signer(project.settings.signing, project.root).close()
        except Error:
            signers.open_known_keys(project.settings.signing, project.root).close()
            return Finding("gpg", "ok", "works; no secret key here: build-repo needs --unsigned or --development-key")
        with signers.open_signer(project.settings.signing, project.root) as signer:
            signer.clearsign(b"probe\n", int(time.time()))
            return Finding("gpg", "ok", f"signs with {', '.join(signer.fingerprints)}")
    except Error as problem:
        return Finding("gpg", "problem", problem.message, problem.hint or "see [signing] in openssi.toml")


def check_validity(repo: Path, now: float) -> Iterator[Finding]:
    """Check that a third of the validity of the Release in ``repo`` is left; no finding without one that expires."""
    try:
        newest = read_newest_snapshot(repo)
    except Error as problem:
        yield Finding("repository", "problem", problem.message, problem.hint)
        return
    if newest and newest.valid_until:
        text = f"{repo}: clients refuse it from {gpg.format_day(newest.valid_until)} on"
        if (newest.valid_until - now) * 3 > newest.valid_until - newest.date:
            yield Finding("repository", "ok", text)
        else:
            yield Finding("repository", "warning", text, "inv pull renew publish")


def check_mirror(project: Project) -> Iterator[Finding]:
    """Check that Debian's mirror has the suite, and that this machine's clock is not behind it."""
    suite = project.suite
    try:
        archive = project.mirror.archive
    except Error as problem:
        yield Finding("mirror", "problem", problem.message, problem.hint)
        return
    try:
        release = project.mirror.fetch_release(suite)
    except Error as problem:
        yield Finding(
            "mirror", "problem", problem.message, "repair /etc/apt, or set mirror or a proxy: see openssi.toml"
        )
        return
    yield Finding("mirror", "ok", f"{redact_passwords(archive)} has {suite}")
    date = re.search(r"^Date: (.*)$", release, re.MULTILINE)
    yield check_clock(date[1] if date else "", time.time())


def check_clock(date: str, now: float) -> Finding:
    """Check that ``now`` is not before ``date``, the time at which the mirror's Release was made."""
    try:
        mirror_time = parse_date(date)
    except Error:
        return Finding("clock", "problem", f"the mirror's Release has the date '{date}'", "use another mirror")
    if now < mirror_time - 10:
        return Finding(
            "clock",
            "problem",
            f"{(mirror_time - now) / 3600:.1f} hours behind the mirror",
            "set it: timedatectl set-ntp true",
        )
    return Finding("clock", "ok", time.strftime("%F %T UTC", time.gmtime(now)))


def examine_machine(project: Project) -> Iterator[Finding]:
    """Yield the finding of each check as soon as the check ends."""
    yield check_python()
    yield check_packages(
        host_packages.BUILD_DEPS, host_packages.narrow_groups(host_packages.BUILD_GROUPS, project.sources)
    )
    yield check_namespaces()
    project.out.mkdir(exist_ok=True)
    yield check_disk_space("out", project.out)
    yield check_disk_space("cache", project.cache)
    yield check_signing_key(project)
    yield from check_validity(project.repo, time.time())
    yield from check_mirror(project)
    yield check_memory()
    if run.find_program(project.platform.qemu):
        yield check_kvm()
    else:
        yield Finding("kvm", "ok", "not tried: qemu is not installed, and no build needs it")


def report_findings(findings: Iterator[Finding], say: Callable[[str], None], *, as_json: bool = False) -> None:
    """Print each finding as it comes, or all of them as JSON; raises Error if one of them is a problem."""
    all_findings = []
    for finding in findings:
        all_findings.append(finding)
        if not as_json:
            say(finding.line())
    if as_json:
        say(json.dumps([asdict(finding) for finding in all_findings], indent=2))
    problems = [finding.check for finding in all_findings if finding.state == "problem"]
    if problems:
        raise Error(f"doctor: {len(problems)} to repair: {', '.join(problems)}")
