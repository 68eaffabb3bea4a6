//! Retention of metrics tables: deploys their roll-ups, and expires their samples.
//!
//! Every gateway's runner does this. They need no lease, because each command is conditional on the state that it was planned on.
//!
//! - `rollups` plans the definitions to deploy.
//! - `expiry` seals old hours, and then expires them.
//! - `samples` answers its questions about stored samples.
//! - `histograms` rolls up native histograms, `history` merges samples of expired hours, and `deletion` deletes series.
//! - `amendment` publishes the rows of those three, and `summary` is the value of such a row.

mod amendment;
mod deletion;
mod expiry;
mod histograms;
mod history;
pub(crate) mod rollups;
mod samples;
mod summary;

pub use deletion::{RollupDeletion, check_not_hidden};
pub use history::write as write_history;

use boxed::boxed;
use cluster_client::Cluster;
use common::ids::TableId;
use common::metrics::{Collector, collect};
use common::schema::TableSpec;
use common::time::Micros;
use common::{ErrorKind, Result};
use protocol::catalog::{Catalog, Definition};
use protocol::environment;
use protocol::rpc::master::Command;
use query::Sql;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// The pause after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The spec of a metrics table and the definitions of its roll-ups. The table's task restarts when they change.
type Settings = (TableSpec, Vec<Arc<Definition>>);

/// Keeps one task for each metrics table, until it is dropped.
pub(crate) async fn run(cluster: Arc<Cluster>, sql: Arc<Sql>) {
    let _metrics = register_metrics(cluster.clone());
    let mut tasks: BTreeMap<TableId, (Settings, AbortOnDropHandle<()>)> = BTreeMap::new();
    let mut catalog = cluster.catalog();
    let at_start = catalog.version;
    loop {
        let wanted = settings(&catalog);
        tasks.retain(|id, (settings, _)| wanted.get(id) == Some(settings));
        for (id, settings) in wanted {
            tasks.entry(id).or_insert_with(|| {
                let task = maintain(cluster.clone(), sql.clone(), id, settings.0.clone(), catalog.version > at_start);
                (settings, AbortOnDropHandle::new(tokio::spawn(task)))
            });
        }
        let seen = catalog.clone();
        while catalog.tables.is_same(&seen.tables) && catalog.definitions_version == seen.definitions_version {
            catalog = cluster.catalog_after(catalog.version).await;
        }
    }
}

/// A quarantined table is left out, because it does not have its name yet.
fn settings(catalog: &Catalog) -> BTreeMap<TableId, Settings> {
    let tables = catalog.tables.iter().filter(|table| table.is_metrics() && environment::of(&table.name).is_empty());
    let rollups = |spec: &TableSpec| spec.rollup_names().iter().filter_map(|name| catalog.definitions.get(name).cloned()).collect();
    tables.map(|table| (table.id, (table.spec.clone(), rollups(&table.spec)))).collect()
}

/// `is_new`: the settings have just changed, rather than being found at the start of the process.
async fn maintain(cluster: Arc<Cluster>, sql: Arc<Sql>, id: TableId, spec: TableSpec, is_new: bool) {
    let attempt = || async {
        deploy_rollup(&cluster, &sql, id).await?;
        expiry::run(&cluster, id, &spec, is_new).await
    };
    while let Err(e) = Box::pin(attempt()).await {
        if e.kind == ErrorKind::FailedPrecondition {
            tracing::info!(table = %spec.name, error = %e, "a retention step was refused; will retry");
        } else {
            tracing::warn!(table = %spec.name, error = %e, "a retention step failed; will retry");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Deploys or updates the roll-ups of a table.
///
/// # Errors
/// `FailedPrecondition` if other definitions changed meanwhile; `AlreadyExists` if the roll-up's name is taken.
#[boxed]
pub async fn deploy_rollup(cluster: &Cluster, sql: &Arc<Sql>, table: TableId) -> Result<()> {
    let catalog = cluster.catalog();
    let Some(table) = catalog.table_by_id(table) else { return Ok(()) };
    let put = rollups::plan(sql, &catalog, std::slice::from_ref(&table.spec)).await?;
    if !put.is_empty() {
        let base = Some(catalog.definitions_version);
        cluster.submit(Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base, seeds: String::new() }).await?;
    }
    Ok(())
}

fn register_metrics(cluster: Arc<Cluster>) -> Collector {
    collect(move |samples| {
        for table in cluster.catalog().tables.iter().filter(|table| table.expired_before() != Micros::MIN) {
            let (labels, seconds) = ([("table", table.name.as_str())], table.expired_before().0 as f64 / 1e6);
            samples.gauge("stele_samples_expired_before_seconds", "Unix time before which raw samples have expired", &labels, seconds);
        }
        let now = cluster.clock().now();
        for (table, grace) in cluster.catalog().tables.iter().filter_map(|table| Some((table, table.grace_at(now)?))) {
            let (labels, seconds) = ([("table", table.name.as_str())], grace.until.0 as f64 / 1e6);
            samples.gauge(
                "stele_retention_grace_until_seconds",
                "Unix time until which a shorter retention can be undone",
                &labels,
                seconds,
            );
        }
    })
}
