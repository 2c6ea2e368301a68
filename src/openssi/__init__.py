"""The cluster software that the openssi packages install on a node."""

__version__ = "3.1.0"
