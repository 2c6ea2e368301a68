"""Virtual machines: their consoles and devices, network boots, and the walk through the install guide."""
