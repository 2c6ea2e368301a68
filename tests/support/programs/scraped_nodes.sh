#!/bin/sh
# Run in a chroot that has our programs, with the nodes of desktop_nodes.sh: each runs the membership agent and the exchange of loads.
# Nodes 1 and 2 export the metrics, and machine 9 is Prometheus. Prints NAME=ANSWER for each question of the test.
# There is no systemd: the programs of the units are started by hand.
set -eu
for program in systemctl systemd-run; do ln -s /bin/true /usr/local/bin/$program; done
# shellcheck source=tests/support/programs/desktop_nodes.sh
. /programs/desktop_nodes.sh
sed -i /^cvip/d /cluster/etc/cluster.toml
serf keygen >/cluster/etc/serf-key
echo 'kept_by_administrator 1' >/var/lib/prometheus/node-exporter/kept.prom
for number in 1 2 3; do
    on $number rm /run/ssi/members.json /run/ssi/loads.json
    on $number sh -c "echo $([ $number = 1 ] && echo init || echo node) >/run/ssi/role; : >/run/ssi/up"
    start $number /usr/lib/openssi/membership
    start $number /usr/lib/openssi/exchange-loads
done
for number in 1 2; do
    on $number /usr/lib/openssi/metrics-files mount
    on $number sh -c "echo 'collected_on_node $number' >/var/lib/prometheus/node-exporter/collector.prom"
    start $number prometheus-node-exporter --collector.disable-defaults --collector.textfile
done
cat >/prometheus.yml <<EOT
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [/usr/share/openssi/prometheus/alerts.yml]
scrape_configs:
  - job_name: node
    static_configs: [{targets: ["10.0.0.1:9100", "10.0.0.2:9100"]}]
EOT
start 9 prometheus --config.file=/prometheus.yml --storage.tsdb.path=/tmp/data --web.listen-address=127.0.0.1:9090

query() { on 9 promtool query instant http://127.0.0.1:9090 "$1" 2>/dev/null | sed 's/ @.*//' | sort | paste -s; }
# await QUERY: refresh the metrics until it has a result; print that
await() {
    until query "$1" | grep .; do
        for number in 1 2; do on $number /usr/lib/openssi/metrics-files quick 2>>/nodes/$number.log; done
        sleep 0.5
    done
}
# Both exporters see all well, and the rules have seen that.
await 'sum(openssi_node_state{state="UP"}) == 6 and min(openssi_source_up) == 1 and count(openssi_node_cpus) == 6' >/dev/null
await 'instance:openssi_refresh_timestamp_seconds:newest unless on () ALERTS{alertstate="firing", node="3"}' >/dev/null
on 1 /usr/lib/openssi/metrics-files full 2>>/nodes/1.log
echo "checks=$(await 'count(count by (check) (openssi_problems)) == 2')"
echo "errors=$(await 'sum(node_textfile_scrape_error) and count(node_textfile_scrape_error) == 2')"
echo "own=$(await 'sum by (instance) (collected_on_node) and on () count(collected_on_node) == 2')"
echo "kept=$(await 'sum by (instance) (kept_by_administrator)')"
ip link set port3 down
await 'sum(openssi_node_lost{node="3"}) == 2' >/dev/null
echo "firing=$(await 'ALERTS{alertstate="firing", node="3"}')"
