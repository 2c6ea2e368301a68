"""The cluster's keys: SSH host keys, and the key of the membership agents."""
