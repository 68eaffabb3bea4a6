//! The reconciler: opens, updates and closes tablets until the local tablets match the master's assignments.
//!
//! It is level-triggered: any change to a tablet or to its assignment re-evaluates that tablet. A lost message or a failed step
//! therefore costs only a retry. [`plan`] decides the actions, and this module starts one job for each.

use crate::heartbeat::Masters;
use crate::host::Host;
use crate::maintenance::MaintenanceQueue;
use crate::reconcile_plan::{Action, AssignedTablet, AssignedTablets, plan};
use crate::registry::BATCH_DELAY;
use bytes::Bytes;
use common::ids::TabletId;
use common::{ErrorKind, Result};
use futures::{StreamExt, stream};
use protocol::catalog::changed_keys;
use protocol::rpc::master::{Command, Reply, SplitBy, SplitPoint};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::format::LogName;
use storage::{Tablet, TabletOpen};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Tablets that are opened, flushed or closed concurrently. Each mostly waits for the object store.
const MAX_CONCURRENT_TABLETS: usize = 64;

/// The newest assignments, or `None` before the first ones arrive.
pub type AssignmentWatch = watch::Receiver<Option<Arc<AssignedTablets>>>;

/// Keeps the tablets held at what is desired, until `stop`. Jobs under way are finished first.
pub async fn run(host: Arc<Host>, masters: Arc<Masters>, mut assignments: AssignmentWatch, stop: CancellationToken) {
    let (mut jobs, slots) = (JoinSet::new(), Arc::new(Semaphore::new(MAX_CONCURRENT_TABLETS)));
    let maintenance = MaintenanceQueue::new(host.clone(), assignments.clone(), stop.clone());
    let (mut known, mut next_retry) = (Arc::new(AssignedTablets::new()), None::<Duration>);
    while !stop.is_cancelled() {
        let assigned = assignments.borrow_and_update().clone();
        if let Some(assigned) = assigned {
            // Only the earliest retry is remembered, so its pass visits all tablets.
            let is_retry = next_retry.take_if(|at| *at <= host.clock.monotonic()).is_some();
            let mut ids = host.registry.take_unreconciled(is_retry);
            ids.extend(changed_keys(&*known, &*assigned));
            let due: AssignedTablets = ids.iter().filter_map(|id| Some((*id, assigned.get(id)?.clone()))).collect();
            maintenance.enqueue(&due);
            next_retry = next_retry.into_iter().chain(start(&host, &masters, &ids, &due, &mut jobs, &slots)).min();
            known = assigned;
        }
        tokio::select! {
            () = stop.cancelled() => break,
            () = tokio::time::sleep(BATCH_DELAY) => {}
        }
        while jobs.try_join_next().is_some() {}
        tokio::select! {
            () = stop.cancelled() => break,
            changed = assignments.changed() => if changed.is_err() { break },
            Some(_) = jobs.join_next() => {}
            () = host.registry.work.notified() => {}
            () = sleep_until(&host, next_retry) => {}
        }
    }
    while jobs.join_next().await.is_some() {}
}

/// Starts every step that is due for `ids`; when to look again.
fn start(
    host: &Arc<Host>,
    masters: &Arc<Masters>,
    ids: &BTreeSet<TabletId>,
    assigned: &AssignedTablets,
    jobs: &mut JoinSet<()>,
    slots: &Arc<Semaphore>,
) -> Option<Duration> {
    let plan = plan(assigned, &host.registry.held(ids, assigned), host.clock.monotonic());
    for action in plan.actions {
        let (host, masters, slots) = (host.clone(), masters.clone(), slots.clone());
        match action {
            Action::Open(id) => {
                let Some(assigned) = assigned.get(&id).cloned() else { continue };
                host.registry.begin_open(assigned.desired.tablet, assigned.desired.epoch);
                host.registry.set_fence(assigned.desired.tablet, assigned.desired.writer_epoch.unwrap_or(0));
                jobs.spawn(async move {
                    let _slot = slots.acquire().await;
                    open(&host, &assigned).await;
                });
            }
            Action::Update(id) => {
                let Some(assigned) = assigned.get(&id).cloned() else { continue };
                if let Some(tablet) = host.registry.begin_update(id) {
                    jobs.spawn(async move { update(&host, &tablet, &assigned).await });
                }
            }
            Action::Forget(id) => host.registry.forget(id),
            Action::Close(id) => {
                // One that is served is flushed first, so that closing it takes moments.
                if let Some(tablet) = host.registry.begin_update(id) {
                    jobs.spawn(async move {
                        let _slot = slots.acquire().await;
                        flush_and_close(&host, &masters, tablet).await;
                    });
                } else if let Some(tablet) = host.registry.begin_close(id) {
                    jobs.spawn(async move {
                        let _slot = slots.acquire().await;
                        discard_if_dropped(&host, &masters, &tablet).await;
                        close(&host, tablet).await;
                    });
                }
            }
        }
    }
    plan.next_retry
}

async fn sleep_until(host: &Host, at: Option<Duration>) {
    match at {
        Some(at) => tokio::time::sleep(at.saturating_sub(host.clock.monotonic())).await,
        None => std::future::pending().await,
    }
}

async fn open(host: &Host, assigned: &AssignedTablet) {
    let AssignedTablet { desired, table } = assigned;
    host.engine
        .note_fences(desired.fences.iter().map(|(server, incarnation, at)| (LogName { server: *server, incarnation: *incarnation }, *at)));
    let (tablet, range, epoch, pin) = (desired.tablet, desired.range.clone(), desired.epoch, desired.pin);
    let open = TabletOpen { tablet, range, epoch, table: table.clone(), pin, age_hold: desired.age_hold, log_fence: None };
    match host.engine.open_tablet_checked(open, desired.manifest_epoch).await {
        Ok(opened) => {
            tracing::info!(tablet = tablet.0, epoch = epoch.0, table = table.name, "tablet opened");
            host.registry.opened(opened, desired);
        }
        Err(e) => {
            tracing::warn!(tablet = tablet.0, epoch = epoch.0, table = table.name, error = %e, "tablet cannot be opened");
            host.registry.open_failed(tablet, e.message, host.clock.monotonic());
        }
    }
}

/// The time allowed for overdue compaction before a tablet is handed over.
const HANDOVER_COMPACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Twice, so that the second time finds little.
async fn flush_and_close(host: &Host, masters: &Masters, tablet: Tablet) {
    // One that goes from hand to hand would else be flushed each time and compacted never.
    if let Err(e) = tablet.relieve(HANDOVER_COMPACTION_TIMEOUT).await {
        tracing::debug!(tablet = tablet.id().0, error = %e, "cannot compact the tablet before its handover");
    }
    for _ in 0..2 {
        match tablet.flush().await {
            Err(e) if !matches!(e.kind, ErrorKind::Fenced | ErrorKind::NotMine | ErrorKind::NotFound) => {
                if discard_if_dropped(host, masters, &tablet).await {
                    break;
                }
                tracing::warn!(tablet = tablet.id().0, error = %e, "tablet cannot be flushed; it stays open");
                return host.registry.flush_failed(&tablet, host.clock.monotonic());
            }
            _ => {}
        }
    }
    if let Some(tablet) = host.registry.begin_close(tablet.id()) {
        close(host, tablet).await;
    }
}

/// Ends a tablet without a flush if its table is gone. On a full disk, the flush would wait for the space that the tablet holds.
async fn discard_if_dropped(host: &Host, masters: &Masters, tablet: &Tablet) -> bool {
    let listed = masters.submit(&Command::ListTablets { table: Some(tablet.table().id), after: None, limit: 1 }).await;
    let is_dropped = matches!(listed, Ok(Reply::Tablets { tablets, .. }) if tablets.is_empty());
    if is_dropped {
        host.engine.discard_tablet(tablet.id()).await;
    }
    is_dropped
}

async fn close(host: &Host, tablet: Tablet) {
    match host.engine.close_tablet(tablet.id()).await {
        // Whoever fenced it off has all that is durable; there is nothing left to close.
        Err(e) if !matches!(e.kind, ErrorKind::Fenced | ErrorKind::NotMine | ErrorKind::NotFound) => {
            tracing::warn!(tablet = tablet.id().0, error = %e, "tablet cannot be closed");
            host.registry.close_failed(tablet, host.clock.monotonic());
        }
        _ => {
            tracing::info!(tablet = tablet.id().0, epoch = tablet.epoch().0, "tablet closed");
            host.registry.closed(&tablet, host.clock.monotonic());
        }
    }
}

async fn update(host: &Host, tablet: &Tablet, assigned: &AssignedTablet) {
    let result = apply_assignment(host, tablet, assigned).await;
    if let Err(e) = &result {
        tracing::warn!(tablet = tablet.id().0, error = %e, "cannot apply the assignment to the tablet");
    }
    host.registry.updated(tablet, assigned, &result, host.clock.monotonic());
}

/// Applies an assignment to an open tablet. Returns a split point if the assignment asks for one.
async fn apply_assignment(host: &Host, tablet: &Tablet, assigned: &AssignedTablet) -> Result<Option<SplitPoint>> {
    if tablet.table() != assigned.table {
        tablet.set_table(assigned.table.clone());
        if assigned.table.is_metrics() {
            // Once the schema is acknowledged, no further sample may appear in the hours that it seals.
            tablet.wait_for_pending_writes().await?;
        }
    }
    tablet.set_pin(assigned.desired.pin);
    tablet.hold_ages(assigned.desired.age_hold);
    host.publish(tablet, &assigned.desired.runs).await?;
    for run in &assigned.desired.aborted {
        tablet.drop_staged(*run).await?;
    }
    if host.registry.has_to_flush(assigned) {
        tablet.flush().await?;
    }
    match assigned.desired.split {
        None => Ok(None),
        Some(by) => split_point(host, tablet, by).await.map(Some),
    }
}

/// Where a tablet can be cut: by its load if that is asked and known, else by its bytes.
async fn split_point(host: &Host, tablet: &Tablet, by: SplitBy) -> Result<SplitPoint> {
    let by_load = (by == SplitBy::Load).then(|| host.registry.meter(tablet.id()).middle()).flatten();
    let range = tablet.range();
    let cuts = |key: &Bytes| range.contains(key) && *key > range.start;
    if let Some(key) = by_load.map(|key| between_series(tablet, key)).filter(cuts) {
        return Ok(SplitPoint { at: Some(key) });
    }
    let middle = tablet.split_points(2).await?.into_iter().next().map(|sample| sample.key);
    Ok(SplitPoint { at: middle.filter(cuts) })
}

/// Moves a split key of a metrics table to the start of its series.
fn between_series(tablet: &Tablet, key: Bytes) -> Bytes {
    let table = tablet.table();
    let length = table.key_schema().prefix_len(&key).filter(|_| table.is_metrics());
    key.slice(..length.unwrap_or(key.len()))
}

/// Flushes every open tablet once. What cannot be flushed is in the log.
pub async fn flush_all(host: &Arc<Host>) {
    let flush = |tablet: Tablet| async move {
        if let Err(e) = tablet.flush().await {
            tracing::warn!(tablet = tablet.id().0, error = %e, "tablet cannot be flushed");
        }
    };
    stream::iter(host.registry.serving()).for_each_concurrent(MAX_CONCURRENT_TABLETS, flush).await;
}

/// Closes every tablet, trying each at most `tries` times. The rows of those that stay open are in the log.
pub async fn close_all(host: &Arc<Host>, tries: u32) {
    for _ in 0..tries {
        let mut jobs = JoinSet::new();
        for tablet in host.registry.unclosed().into_iter().filter_map(|id| host.registry.begin_close(id)) {
            let host = host.clone();
            jobs.spawn(async move { close(&host, tablet).await });
        }
        while jobs.join_next().await.is_some() {}
        if host.registry.unclosed().is_empty() {
            break;
        }
    }
}
