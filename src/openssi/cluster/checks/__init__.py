"""What is wrong: with a machine before it becomes a cluster, and with a running cluster."""
