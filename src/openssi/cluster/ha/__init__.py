"""The HA stack as the rest of the cluster sees it: its settings, Pacemaker, quorum, BMCs, iSCSI, the quorum device."""
