//! Prometheus metrics of a tablet server and its storage engine. They are read at each scrape.

use crate::host::Host;
use common::metrics::resources::{DiskSpace, Volumes};
use common::metrics::{Collector, collect};
use std::sync::Weak;

/// Exports the metrics of `host` until the result is dropped.
pub fn export(host: Weak<Host>, volumes: Volumes) -> Collector {
    collect(move |samples| {
        let Some(host) = host.upgrade() else { return };
        samples.gauge("stele_tablets_open", "Tablets that this server has open", &[], host.registry.serving().len() as f64);
        samples.gauge("stele_lease_valid", "1 while this server holds its lease", &[], f64::from(host.lease.holds()));
        let is_unleased = f64::from(!host.lease.holds() && host.lease.may_serve());
        samples.gauge("stele_serving_without_masters", "1 while this server serves without a lease", &[], is_unleased);
        host.engine.export_metrics(samples);
        host.replication.export_metrics(samples);
        host.read_replicas.export_metrics(samples, host.clock.monotonic());
        for (volume, folder) in [("tabletserver", &volumes.data), ("store", &volumes.store)] {
            if let Some(disk) = folder.as_deref().and_then(DiskSpace::of) {
                disk.export(volume, samples);
            }
        }
    })
}
