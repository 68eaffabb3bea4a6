//! Runs the migrations that the catalog needs: before a gateway serves, and again whenever tables or definitions change.

use crate::migrations::{self, Migration};
use cluster_client::Cluster;
use common::backoff::exponential_delay;
use futures::future::BoxFuture;
use protocol::catalog::Catalog;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// How long a gateway's start waits for the migrations. They then go on beside it, and the objects that they have not reached refuse use.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The least time between two looks at the catalog, and the first delay after a failure.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Migrates the catalog, and starts the task that keeps it migrated.
pub fn migrate(cluster: Arc<Cluster>) -> BoxFuture<'static, AbortOnDropHandle<()>> {
    Box::pin(start(cluster))
}

async fn start(cluster: Arc<Cluster>) -> AbortOnDropHandle<()> {
    let migrated = tokio::time::timeout(START_TIMEOUT, run_until_done(&cluster)).await.ok();
    AbortOnDropHandle::new(tokio::spawn(follow(cluster, migrated)))
}

async fn follow(cluster: Arc<Cluster>, mut migrated: Option<Arc<Catalog>>) {
    loop {
        let catalog = cluster.catalog();
        if migrated.as_ref().is_none_or(|old| old.definitions_version != catalog.definitions_version || old.tables != catalog.tables) {
            migrated = Some(run_until_done(&cluster).await);
        }
        cluster.catalog_after(catalog.version).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the catalog from which the last pass began.
async fn run_until_done(cluster: &Cluster) -> Arc<Catalog> {
    let mut failures = 0;
    loop {
        let (catalog, mut has_failed) = (cluster.catalog(), false);
        // They concern different objects, so one that fails must not hold up the others.
        for migration in migrations::ALL {
            has_failed |= !run(cluster, migration).await;
        }
        if !has_failed {
            return catalog;
        }
        tokio::time::sleep(exponential_delay(CHECK_INTERVAL, MAX_RETRY_DELAY, failures)).await;
        failures = failures.saturating_add(1);
    }
}

/// Whether the migration was not needed, or has succeeded.
async fn run(cluster: &Cluster, Migration { name, is_needed, run }: &Migration) -> bool {
    if !is_needed(&cluster.catalog()) {
        return true;
    }
    let outcome = run(cluster).await;
    match &outcome {
        Ok(()) => tracing::info!(migration = name, "migrated the catalog"),
        Err(e) => tracing::warn!(migration = name, error = %e, "cannot migrate the catalog yet; will retry"),
    }
    outcome.is_ok()
}
