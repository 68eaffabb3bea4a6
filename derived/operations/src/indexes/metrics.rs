//! Prometheus metrics of secondary indexes: their states in the cluster, and the work of this process.

use cluster_client::{Cluster, IndexState, IndexStatus};
use common::metrics::{Collector, Counter, collect, counter};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

pub(super) static BUILDS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_index_builds", "Builds of secondary indexes that this process has published"));
pub(super) static ENTRIES: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_index_entries_written", "Entries of secondary indexes that this process has inserted or deleted"));

/// Exports the number of indexes in each state, until the result is dropped.
pub(super) fn start(cluster: Arc<Cluster>) -> Collector {
    LazyLock::force(&BUILDS);
    LazyLock::force(&ENTRIES);
    collect(move |samples| {
        let catalog = cluster.catalog();
        let bases: BTreeSet<_> = catalog.tables.indexes().filter_map(|index| Some(index.index.as_ref()?.base)).collect();
        let all: Vec<_> = bases.into_iter().flat_map(|base| IndexStatus::of(&catalog, base)).collect();
        for state in [IndexState::Building, IndexState::Ready, IndexState::Failed] {
            let count = all.iter().filter(|index| index.state == state).count();
            samples.gauge("stele_indexes", "Secondary indexes", &[("state", state.as_str())], count as f64);
        }
    })
}
