"""The cluster as metrics for Prometheus."""
