//! Prometheus metrics of erasures.

use super::receipt;
use cluster_client::Cluster;
use common::metrics::{Collector, Counter, collect, counter};
use common::time::Micros;
use protocol::catalog::erasure::{LEDGER_ENTRIES, QUARANTINE, UNCHECKED};
use std::sync::{Arc, LazyLock};

pub(super) static ROWS_DELETED: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_erasure_rows_deleted", "Rows of erased subjects that this process has deleted"));
pub(super) static FAILURES: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_erasure_step_failures", "Steps of erasures that failed in this process, and were retried"));

/// Exports the cluster's erasures until the result is dropped.
pub(super) fn register(cluster: &Arc<Cluster>) -> Collector {
    LazyLock::force(&ROWS_DELETED);
    LazyLock::force(&FAILURES);
    let cluster = cluster.clone();
    collect(move |samples| {
        let catalog = cluster.catalog();
        let oldest = receipt::open(&catalog).unwrap_or_default().first().and_then(|erasure| Micros::parse(&erasure.requested_at).ok());
        let age = oldest.map_or(0, |at| cluster.clock().now().0.saturating_sub(at.0).max(0));
        let count = |prefix| catalog.records_under(prefix).count() as f64;
        samples.gauge("stele_erasure_age_seconds", "Age of the oldest unfinished erasure, or 0", &[], age as f64 / 1e6);
        samples.gauge("stele_erasure_ledger_subjects", "Subjects in the erasure ledger", &[], count(LEDGER_ENTRIES));
        samples.gauge("stele_erasure_quarantined_tables", "Restored or cloned tables that wait for the ledger", &[], count(QUARANTINE));
        samples.gauge("stele_erasure_unchecked_tables", "Tables with a new subject that wait for the ledger", &[], count(UNCHECKED));
    })
}
