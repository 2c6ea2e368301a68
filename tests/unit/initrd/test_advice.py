"""What to type after a change of the driver list or the hooks, wherever a reader finds it."""

import re

from support.tools import ROOT

_TYPED = re.compile(r"mkinitrd((?: -[^\n]*)?)(?:[\s,&]|and|then)+ssi-ksync")


def test_the_images_of_all_kernels_are_renewed_for_nodes_may_boot_any() -> None:
    files = [
        *(ROOT / "initrd").rglob("*"),
        *(ROOT / "node/mkinitrd").rglob("*"),
        *(ROOT / "src/openssi").rglob("*.py"),
        ROOT / "docs/INSTALL.md",
    ]
    options = {
        str(path.relative_to(ROOT)): words
        for path in files
        if path.is_file()
        for words in _TYPED.findall(path.read_text())
    }
    assert {"initrd/modules.default", "initrd/parts/network.sh", "docs/INSTALL.md"} <= options.keys()
    assert [place for place, words in options.items() if not words.startswith(" --all")] == []
