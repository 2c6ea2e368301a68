"""The cluster, in packages by subject; pyproject.toml has the order in which they may import each other."""
