"""Process IDs for the whole cluster."""
