"""/etc/mkinitrd/mkinitrd.conf: how images are made unless an option of mkinitrd says otherwise."""

from pathlib import Path
from typing import NamedTuple

from openssi.core import files
from openssi.core.errors import Error
from openssi.core.text import edited_files
from openssi.initrd.formats.codecs import CODECS

FILE = "mkinitrd.conf"
AUTO = "auto"  # microcode: from Debian's packages


class ImageSettings(NamedTuple):
    """The keys of the file; paths are relative to its directory."""

    compress: str = "zstd"
    strict: bool = False  # missing firmware is an error
    microcode: tuple[str, ...] = (AUTO,)  # archives to put first, or AUTO
    overlays: tuple[str, ...] = ()  # archives to append


def read_image_settings(directory: Path) -> ImageSettings:
    """Return the settings of mkinitrd.conf in ``directory``, the defaults without that file; raises Error naming a wrong key.

    The archives in overlays.d are appended too, sorted by name. If the file is a symbolic link, those beside its target come first.
    """
    file = directory / FILE
    settings = _read_file(file.resolve())
    parents = [(directory / file.readlink()).parent.resolve(), directory] if file.is_symlink() else [directory]
    archives = (path for parent in dict.fromkeys(parents) for path in sorted((parent / "overlays.d").glob("*")))
    more = [str(path) for path in archives if not files.is_left_over(path)]
    return settings._replace(overlays=(*settings.overlays, *more))


def _read_file(path: Path) -> ImageSettings:
    try:
        lines = edited_files.read_edited_text(path).split("\n")
    except FileNotFoundError:
        return ImageSettings()
    if all(line.lstrip().startswith("#") or not line.strip() for line in lines):
        return ImageSettings()  # as the package has it
    from openssi.core import config  # its TOML parser and dataclasses take a tenth of a run

    settings = config.read_toml(path, ImageSettings)
    if settings.compress not in CODECS:
        raise Error(f"{path}: key 'compress': {settings.compress!r}: expected one of {', '.join(CODECS)}")
    for key, names in (("microcode", settings.microcode), ("overlays", settings.overlays)):
        for name in names:
            if not (path.parent / name).is_file() and not (name == AUTO and key == "microcode"):
                raise Error(f"{path}: key '{key}': {path.parent / name}: no such file")
    return settings._replace(
        microcode=tuple(name if name == AUTO else str(path.parent / name) for name in settings.microcode),
        overlays=tuple(str(path.parent / name) for name in settings.overlays),
    )
