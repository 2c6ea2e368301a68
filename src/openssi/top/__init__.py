"""The live view of the cluster, ssi-top, and the exchange of the busiest processes that feeds it."""
