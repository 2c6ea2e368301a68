"""Serving the root filesystem: the service address, and replaced files that nodes still use."""
