# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: WAL commits are slow
    interval: 1m
    input_series:
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="0.5"}', values: 0+900x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="5.0"}', values: 0+900x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="10.0"}', values: 0+1000x60}
      - {series: 'stele_wal_commit_duration_seconds_bucket{namespace="a", job="stele", instance="p1", le="+Inf"}', values: 0+1000x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleWalCommitsSlow", namespace="a"}', value: 1}

  - name: a read replica falls behind, or does not start
    interval: 1m
    input_series:
      - {series: 'stele_replica_staleness_seconds{namespace="a", job="stele", instance="p1"}', values: 0.2x10 60+60x20}
      - {series: 'stele_read_replicas{namespace="a", job="stele", instance="p2", state="starting"}', values: 1 0x9 1x20}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleReadReplicaBehind", namespace="a"}', value: 2}

  - name: a replicated WAL is not offloaded, or cannot be sealed
    interval: 1m
    input_series:
      - {series: 'stele_wal_offload_lag_seconds{namespace="a", job="stele", instance="p1"}', values: 1x10 60+60x20}
      - {series: 'stele_partial_failures{namespace="a", job="stele", instance="m1", kind="wal_unsealed"}', values: 0x10 1x20}
      - {series: 'stele_partial_failures{namespace="a", job="stele", instance="m1", kind="shared_zone"}', values: 1x30}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleWalOffloadBehind", namespace="a"}', value: 1}
          - {labels: '{alertname="SteleWalUnsealed", namespace="a"}', value: 1}

  - name: replicas share a zone
    interval: 1m
    input_series:
      - {series: 'stele_partial_failures{namespace="a", job="stele", instance="m1", kind="shared_zone"}', values: 1x70}
    promql_expr_test:
      - eval_time: 65m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleSharedZone", namespace="a"}', value: 1}

  - name: writes stall
    interval: 1m
    input_series:
      - {series: 'stele_write_stalls_total{namespace="a", job="stele", instance="p1"}', values: 0+1x60}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 17m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleWriteStalls", namespace="a"}', value: 1}

  - name: flushes fail
    interval: 1m
    input_series:
      - {series: 'stele_flushes_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+1x60}
      - {series: 'stele_flushes_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+100x60}
      - {series: 'stele_flushes_total{namespace="b", job="stele", instance="p1", outcome="ok"}', values: 0+9000x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleFlushesFailing", namespace="a"}', value: 1}

  - name: compactions fail
    interval: 1m
    input_series:
      - {series: 'stele_compactions_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+1x60}
      - {series: 'stele_compactions_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+100x60}
      - {series: 'stele_compactions_total{namespace="b", job="stele", instance="p1", outcome="ok"}', values: 0+9000x60}
    promql_expr_test:
      - eval_time: 29m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 32m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleCompactionsFailing", namespace="a"}', value: 1}

  - name: a tablet has many sorted runs
    interval: 1m
    input_series:
      - {series: 'stele_sorted_runs_max{namespace="a", job="stele", instance="p1"}', values: 35+0x60}
      - {series: 'stele_sorted_runs_max{namespace="b", job="stele", instance="p1"}', values: 24+0x60}
    promql_expr_test:
      - eval_time: 29m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 31m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleHighReadAmplification", namespace="a"}', value: 1}

  - name: object requests fail
    interval: 1m
    input_series:
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+10x60}
      - {series: 'stele_object_requests_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+100x60}
      - {series: 'stele_object_requests_total{namespace="b", job="stele", instance="p1", outcome="ok"}', values: 0+9000x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleObjectStoreErrors", namespace="a"}', value: 1}
