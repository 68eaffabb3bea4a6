//! Tablet takeover and recovery. Durability depends on this order:
//!
//! 1. Write a manifest with the new epoch and unchanged WAL fields. This fences the previous owner.
//! 2. From the WAL that the manifest references, replay the records of its log epoch that are above its flushed seq.
//! 3. Flush the replayed rows.
//! 4. Write a manifest that references this server's WAL. Staged rows and deduplication entries are copied to that WAL first.
//! 5. Start serving.
//!
//! A crash before step 4 loses nothing: the next owner starts again from the same WAL. Steps 1 and 2 overlap if that WAL is fenced
//! already, because it no longer changes.

use super::replay::Replayed;
use crate::LogConfig;
use crate::compaction::{self, Names, SnapshotList, Target};
use crate::format::{LogBody, LogName, LogPart, LogRecord, Manifest, NO_SEGMENT, SstableName, SstableRef};
use crate::manifest::ManifestStore;
use crate::memtable::Memtable;
use crate::metrics::OPEN_SECONDS;
use crate::procedures::{self, Referrer};
use crate::read::Sources;
use crate::shared::Shared;
use crate::slice::Slicer;
use crate::sstable::Layout;
use crate::tablet::TabletOpen;
use crate::tablet::maintenance::change_log::flush_changes;
use crate::tablet::state::age_horizon::AgeHorizon;
use crate::tablet::state::change_files::ChangeFiles;
use crate::tablet::state::commit_queue::CommitQueue;
use crate::tablet::state::hot_rows::HotRows;
use crate::tablet::state::inner::{Inner, LiveHistory, Status};
use crate::tablet::state::integrity::Integrity;
use crate::tablet::state::read_view::{SstHandle, State};
use crate::tablet::state::sequencer::Sequencer;
use crate::tablet::state::snapshots::Snapshots;
use crate::tablet::state::sstable_handle::{Sst, reference};
use crate::tablet::state::visible_seq::VisibleSeq;
use crate::wal::{EncodedRecords, Part, RecordStream, saved_requests};
use arc_swap::ArcSwap;
use common::ids::{Epoch, Seq};
use common::schema::TableKind;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::future::{FutureExt, try_join};
use futures::stream::{self, StreamExt};
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tokio::time::Instant;

/// A server that was declared dead but still reaches the store keeps trimming its WAL, so a listed segment may be gone when it is
/// read. Such a segment is not needed, but skipping it would leave a hole in the records. Replay therefore starts again from a new
/// listing. Real corruption fails every attempt.
const MAX_REPLAY_ATTEMPTS: usize = 3;

/// Which records of which log a tablet's recovery needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogNeed {
    pub(crate) log: LogName,
    pub(crate) part: Part,
    /// The first segment that must be there; [`NO_SEGMENT`](crate::format::NO_SEGMENT): none.
    pub(crate) from: u64,
    /// Where the log was fenced, if it was.
    pub(crate) fence: Option<u64>,
}

/// Where the records of dead and living logs come from.
#[async_trait::async_trait]
pub(crate) trait LogSource: Send + Sync {
    /// The records of one tablet and epoch with their segments, in order: those that are left below `from`, and the rest.
    async fn records(&self, need: LogNeed) -> Result<(RecordStream, RecordStream)>;

    /// Whether the master has said where `log` ends.
    fn is_fenced(&self, log: LogName) -> bool;

    /// Makes the next call of [`Self::records`] list the segments of `log` again.
    fn forget_listing(&self, log: LogName);
}

/// Takes a tablet over. Without `manifest_epoch`, a tablet that has no manifest is created.
pub(crate) async fn open(shared: Arc<Shared>, logs: &dyn LogSource, open: TabletOpen, manifest_epoch: Option<Epoch>) -> Result<Arc<Inner>> {
    if open.epoch == Epoch(0) {
        // It marks tablets that nobody has opened yet.
        return Err(Error::invalid(format!("tablet {}: epochs of owners begin with 1", open.tablet)));
    }
    let began = Instant::now();
    let newest = ManifestStore::newest(shared.config.store.clone(), open.tablet).await?;
    check_manifest_epoch(&open, newest.as_ref().map(|(_, found)| found.epoch), manifest_epoch)?;
    let (number, taken) = match newest {
        None => (0, first_manifest(&shared, &open)),
        Some((number, found)) => {
            check_taking(&shared, &open, &found)?;
            (number, Manifest { epoch: open.epoch, owner: shared.log.name(), ..found })
        }
    };
    let (taking, replaying) = (take(&shared, number, &taken), Box::pin(replay(&shared, logs, &open, &taken)));
    let (manifest, mut replayed) =
        if logs.is_fenced(taken.log) { try_join(taking, replaying.map(Ok)).await? } else { (taking.await?, replaying.await) };
    for _ in 1..MAX_REPLAY_ATTEMPTS {
        if !replayed.as_ref().is_err_and(|e| e.kind == ErrorKind::Corrupt) {
            break;
        }
        logs.forget_listing(taken.log);
        replayed = replay(&shared, logs, &open, &taken).await;
    }
    let replayed = replayed.map_err(|e| with_remedy(e, taken.log))?;
    fail::fail_point!("recovery-replayed", |_| Err(Error::unavailable("failpoint: recovery-replayed")));
    let (replay_time, bytes) = (began.elapsed(), replayed.memtable.bytes());
    let inner = start_serving(&shared, &open, manifest, replayed).await?;
    remove_saved_requests(&shared, &taken).await;
    OPEN_SECONDS.observe(began.elapsed().as_secs_f64());
    if bytes > 0 {
        let (replay_ms, flush_ms) = (replay_time.as_millis(), began.elapsed().saturating_sub(replay_time).as_millis());
        tracing::info!(tablet = %open.tablet, bytes, replay_ms, flush_ms, "recovered unflushed rows");
    }
    Ok(inner)
}

fn with_remedy(mut error: Error, log: LogName) -> Error {
    if error.kind == ErrorKind::Corrupt {
        let (problem, server) = (error.message, log.server);
        error.message =
            format!("{problem}; if that WAL cannot be restored, `stele admin abandon-wal {server}` gives up its unflushed writes");
    }
    error
}

async fn take(shared: &Shared, number: u64, taken: &Manifest) -> Result<ManifestStore> {
    let manifest = ManifestStore::take(shared.config.store.clone(), number, taken.clone()).await?;
    fail::fail_point!("recovery-taken", |_| Err(Error::unavailable("failpoint: recovery-taken")));
    Ok(manifest)
}

async fn replay(shared: &Shared, logs: &dyn LogSource, open: &TabletOpen, taken: &Manifest) -> Result<Replayed> {
    let need = LogNeed { log: taken.log, part: (open.tablet, taken.log_epoch), from: taken.log_from, fence: open.log_fence };
    let records =
        if is_new(taken) || !taken.had_owner() { (stream::empty().boxed(), stream::empty().boxed()) } else { logs.records(need).await? };
    let mut inherited = Vec::new();
    for part in &taken.requests_from {
        let LogPart { log, tablet, epoch } = *part;
        inherited.push(logs.records(LogNeed { log, part: (tablet, epoch), from: NO_SEGMENT, fence: None }).await?.1);
    }
    Replayed::read(taken, records, inherited, shared.config.clock.as_ref(), &open.table).await
}

/// Deletes the request ids that the previous owner saved. This server's WAL has them now. What stays is deleted with the tablet.
async fn remove_saved_requests(shared: &Shared, taken: &Manifest) {
    let may_exist = matches!(shared.config.log, LogConfig::Disk { .. }) && taken.had_owner() && taken.log_from == NO_SEGMENT;
    if may_exist && let Err(e) = saved_requests::remove(&shared.config.store, (taken.tablet, taken.log_epoch)).await {
        tracing::warn!(tablet = %taken.tablet, error = %e, "failed to delete saved request ids; keeping them");
    }
}

/// Refuses a store that has lost manifests. Opening would serve the tablet without its rows and release its pins.
fn check_manifest_epoch(open: &TabletOpen, found: Option<Epoch>, required: Option<Epoch>) -> Result<()> {
    let problem = match (found, required) {
        (None, Some(_)) => "has no manifest in the object store, but must have one".to_owned(),
        (Some(found), Some(required)) if found < required => {
            format!("was open at epoch {required}, but its newest manifest has epoch {found}")
        }
        _ => return Ok(()),
    };
    let (id, table) = (open.tablet, &open.table.name);
    Err(Error::corrupt(format!(
        "tablet {id} of table '{table}' {problem}: restore the tablet's objects, or restore the table from a backup"
    )))
}

pub(crate) fn first_manifest(shared: &Shared, open: &TabletOpen) -> Manifest {
    let own = shared.log.name();
    Manifest {
        table: open.table.id,
        tablet: open.tablet,
        range: open.range.clone(),
        epoch: open.epoch,
        owner: own,
        log: own,
        log_epoch: open.epoch,
        log_from: shared.log.newest(),
        requests_from: Vec::new(),
        flushed: Seq::ZERO,
        floor: Seq::ZERO,
        points: Vec::new(),
        highest_timestamp: Micros::MIN,
        schema_version: open.table.schema_version,
        applied: Seq::ZERO,
        applied_runs: Vec::new(),
        staged: Vec::new(),
        next_sstable: 1,
        sstables: Vec::new(),
        change_log: None,
        history: None,
    }
}

/// This owner has just begun it: its own log has nothing of it.
fn is_new(m: &Manifest) -> bool {
    m.log == m.owner
        && m.log_epoch == m.epoch
        && m.next_sstable == 1
        && m.flushed == Seq::ZERO
        && m.sstables.is_empty()
        && m.staged.is_empty()
}

/// Whether an owner that has just begun a tablet would only repeat its first manifest: then that is enough, and from where it
/// has the log read is no later.
fn says_the_same(next: &Manifest, first: &Manifest) -> bool {
    is_new(first) && *next == Manifest { log_from: next.log_from, ..first.clone() }
}

fn check_taking(shared: &Shared, open: &TabletOpen, found: &Manifest) -> Result<()> {
    let id = open.tablet;
    // An owner that failed to open may try again; a second owner of one epoch could write the first one's names.
    let again = found.epoch == open.epoch && found.owner == shared.log.name();
    if found.epoch >= open.epoch && !again {
        return Err(Error::fenced(format!("tablet {id}: epoch {} is not above {}, which another owner has", open.epoch, found.epoch)));
    }
    if found.table != open.table.id || found.range != open.range {
        return Err(Error::refused(format!(
            "tablet {id} is of table {} and range {:?}, not of table {} and range {:?}",
            found.table, found.range, open.table.id, open.range
        )));
    }
    Ok(())
}

/// Runs steps 3 to 5 of the takeover.
async fn start_serving(shared: &Arc<Shared>, open: &TabletOpen, mut manifest: ManifestStore, mut replayed: Replayed) -> Result<Arc<Inner>> {
    let mut next = manifest_for_own_wal(shared, open, manifest.current(), &mut replayed);
    let numbers = Arc::new(AtomicU64::new(next.next_sstable));
    let carried = carried_over(open, &mut replayed)?;
    let copying = (carried.count > 0).then(|| shared.log.append(carried));
    let flushed = flush(shared, open, &replayed.memtable, target(shared, open, &next, &numbers)).await?;
    next.sstables.extend(flushed.into_iter().chain(std::mem::take(&mut replayed.ingested)));
    let inputs = || (Sources { memtables: Vec::new(), sstables: open_sstables(shared, &next) }, target(shared, open, &next, &numbers));
    let changes = flush_changes(shared, &open.table, &replayed.memtable, inputs).await?;
    next.change_log = manifest.current().change_log_or_empty().join(changes).stored(open.table.spec.change_stream.is_some());
    next.next_sstable = numbers.load(Ordering::Acquire);
    if let Some(copying) = copying {
        copying.await.map_err(|_| Error::unavailable("the log has ended"))??;
    }
    fail::fail_point!("recovery-copied", |_| Err(Error::unavailable("failpoint: recovery-copied")));
    if !says_the_same(&next, manifest.current()) {
        manifest.put(next).await?;
    }
    shared.staged.take(replayed.staged_bytes);

    // A death between a manifest and its report leaves holds behind: they end here.
    let (referrer, named) = (Referrer::Tablet(open.tablet), procedures::names(manifest.current()));
    if let Err(e) = shared.config.pins.narrow(&referrer, &named).await {
        tracing::warn!(tablet = %open.tablet, error = %e, "failed to release pins on unreferenced SSTables; keeping them for now");
    }
    let inner = begin(shared, open, manifest, replayed);
    Box::pin(inner.restore_locks()).await.inspect_err(|e| inner.end(e.clone()))?;
    inner.update_level0_count();
    inner.note_space();
    inner.update_compaction_debt();
    Ok(inner)
}

/// The manifest that references this server's WAL, without the SSTables that are still to be written.
fn manifest_for_own_wal(shared: &Shared, open: &TabletOpen, taken: &Manifest, replayed: &mut Replayed) -> Manifest {
    let (mut floor, mut points) = (taken.floor, taken.points.clone());
    if let Some(seq) = taken.seq_after_lost_tail(replayed.visible) {
        (replayed.visible, floor, points) = (seq, seq, Vec::new());
        replayed.history.record(replayed.highest, seq);
    }
    let (log_from, visible) = (shared.log.newest(), replayed.visible);
    replayed.staged.moved_to(log_from);
    replayed.history.expire(Micros::MIN);
    Manifest {
        history: open.table.stored_history(shared.config.clock.now()).map(|_| replayed.history.clone()),
        log: shared.log.name(),
        log_epoch: open.epoch,
        log_from,
        requests_from: Vec::new(),
        flushed: visible,
        floor,
        points,
        highest_timestamp: replayed.highest,
        schema_version: open.table.schema_version,
        applied: if open.table.kind == TableKind::Derived { visible } else { taken.applied },
        applied_runs: replayed.staged.applied_up_to(visible),
        staged: replayed.staged.references(),
        ..taken.clone()
    }
}

/// What no SSTable has and the own log must: staged rows and remembered requests.
fn carried_over(open: &TabletOpen, replayed: &mut Replayed) -> Result<EncodedRecords> {
    let record = |body| LogRecord { tablet: open.tablet, epoch: open.epoch, first: Seq::ZERO, last: Seq::ZERO, body };
    let (mut carried, timestamp) = (EncodedRecords::default(), replayed.highest);
    for (run, part, content) in replayed.staged.parts() {
        carried.push(&record(content.record(run, part, timestamp)))?;
    }
    let remembered = std::mem::take(&mut replayed.remembered);
    if !remembered.is_empty() {
        carried.push(&record(LogBody::Requests(remembered)))?;
    }
    Ok(carried)
}

/// The tablet as it begins to serve.
pub(crate) fn begin(shared: &Arc<Shared>, open: &TabletOpen, manifest: ManifestStore, replayed: Replayed) -> Arc<Inner> {
    let Replayed { staged, staged_bytes, requests, visible, highest, history, shapes, .. } = replayed;
    let (current, config, now) = (manifest.current(), &shared.config, shared.config.clock.monotonic());
    let snapshots = Snapshots::new(config.snapshot_retention, config.change_retention);
    snapshots.set_tail(now, open.pin);
    let age_horizon = AgeHorizon::new(open.age_hold, shared.removal_time());
    snapshots.note(now, visible);
    let mut change_files = ChangeFiles::default();
    change_files.update(shared, &current.change_log_or_empty());
    let state = State {
        generation: 0,
        active: Memtable::new(),
        frozen: Vec::new(),
        sstables: open_sstables(shared, current),
        change_files,
        bases: Vec::new(),
        readable: SnapshotList::new(current.points.clone(), current.floor),
        known: open.table.clone().into(),
    };
    Arc::new(Inner {
        id: open.tablet,
        range: open.range.clone(),
        epoch: open.epoch,
        shared: shared.clone(),
        status: RwLock::new(Status::Open),
        leaving: tokio::sync::Notify::new(),
        ended: AtomicBool::new(false),
        numbering: Mutex::new(Sequencer::new(visible.next(), highest, requests)),
        lock_gate: tokio::sync::RwLock::default(),
        locks: Mutex::default(),
        opened: tokio::time::Instant::now(),
        appending: tokio::sync::Mutex::default(),
        existence: tokio::sync::RwLock::default(),
        loading: tokio::sync::Mutex::default(),
        queue: Mutex::new(CommitQueue::new(staged, staged_bytes, visible)),
        state: ArcSwap::from_pointee(state),
        changing: Mutex::default(),
        visible: VisibleSeq::new(visible),
        shapes,
        hot: HotRows::default(),
        active_series: open.table.is_metrics().then(Mutex::default),
        snapshots,
        age_horizon,
        history: Mutex::new(LiveHistory { samples: history, commits: 0 }),
        flushing: tokio::sync::Mutex::default(),
        trimming: tokio::sync::Mutex::default(),
        compacting: tokio::sync::RwLock::default(),
        building: tokio::sync::RwLock::default(),
        compacted: Mutex::default(),
        compactors: AtomicUsize::new(0),
        at_rest: AtomicU64::new(u64::MAX),
        rewritten_at: AtomicU64::new(u64::MAX),
        level0: AtomicUsize::new(0),
        kept: AtomicU64::new(0),
        sorted_runs: Default::default(),
        compaction_debt: AtomicU64::new(0),
        next_sstable: Arc::new(AtomicU64::new(current.next_sstable)),
        log_from: AtomicU64::new(current.log_from),
        integrity: Integrity::new(current, config.clock.now()),
        manifest: tokio::sync::Mutex::new(manifest),
        busy: AtomicBool::new(false),
    })
}

fn open_sstables(shared: &Shared, manifest: &Manifest) -> Vec<SstHandle> {
    manifest.sstables.iter().map(|entry| SstHandle(Sst::open(shared, entry.clone()))).collect()
}

/// The target of the SSTables that recovery writes. They take their numbers from `numbers`.
fn target(shared: &Shared, open: &TabletOpen, next: &Manifest, numbers: &Arc<AtomicU64>) -> Target {
    let (home, epoch, counter) = (open.tablet, open.epoch, numbers.clone());
    let names: Names = Arc::new(move || SstableName { home, epoch, number: counter.fetch_add(1, Ordering::AcqRel) });
    let days_from = compaction::months_until(next.sstables.iter().map(|s| &s.slice));
    let slicer = Slicer::new(&shared.as_stored(open.table.clone()), shared.config.clock.now(), days_from);
    let (store, layout) = (shared.config.store.clone(), Arc::new(Layout::new(&shared.config, &open.table)));
    Target { store, layout, names, slicer, file_bytes: u64::MAX, warm: None }
}

/// Writes the replayed rows. Clients wait for this, so it goes before compactions.
async fn flush(shared: &Arc<Shared>, open: &TabletOpen, table: &Arc<Memtable>, target: Target) -> Result<Vec<SstableRef>> {
    if table.is_empty() {
        return Ok(Vec::new());
    }
    let table = table.clone();
    let made = shared.load_pool.run(async move { compaction::flush(&table, target).await }).await?;
    let bytes = made.iter().map(|o| o.finished.size).sum();
    shared.metrics.flushes.add(1);
    shared.metrics.flush_bytes_written.add(bytes);
    shared.metrics.sstable_bytes_written.add(bytes);
    Ok(made.iter().map(|output| reference(output, 0, &open.range)).collect())
}
