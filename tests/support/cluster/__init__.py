"""A cluster as a directory or a chroot, and the commands that work on it."""
