//! The runner: keeps derived tables equal to their SQL over their inputs.
//!
//! Everything durable about a derived table is in the catalog and in the table itself; a runner can be stopped at any
//! moment and another one, or several at once, go on. Parts, one way: `query`, `stored`, `records`, `failures`, `failing`,
//! `work` → `row_tests`, `difference`, `merge`, `narrow`, `sieve`, `doubt` → `added`, `parts`, `base` → `unique`, `changes`, `claims`, `touched` → `appended` → `keys`, `leads` →
//! `compute` (`rehearsal`: without a cluster), `stages` → `make` → `worker` → `pace`, `place` → `execute`, `compiled`, `earliest` → `handover`, `looks` → `facts`, `alerts`,
//! `backfill` → `status`, `cursors`, `schedules`, `size`, `turn`, `waited` → `shared` → `pinning` → `scheduler`, `outbox` → `notify`,
//! `seeds`, `estimate` → `apply` → `preview` → `bounds` → [`Runner`] → `orders`, `alike` → `audit`, `diff`, `told`, `review` (on `fixtures`), `verify` → `guard`, `api`.

pub mod api;
pub mod compute;
pub mod deploy;
pub mod detect;
pub mod encode;
mod events;
mod execute;
mod ops;
mod run_spec;
mod schedule;
mod status;
mod target;
#[cfg(test)]
mod tests;
mod window_query;

pub use events::webhook::Webhook;
pub use ops::scrubber::{repair_suspects, verify_daily};
pub use status::backfill_progress::BackfillStatus;
pub use status::report::{FailureStatus, RunStatus, RunningStatus, Status, TableStatus, WaitStatus};

use cluster_client::Cluster;
use common::ids::TableId;
use compute::pipeline::Maker;
use compute::worker::Workers;
use events::{outbox, webhook};
use execute::backend::Place;
use execute::claims::Claims;
use execute::concurrency::Turns;
use execute::executor::Executor;
use parking_lot::Mutex;
use query::Sql;
use schedule::scheduler::Scheduler;
use status::report::Seen;
use status::shared_state::Shared;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// How often run records are looked for where the catalog does not change.
const DRAIN: Duration = Duration::from_secs(1);
/// Run records wait so long for those of the runs under way: to move them takes two writes and a command, however many they are.
const GATHER: Duration = Duration::from_millis(250);

/// The runner of one gateway. Dropped, it stops at once; what it was doing is abandoned.
pub struct Runner {
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    claims: Arc<Claims>,
    /// A plain lock, held only to take them out.
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
}

impl Runner {
    /// Starts running derived tables under this name, in this process.
    #[must_use]
    pub fn start(cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Self> {
        let here = Place::Here(Maker { cluster: cluster.clone(), sql: sql.clone() });
        Self::start_at(here, cluster, sql, name, None)
    }

    /// Starts running derived tables under this name, each run in one of these workers.
    #[must_use]
    pub fn start_with(workers: Workers, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Self> {
        Self::start_at(Place::Workers(workers), cluster, sql, name, None)
    }

    /// The same for one table alone. The cluster's catalog may be the part that it depends on.
    #[must_use]
    pub fn start_for(table: String, workers: Workers, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Self> {
        Self::start_at(Place::Workers(workers), cluster, sql, name, Some(table))
    }

    fn start_at(place: Place, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String, only: Option<String>) -> Arc<Self> {
        let (shared, claims) = (Shared::new(), Claims::new(cluster.clone()));
        let executor = Arc::new(Executor { cluster: cluster.clone(), place, turns: Turns::default(), claims: claims.clone(), name });
        let scheduler = Scheduler::new(executor, sql, shared.clone(), only);
        let tasks = vec![
            AbortOnDropHandle::new(tokio::spawn(scheduler.run())),
            AbortOnDropHandle::new(tokio::spawn(claims.clone().keep())),
            AbortOnDropHandle::new(tokio::spawn(drain(cluster.clone()))),
        ];
        Arc::new(Self { cluster, shared, claims, tasks: Mutex::new(tasks) })
    }

    /// Has a webhook told of tables that fail, grow stale, and are well again.
    pub fn tell(&self, webhook: Webhook) {
        let (found, seen) = mpsc::channel(1);
        if self.shared.alerts.set(found).is_ok() {
            let tasks = [
                AbortOnDropHandle::new(tokio::spawn(webhook::report(self.cluster.clone(), seen))),
                AbortOnDropHandle::new(tokio::spawn(webhook::tell(self.cluster.clone(), webhook))),
            ];
            self.tasks.lock().extend(tasks);
        }
    }

    /// Stops at once and gives back what it had claimed, so that the next runner need not wait for it.
    pub async fn stop(&self) {
        let claims = self.claims.live();
        drop(std::mem::take(&mut *self.tasks.lock()));
        self.claims.end(claims).await;
    }

    /// What the last tick saw, with all definitions that there are.
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        Arc::new(self.shared.seen.borrow().status(&self.cluster.catalog()))
    }

    /// Waits until every change that is visible now has been followed up by everything that reads it, or nothing goes on
    /// by itself any more, or the time is over; then the status, in which nothing is fresh that has not seen those changes.
    pub async fn settled(&self, wait: Duration) -> Arc<Status> {
        self.followed(wait, Seen::settled).await
    }

    /// As [`Self::settled`], as soon as every change that is visible now has been looked at, whatever goes on.
    pub async fn current(&self, wait: Duration) -> Arc<Status> {
        self.followed(wait, |_| true).await
    }

    /// Waits until these tables have every change that is visible now, whatever goes on elsewhere or comes meanwhile; those that
    /// have not when nothing goes on by itself any more, or the time is over.
    pub async fn lagging(&self, tables: &[&str], wait: Duration) -> Vec<Arc<TableStatus>> {
        let now = self.cluster.clock().monotonic();
        let status = self.followed(wait, |seen| seen.settled() || tables.iter().all(|name| seen.has_followed(name, now))).await;
        let seen = self.shared.seen.borrow();
        let lags = |t: &&Arc<TableStatus>| t.state != "fresh" && !(t.lag_ms.is_some() && seen.has_followed(&t.table, now));
        status.tables.iter().filter(|t| tables.contains(&t.table.as_str())).filter(lags).cloned().collect()
    }

    async fn followed(&self, wait: Duration, is_enough: impl Fn(&Seen) -> bool) -> Arc<Status> {
        let (asked, mut seen) = (self.cluster.clock().monotonic(), self.shared.seen.subscribe());
        self.shared.wake.notify_one();
        let followed = seen.wait_for(|s| s.as_of >= asked && is_enough(s));
        // Out of time or not, the newest status says how things are.
        let _ = tokio::time::timeout(wait, followed).await.map(|r| r.map(drop));
        let status = self.status();
        if status.as_of >= asked { status } else { Arc::new(status.outdated(&self.cluster.catalog())) }
    }

    /// Waits until every change that is visible now has been followed up, and nothing of this table runs or can begin; how it
    /// stands then. Of a table that no definition makes (any more) there is nothing to wait for: this does not return.
    pub async fn rested(&self, table: &str) -> Arc<TableStatus> {
        let (asked, mut seen) = (self.cluster.clock().monotonic(), self.shared.seen.subscribe());
        self.shared.wake.notify_one();
        loop {
            {
                let seen = seen.borrow_and_update();
                if let Some(status) = seen.resting(table).filter(|_| seen.as_of >= asked) {
                    return status.clone();
                }
            }
            // The sender is this runner's own: it cannot have gone.
            let _ = seen.changed().await;
        }
    }

    /// Tries failed windows of a table again at once.
    pub fn resume(&self, table: TableId) {
        self.shared.failures(|f| f.resume(table));
        self.shared.decide_all();
        self.shared.wake.notify_one();
    }
}

/// Moves run records into `system.runs` until it is dropped.
async fn drain(cluster: Arc<Cluster>) {
    loop {
        let version = cluster.catalog().version;
        if let Err(e) = outbox::drain(&cluster).await {
            tracing::debug!(error = %e, "run records wait");
            tokio::time::sleep(DRAIN).await;
        }
        // A timeout here is only a reason to look again.
        let _ = tokio::time::timeout(DRAIN, cluster.catalog_after(version)).await;
        let _ = tokio::time::timeout(GATHER, nothing_runs(&cluster)).await;
    }
}

/// Waits until no run is under way in the cluster.
async fn nothing_runs(cluster: &Cluster) {
    let mut catalog = cluster.catalog();
    while catalog.published.values().any(|p| !p.under_way.is_empty()) {
        catalog = cluster.catalog_after(catalog.version).await;
    }
}
