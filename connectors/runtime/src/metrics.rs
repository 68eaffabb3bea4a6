//! Prometheus metrics of connectors. Every process reports all connectors, so that one without a worker still shows its lag.

use cluster_client::Cluster;
use common::metrics::{Collector, collect};
use protocol::connectors::verification::{TableVerification, Verdict};
use protocol::connectors::{ConnectorKind, ConnectorStatus, TableCondition};
use std::sync::Arc;

pub(crate) fn register(cluster: Arc<Cluster>) -> Collector {
    collect(move |samples| {
        let catalog = cluster.catalog();
        for status in ConnectorStatus::all(&catalog, cluster.clock().now()) {
            let labels = [("kind", status.id.kind.name()), ("connector", status.id.name.as_str())];
            let with_state = [labels[0], labels[1], ("state", status.state.name())];
            samples.gauge("stele_connector_state", "1 for the state that a connector is in", &with_state, 1.0);
            samples.gauge("stele_connector_failing", "1 if an error stops a connector", &labels, f64::from(status.error.is_some()));
            if let Some(lag) = status.lag_ms {
                samples.gauge("stele_connector_lag_seconds", "How far a connector is behind", &labels, lag as f64 / 1000.0);
            }
            if let Some(log) = status.retained_log {
                let (bytes, threshold) = (log.bytes as f64, log.warning_bytes as f64);
                samples.gauge("stele_connector_retained_log_bytes", "Log that a database keeps for a source", &labels, bytes);
                samples.gauge("stele_connector_retained_log_warning_bytes", "Retained log above which to warn", &labels, threshold);
                samples.counter("stele_connector_log_releases", "Positions given up for max_retained_log", &labels, log.releases as f64);
            }
            if status.id.kind == ConnectorKind::Source {
                for state in TableCondition::ALL {
                    let count = status.table_states.iter().filter(|table| table.state == state).count() as f64;
                    let labels = [labels[0], labels[1], ("state", state.name())];
                    samples.gauge("stele_connector_tables", "Tables of a source, by their state", &labels, count);
                }
                let results = status.tables.iter().filter_map(|link| TableVerification::of(&catalog, &status.id, &link.table));
                let differing = results.filter(|result| result.verdict == Verdict::Differs).count() as f64;
                samples.gauge("stele_connector_differing_tables", "Tables that their last verification left different", &labels, differing);
                let nulls = status.table_states.iter().map(|table| table.null_values).sum::<u64>() as f64;
                samples.counter("stele_connector_null_values", "Values that did not convert, and became null", &labels, nulls);
            }
            samples.counter("stele_connector_rows", "Delivered rows and changes", &labels, status.rows as f64);
            samples.counter("stele_connector_dead_letters", "Rows that could not be converted", &labels, status.dead_letters as f64);
            samples.counter("stele_connector_snapshots", "Begun snapshots", &labels, status.snapshots as f64);
            samples.counter("stele_connector_failures", "Failed attempts", &labels, status.failures as f64);
        }
    })
}
