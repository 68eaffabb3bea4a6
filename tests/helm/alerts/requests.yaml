# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a tenth of the queries fail
    interval: 1m
    input_series:
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", status="500"}', values: 0+10x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", status="200"}', values: 0+90x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/healthz", method="GET", status="200"}', values: 0+9000x60}
      - {series: 'stele_http_requests_total{namespace="b", job="stele", instance="p1", route="/v1/sql", method="POST", status="200"}', values: 0+9000x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleHighErrorRate", namespace="a"}', value: 1}

  - name: REST writes are rejected
    interval: 1m
    input_series:
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="429"}', values: 0+2x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="200"}', values: 0+98x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="GET", status="200"}', values: 0+9000x60}
      - {series: 'stele_http_requests_total{namespace="b", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="200"}', values: 0+9000x60}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleWritesRejected", namespace="a"}', value: 1}

  - name: Bigtable writes are rejected
    interval: 1m
    input_series:
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/google.bigtable.v2.Bigtable/MutateRows", method="POST", status="503"}', values: 0+2x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/google.bigtable.v2.Bigtable/MutateRows", method="POST", status="200"}', values: 0+98x60}
    promql_expr_test:
      - eval_time: 17m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleWritesRejected", namespace="a"}', value: 1}

  - name: row reads are slow
    interval: 1m
    input_series:
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="GET", le="0.5"}', values: 0+900x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="GET", le="5.0"}', values: 0+900x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="GET", le="10.0"}', values: 0+1000x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="GET", le="+Inf"}', values: 0+1000x60}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleHighLatency", namespace="a"}', value: 1}
