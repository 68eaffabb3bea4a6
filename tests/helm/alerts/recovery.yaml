# Each case lists all alerts that fire. The namespace b holds a healthy release of the same name.
rule_files: [../../../helm/stele/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: an object stays damaged
    interval: 1m
    input_series:
      - {series: 'stele_damaged_objects{namespace="a", job="stele", instance="p1", damage="missing"}', values: 1+0x20}
      - {series: 'stele_damaged_objects{namespace="b", job="stele", instance="p1", damage="corrupt"}', values: 1 0+0x20}
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 3m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleDamagedObjects", namespace="a"}', value: 1}

  - name: scrubs are behind
    interval: 1m
    input_series:
      - {series: 'stele_scrub_overdue_tablets{namespace="a", job="stele", instance="p1"}', values: 4+0x90}
      - {series: 'stele_scrub_overdue_tablets{namespace="b", job="stele", instance="p1"}', values: 0+0x90}
    promql_expr_test:
      - eval_time: 59m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 61m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleScrubOverdue", namespace="a"}', value: 1}

  - name: orphans are not deleted
    interval: 1m
    input_series:
      - {series: 'stele_orphaned_sstable_bytes{namespace="a", job="stele", instance="p1"}', values: 1000+0x90}
      - {series: 'stele_orphaned_sstable_bytes{namespace="b", job="stele", instance="p1"}', values: 1000+0x10 0+0x80}
    promql_expr_test:
      - eval_time: 59m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 61m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleOrphansNotDeleted", namespace="a"}', value: 1}

  - name: a volume runs low
    interval: 1m
    input_series:
      - {series: 'stele_disk_free_bytes{namespace="a", job="stele", instance="p1", volume="master"}', values: 8+0x20}
      - {series: 'stele_disk_size_bytes{namespace="a", job="stele", instance="p1", volume="master"}', values: 100+0x20}
      - {series: 'stele_disk_free_bytes{namespace="b", job="stele", instance="p1", volume="master"}', values: 12+0x20}
      - {series: 'stele_disk_size_bytes{namespace="b", job="stele", instance="p1", volume="master"}', values: 100+0x20}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 11m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleDiskSpaceLow", namespace="a"}', value: 1}

  - name: a volume is full
    interval: 1m
    input_series:
      - {series: 'stele_disk_free_bytes{namespace="a", job="stele", instance="p1", volume="tabletserver"}', values: 1+0x20}
      - {series: 'stele_disk_size_bytes{namespace="a", job="stele", instance="p1", volume="tabletserver"}', values: 100+0x20}
    promql_expr_test:
      - eval_time: 0m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 2m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleDiskFull", namespace="a"}', value: 1}

  - name: two backups are missed
    interval: 1m
    input_series:
      - {series: 'stele_backup_age_seconds{namespace="a", job="stele", instance="p1"}', values: 7900+60x20}
      - {series: 'stele_backup_interval_seconds{namespace="a", job="stele", instance="p1"}', values: 3600+0x20}
      - {series: 'stele_backup_age_seconds{namespace="b", job="stele", instance="p1"}', values: 3700+60x20}
      - {series: 'stele_backup_interval_seconds{namespace="b", job="stele", instance="p1"}', values: 3600+0x20}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleBackupOverdue", namespace="a"}', value: 1}

  - name: a backup is damaged
    interval: 1m
    input_series:
      - {series: 'stele_backup_damaged{namespace="a", job="stele", instance="p1"}', values: 0 0 1+0x20}
      - {series: 'stele_backup_damaged{namespace="b", job="stele", instance="p1"}', values: 0+0x20}
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 3m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleBackupDamaged", namespace="a"}', value: 1}

  - name: erasures do not reach the repository
    interval: 1m
    input_series:
      - {series: 'stele_backup_ledger_behind{namespace="a", job="stele", instance="p1"}', values: 1+0x20}
      - {series: 'stele_backup_ledger_behind{namespace="b", job="stele", instance="p1"}', values: 1 1 0+0x20}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleBackupLedgerBehind", namespace="a"}', value: 1}

  - name: continuous backup falls behind
    interval: 1m
    input_series:
      - {series: 'stele_backup_restorable_age_seconds{namespace="a", job="stele", instance="p1"}', values: 4+60x20}
      - {series: 'stele_backup_continuous{namespace="a", job="stele", instance="p1"}', values: 1+0x20}
      - {series: 'stele_backup_restorable_age_seconds{namespace="b", job="stele", instance="p1"}', values: 4+60x20}
      - {series: 'stele_backup_continuous{namespace="b", job="stele", instance="p1"}', values: 0+0x20}
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 4m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="SteleBackupArchiveBehind", namespace="a"}', value: 1}
