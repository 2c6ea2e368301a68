"""Terminals by LTSP: their image, and the boot server for their network. They are no nodes."""
