"""Run in a chroot with ADDRESS [dry]: get the keys for a witness as ssi-failover on --witness-host does."""

import sys
from pathlib import Path

from openssi.cluster.ha.qdevice import fetch_witness_keys
from openssi.core.errors import Error

try:
    print(fetch_witness_keys(Path("/"), sys.argv[1], lambda line: print(f"warning: {line}"), dry="dry" in sys.argv))
except Error as error:
    sys.exit(f"error: {error}")
