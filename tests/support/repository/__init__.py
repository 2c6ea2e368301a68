"""Repositories, packages, signers and targets that are made for tests."""
