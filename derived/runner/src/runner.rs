//! The [`Runner`] handle: owns the background tasks of one runner and answers status queries.
//!
//! The tasks are the scheduler loop, claim renewal, the outbox drain and, where needed, the watch of sources, the
//! report exchange and alert delivery.

use crate::execute::admission::BASE_SLICE;
use crate::execute::backend::Backend;
use crate::execute::concurrency::RunSlots;
use crate::execute::handover::Handover;
use crate::execute::pipeline::RunPipeline;
use crate::execute::worker::Workers;
use crate::publish::claims::Claims;
use crate::publish::executor::Executor;
use crate::report::catch_up::CatchUp;
use crate::report::outbox;
use crate::report::shared_state::SharedState;
use crate::report::status::{Status, StatusSnapshot, StatusView, TableStatus};
use crate::report::webhook::{self, Webhook};
use crate::run_spec::RunSpec;
use crate::schedule::peers::Scope;
use crate::schedule::scheduler::Scheduler;
use boxed::boxed;
use cluster_client::Cluster;
use common::ids::TableId;
use common::{Error, Result};
use parking_lot::Mutex;
use protocol::catalog::{Catalog, RunRecord};
use query::Sql;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// How often the outbox is drained while the catalog does not change. Also the delay after a failed drain.
const OUTBOX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request waits for a runner that has stopped. The pause keeps a client that asks again from spinning.
const STOPPED_WAIT: Duration = Duration::from_millis(250);
/// How long run records wait for those of the runs in progress. A drain takes two writes and a command for a whole batch.
const MAX_OUTBOX_BATCH_DELAY: Duration = Duration::from_millis(250);
/// Under a stream, run records wait this long, or until there are this many.
const STREAM_BATCH_DELAY: Duration = Duration::from_secs(2);
const STREAM_BATCH_RUNS: usize = 100;

/// The runner of one gateway. Dropping it stops all tasks at once and abandons the runs in progress.
pub struct Runner {
    cluster: Arc<Cluster>,
    shared: Arc<SharedState>,
    claims: Arc<Claims>,
    /// The scheduler owns it.
    executor: Weak<Executor>,
    /// The background tasks. The lock is held only to add or remove them, never across an await.
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
    stopped: CancellationToken,
}

impl Runner {
    /// As [`Self::start`], with runs that plan for a process of `memory` bytes.
    #[cfg(feature = "testing")]
    pub fn start_within(memory: u64, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Self> {
        let backend = Backend::InProcess(RunPipeline::new(cluster.clone(), sql.clone()).within(memory));
        Self::start_at(backend, cluster, sql, name, Scope::All)
    }

    /// Starts a gateway's runner. It executes each run in one of `workers`, or else in this process. With `pod_runners`, it starts no
    /// runs of tables that have `runner: pod`, but still promotes them, shows their status and raises their alerts.
    #[must_use]
    pub fn start_gateway(workers: Option<Workers>, pod_runners: bool, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Self> {
        let in_process = || Backend::InProcess(RunPipeline::new(cluster.clone(), sql.clone()));
        let backend = workers.map_or_else(in_process, Backend::Workers);
        Self::start_at(backend, cluster, sql, name, if pod_runners { Scope::WithoutPods } else { Scope::All })
    }

    /// Starts an updater's runner for one table. The cluster's catalog may be restricted to that table's ancestors. `watch` says
    /// that the process is long-lived.
    #[must_use]
    pub fn start_for(table: String, watch: bool, workers: Workers, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String) -> Arc<Self> {
        Self::start_at(Backend::Workers(workers), cluster, sql, name, if watch { Scope::Watch(table) } else { Scope::Once(table) })
    }

    fn start_at(backend: Backend, cluster: Arc<Cluster>, sql: Arc<Sql>, name: String, scope: Scope) -> Arc<Self> {
        let (shared, claims) = (SharedState::new(), Claims::new(cluster.clone()));
        let exchange = scope.exchanges_reports().then(|| shared.exchange.clone().run(cluster.clone(), name.clone()));
        let is_gateway = matches!(scope, Scope::All | Scope::WithoutPods);
        let sources = is_gateway.then(|| crate::report::source_freshness::run(cluster.clone(), shared.clone()));
        let slots = RunSlots::new(backend.capacity());
        let executor = Arc::new(Executor {
            cluster: cluster.clone(),
            backend,
            slots,
            claims: claims.clone(),
            name,
            attempts: Default::default(),
            changes: Default::default(),
        });
        let executor_handle = Arc::downgrade(&executor);
        let scheduler = Scheduler::new(executor, sql, shared.clone(), scope);
        let mut tasks = vec![
            AbortOnDropHandle::new(tokio::spawn(scheduler.run())),
            AbortOnDropHandle::new(tokio::spawn(claims.clone().keep())),
            AbortOnDropHandle::new(tokio::spawn(drain(cluster.clone(), shared.clone()))),
        ];
        tasks.extend(exchange.map(|task| AbortOnDropHandle::new(tokio::spawn(task))));
        tasks.extend(sources.map(|task| AbortOnDropHandle::new(tokio::spawn(task))));
        Arc::new(Self { cluster, shared, claims, executor: executor_handle, tasks: Mutex::new(tasks), stopped: CancellationToken::new() })
    }

    /// Starts sending alerts to `webhook` when tables fail, become stale or recover. Only the first call has an effect.
    pub fn start_alerts(&self, webhook: Webhook) {
        let (found, seen) = mpsc::channel(1);
        if self.shared.alerts.set(found).is_ok() {
            let tasks = [
                AbortOnDropHandle::new(tokio::spawn(webhook::report(self.cluster.clone(), seen))),
                AbortOnDropHandle::new(tokio::spawn(webhook::deliver(self.cluster.clone(), webhook))),
            ];
            self.tasks.lock().extend(tasks);
        }
    }

    /// Runs a task until the runner stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.lock().push(AbortOnDropHandle::new(tokio::spawn(task)));
    }

    /// Stops at once and releases all claims, so that the next runner need not wait for them to expire.
    pub async fn stop(&self) {
        self.stopped.cancel();
        let claims = self.claims.live();
        drop(std::mem::take(&mut *self.tasks.lock()));
        self.claims.end(claims).await;
    }

    /// The status as of the last tick, including definitions that no tick has seen yet.
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        Arc::new(self.shared.seen.borrow().status(&self.cluster.catalog()))
    }

    /// The same status as a view, which costs nothing for the tables that are not looked at.
    #[must_use]
    pub fn status_view(&self) -> StatusView {
        let seen = self.shared.seen.borrow().clone();
        StatusView::new(seen, self.cluster.catalog())
    }

    /// Waits until all currently visible changes have propagated, no further progress is possible, or `wait` has passed.
    /// In the returned status, a table is fresh only if it has seen those changes.
    pub async fn settled(&self, wait: Duration) -> Arc<Status> {
        let tables: Vec<TableId> = self.cluster.catalog().definitions.values().map(|definition| definition.table).collect();
        self.cluster.awaiting(&tables, self.followed(wait, StatusSnapshot::settled)).await
    }

    /// Like [`Self::settled`], but returns as soon as all currently visible changes have been detected, even if runs are in progress.
    pub async fn current(&self, wait: Duration) -> Arc<Status> {
        self.followed(wait, |_| true).await
    }

    /// Waits until `tables` reflect all currently visible changes, regardless of other tables and later changes.
    /// Returns the tables that still lag when no further progress is possible or `wait` has passed.
    pub async fn lagging(&self, tables: &[&str], wait: Duration) -> Vec<Arc<TableStatus>> {
        let now = self.cluster.clock().monotonic();
        let ids: Vec<TableId> = tables.iter().filter_map(|name| Some(self.cluster.table(name).ok()?.id)).collect();
        let followed = self.followed(wait, |seen| seen.settled() || tables.iter().all(|name| seen.has_followed(name, now)));
        let status = self.cluster.awaiting(&ids, followed).await;
        let seen = self.shared.seen.borrow();
        let lags = |t: &&Arc<TableStatus>| !(t.has_followed_inputs() || (t.lag_ms.is_some() && seen.has_followed(&t.table, now)));
        status.tables.iter().filter(|t| tables.contains(&t.table.as_str())).filter(lags).cloned().collect()
    }

    /// Continues a wait until it ends, no further progress is possible, or `wait` has passed without progress.
    /// Returns the pending tables that lag behind their own inputs.
    pub async fn catch_up(&self, goal: &mut CatchUp, wait: Duration) -> Vec<Arc<TableStatus>> {
        if goal.has_requests() {
            self.shared.decide_all();
        }
        while goal.pending().next().is_some() {
            let (before, asked) = (goal.pending().len(), self.cluster.clock().monotonic());
            let status = self
                .followed_since(goal.began(), wait, |seen| {
                    let catalog = self.cluster.catalog();
                    (seen.as_of >= asked && seen.settled())
                        || goal.next(&catalog).any(|(name, until)| seen.as_of >= until && seen.has_followed(name, until))
                })
                .await;
            let seen = self.shared.seen.borrow().clone();
            let table = |name: &str| status.tables.iter().find(|t| t.table == name);
            goal.advance(&self.cluster.catalog(), self.cluster.clock().monotonic(), |name, until| {
                status.as_of >= until
                    && table(name).is_some_and(|t| t.has_followed_inputs() || (t.lag_ms.is_some() && seen.has_followed(name, until)))
            });
            if goal.pending().len() >= before {
                return goal.pending().filter_map(|name| table(name)).filter(|t| !t.has_followed_inputs()).cloned().collect();
            }
        }
        Vec::new()
    }

    async fn followed(&self, wait: Duration, is_enough: impl Fn(&StatusSnapshot) -> bool) -> Arc<Status> {
        self.followed_since(self.cluster.clock().monotonic(), wait, is_enough).await
    }

    /// Waits for a status that knows of all changes up to the monotonic time `asked`.
    async fn followed_since(&self, asked: Duration, wait: Duration, is_enough: impl Fn(&StatusSnapshot) -> bool) -> Arc<Status> {
        let mut seen = self.shared.seen.subscribe();
        self.shared.wake.notify_one();
        let followed = seen.wait_for(|s| s.as_of >= asked && is_enough(s));
        // Out of time or not, the newest status says how things are.
        let has_stopped = self.stopped.run_until_cancelled(tokio::time::timeout(wait, followed)).await.is_none();
        if has_stopped {
            tokio::time::sleep(wait.min(STOPPED_WAIT)).await;
        }
        let status = self.status();
        if status.as_of >= asked { status } else { Arc::new(status.outdated(&self.cluster.catalog())) }
    }

    /// Waits until all currently visible changes have been detected and no run of `table` is in progress or can start.
    /// Returns the table's status. Never returns if the table has no definition.
    pub async fn wait_until_idle(&self, table: &str) -> Arc<TableStatus> {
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

    /// Executes a [dry run](RunSpec::is_dry_run) in turn with the other runs. If it is stopped for a shorter one, it starts again.
    #[boxed]
    pub async fn dry_run(&self, work: &RunSpec) -> Result<RunRecord> {
        let executor = self.executor.upgrade().ok_or_else(|| Error::unavailable("this gateway is stopping: ask another one"))?;
        let (mut slice, mut record) = (BASE_SLICE, RunRecord { windows: work.ranges.clone().unwrap_or_default(), ..RunRecord::default() });
        loop {
            let turn = executor.slots.admit(slice, true, false);
            let handover = &mut Handover::default();
            let done = executor.slots.take(&turn, false, executor.backend.execute(work, work.seen, &mut record, handover, &turn)).await;
            match turn.next_slice() {
                Some(longer) => slice = longer,
                None => return done.map(|_| record),
            }
        }
    }

    /// Retries the failed windows of a table at once.
    pub fn resume(&self, table: TableId) {
        self.shared.resume(table);
        self.shared.decide_all();
        self.shared.wake.notify_one();
    }
}

/// Moves run records into `system.runs` until it is dropped.
async fn drain(cluster: Arc<Cluster>, shared: Arc<SharedState>) {
    loop {
        let version = cluster.catalog().version;
        if let Err(e) = outbox::drain(&cluster).await {
            tracing::debug!(error = %e, "cannot drain run records; retrying");
            tokio::time::sleep(OUTBOX_POLL_INTERVAL).await;
        }
        // A timeout here is only a reason to look again.
        let _ = tokio::time::timeout(OUTBOX_POLL_INTERVAL, cluster.catalog_after(version)).await;
        let has_room = |catalog: &Catalog| catalog.change_records.is_empty() && catalog.run_records.len() < STREAM_BATCH_RUNS;
        let batch = async {
            while shared.is_streaming.load(Ordering::Relaxed) && has_room(&cluster.catalog()) {
                tokio::time::sleep(MAX_OUTBOX_BATCH_DELAY).await;
            }
        };
        let _ = tokio::time::timeout(STREAM_BATCH_DELAY, batch).await;
        let _ = tokio::time::timeout(MAX_OUTBOX_BATCH_DELAY, nothing_runs(&cluster)).await;
    }
}

/// Waits until no run is under way in the cluster.
async fn nothing_runs(cluster: &Cluster) {
    let mut catalog = cluster.catalog();
    while catalog.published.values().any(|p| !p.under_way.is_empty() && catalog.table_by_id(p.table).is_some()) {
        catalog = cluster.catalog_after(catalog.version).await;
    }
}
