# No alert fires at any time in these cases.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: an idle standalone process
    interval: 1m
    input_series:
      - {series: 'up{namespace="a", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="p1", role="up"}', values: 1+0x60}
      - {series: 'process_start_time_seconds{namespace="a", job="stele", instance="p1"}', values: 1000+0x60}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'stele_lease_valid{namespace="a", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'stele_gateway_ready{namespace="a", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'stele_cluster_tablets{namespace="a", job="stele", instance="p1", state="unavailable"}', values: 0+0x60}
      - {series: 'stele_cluster_tablets{namespace="a", job="stele", instance="p1", state="open"}', values: 4+0x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/readyz", method="GET", status="200"}', values: 0+6x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="200"}', values: 0+0x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="503"}', values: 0+0x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", le="1.0"}', values: 0+0x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", le="+Inf"}', values: 0+0x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="1.0"}', values: 0+0x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="+Inf"}', values: 0+0x60}
      - {series: 'stele_write_stalls_total{namespace="a", job="stele", instance="p1"}', values: 0+0x60}
      - {series: 'stele_sorted_runs_max{namespace="a", job="stele", instance="p1"}', values: 3+0x60}
      - {series: 'stele_flushes_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+0x60}
      - {series: 'stele_flushes_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+0x60}
      - {series: 'stele_compactions_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+0x60}
      - {series: 'stele_compactions_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+0x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+0x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+0x60}
      - {series: 'stele_controller_reconciles_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+0x60}
      - {series: 'stele_controller_reconciles_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+0x60}
      - {series: 'process_resident_memory_bytes{namespace="a", job="stele", instance="p1"}', values: 40+0x60}
      - {series: 'stele_memory_limit_bytes{namespace="a", job="stele", instance="p1"}', values: 100+0x60}
      - {series: 'process_open_fds{namespace="a", job="stele", instance="p1"}', values: 50+0x60}
      - {series: 'process_max_fds{namespace="a", job="stele", instance="p1"}', values: 1024+0x60}
      - {series: 'stele_derived_failing{namespace="a", job="stele", instance="p1", table="app.t"}', values: 0+0x60}
      - {series: 'stele_derived_stale{namespace="a", job="stele", instance="p1", table="app.t"}', values: 0+0x60}
      - {series: 'stele_controller_pods{namespace="a", job="stele", instance="p1", state="failed"}', values: 0+0x60}
      - {series: 'stele_controller_pod_failures_total{namespace="a", job="stele", instance="p1", reason="error"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 60m
        expr: count_over_time(ALERTS{alertstate="firing"}[60m])
        exp_samples: []

  - name: load with client errors, slow queries and single failures
    interval: 1m
    input_series:
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="200"}', values: 0+1000x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="429"}', values: 0+1x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", status="400"}', values: 0+500x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", status="429"}', values: 0+100x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/readyz", method="GET", status="503"}', values: 0+500x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", le="0.5"}', values: 0+995x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", le="5.0"}', values: 0+995x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", le="10.0"}', values: 0+1000x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/rows", method="POST", le="+Inf"}', values: 0+1000x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", le="0.5"}', values: 0+0x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", le="5.0"}', values: 0+0x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", le="10.0"}', values: 0+1000x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", le="+Inf"}', values: 0+1000x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/ingest", method="POST", le="0.5"}', values: 0+0x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/ingest", method="POST", le="5.0"}', values: 0+0x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/ingest", method="POST", le="10.0"}', values: 0+1000x60}
      - {series: 'stele_http_request_duration_seconds_bucket{namespace="a", job="stele", instance="p1", route="/v1/tables/{table}/ingest", method="POST", le="+Inf"}', values: 0+1000x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="0.5"}', values: 0+995x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="5.0"}', values: 0+995x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="10.0"}', values: 0+1000x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="+Inf"}', values: 0+1000x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+1000x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="not_found"}', values: 0+500x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="conflict"}', values: 0+500x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+1x60}
      - {series: 'stele_write_stalls_total{namespace="a", job="stele", instance="p1"}', values: 0+0x9 3+0x50}
      - {series: 'stele_flushes_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+0x9 3+0x50}
      - {series: 'stele_compactions_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+0x9 3+0x50}
      - {series: 'stele_controller_pod_failures_total{namespace="a", job="stele", instance="p1", reason="evicted"}', values: 0+0x9 3+0x50}
    promql_expr_test:
      - eval_time: 60m
        expr: count_over_time(ALERTS{alertstate="firing"}[60m])
        exp_samples: []

  - name: a rolling upgrade
    interval: 1m
    input_series:
      - {series: 'up{namespace="a", job="stele", instance="m0"}', values: 1+0x4 0 0 0 1+0x50}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m0"}', values: 1+0x4 stale _ 0 1+0x50}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m0"}', values: 3+0x4 stale _ 3 3+0x50}
      - {series: 'process_start_time_seconds{namespace="a", job="stele", instance="m0"}', values: 1+0x4 stale _ 2+0x50}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="m0", role="master"}', values: 1+0x4 stale _ 1 1+0x50}
      - {series: 'up{namespace="a", job="stele", instance="m1"}', values: 1+0x7 0 0 0 1+0x50}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m1"}', values: 1+0x7 stale _ 0 1+0x50}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m1"}', values: 3+0x7 stale _ 3 3+0x50}
      - {series: 'process_start_time_seconds{namespace="a", job="stele", instance="m1"}', values: 1+0x7 stale _ 2+0x50}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="m1", role="master"}', values: 1+0x7 stale _ 1 1+0x50}
      - {series: 'up{namespace="a", job="stele", instance="m2"}', values: 1+0x10 0 0 0 1+0x50}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m2"}', values: 1+0x10 stale _ 0 1+0x50}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m2"}', values: 3+0x10 stale _ 3 3+0x50}
      - {series: 'process_start_time_seconds{namespace="a", job="stele", instance="m2"}', values: 1+0x10 stale _ 2+0x50}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="m2", role="master"}', values: 1+0x10 stale _ 1 1+0x50}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="old", role="tabletserver", version="1"}', values: 1+0x5 stale}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="new", role="tabletserver", version="2"}', values: _x8 1+0x55}
      - {series: 'stele_lease_valid{namespace="a", job="stele", instance="old"}', values: 1+0x4 0 stale}
      - {series: 'stele_lease_valid{namespace="a", job="stele", instance="new"}', values: _x8 0 1+0x55}
      - {series: 'stele_gateway_ready{namespace="a", job="stele", instance="g"}', values: 1+0x5 0 1+0x55}
      - {series: 'stele_cluster_tablets{namespace="a", job="stele", instance="m0", state="unavailable"}', values: 0+0x5 9 9 0 4 0+0x55}
      - {series: 'stele_controller_pods{namespace="a", job="stele", instance="c", state="pending"}', values: 0+0x5 2 2 0+0x55}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", status="200"}', values: 0+10x60}
      - {series: 'stele_http_requests_total{namespace="a", job="stele", instance="p1", route="/v1/sql", method="POST", status="503"}', values: 0+0x9 3+0x50}
    promql_expr_test:
      - eval_time: 60m
        expr: count_over_time(ALERTS{alertstate="firing"}[60m])
        exp_samples: []
