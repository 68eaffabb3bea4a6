# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a target is down, and its lag raises no second alert
    interval: 1m
    input_series:
      - {series: 'stele_connector_failing{namespace="a", job="stele", instance="p1", kind="export", connector="c"}', values: 1+0x60}
      - {series: 'stele_connector_failing{namespace="a", job="stele", instance="p2", kind="export", connector="c"}', values: 1+0x60}
      - {series: 'stele_connector_lag_seconds{namespace="a", job="stele", instance="p1", kind="export", connector="c"}', values: 4000+60x60}
      - {series: 'stele_connector_failing{namespace="b", job="stele", instance="p1", kind="export", connector="c"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleConnectorFailing", namespace="a"}', value: 1}

  - name: a source falls behind, while an export waits for its interval
    interval: 1m
    input_series:
      - {series: 'stele_connector_lag_seconds{namespace="a", job="stele", instance="p1", kind="source", connector="c"}', values: 400+60x60}
      - {series: 'stele_connector_failing{namespace="a", job="stele", instance="p1", kind="source", connector="c"}', values: 0+0x60}
      - {series: 'stele_connector_lag_seconds{namespace="a", job="stele", instance="p1", kind="export", connector="c"}', values: 400+60x60}
      - {series: 'stele_connector_lag_seconds{namespace="b", job="stele", instance="p1", kind="source", connector="c"}', values: 1+0x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleConnectorLagging", namespace="a"}', value: 1}

  - name: only new dead letters alert
    interval: 1m
    input_series:
      - {series: 'stele_connector_dead_letters_total{namespace="a", job="stele", instance="p1", kind="source", connector="c"}', values: 3+0x20 4+0x20}
      - {series: 'stele_connector_dead_letters_total{namespace="b", job="stele", instance="p1", kind="source", connector="c"}', values: 3+0x60}
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 23m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleConnectorDeadLetters", namespace="a"}', value: 1}

  - name: a slot grows past its threshold
    interval: 1m
    input_series:
      - {series: 'stele_connector_retained_log_bytes{namespace="a", job="stele", instance="p1", kind="source", connector="c"}', values: 0+100x60}
      - {series: 'stele_connector_retained_log_warning_bytes{namespace="a", job="stele", instance="p1", kind="source", connector="c"}', values: 1000+0x60}
      - {series: 'stele_connector_retained_log_bytes{namespace="b", job="stele", instance="p1", kind="source", connector="c"}', values: 10+0x60}
      - {series: 'stele_connector_retained_log_warning_bytes{namespace="b", job="stele", instance="p1", kind="source", connector="c"}', values: 1000+0x60}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 22m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleSourceRetainsLog", namespace="a"}', value: 1}
