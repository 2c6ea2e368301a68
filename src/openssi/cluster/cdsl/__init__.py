"""Context-dependent symbolic links: files that each node has for itself."""

from openssi.moved_modules import forward_names

forward_names(__name__)
