"""The named releases: what they offered, and the sites and clusters that they made."""
