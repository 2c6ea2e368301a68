"""The names of the packages that a site publishes."""

from __future__ import annotations

import re
from pathlib import Path

from openssi_build.client_files import KEYRING
from openssi_build.packages.recipes import read_derivations
from openssi_build.sources import find_sources, list_kernel_files

# The packages of a kernel by its version, such as linux-image-6.12.57+deb13-amd64; from Debian 14 on a kernel has several.
_KERNELS = [f"linux-{part}-{digit}*" for part in ("image", "base", "binary", "modules") for digit in range(1, 10)]


def list_own_names(root: Path) -> list[str]:
    """Return the names of the packages of the site ``root``: its own, the derived ones, and the kernels (``*``: any end).

    Of the kernels' metapackages these are the ones that kernels/ names.
    """
    control = (find_sources(root) / "debian/control").read_text(encoding="utf-8")
    own = re.findall(r"^(?:Source|Package): (\S+)$", control, re.MULTILINE)
    derived = [name for derivation in read_derivations(root) for name in (derivation.name, *derivation.recipe.packages)]
    kernels = "".join(path.read_text(encoding="utf-8") for path in list_kernel_files(root).values())
    metapackages = re.findall(r"""^package\s*=\s*["'](\S+)["']""", kernels, re.MULTILINE)
    return [*dict.fromkeys([*own, Path(KEYRING).stem, *derived, *metapackages]), *_KERNELS]
