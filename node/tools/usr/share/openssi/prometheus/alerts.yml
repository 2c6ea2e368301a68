# Alerts on the metrics of ssi-status(8). List this file, or a copy, under rule_files in prometheus.yml.
#
# One fault is one alert: no alert has the label "instance", and of several exporters only the one with the newest metrics counts.
# keep_firing_for bridges a root failover, during which no node exports.
groups:
  - name: openssi
    rules:
      - record: instance:openssi_refresh_timestamp_seconds:newest
        expr: topk by (cluster) (1, openssi_refresh_timestamp_seconds{check="quick"})

      - alert: OpenSSINodeDown
        expr: >-
          max by (cluster, node) (openssi_node_lost and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest) == 1
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.cluster }} is not reachable"
          description: "It was not shut down. Check its power and its link, or remove it with ssi-rmnode {{ $labels.node }}."

      - alert: OpenSSINodeStaysOff
        expr: >-
          max by (cluster, node) (
            (openssi_node_state{state="DOWN"} unless ignoring (state) openssi_node_lost == 1)
            and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest
          ) == 1
        for: 30m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.cluster }} was shut down and has not come back"
          description: "Power it on, or remove it with ssi-rmnode {{ $labels.node }}."

      - alert: OpenSSINodeSilent
        expr: >-
          max by (cluster, node) (openssi_node_silent and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest) == 1
        for: 2m
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.cluster }} is up but sends no load"
          description: "Its root filesystem is not responding, or openssi-loads has stopped there."

      - alert: OpenSSIRootServerChanged
        expr: count by (cluster) (max by (cluster, node) (max_over_time(openssi_node_serves_root[15m])) == 1) > 1
        labels: {severity: warning}
        annotations:
          summary: "Another node has taken over the root filesystem of {{ $labels.cluster }}"
          description: "ssi-failover shows which one."

      # A degraded replica has an alert of its own.
      - alert: OpenSSIFailoverNotReady
        expr: >-
          min by (cluster) (
            (openssi_failover_ready unless on (cluster, instance) openssi_drbd_up_to_date_replicas < 2)
            and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest
          ) == 0
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} would not survive the loss of its init node"
          description: "ssi-failover shows why."

      - alert: OpenSSIDrbdDegraded
        expr: >-
          min by (cluster) (
            openssi_drbd_up_to_date_replicas and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest
          ) < 2
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A DRBD replica of {{ $labels.cluster }} is not up to date"
          description: "The root filesystem cannot fail over until it is. ssi-failover shows its state."

      - alert: OpenSSIPortWithoutRealServers
        expr: >-
          max by (cluster, port) (
            openssi_cvip_real_servers and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest
          ) == 0
        for: 2m
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.cluster }} serves port {{ $labels.port }} of the CVIP"
          description: "No node listens on it, or all that do are drained. ssi-status lists the real servers."

      - alert: OpenSSICriticalProblems
        expr: >-
          max by (cluster) (
            openssi_problems{level="critical"} and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest
          ) > 0
        for: 2m
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has critical problems"
          description: "ssi-status --check lists them, each with a fix."

      - alert: OpenSSISourceUnreadable
        expr: >-
          min by (cluster) (openssi_source_up and on (cluster, instance) instance:openssi_refresh_timestamp_seconds:newest) == 0
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Some metrics of {{ $labels.cluster }} are missing, and their alerts cannot fire"
          description: "ssi-status --prometheus >/dev/null on the init node says which, and why."

      # An old file, and one that is no longer scraped. After a day of the latter, OpenSSIMetricsMissing takes over.
      - alert: OpenSSIMetricsStale
        expr: time() - max by (cluster) (max_over_time(openssi_refresh_timestamp_seconds{check="quick"}[1d])) > 300
        labels: {severity: critical}
        annotations:
          summary: "The metrics of {{ $labels.cluster }} are more than 5 minutes old"
          description: "The init node is down, the root filesystem is not responding, or openssi-metrics.service has stopped."

      - alert: OpenSSICheckStale
        expr: >-
          max by (cluster) (openssi_refresh_timestamp_seconds{check="quick"})
          - max by (cluster) (max_over_time(openssi_refresh_timestamp_seconds{check="full"}[1d])) > 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The health check of {{ $labels.cluster }} has not finished for more than an hour"
          description: "See systemctl status openssi-metrics@full on the init node."

      - alert: OpenSSIMetricsMissing
        expr: absent_over_time(openssi_refresh_timestamp_seconds[1d])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets metrics from no OpenSSI cluster"
          description: "Scrape node_exporter on each node that can be the init node."
