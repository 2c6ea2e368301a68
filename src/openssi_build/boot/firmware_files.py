"""The firmware files of a Debian release with their packages: the data by which mkinitrd says what to install."""

from __future__ import annotations

from collections.abc import Iterator

from debian.debfile import DebFile

from openssi.core import files
from openssi.core.run import output, run
from openssi.core.text.unified_diff import text_difference
from openssi.kernel.firmware import FILES, SUFFIXES
from openssi_build.project import Project
from openssi_build.upstream.apt import Apt

# Debian has firmware in this component, and a few packages in main, whose index of files would be 38 MB to fetch.
_COMPONENT = "non-free-firmware"
_OF_MAIN = ("firmware-ath9k-htc", "firmware-carl9170", "firmware-linux-free")
_DIRECTORIES = ("usr/lib/firmware/", "lib/firmware/")
_TIMEOUT = 900


def write_firmware_files(project: Project, *, dry_run: bool = False) -> None:
    """Write the list of the project's release to where mkinitrd reads it; with ``dry_run`` print the difference instead."""
    table: dict[str, str] = {}
    for path, package in [*_files_of_main(project), *_read_contents(project.apt(component=_COMPONENT))]:
        top = next((top for top in _DIRECTORIES if path.startswith(top)), None)
        if top:
            suffix = next((suffix for suffix in SUFFIXES if suffix and path.endswith(suffix)), "")
            table.setdefault(path.removeprefix(top).removesuffix(suffix), package)
    heading = f"# The firmware files of Debian {project.suite} and their packages. Written by: ./inv firmware-files\n"
    target = project.root / "src" / FILES.relative_to(FILES.parents[2])
    lines = [f"{name} {package}\n" for name, package in sorted(table.items()) if not set(name) & set(" \n")]
    text = heading + "".join(lines)
    if dry_run:
        old = target.read_text() if target.exists() else None
        project.say("\n".join(text_difference(str(target).lstrip("/"), old, text)) or "nothing changes")
        return
    changed = files.write_if_changed(target, text)
    project.say(f"{target.relative_to(project.root)}: {len(lines)} files{'' if changed else ', unchanged'}")


def _files_of_main(project: Project) -> Iterator[tuple[str, str]]:
    for package, deb in project.apt().download(_OF_MAIN).items():
        with DebFile(deb) as archive:
            yield from ((member.lstrip("./"), package) for member in archive.data.tgz().getnames())


def _read_contents(source: Apt) -> Iterator[tuple[str, str]]:
    """Yield each file of the component and its package, from the Contents index, which apt checks as it does Packages."""
    source.update()
    lists = source.root / "contents"
    (lists / "partial").mkdir(parents=True, exist_ok=True)
    target = "Acquire::IndexTargets::deb::Contents-all"
    options = [
        f"--option=Dir::State::Lists={lists}",
        f"--option={target}::MetaKey=$(COMPONENT)/Contents-all",
        f"--option={target}::ShortDescription=Contents",
        f"--option={target}::Description=$(RELEASE)/$(COMPONENT) Contents",
    ]
    env = {"APT_CONFIG": str(source.root / "apt.conf")}
    run(["apt-get", "-q", *options, "update"], env=env, log_to=source.root / "contents.log", timeout=_TIMEOUT)
    names = output(["apt-get", *options, "indextargets", "--format=$(FILENAME)", "Created-By: Contents-all"], env=env)
    text = output(["/usr/lib/apt/apt-helper", "cat-file", *names.decode().split()], env=env)
    for line in text.decode("utf-8", "replace").splitlines():
        path, _, places = line.rpartition(" ")
        yield path.rstrip(), places.split(",")[0].rpartition("/")[2]
