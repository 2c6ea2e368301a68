"""Strategies of hypothesis for the forms in which people and their programs write the same thing."""

from __future__ import annotations

from hypothesis import strategies as st

MACS = st.binary(min_size=5, max_size=5).map(lambda rest: (b"\x52" + rest).hex(":"))


@st.composite
def spell_mac(draw: st.DrawFn, mac: str, *, blanks: bool = True) -> str:
    """Draw ``mac`` as a switch, a label, Windows, macOS or a boot loader prints it."""
    raw = bytes.fromhex(mac.replace(":", ""))
    forms = [
        mac, raw.hex("-"), raw.hex(), raw.hex(".", 2), raw.hex("-", 2), raw.hex("-", 3), raw.hex("."),
        f"01-{raw.hex('-')}", f"01:{mac}", (b"\1" + raw).hex(".", -2), ":".join(f"{byte:x}" for byte in raw),
        *([raw.hex(" ")] if blanks else []),
    ]  # fmt: skip
    return draw(st.sampled_from([str.lower, str.upper]))(draw(st.sampled_from(forms)))


@st.composite
def save(draw: st.DrawFn, text: str) -> bytes:
    """Draw ``text`` as an editor saves it: in any encoding, with any line end, with or without the last one."""
    if draw(st.booleans()):
        text = text.removesuffix("\n")
    text = text.replace("\n", draw(st.sampled_from(["\n", "\r\n", "\r"])))
    encoding = draw(st.sampled_from(["utf-8", "cp1252", "utf-16-le", "utf-16-be", "utf-32-le"]))
    marked = encoding != "cp1252" and (encoding == "utf-32-le" or draw(st.booleans()))
    return (("\ufeff" if marked else "") + text).encode(encoding)


@st.composite
def edit(draw: st.DrawFn, text: str) -> bytes:
    """Draw ``text`` with indentation, empty lines and comments added, and saved in any way."""
    comments = st.sampled_from(["", "  ", "\t# für Jürgen", ' # it\'s "old", 2; #3'])
    lines = []
    for line in text.splitlines():
        lines += draw(st.lists(comments, max_size=1))
        lines.append(draw(st.sampled_from(["", "  ", "\t"])) + line + draw(comments))
    return draw(save("".join(f"{line}\n" for line in lines)))
