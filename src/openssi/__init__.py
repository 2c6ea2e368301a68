"""The cluster software that the openssi packages install on a node."""

from openssi.moved_modules import install_finder

__version__ = "3.1.0"

install_finder()
