# Prometheus alert rules for Stele. Load this file with `rule_files`, or let the Helm chart install it.
#
# The labels `namespace` and `job` identify a cluster, so all roles of a cluster must have the same `job`.
# SteleProcessDown also requires that the job name contains "stele", because `up` exists for every kind of target.
#
# Every selector has a matcher on `job`. The chart replaces that matcher with the namespace and job of its release.
groups:
  - name: stele.availability
    rules:
      - alert: SteleProcessDown
        expr: up{job=~".*stele.*"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }} of {{ $labels.job }}."
          runbook_url: docs/guides/runbook.md#steleprocessdown

      # A pod that was deleted or cannot be scheduled has no `up` series.
      - alert: SteleRoleMissing
        expr: |
          group by (namespace, job, role) (last_over_time(stele_build_info{job!="", role=~"master|tabletserver|gateway|up"}[1d]))
          unless group by (namespace, job, role) (stele_build_info{job!=""})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No process of the role {{ $labels.role }} is running in {{ $labels.job }}."
          runbook_url: docs/guides/runbook.md#stelerolemissing

      # A rollout gives each pod a new address, and restarts a process with a fixed address once.
      - alert: SteleProcessRestarting
        expr: |
          changes(process_start_time_seconds{job!=""}[30m]) >= 3
          and on (namespace, job, instance) last_over_time(stele_build_info{job!=""}[30m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} restarted {{ $value }} times in 30 minutes."
          runbook_url: docs/guides/runbook.md#steleprocessrestarting

      - alert: SteleNoLeader
        expr: max by (namespace, job) (stele_raft_has_leader{job!=""}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The masters of {{ $labels.job }} have no leader."
          runbook_url: docs/guides/runbook.md#stelenoleader

      # A voter is missing, and no more than a bare majority remains.
      - alert: SteleMasterQuorumAtRisk
        expr: |
          sum by (namespace, job) (stele_raft_has_leader{job!=""})
            < max by (namespace, job) (stele_raft_voters{job!=""})
            <= floor(max by (namespace, job) (stele_raft_voters{job!=""}) / 2) + 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} masters of {{ $labels.job }} are working. The cluster cannot lose another."
          runbook_url: docs/guides/runbook.md#stelemasterquorumatrisk

      - alert: SteleTabletsUnavailable
        expr: max by (namespace, job) (stele_cluster_tablets{job!="", state="unavailable"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} tablets of {{ $labels.job }} serve no reads or writes."
          runbook_url: docs/guides/runbook.md#steletabletsunavailable

      - alert: SteleMastersUnreachable
        expr: stele_lease_valid{job!=""} == 0 or stele_gateway_ready{job!=""} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} gets no answer from the master leader."
          runbook_url: docs/guides/runbook.md#stelemastersunreachable

      - alert: SteleServingWithoutMasters
        expr: stele_serving_without_masters{job!=""} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} serves without a master leader, and will stop soon."
          runbook_url: docs/guides/runbook.md#steleservingwithoutmasters

      - alert: StelePartialFailure
        expr: max by (namespace, job, kind) (stele_partial_failures{job!="", kind!~"shared_zone|wal_unsealed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} processes of {{ $labels.job }} have the fault {{ $labels.kind }}."
          runbook_url: docs/guides/runbook.md#stelepartialfailure

  - name: stele.requests
    rules:
      - alert: SteleHighErrorRate
        expr: |
          sum by (namespace, job) (rate(stele_http_requests_total{job!="", route!~"/healthz|/readyz|/metrics", status=~"5.."}[5m]))
          / sum by (namespace, job) (rate(stele_http_requests_total{job!="", route!~"/healthz|/readyz|/metrics"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail with a server error."
          runbook_url: docs/guides/runbook.md#stelehigherrorrate

      # The Bigtable API rejects a write with UNAVAILABLE, whose HTTP equivalent is 503.
      - alert: SteleWritesRejected
        expr: |
          sum by (namespace, job) (rate(stele_http_requests_total{
            job!="", method!="GET", route=~".*/(rows|ingest|row/check|row/modify|write|DoPut)|.*(MutateRows?|WriteRow)", status=~"429|503"}[5m]))
          / sum by (namespace, job) (rate(stele_http_requests_total{
            job!="", method!="GET", route=~".*/(rows|ingest|row/check|row/modify|write|DoPut)|.*(MutateRows?|WriteRow)"}[5m])) > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} rejects {{ $value | humanizePercentage }} of write requests."
          runbook_url: docs/guides/runbook.md#stelewritesrejected

      # Row reads and writes only. The duration of a query or a bulk ingest depends on its size.
      - alert: SteleHighLatency
        expr: |
          histogram_quantile(0.99, sum by (namespace, job, route, method, le) (rate(stele_http_request_duration_seconds_bucket{
            job!="", route=~".*/(rows?|rows:batchGet|row/check|row/modify)|.*(MutateRows?|WriteRow)"}[5m]))) > 2.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of {{ $labels.method }} {{ $labels.route }} in {{ $labels.job }} is {{ $value | humanizeDuration }}."
          runbook_url: docs/guides/runbook.md#stelehighlatency

  - name: stele.storage
    rules:
      - alert: SteleWalCommitsSlow
        expr: histogram_quantile(0.99, rate(stele_wal_commit_duration_seconds_bucket{job!=""}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 WAL commit latency on {{ $labels.instance }} of {{ $labels.job }} is {{ $value | humanizeDuration }}."
          runbook_url: docs/guides/runbook.md#stelewalcommitsslow

      - alert: SteleReadReplicaBehind
        expr: stele_replica_staleness_seconds{job!=""} > 30 or ignoring (state) stele_read_replicas{job!="", state="starting"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A read replica on {{ $labels.instance }} of {{ $labels.job }} does not catch up with its owner."
          runbook_url: docs/guides/runbook.md#stelereadreplicabehind

      - alert: SteleWalOffloadBehind
        expr: stele_wal_offload_lag_seconds{job!=""} > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has not moved its WAL to the object store for {{ $value | humanizeDuration }}."
          runbook_url: docs/guides/runbook.md#stelewaloffloadbehind

      - alert: SteleSharedZone
        expr: max by (namespace, job) (stele_partial_failures{job!="", kind="shared_zone"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A quorum of the masters or WAL replicas of {{ $labels.job }} depends on one zone."
          runbook_url: docs/guides/runbook.md#stelesharedzone

      - alert: SteleWalUnsealed
        expr: max by (namespace, job) (stele_partial_failures{job!="", kind="wal_unsealed"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Tablets of {{ $labels.job }} wait for the WAL replicas of {{ $value }} tablet servers."
          runbook_url: docs/guides/runbook.md#stelewalunsealed

      - alert: SteleWriteStalls
        expr: rate(stele_write_stalls_total{job!=""}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} stalls writes, because flushes or compactions are behind."
          runbook_url: docs/guides/runbook.md#stelewritestalls

      - alert: SteleFlushesFailing
        expr: rate(stele_flushes_total{job!="", outcome="error"}[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Memtable flushes keep failing on {{ $labels.instance }} of {{ $labels.job }}."
          runbook_url: docs/guides/runbook.md#steleflushesfailing

      - alert: SteleCompactionsFailing
        expr: rate(stele_compactions_total{job!="", outcome="error"}[15m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Compactions keep failing on {{ $labels.instance }} of {{ $labels.job }}."
          runbook_url: docs/guides/runbook.md#stelecompactionsfailing

      - alert: SteleHighReadAmplification
        expr: stele_sorted_runs_max{job!=""} > 30
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A tablet on {{ $labels.instance }} of {{ $labels.job }} has {{ $value }} sorted runs."
          runbook_url: docs/guides/runbook.md#stelehighreadamplification

      - alert: SteleObjectStoreErrors
        expr: |
          sum by (namespace, job, instance) (rate(stele_object_requests_total{job!="", outcome="error"}[5m]))
          / sum by (namespace, job, instance) (rate(stele_object_requests_total{job!=""}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the object store requests of {{ $labels.instance }} in {{ $labels.job }} fail."
          runbook_url: docs/guides/runbook.md#steleobjectstoreerrors

  - name: stele.recovery
    rules:
      # An object that was only damaged in transit verifies again within a minute.
      - alert: SteleDamagedObjects
        expr: sum by (namespace, job) (stele_damaged_objects{job!=""}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} stored objects of {{ $labels.job }} are missing or corrupt."
          runbook_url: docs/guides/runbook.md#steledamagedobjects

      - alert: SteleScrubOverdue
        expr: stele_scrub_overdue_tablets{job!=""} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The scrub of {{ $value }} tablets on {{ $labels.instance }} of {{ $labels.job }} is overdue."
          runbook_url: docs/guides/runbook.md#stelescruboverdue

      - alert: SteleOrphansNotDeleted
        expr: stele_orphaned_sstable_bytes{job!=""} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot delete {{ $value | humanize1024 }}B of unused SSTables."
          runbook_url: docs/guides/runbook.md#steleorphansnotdeleted

      - alert: SteleBackupOverdue
        expr: |
          max by (namespace, job) (stele_backup_age_seconds{job!=""})
          > 2 * max by (namespace, job) (stele_backup_interval_seconds{job!=""}) + 600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The last good backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          runbook_url: docs/guides/runbook.md#stelebackupoverdue

      - alert: SteleBackupArchiveBehind
        expr: |
          max by (namespace, job) (stele_backup_restorable_age_seconds{job!=""}) > 60
          and max by (namespace, job) (stele_backup_continuous{job!=""}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The newest restorable time of {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          runbook_url: docs/guides/runbook.md#stelebackuparchivebehind

      - alert: SteleBackupDamaged
        expr: max by (namespace, job) (stele_backup_damaged{job!=""}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} backups of {{ $labels.job }} cannot be restored."
          runbook_url: docs/guides/runbook.md#stelebackupdamaged

      - alert: SteleBackupLedgerBehind
        expr: max by (namespace, job) (stele_backup_ledger_behind{job!=""}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Erasures or revoked tokens of {{ $labels.job }} have not reached its backup location."
          runbook_url: docs/guides/runbook.md#stelebackupledgerbehind

  - name: stele.resources
    rules:
      - alert: SteleDiskSpaceLow
        expr: stele_disk_free_bytes{job!=""} / stele_disk_size_bytes{job!=""} < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.volume }} volume on {{ $labels.instance }} of {{ $labels.job }} has {{ $value | humanizePercentage }} free."
          runbook_url: docs/guides/runbook.md#stelediskspacelow

      - alert: SteleDiskFull
        expr: stele_disk_free_bytes{job!=""} / stele_disk_size_bytes{job!=""} < 0.02
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.volume }} volume on {{ $labels.instance }} of {{ $labels.job }} is almost full."
          runbook_url: docs/guides/runbook.md#stelediskfull

      - alert: SteleMemoryNearLimit
        expr: process_resident_memory_bytes{job!=""} / stele_memory_limit_bytes{job!=""} > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its memory limit."
          runbook_url: docs/guides/runbook.md#stelememorynearlimit

      - alert: SteleFileDescriptorsNearLimit
        expr: |
          process_open_fds{job!=""} / process_max_fds{job!=""} > 0.8
          and on (namespace, job, instance) stele_build_info{job!=""}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook_url: docs/guides/runbook.md#stelefiledescriptorsnearlimit

  - name: stele.derived
    rules:
      # All gateways report the same values, so `max` gives one alert for each table.
      - alert: SteleDerivedTableFailing
        expr: max by (namespace, job, table) (stele_derived_failing{job!=""}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The derived table {{ $labels.table }} of {{ $labels.job }} is failing."
          runbook_url: docs/guides/runbook.md#stelederivedtablefailing

      - alert: SteleDerivedTableRepaired
        expr: sum by (namespace, job) (increase(stele_derived_repairs_total{job!=""}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A derived table of {{ $labels.job }} contradicted its inputs, and was rebuilt."
          runbook_url: docs/guides/runbook.md#stelederivedtablerepaired

      - alert: SteleIndexFailing
        expr: max by (namespace, job) (stele_indexes{job!="", state="failed"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A secondary index of {{ $labels.job }} cannot be built or updated."
          runbook_url: docs/guides/runbook.md#steleindexfailing

      - alert: SteleDerivedTableStale
        expr: max by (namespace, job, table) (stele_derived_stale{job!=""}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The table {{ $labels.table }} of {{ $labels.job }} is older than its freshness allows."
          runbook_url: docs/guides/runbook.md#stelederivedtablestale

      # A pod that is replaced after each failure is rarely seen in the state `failed`, so failures are counted too.
      - alert: SteleUpdaterPodsFailing
        expr: |
          max by (namespace, job) (stele_controller_pods{job!="", state=~"pending|failed"}) > 0
          or sum by (namespace, job) (increase(stele_controller_pod_failures_total{job!=""}[15m])) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Updater pods of {{ $labels.job }} keep failing or do not start."
          runbook_url: docs/guides/runbook.md#steleupdaterpodsfailing

      - alert: SteleControllerFailing
        expr: |
          sum by (namespace, job) (rate(stele_controller_reconciles_total{job!="", outcome="error"}[5m]))
          / sum by (namespace, job) (rate(stele_controller_reconciles_total{job!=""}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The controller of {{ $labels.job }} cannot reconcile the updater pods."
          runbook_url: docs/guides/runbook.md#stelecontrollerfailing

  - name: stele.connectors
    rules:
      # Every gateway and connector pod reports all connectors, so `max` gives one alert for each.
      - alert: SteleConnectorFailing
        expr: max by (namespace, job, kind, connector) (stele_connector_failing{job!=""}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.connector }} of {{ $labels.job }} makes no progress because of an error."
          runbook_url: docs/guides/runbook.md#steleconnectorfailing

      # An export may wait for its `interval`, so it gets more time.
      - alert: SteleConnectorLagging
        expr: |
          max by (namespace, job, kind, connector) (
            stele_connector_lag_seconds{job!="", kind="source"} > 300 or stele_connector_lag_seconds{job!="", kind="export"} > 3600
          )
          unless max by (namespace, job, kind, connector) (stele_connector_failing{job!=""}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.connector }} of {{ $labels.job }} is {{ $value | humanizeDuration }} behind."
          runbook_url: docs/guides/runbook.md#steleconnectorlagging

      # The threshold is 2 GiB, or half of a lower `max_retained_log`.
      - alert: SteleSourceRetainsLog
        expr: |
          max by (namespace, job, connector) (
            stele_connector_retained_log_bytes{job!=""} > stele_connector_retained_log_warning_bytes{job!=""}
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A database keeps {{ $value | humanize1024 }}B of log for the source {{ $labels.connector }} of {{ $labels.job }}."
          runbook_url: docs/guides/runbook.md#stelesourceretainslog

      - alert: SteleConnectorDeadLetters
        expr: max by (namespace, job, kind, connector) (increase(stele_connector_dead_letters_total{job!=""}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.connector }} of {{ $labels.job }} cannot convert some rows."
          runbook_url: docs/guides/runbook.md#steleconnectordeadletters

  - name: stele.metrics
    rules:
      - alert: SteleSamplesRejected
        expr: sum by (namespace, job, protocol) (rate(stele_samples_received_total{job!="", outcome="rejected"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps rejecting samples that arrive by {{ $labels.protocol }}."
          runbook_url: docs/guides/runbook.md#stelesamplesrejected

  - name: stele.security
    rules:
      - alert: SteleCertificateExpiring
        expr: min by (namespace, job, certificate) (stele_tls_certificate_expiry_timestamp_seconds{job!=""}) - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.job }} expires within 7 days."
          runbook_url: docs/guides/runbook.md#stelecertificateexpiring

      - alert: SteleAuditEventsDropped
        expr: sum by (namespace, job) (increase(stele_audit_dropped_events_total{job!=""}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.job }} is losing events."
          runbook_url: docs/guides/runbook.md#steleauditeventsdropped
