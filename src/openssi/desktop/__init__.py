"""Desktops at the cluster's address: one for each user, on whichever node has room."""
