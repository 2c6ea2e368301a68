"""Running commands on other nodes."""
