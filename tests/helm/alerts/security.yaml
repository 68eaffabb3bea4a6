# The namespace b holds a healthy release of the same name. The test's clock starts at the Unix epoch.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one pod still has the old certificate
    interval: 1m
    input_series:
      - {series: 'stele_tls_certificate_expiry_timestamp_seconds{namespace="a", job="stele", instance="p1", certificate="cluster"}', values: 500000+0x30}
      - {series: 'stele_tls_certificate_expiry_timestamp_seconds{namespace="a", job="stele", instance="p2", certificate="cluster"}', values: 9000000+0x30}
      - {series: 'stele_tls_certificate_expiry_timestamp_seconds{namespace="b", job="stele", instance="p1", certificate="cluster"}', values: 9000000+0x30}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleCertificateExpiring", namespace="a"}', value: 1}

  - name: audit events are dropped
    interval: 1m
    input_series:
      - {series: 'stele_audit_dropped_events_total{namespace="a", job="stele", instance="p1"}', values: 0+5x30}
      - {series: 'stele_audit_dropped_events_total{namespace="b", job="stele", instance="p1"}', values: 7+0x30}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleAuditEventsDropped", namespace="a"}', value: 1}
