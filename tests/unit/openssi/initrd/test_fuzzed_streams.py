"""Images and modules that were cut off or overwritten: an Error, never a traceback, never a write."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from openssi.core.errors import Error
from openssi.initrd.formats import codecs, cpio

CONTENT = bytes(range(256)) * 64
COMPRESSED = {
    codec: codecs.compress_archive(cpio.pack_cpio([cpio.file_entry("a/b", CONTENT)], 1), codec)
    for codec in codecs.CODECS
}


@pytest.mark.parametrize("codec", codecs.CODECS)
@given(share=st.floats(0.01, 0.95))
def test_an_image_that_is_cut_off_anywhere_is_an_error(codec: str, share: float) -> None:
    image = COMPRESSED[codec]
    with pytest.raises(Error, match="image: "):
        list(codecs.read_segments(image[: int(len(image) * share)], "image"))


@given(st.sampled_from(["../x", "a/../../x", "/x", "..", "a/.."]), st.sampled_from(codecs.CODECS))
def test_a_name_that_leads_out_is_refused_under_any_compression(name: str, codec: str) -> None:
    image = codecs.compress_archive(cpio.pack_cpio([cpio.file_entry(name, b"x")], 0), codec)
    with pytest.raises(Error, match="leads out"):
        list(codecs.read_segments(image, "image"))
