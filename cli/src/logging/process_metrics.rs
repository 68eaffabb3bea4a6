//! Metrics of the process itself: its role and version, its memory limit, and its resource usage.
//!
//! Usage is read from `/proc` at each scrape, and is absent on systems without it. It excludes worker processes.

use common::metrics::{Collector, collect};

/// Reports the metrics until the result is dropped.
pub fn register(role: &'static str) -> Collector {
    let memory_limit = common::cgroup::memory_limit().unwrap_or_else(|e| {
        tracing::warn!(error = %e, "the memory limit is unknown, so stele_memory_limit_bytes is not reported");
        None
    });
    collect(move |samples| {
        let labels = [("role", role), ("version", env!("CARGO_PKG_VERSION"))];
        samples.gauge("stele_build_info", "The role and version of this process", &labels, 1.0);
        if let Some(bytes) = memory_limit {
            samples.gauge("stele_memory_limit_bytes", "The memory limit that this process found at startup", &[], bytes as f64);
        }
        common::metrics::resources::export_process(samples);
    })
}
