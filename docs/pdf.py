"""Make a PDF of each HTML document: pdf.py BASE-URL DIRECTORY HTML…; relative links become ones below BASE-URL.

What is copied from a PDF has a line break wherever the page has one. So no line of code is wrapped: a long command is continued
by backslashes, and a block that is still too wide gets a smaller font.
"""

import logging
import os
import re
import sys
from pathlib import Path
from xml.etree.ElementTree import Element, SubElement

from weasyprint import HTML

COLUMNS = 74  # of a block in a list in a list, with page and font of style.css
LONGEST_INLINE = 40  # characters of code in a sentence that stay in one line
LONGEST_IN_TABLE = 28  # characters of a word; a longer one may break there: else a table gets wider than the page
WORD = re.compile(r"""(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+""")  # of a shell


def fold_command(line: str) -> str:
    """Return a line of a shell in lines of COLUMNS, as far as its words allow; a comment stays behind the last one."""
    lines, begin = [], 0
    for word in list(WORD.finditer(line))[1:]:
        if word[0].startswith("#"):
            break
        if word.end() - begin > COLUMNS - len("     \\"):
            lines.append(line[begin : word.start()].rstrip())
            begin = word.start()
    return " \\\n    ".join([*lines, line[begin:]]) if len(line) > COLUMNS else line


def fit_block(block: Element) -> None:
    """Replace the content of a <pre> by text that needs no wrapping."""
    text = "".join(block.itertext())
    if "sh" in block.get("class", "").split() and "<<" not in text:  # the lines of a here-document are no commands
        text = "\n".join(map(fold_command, text.split("\n")))
    block[:], block.text = [], None
    scale = COLUMNS / max(COLUMNS, *map(len, text.split("\n")))
    SubElement(block, "span", style=f"display: block; white-space: pre; font-size: {scale:.3f}em").text = text


def keep_words(code: Element, *, in_table: bool) -> None:
    """Let a <code> break only at its blanks, a short one in a sentence not at all."""
    text = code.text or ""
    code.text = None
    for word in [text] if len(text) <= LONGEST_INLINE and not in_table else text.split(" "):
        if len(code):
            code[-1].tail = " "
        style = "white-space: nowrap"
        if in_table:  # WeasyPrint takes a row of such spans for one word when it sizes a column
            style = f"{style}; display: inline-block" if len(word) <= LONGEST_IN_TABLE else ""
        SubElement(code, "span", style=style).text = word


base_url, directory, *documents = sys.argv[1:]
logging.getLogger("weasyprint").setLevel(logging.ERROR)
for document in documents:
    html = HTML(filename=document, base_url=base_url)
    for pre in list(html.etree_element.iter("pre")):
        fit_block(pre)
    in_tables = set(html.etree_element.iterfind(".//table//code"))
    for inline in list(html.etree_element.iter("code")):
        keep_words(inline, in_table=inline in in_tables)
    html.write_pdf(Path(directory, Path(document).with_suffix(".pdf").name))
# Pango may still read the fonts in a thread of its own. Python would unload the library under it on the way out,
# and now and then that ends with a segmentation fault.
os._exit(0)
