#!/bin/sh
# Run in mount and pid namespaces of its own: started_once.sh UNITS NAME...: a systemd starts each service; prints their results.
set -eu
. "$(dirname "$0")/user_systemd.sh"
shift
for name; do
    systemctl --user start "$name"
    systemctl --user show --value --property=ActiveState "$name"
done
