# shellcheck shell=sh
# On a member of root failover, pacemaker's commands find the engine only from within the HA layer.
if [ -e /run/ssi/failover ]; then
    crm_mon() { /usr/lib/openssi/in-layer crm_mon "$@"; }
    crm_resource() { /usr/lib/openssi/in-layer crm_resource "$@"; }
    stonith_admin() { /usr/lib/openssi/in-layer stonith_admin "$@"; }
fi
