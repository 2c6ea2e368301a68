"""Plugins and settings of pytest."""
