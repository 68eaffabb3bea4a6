//! Prometheus metrics about stage workers, as their tablet servers and the gateways see them.

use cluster_client::Cluster;
use common::metrics::{Collector, collect};
use protocol::catalog::StageWorkerReport;
use std::sync::Arc;
use tokio::sync::watch;

/// Exports the state of a tablet server's worker until the result is dropped.
pub(super) fn export_worker(report: watch::Receiver<StageWorkerReport>) -> Collector {
    collect(move |samples| {
        let status = report.borrow().status.clone();
        let up = f64::from(status.address.is_some());
        samples.gauge("stele_stage_worker_up", "1 while this server's stage worker accepts calls", &[], up);
        samples.counter("stele_stage_worker_restarts", "Exits and failed starts of the stage worker", &[], status.restarts as f64);
        samples.gauge("stele_stage_worker_memory_bytes", "Resident memory of the stage worker", &[], status.memory_bytes as f64);
        let limit = status.memory_limit_bytes as f64;
        samples.gauge("stele_stage_worker_memory_limit_bytes", "The hard memory limit of the stage worker", &[], limit);
    })
}

/// Exports the number of workers that a gateway can use, until the result is dropped.
pub fn export_usable_workers(cluster: &Arc<Cluster>) -> Collector {
    let cluster = Arc::downgrade(cluster);
    collect(move |samples| {
        let Some(cluster) = cluster.upgrade() else { return };
        let count = cluster.stage_workers().len() as f64;
        samples.gauge("stele_stage_workers", "Stage workers of this gateway's build in its catalog", &[], count);
    })
}
