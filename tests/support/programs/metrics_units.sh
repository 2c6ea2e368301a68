#!/bin/sh
# Run in mount and pid namespaces of its own: metrics_units.sh UNITS: a systemd has the units of the metrics, for the tree /run/tree.
# Prints what there is at each step.
set -eu
. "$(dirname "$0")/user_systemd.sh"
debian=/run/tree/var/lib/prometheus/node-exporter
mkdir -p $debian /run/tree/run/ssi/connections /run/tree/usr/bin
echo 1 >/run/tree/run/ssi/nodenum
echo init >/run/tree/run/ssi/role
running() { systemctl --user list-units --state=active --plain --no-legend 'openssi-*' | cut -d ' ' -f 1 | grep -v @ | xargs; }

systemctl --user start openssi-metrics.service # as the rule `once` does
echo "not installed: $(running)"
install /bin/true /run/tree/usr/bin/prometheus-node-exporter
systemctl --user start prometheus-node-exporter.service prometheus-node-exporter-apt.service
until [ -e $debian/openssi.prom ]; do sleep 0.1; done
systemctl --user start openssi-metrics@full.service
echo "installed: $(running)"
cat $debian/*.prom
systemctl --user stop openssi-metrics.service # as follow-root does
until [ "$(running)" = openssi-textfiles.service ]; do sleep 0.1; done
echo "handed over: $(ls $debian)"
systemctl --user start openssi-metrics.service
until [ -e $debian/openssi.prom ]; do sleep 0.1; done
systemctl --user stop prometheus-node-exporter.service
until [ -z "$(running)" ] && ! mountpoint -q $debian; do sleep 0.1; done
echo "on the shared root: $(ls $debian)"
