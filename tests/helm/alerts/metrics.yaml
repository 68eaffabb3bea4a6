# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: lasting rejections alert, and one bad request does not
    interval: 1m
    input_series:
      - {series: 'stele_samples_received_total{namespace="a", job="stele", protocol="influx", outcome="rejected"}', values: 0+5x30}
      - {series: 'stele_samples_received_total{namespace="b", job="stele", protocol="influx", outcome="rejected"}', values: 0+0x10 9+0x20}
      - {series: 'stele_samples_received_total{namespace="b", job="stele", protocol="influx", outcome="stored"}', values: 0+900x30}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 13m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleSamplesRejected", namespace="a"}', value: 1}
