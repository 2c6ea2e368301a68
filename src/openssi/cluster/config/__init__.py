"""The files that describe a cluster: clustertab, cluster.toml, fstab, service rules."""
