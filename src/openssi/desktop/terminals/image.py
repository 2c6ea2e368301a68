"""The terminals' image: built by mmdebstrap and LTSP in a chroot of its own. It has nothing of the cluster, not even its address.

An image is a directory ``RECIPE-SERIAL`` that never changes, so a terminal that boots gets a kernel and modules that match.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
from pathlib import Path

from openssi.core import files, run
from openssi.core.errors import CommandError, Error
from openssi.core.platforms import host_architecture
from openssi.desktop.terminals import apt_sources

STATE = "var/lib/openssi-terminals"
IMAGES = f"{STATE}/images"
LOG = "var/log/openssi-terminals.log"
NAME = re.compile(r"([0-9a-f]{16})-([0-9]+)")
BIOS_LOADER, UEFI_LOADER = "undionly.kpxe", "snponly.efi"
SERVED = ("vmlinuz", "initrd.img", "ltsp.img", "root.img", BIOS_LOADER, UEFI_LOADER)
_WORK = f"{STATE}/build"
_NEEDED_GIB, _NEEDED_FILES = 3, 50_000  # the chroot, its packages and the image
_VERSION = 1  # of the recipe: raise it when bootstrap_command() changes its result
_BUILD_S = 6 * 3600.0  # only against a program that hangs


def recipe_directory() -> Path:
    """Return the directory of what the image is made from: in the checkout, or as the package installs it."""
    checkout = Path(__file__).resolve().parents[4] / "node/desktop/usr/share/openssi/terminal"
    return checkout if checkout.is_dir() else Path("/usr/share/openssi/terminal")


def read_suite(root: Path) -> str:
    """Return the name of the Debian release of the tree ``root``; Error if it has none."""
    if match := re.search(r'^VERSION_CODENAME="?([a-z]+)', files.read_text_or_empty(root / "etc/os-release"), re.M):
        return match[1]
    raise Error("/etc/os-release: no VERSION_CODENAME: expected a release of Debian")


def hash_recipe(suite: str) -> str:
    """Return the first part of the name of each image that this version builds for ``suite``."""
    top = recipe_directory()
    digest = hashlib.sha256(f"{_VERSION} {suite} {host_architecture().name}".encode())
    for path in sorted(path for path in top.rglob("*") if path.is_file() and path.suffix != ".pyc"):
        digest.update(b"\0%s\0%s" % (bytes(path.relative_to(top)), path.read_bytes()))
    return digest.hexdigest()[:16]


def _list_images(root: Path) -> list[tuple[int, str, Path]]:
    """Return serial number, recipe and directory of each image, the oldest first."""
    matches = ((NAME.fullmatch(path.name), path) for path in (root / IMAGES).glob("*"))
    return sorted((int(match[2]), match[1], path) for match, path in matches if match)


def is_whole(image: Path) -> bool:
    """Return True if the directory ``image`` has all that a terminal fetches."""
    return all((image / name).is_file() for name in SERVED)


def find_image(root: Path) -> str | None:
    """Return the name of the newest image that is whole and of today's recipe; None without one."""
    wanted = hash_recipe(read_suite(root))
    return next(
        (path.name for _, recipe, path in _list_images(root)[::-1] if recipe == wanted and is_whole(path)), None
    )


def check_build(root: Path) -> None:
    """Raise Error if an image cannot be built in the tree ``root``, for lack of mmdebstrap or of free space."""
    if run.find_program("mmdebstrap") is None:
        raise run.missing_program("mmdebstrap")
    place = next(path for path in (root / STATE, *(root / STATE).parents) if path.exists())
    status = os.statvfs(place)
    # What a killed build has left is removed first.
    left = [path.lstat() for path in (root / _WORK).rglob("*")]
    free = (status.f_bavail * status.f_frsize + 512 * sum(one.st_blocks for one in left)) / 2**30
    if free < _NEEDED_GIB:
        raise Error(
            f"/{STATE}: {free:.1f} GiB free: building the terminals' image needs {_NEEDED_GIB} GiB",
            hint="free some space",
        )
    if status.f_files and status.f_favail + len(left) < _NEEDED_FILES:
        raise Error(
            f"/{STATE}: {status.f_favail} inodes free: building the terminals' image needs {_NEEDED_FILES}",
            hint="remove some files",
        )


def bootstrap_command(suite: str, chroot: Path, apt_configuration: Path) -> list[str | Path]:
    """Return the command that makes ``chroot``, with the files to serve in its /srv/served."""
    recipe = recipe_directory()
    lines = (recipe / "packages").read_text().splitlines()
    packages = [f"linux-image-{host_architecture().name}", *(line for line in lines if line and line[0] != "#")]
    return [
        # Its mounts and processes end with us, however we end. Its packages do not learn this node's name.
        *run.ENDING, "unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", "--",
        "sh", "-c", 'hostname terminal && "$@"', "sh",
        "nice", "env", f"RECIPE={recipe}",
        "mmdebstrap", "--mode=root", "--variant=apt", "--format=directory", "--skip=cleanup,check/signed-by",
        f'--aptopt=#include "{apt_configuration}";',
        "--dpkgopt=force-unsafe-io",
        *(f"--include={package}" for package in packages),
        '--essential-hook=cp -R "$RECIPE/root/." "$1"',
        '--customize-hook=cp "$RECIPE/pack" "$1/tmp/pack" && chroot "$1" env -i PATH="$PATH" sh /tmp/pack',
        suite, chroot, "",  # no mirror of mmdebstrap's choice
    ]  # fmt: skip


def build_image(root: Path) -> str:
    """Build a new image beside the others and return its name; the caller holds the lock. Error with apt's reason, or the log."""
    suite, work, log = read_suite(root), root / _WORK, root / LOG
    name = f"{hash_recipe(suite)}-{max((serial for serial, _, _ in _list_images(root)), default=0) + 1}"
    _remove_work(work)
    work.mkdir(parents=True)
    (root / IMAGES).mkdir(exist_ok=True)
    log.unlink(missing_ok=True)
    try:
        configuration = apt_sources.write_apt_configuration(root, work / "apt", apt_sources.read_apt_options())
        run.run(bootstrap_command(suite, work / "chroot", configuration), log_to=log, timeout=_BUILD_S)
        served = work / "chroot/srv/served"
        for path in served.iterdir():
            with path.open("rb") as stream:
                os.fsync(stream.fileno())
        files.sync_directory(served)
        served.rename(root / IMAGES / name)
        files.sync_directory(root / IMAGES)
    except CommandError as problem:
        reason = re.search(r"^E: (.*)", files.read_text_or_empty(log), re.MULTILINE)
        raise Error(f"the terminals' image: {reason[1] if reason else 'not built'}", hint=f"see /{LOG}") from problem
    finally:
        _remove_work(work)
    return name


def _remove_work(work: Path) -> None:
    run.run(["rm", "--recursive", "--force", "--one-file-system", work])


def remove_other_images(root: Path, name: str) -> None:
    """Remove all images but ``name``, and what a killed build has left; the caller holds the lock."""
    _remove_work(root / _WORK)
    for _, _, path in _list_images(root):
        if path.name != name:
            shutil.rmtree(path)
