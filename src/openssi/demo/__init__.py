"""The demo: five acts that show a cluster by its real commands, and check their results."""
