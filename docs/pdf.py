"""Make a PDF of each HTML document: pdf.py BASE-URL DIRECTORY HTML…; relative links become ones below BASE-URL."""

import logging
import os
import sys
from pathlib import Path

from weasyprint import HTML

base_url, directory, *documents = sys.argv[1:]
logging.getLogger("weasyprint").setLevel(logging.ERROR)
for document in documents:
    HTML(filename=document, base_url=base_url).write_pdf(Path(directory, Path(document).with_suffix(".pdf").name))
# Pango may still read the fonts in a thread of its own. Python would unload the library under it on the way out,
# and now and then that ends with a segmentation fault.
os._exit(0)
