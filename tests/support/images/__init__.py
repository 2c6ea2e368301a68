"""Kernels, modules and trees that boot images are made from and checked with."""
