"""This machine's network: addresses, interfaces, listening sockets, and probes of its neighbours."""
