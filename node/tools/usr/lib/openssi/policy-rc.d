#!/bin/sh
# policy-rc.d: which units maintainer scripts may start: on the init node all, on another node those that it runs.
# The exit statuses are those of /usr/share/doc/init-system-helpers: 101 forbidden, 104 allowed.
read -r role 2>/dev/null </run/ssi/role || exit 104
if [ "$role" != node ]; then
    # Every package asks here before it stops or starts a unit.
    [ "${1:-}" != --quiet ] || shift
    [ -z "${DPKG_MAINTSCRIPT_NAME:-}" ] || /usr/lib/openssi/forward-action "$@"
    exit 104
fi
case $1 in --*) exit 104 ;; esac
for unit in "$1" "$1.service"; do
    [ -e "/run/systemd/generator/openssi-node.target.wants/$unit" ] && exit 104
done
exit 101
