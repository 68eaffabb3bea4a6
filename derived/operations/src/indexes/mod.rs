//! Secondary indexes: builds the index tables that the master has created, and keeps them up to date.
//!
//! An index needs no SQL and no scheduler. Its entries follow from the scan and the changes of one table, and are staged and published
//! like the rows of any run. Every gateway's runner does this, and claims keep them apart.
//!
//! - `maintainer` builds and updates one index.
//! - `entries` sorts and stages entries in bounded memory.
//! - `automatic` records the indexes that delta runs need.
//! - `metrics` exports the states of indexes and the work on them.

mod automatic;
mod entries;
mod maintainer;
mod metrics;

use cluster_client::Cluster;
use common::ids::TableId;
use maintainer::{Maintainer, Shared};
use runner::publish::claims::Claims;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

/// Keeps one task for each index, until it is dropped. `runner` names this process in claims.
pub(crate) async fn run(cluster: Arc<Cluster>, runner: String) {
    let (_metrics, claims) = (metrics::start(cluster.clone()), Claims::new(cluster.clone()));
    let _renewal = AbortOnDropHandle::new(tokio::spawn(claims.clone().keep()));
    let _automatic = AbortOnDropHandle::new(tokio::spawn(automatic::run(cluster.clone())));
    let shared = Arc::new(Shared::new(cluster.clone(), claims, runner));
    let mut tasks: BTreeMap<TableId, AbortOnDropHandle<()>> = BTreeMap::new();
    let mut catalog = cluster.catalog();
    loop {
        tasks.retain(|id, _| catalog.tables.stored(*id).is_some());
        for index in catalog.tables.indexes() {
            let maintain = || AbortOnDropHandle::new(tokio::spawn(Maintainer::new(shared.clone(), index.clone()).run()));
            tasks.entry(index.id).or_insert_with(maintain);
        }
        let seen = catalog.clone();
        while catalog.tables.is_same(&seen.tables) {
            catalog = cluster.catalog_after(catalog.version).await;
            // A cluster that is going down answers at once.
            tokio::task::yield_now().await;
        }
    }
}
