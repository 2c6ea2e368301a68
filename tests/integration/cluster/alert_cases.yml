# For promtool test rules: all alerts that fire at a moment. The exporters a and b report the cluster c, each minute.
rule_files: [/usr/share/openssi/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: a lost node is one alert, however long it is down
    input_series:
      - &a {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="a", check="quick"}', values: 0+60x120}
      - &b {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="b", check="quick"}', values: 0+60x120}
      - {series: 'openssi_node_lost{cluster="c", instance="a", node="3"}', values: 0 1x60}
      - {series: 'openssi_node_lost{cluster="c", instance="b", node="3"}', values: 0 1x60}
      - {series: 'openssi_node_state{cluster="c", instance="a", node="3", state="DOWN"}', values: 0 1x60}
      - {series: 'openssi_node_state{cluster="c", instance="b", node="3", state="DOWN"}', values: 0 1x60}
    promql_expr_test:
      - expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="OpenSSINodeDown", cluster="c", node="3"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="OpenSSINodeDown", cluster="c", node="3"}', value: 1}

  - name: a node that was shut down has half an hour
    input_series:
      - *a
      - *b
      - {series: 'openssi_node_lost{cluster="c", instance="a", node="3"}', values: 0x60}
      - {series: 'openssi_node_lost{cluster="c", instance="b", node="3"}', values: 0x60}
      - {series: 'openssi_node_state{cluster="c", instance="a", node="3", state="DOWN"}', values: 1x60}
      - {series: 'openssi_node_state{cluster="c", instance="b", node="3", state="DOWN"}', values: 1x60}
    promql_expr_test:
      - expr: *firing
        eval_time: 29m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="OpenSSINodeStaysOff", cluster="c", node="3"}', value: 1}

  - name: an exporter with an old view does not count
    input_series:
      - *a
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="b", check="quick"}', values: -60x20}
      - {series: 'openssi_node_lost{cluster="c", instance="a", node="3"}', values: 0x20}
      - {series: 'openssi_node_lost{cluster="c", instance="b", node="3"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []

  - name: an alert outlasts a root failover
    input_series:
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="a", check="quick"}', values: 0 60 stale}
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="b", check="quick"}', values: _ _ _ 180+60x30}
      - {series: 'openssi_node_lost{cluster="c", instance="a", node="3"}', values: 1 1 stale}
      - {series: 'openssi_node_lost{cluster="c", instance="b", node="3"}', values: _ _ _ 1x3 0x30}
      - {series: 'openssi_node_serves_root{cluster="c", instance="a", node="1"}', values: 1 1 stale}
      - {series: 'openssi_node_serves_root{cluster="c", instance="a", node="2"}', values: 0 0 stale}
      - {series: 'openssi_node_serves_root{cluster="c", instance="b", node="2"}', values: _ _ _ 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="OpenSSINodeDown", cluster="c", node="3"}', value: 1}
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="OpenSSINodeDown", cluster="c", node="3"}', value: 1}
          - {labels: '{alertname="OpenSSIRootServerChanged", cluster="c"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples: []

  - name: a silent node
    input_series:
      - *a
      - *b
      - {series: 'openssi_node_silent{cluster="c", instance="a", node="2"}', values: 1x10}
      - {series: 'openssi_node_silent{cluster="c", instance="b", node="2"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="OpenSSINodeSilent", cluster="c", node="2"}', value: 1}

  - name: failover is not ready
    input_series:
      - *a
      - *b
      - {series: 'openssi_failover_ready{cluster="c", instance="a"}', values: 0x10}
      - {series: 'openssi_failover_ready{cluster="c", instance="b"}', values: 0x10}
      - {series: 'openssi_drbd_up_to_date_replicas{cluster="c", instance="a", volume="0"}', values: 2x10}
      - {series: 'openssi_drbd_up_to_date_replicas{cluster="c", instance="b", volume="0"}', values: 2x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OpenSSIFailoverNotReady", cluster="c"}', value: 1}

  - name: two degraded volumes, which also block failover, are one alert
    input_series:
      - *a
      - *b
      - {series: 'openssi_failover_ready{cluster="c", instance="a"}', values: 0x10}
      - {series: 'openssi_failover_ready{cluster="c", instance="b"}', values: 0x10}
      - {series: 'openssi_drbd_up_to_date_replicas{cluster="c", instance="a", volume="0"}', values: 1x10}
      - {series: 'openssi_drbd_up_to_date_replicas{cluster="c", instance="b", volume="0"}', values: 1x10}
      - {series: 'openssi_drbd_up_to_date_replicas{cluster="c", instance="a", volume="1"}', values: 1x10}
      - {series: 'openssi_drbd_up_to_date_replicas{cluster="c", instance="b", volume="1"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OpenSSIDrbdDegraded", cluster="c"}', value: 1}

  - name: a port without real servers
    input_series:
      - *a
      - *b
      - {series: 'openssi_cvip_real_servers{cluster="c", instance="a", port="80"}', values: 0x10}
      - {series: 'openssi_cvip_real_servers{cluster="c", instance="b", port="80"}', values: 0x10}
      - {series: 'openssi_cvip_real_servers{cluster="c", instance="a", port="443"}', values: 1x10}
      - {series: 'openssi_cvip_real_servers{cluster="c", instance="b", port="443"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="OpenSSIPortWithoutRealServers", cluster="c", port="80"}', value: 1}

  - name: critical problems, but no warnings
    input_series:
      - *a
      - *b
      - {series: 'openssi_problems{cluster="c", instance="a", check="quick", level="warning"}', values: 3x20}
      - {series: 'openssi_problems{cluster="c", instance="b", check="quick", level="warning"}', values: 3x20}
      - {series: 'openssi_problems{cluster="c", instance="a", check="quick", level="critical"}', values: 0x4 1x10}
      - {series: 'openssi_problems{cluster="c", instance="b", check="quick", level="critical"}', values: 0x4 1x10}
      - {series: 'openssi_problems{cluster="c", instance="a", check="full", level="critical"}', values: 0x4 2x10}
      - {series: 'openssi_problems{cluster="c", instance="b", check="full", level="critical"}', values: 0x4 2x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="OpenSSICriticalProblems", cluster="c"}', value: 1}

  - name: unreadable sources
    input_series:
      - *a
      - *b
      - {series: 'openssi_source_up{cluster="c", instance="a", source="membership"}', values: 0x10}
      - {series: 'openssi_source_up{cluster="c", instance="b", source="membership"}', values: 0x10}
      - {series: 'openssi_source_up{cluster="c", instance="a", source="problems"}', values: 0x10}
      - {series: 'openssi_source_up{cluster="c", instance="b", source="problems"}', values: 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OpenSSISourceUnreadable", cluster="c"}', value: 1}

  - name: a file that is no longer refreshed
    input_series:
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="a", check="quick"}', values: 0x120}
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="b", check="quick"}', values: 0x120}
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="a", check="full"}', values: 0x120}
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="b", check="full"}', values: 0x120}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="OpenSSIMetricsStale", cluster="c"}', value: 1}

  - name: an exporter that no longer answers
    input_series:
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="a", check="quick"}', values: 0 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="OpenSSIMetricsStale", cluster="c"}', value: 1}

  - name: a check that no longer ends
    input_series:
      - *a
      - *b
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="a", check="full"}', values: 0x120}
      - {series: 'openssi_refresh_timestamp_seconds{cluster="c", instance="b", check="full"}', values: 0x120}
    promql_expr_test:
      - expr: *firing
        eval_time: 89m
        exp_samples: []
      - expr: *firing
        eval_time: 92m
        exp_samples:
          - {labels: '{alertname="OpenSSICheckStale", cluster="c"}', value: 1}

  - name: nothing is scraped
    input_series: []
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OpenSSIMetricsMissing"}', value: 1}
