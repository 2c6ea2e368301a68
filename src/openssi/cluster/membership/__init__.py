"""Which nodes are up, and their load."""

from openssi.moved_modules import forward_names

forward_names(__name__)
