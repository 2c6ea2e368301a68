"""Which nodes are up, and their load."""

from openssi.cluster.moved_modules import forward_names

forward_names(__name__)
