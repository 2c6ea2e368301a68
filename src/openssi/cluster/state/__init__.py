"""State on the shared root: where a service writes, who has a file open, and giving each node its own copy."""
