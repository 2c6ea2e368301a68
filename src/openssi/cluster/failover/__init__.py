"""The operations of root failover: enabling it, updating the HA nodes, testing fences, DRBD replicas."""

from openssi.moved_modules import forward_names

forward_names(__name__)
