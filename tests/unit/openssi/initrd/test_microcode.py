from __future__ import annotations

from pathlib import Path

from openssi.initrd import microcode
from openssi.initrd.formats import codecs


def install(top: Path, **contents: bytes) -> Path:
    for name, content in contents.items():
        path = top / name.replace("__", "/").replace("_", "-")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    return top


def test_microcode_of_the_nodes_processors_is_where_the_kernel_and_the_processor_read_it(tmp_path: Path) -> None:
    install(tmp_path, intel_ucode__06_8f_08=b"I" * 48, intel_ucode__06_8f_07=b"other", amd_ucode__x=b"no microcode")
    (tmp_path / "amd-ucode/microcode_amd.bin").write_bytes(b"A" * 10)
    archive = microcode.pack_microcode([tmp_path], ["06-8f-08", "06-01-01"])
    contents = {
        entry.name: entry.content
        for segment in codecs.read_segments(archive, "archive")
        for entry in segment.entries
        if entry.content
    }
    assert contents == {
        "kernel/x86/microcode/GenuineIntel.bin": b"I" * 48,
        "kernel/x86/microcode/AuthenticAMD.bin": b"A" * 10,
    }
    assert archive.index(b"I" * 48) % 16 == 0
    assert archive.index(b"A" * 10) % 16 == 0


def test_without_a_package_of_microcode_the_image_gets_none(tmp_path: Path) -> None:
    assert microcode.pack_microcode([tmp_path], ["06-8f-08"]) == b""


def test_processors_are_those_that_the_nodes_have_noted(tmp_path: Path) -> None:
    for number, model in ((1, 143), (2, 143), (3, 85)):
        directory = tmp_path / f"cluster/node{number}"
        directory.mkdir(parents=True)
        text = f"vendor_id\t: GenuineIntel\ncpu family\t: 6\nmodel\t\t: {model}\nstepping\t: 8\n"
        (directory / "processor").write_text(text)
    assert microcode.list_processors(tmp_path) == ["06-55-08", "06-8f-08"]
