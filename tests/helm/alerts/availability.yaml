# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a target is down
    interval: 1m
    input_series:
      - {series: 'up{namespace="a", job="stele", instance="p1"}', values: 0+0x60}
      - {series: 'up{namespace="b", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'up{namespace="a", job="other", instance="p1"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleProcessDown", namespace="a"}', value: 1}
    alert_rule_test:
      - eval_time: 11m
        alertname: SteleProcessDown
        exp_alerts:
          - exp_labels: {namespace: a, job: stele, instance: p1, severity: warning}
            exp_annotations:
              summary: Prometheus cannot scrape p1 of stele.
              runbook_url: docs/guides/runbook.md#steleprocessdown

  - name: the last gateway disappears
    interval: 1m
    input_series:
      - {series: 'stele_build_info{namespace="a", job="stele", instance="p1", role="gateway"}', values: 1 1 stale}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="m0", role="master"}', values: 1+0x60}
      - {series: 'stele_build_info{namespace="b", job="stele", instance="p1", role="gateway"}', values: 1+0x60}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 8m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleRoleMissing", namespace="a"}', value: 1}

  - name: a process restarts three times
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{namespace="a", job="stele", instance="p1"}', values: 1 1 2 2 3 3 4+0x10}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="p1", role="gateway"}', values: 1+0x60}
      - {series: 'process_start_time_seconds{namespace="a", job="other", instance="p1"}', values: 0+1x60}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 7m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleProcessRestarting", namespace="a"}', value: 1}

  - name: no master knows a leader
    interval: 1m
    input_series:
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m0"}', values: 0+0x60}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m1"}', values: 0+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m0"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m0"}', values: 1+0x60}
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 3m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleNoLeader", namespace="a"}', value: 1}

  - name: two of three masters work
    interval: 1m
    input_series:
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m0"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m0"}', values: 3+0x60}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m1"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m1"}', values: 3+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m0"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m0"}', values: 3+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m1"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m1"}', values: 3+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m2"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m2"}', values: 3+0x60}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleMasterQuorumAtRisk", namespace="a"}', value: 1}

  - name: three of five masters work, and four of five in the other release
    interval: 1m
    input_series:
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m0"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m0"}', values: 5+0x60}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m1"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m1"}', values: 5+0x60}
      - {series: 'stele_raft_has_leader{namespace="a", job="stele", instance="m2"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="a", job="stele", instance="m2"}', values: 5+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m0"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m0"}', values: 5+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m1"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m1"}', values: 5+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m2"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m2"}', values: 5+0x60}
      - {series: 'stele_raft_has_leader{namespace="b", job="stele", instance="m3"}', values: 1+0x60}
      - {series: 'stele_raft_voters{namespace="b", job="stele", instance="m3"}', values: 5+0x60}
    promql_expr_test:
      - eval_time: 16m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleMasterQuorumAtRisk", namespace="a"}', value: 1}

  - name: tablets stay unavailable
    interval: 1m
    input_series:
      - {series: 'stele_cluster_tablets{namespace="a", job="stele", instance="p1", state="unavailable"}', values: 2+0x60}
      - {series: 'stele_cluster_tablets{namespace="b", job="stele", instance="p1", state="open"}', values: 9+0x60}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleTabletsUnavailable", namespace="a"}', value: 1}

  - name: a tablet server has no lease
    interval: 1m
    input_series:
      - {series: 'stele_lease_valid{namespace="a", job="stele", instance="p1"}', values: 0+0x60}
      - {series: 'stele_lease_valid{namespace="b", job="stele", instance="p1"}', values: 1+0x60}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleMastersUnreachable", namespace="a"}', value: 1}

  - name: a tablet server serves without masters
    interval: 1m
    input_series:
      - {series: 'stele_serving_without_masters{namespace="a", job="stele", instance="p1"}', values: 1+0x60}
      - {series: 'stele_serving_without_masters{namespace="b", job="stele", instance="p1"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 0m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 2m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleServingWithoutMasters", namespace="a"}', value: 1}

  - name: a link is broken
    interval: 1m
    input_series:
      - {series: 'stele_partial_failures{namespace="a", job="stele", instance="p1", kind="broken_link"}', values: 1+0x60}
      - {series: 'stele_partial_failures{namespace="b", job="stele", instance="p1", kind="broken_link"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="StelePartialFailure", namespace="a"}', value: 1}

  - name: a gateway is not ready
    interval: 1m
    input_series:
      - {series: 'stele_gateway_ready{namespace="a", job="stele", instance="p1"}', values: 0+0x60}
      - {series: 'stele_gateway_ready{namespace="b", job="stele", instance="p1"}', values: 1+0x60}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleMastersUnreachable", namespace="a"}', value: 1}

  - name: a standalone process alerts once
    interval: 1m
    input_series:
      - {series: 'stele_gateway_ready{namespace="a", job="stele", instance="p1"}', values: 0+0x60}
      - {series: 'stele_lease_valid{namespace="a", job="stele", instance="p1"}', values: 0+0x60}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleMastersUnreachable", namespace="a"}', value: 1}
