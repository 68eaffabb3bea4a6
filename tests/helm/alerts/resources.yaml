# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: memory is nearly used up
    interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{namespace="a", job="stele", instance="p1"}', values: 95+0x60}
      - {series: 'stele_memory_limit_bytes{namespace="a", job="stele", instance="p1"}', values: 100+0x60}
      - {series: 'process_resident_memory_bytes{namespace="b", job="stele", instance="p1"}', values: 95+0x60}
    promql_expr_test:
      - eval_time: 14m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleMemoryNearLimit", namespace="a"}', value: 1}

  - name: file descriptors are nearly used up
    interval: 1m
    input_series:
      - {series: 'process_open_fds{namespace="a", job="stele", instance="p1"}', values: 90+0x60}
      - {series: 'process_max_fds{namespace="a", job="stele", instance="p1"}', values: 100+0x60}
      - {series: 'stele_build_info{namespace="a", job="stele", instance="p1", role="up"}', values: 1+0x60}
      - {series: 'process_open_fds{namespace="a", job="other", instance="p1"}', values: 90+0x60}
      - {series: 'process_max_fds{namespace="a", job="other", instance="p1"}', values: 100+0x60}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleFileDescriptorsNearLimit", namespace="a"}', value: 1}
