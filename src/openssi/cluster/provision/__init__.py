"""Creating the cluster on its first node, and adding, changing and removing nodes."""
