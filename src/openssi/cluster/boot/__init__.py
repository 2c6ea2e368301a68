"""How nodes boot: which kernel, the DHCP and TFTP services, and local boot devices."""
