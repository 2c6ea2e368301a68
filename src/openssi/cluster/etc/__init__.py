"""The files in /etc that are derived from clustertab, and the journal that undoes our changes."""
