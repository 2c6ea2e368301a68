"""HA nodes, their BMCs and quorum devices, and the failures that tests cause."""
