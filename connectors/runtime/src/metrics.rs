//! Prometheus metrics of connectors. Every process reports all connectors, so that one without a worker still shows its lag.

use cluster_client::Cluster;
use common::metrics::{Collector, collect};
use protocol::connectors::ConnectorStatus;
use std::sync::Arc;

pub(crate) fn register(cluster: Arc<Cluster>) -> Collector {
    collect(move |samples| {
        for status in ConnectorStatus::all(&cluster.catalog(), cluster.clock().now()) {
            let labels = [("kind", status.id.kind.name()), ("connector", status.id.name.as_str())];
            let with_state = [labels[0], labels[1], ("state", status.state.name())];
            samples.gauge("stele_connector_state", "1 for the state that a connector is in", &with_state, 1.0);
            samples.gauge("stele_connector_failing", "1 if an error stops a connector", &labels, f64::from(status.error.is_some()));
            if let Some(lag) = status.lag_ms {
                samples.gauge("stele_connector_lag_seconds", "How far a connector is behind", &labels, lag as f64 / 1000.0);
            }
            samples.counter("stele_connector_rows", "Delivered rows and changes", &labels, status.rows as f64);
            samples.counter("stele_connector_dead_letters", "Rows that could not be converted", &labels, status.dead_letters as f64);
            samples.counter("stele_connector_snapshots", "Begun snapshots", &labels, status.snapshots as f64);
            samples.counter("stele_connector_failures", "Failed attempts", &labels, status.failures as f64);
        }
    })
}
