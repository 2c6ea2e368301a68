"""The checkout itself: its sources, tasks, documents and workflows."""
