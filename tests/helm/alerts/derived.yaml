# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: two gateways report one failing table
    interval: 1m
    input_series:
      - {series: 'stele_derived_failing{namespace="a", job="stele", instance="p1", table="app.t"}', values: 1+0x60}
      - {series: 'stele_derived_failing{namespace="a", job="stele", instance="p2", table="app.t"}', values: 1+0x60}
      - {series: 'stele_derived_failing{namespace="a", job="stele", instance="p1", table="app.u"}', values: 0+0x60}
      - {series: 'stele_derived_failing{namespace="b", job="stele", instance="p1", table="app.t"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleDerivedTableFailing", namespace="a"}', value: 1}

  - name: only a new repair alerts
    interval: 1m
    input_series:
      - {series: 'stele_derived_repairs_total{namespace="a", job="stele", instance="p1"}', values: 0+0x20 1+0x20}
      - {series: 'stele_derived_repairs_total{namespace="b", job="stele", instance="p1"}', values: 3+0x60}
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 23m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleDerivedTableRepaired", namespace="a"}', value: 1}

  - name: an index keeps failing
    interval: 1m
    input_series:
      - {series: 'stele_indexes{namespace="a", job="stele", instance="p1", state="failed"}', values: 1+0x60}
      - {series: 'stele_indexes{namespace="b", job="stele", instance="p1", state="failed"}', values: 0+0x60}
      - {series: 'stele_indexes{namespace="b", job="stele", instance="p1", state="ready"}', values: 3+0x60}
    promql_expr_test:
      - eval_time: 16m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleIndexFailing", namespace="a"}', value: 1}

  - name: two gateways report one stale table
    interval: 1m
    input_series:
      - {series: 'stele_derived_stale{namespace="a", job="stele", instance="p1", table="app.t"}', values: 1+0x60}
      - {series: 'stele_derived_stale{namespace="a", job="stele", instance="p2", table="app.t"}', values: 1+0x60}
      - {series: 'stele_derived_stale{namespace="a", job="stele", instance="p1", table="app.u"}', values: 0+0x60}
      - {series: 'stele_derived_stale{namespace="b", job="stele", instance="p1", table="app.t"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleDerivedTableStale", namespace="a"}', value: 1}

  - name: a pod stays pending
    interval: 1m
    input_series:
      - {series: 'stele_controller_pods{namespace="a", job="stele", instance="p1", state="pending"}', values: 1+0x60}
      - {series: 'stele_controller_pods{namespace="b", job="stele", instance="p1", state="running"}', values: 1+0x60}
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 21m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleUpdaterPodsFailing", namespace="a"}', value: 1}

  - name: a pod runs out of memory every ten minutes
    interval: 1m
    input_series:
      - {series: 'stele_controller_pod_failures_total{namespace="a", job="stele", instance="p1", reason="oom_killed"}', values: 0 1+0x9 2+0x9 3+0x9}
      - {series: 'stele_controller_pods{namespace="a", job="stele", instance="p1", state="failed"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 23m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleUpdaterPodsFailing", namespace="a"}', value: 1}

  - name: every reconcile fails
    interval: 1m
    input_series:
      - {series: 'stele_controller_reconciles_total{namespace="a", job="stele", instance="p1", outcome="error"}', values: 0+6x60}
      - {series: 'stele_controller_reconciles_total{namespace="a", job="stele", instance="p1", outcome="ok"}', values: 0+0x60}
      - {series: 'stele_controller_reconciles_total{namespace="b", job="stele", instance="p1", outcome="ok"}', values: 0+9000x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleControllerFailing", namespace="a"}', value: 1}
