//! The tablets of this server and what each of them does.

use crate::load::Meter;
use crate::reconcile_plan::{AssignedTablet, AssignedTablets, LocalState, LocalTablet};
use crate::writer_fence::WriterFence;
use common::backoff::exponential_delay;
use common::delta_sync::VersionedMap;
use common::ids::{Epoch, ProcedureId, RunId, Seq, TabletId};
use common::schema::Table;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use protocol::rpc::master::telemetry::TabletStorage;
use protocol::rpc::master::{DesiredTablet, Maintained, SplitBy, SplitPoint, TabletReport, TabletState};
use protocol::rpc::tablet::Target;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use storage::Tablet;
use tokio::sync::Notify;

/// Wait after the first failure; doubles up to [`MAX_BACKOFF`].
const BASE_BACKOFF: Duration = Duration::from_millis(250);
/// A tablet that cannot be opened or closed is tried at least this often.
const MAX_BACKOFF: Duration = Duration::from_secs(15);

/// Changes within this delay are reconciled and reported together.
pub const BATCH_DELAY: Duration = Duration::from_millis(10);

/// How long a closed tablet stays in reports. The leader that receives the report may fail before it has recorded it.
const CLOSED_REPORT_DURATION: Duration = Duration::from_secs(600);

/// All tablets that this server holds, opens, closes or has closed.
#[derive(Debug, Default)]
pub struct Registry {
    /// Guards the map alone, for lookups and short changes; never held over an await.
    slots: RwLock<HashMap<TabletId, Slot>>,
    /// Tablets of which there is something new to report. Held to note one, or to take them all.
    news: Mutex<BTreeSet<TabletId>>,
    /// Tablets that the reconciler must look at. Held like `news`.
    unreconciled: Mutex<BTreeSet<TabletId>>,
    /// Something that reports say has changed.
    pub reportable: Notify,
    /// The reconciler's input has changed.
    pub work: Notify,
}

#[derive(Debug)]
struct Slot {
    epoch: Epoch,
    phase: Phase,
    /// Failures in a row.
    failures: u32,
    /// Not tried again before, on the monotonic clock.
    retry_at: Duration,
    /// Pin and dropped runs as they were last told to the tablet.
    pin: Option<Seq>,
    age_hold: Option<Micros>,
    dropped: HashSet<RunId>,
    /// The same of its table, if it was told since it was opened.
    table: Option<Arc<Table>>,
    /// How a key to split at was asked for, and which one was found.
    asked: Option<SplitBy>,
    found: Option<SplitPoint>,
    /// The newest snapshot that it was flushed for.
    flushed: Option<ProcedureId>,
    /// The manual flush or compaction that was queued last. It may have ended.
    maintenance: Option<ProcedureId>,
    /// The result of the last one that has ended.
    maintained: Option<Maintained>,
    meter: Arc<Meter>,
    fence: WriterFence,
}

#[derive(Debug)]
enum Phase {
    Opening,
    /// `busy`: a job brings it up to date.
    Open {
        tablet: Tablet,
        busy: bool,
    },
    /// No longer serving. Not `busy`: to be closed, for the first time or again.
    Closing {
        tablet: Tablet,
        busy: bool,
    },
    Closed {
        visible: Seq,
        floor: Seq,
    },
    Failed {
        reason: String,
    },
}

impl Registry {
    fn read(&self) -> RwLockReadGuard<'_, HashMap<TabletId, Slot>> {
        // Each change is one assignment, so a panic elsewhere leaves the map whole.
        self.slots.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, HashMap<TabletId, Slot>> {
        self.slots.write()
    }

    /// The open tablet that a request names.
    ///
    /// # Errors
    /// `NotMine` if it is not open here.
    pub fn open(&self, target: &Target) -> Result<Tablet> {
        match self.read().get(&target.tablet_id()).map(|s| &s.phase) {
            Some(Phase::Open { tablet, .. }) if tablet.table().id == target.table_id() => Ok(tablet.clone()),
            _ => Err(Error::not_mine(format!("tablet {} of table {} is not open on this server", target.tablet, target.table))),
        }
    }

    /// The tablets whose state has changed since the last call, or else all.
    pub fn take_unreconciled(&self, all: bool) -> BTreeSet<TabletId> {
        let changed = std::mem::take(&mut *self.unreconciled.lock());
        if all { self.read().keys().copied().collect() } else { changed }
    }

    /// What counts the load of a tablet that is open here.
    #[must_use]
    pub fn meter(&self, id: TabletId) -> Arc<Meter> {
        self.read().get(&id).map(|slot| slot.meter.clone()).unwrap_or_default()
    }

    /// The writer fence of the open tablet that a request names.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn fence(&self, target: &Target) -> Result<WriterFence> {
        self.open(target)?;
        Ok(self.read().get(&target.tablet_id()).map(|slot| slot.fence.clone()).unwrap_or_default())
    }

    /// Sets the writer epoch of a tablet that is being opened.
    pub fn set_fence(&self, id: TabletId, writer_epoch: u64) {
        self.change(id, |slot| slot.fence = WriterFence::at(writer_epoch));
    }

    /// What the server holds of `ids`, as the reconciler sees it against `assigned`.
    #[must_use]
    pub fn held(&self, ids: &BTreeSet<TabletId>, assigned: &AssignedTablets) -> BTreeMap<TabletId, LocalTablet> {
        let held = |(id, slot): (&TabletId, &Slot)| {
            let state = match &slot.phase {
                Phase::Opening | Phase::Open { busy: true, .. } | Phase::Closing { busy: true, .. } => LocalState::Busy,
                Phase::Open { tablet, .. } => LocalState::Open { behind: assigned.get(id).is_some_and(|w| slot.is_behind(tablet, w)) },
                Phase::Closing { .. } => LocalState::ToClose,
                Phase::Closed { .. } => LocalState::Closed,
                Phase::Failed { .. } => LocalState::Failed,
            };
            (*id, LocalTablet { epoch: slot.epoch, state, retry_at: slot.retry_at })
        };
        let slots = self.read();
        ids.iter().filter_map(|id| slots.get_key_value(id)).map(held).collect()
    }

    /// Ids of all tablets that are not closed.
    #[must_use]
    pub fn unclosed(&self) -> Vec<TabletId> {
        let holds = |s: &Slot| matches!(s.phase, Phase::Opening | Phase::Open { .. } | Phase::Closing { .. });
        self.read().iter().filter(|(_, s)| holds(s)).map(|(id, _)| *id).collect()
    }

    /// Whether an attempt to open the tablet has finished, with or without success.
    #[must_use]
    pub fn open_was_attempted(&self, id: TabletId) -> bool {
        self.read().get(&id).is_some_and(|slot| slot.failures > 0 || !matches!(slot.phase, Phase::Opening))
    }

    /// All tablets that serve.
    #[must_use]
    pub fn serving(&self) -> Vec<Tablet> {
        let open = |s: &Slot| if let Phase::Open { tablet, .. } = &s.phase { Some(tablet.clone()) } else { None };
        self.read().values().filter_map(open).collect()
    }

    /// There is something new to report of a tablet.
    pub fn note(&self, id: TabletId) {
        self.news.lock().insert(id);
        self.reportable.notify_one();
    }

    fn take_news(&self) -> BTreeSet<TabletId> {
        std::mem::take(&mut *self.news.lock())
    }

    /// Updates `reports` for only the tablets that have changed.
    pub fn report_changes(&self, reports: &mut VersionedMap<TabletReport>, now: Duration) {
        let (news, slots) = (self.take_news(), self.read());
        for id in news {
            match slots.get(&id) {
                Some(slot) => reports.set(slot.report(id, now)),
                None => reports.remove(&id),
            };
        }
    }

    /// Brings all of `reports` to what is now: sizes and loads, too, which nobody notes.
    pub fn report(&self, reports: &mut VersionedMap<TabletReport>, now: Duration) {
        self.take_news();
        let slots = self.read();
        for (id, slot) in slots.iter() {
            reports.set(slot.report(*id, now));
        }
        reports.retain(|id| slots.contains_key(id));
    }

    /// A tablet is being opened.
    pub fn begin_open(&self, id: TabletId, epoch: Epoch) {
        let mut slots = self.write();
        let failures = slots.get(&id).filter(|s| s.epoch == epoch).map_or(0, |s| s.failures);
        slots.insert(id, Slot::new(epoch, Phase::Opening, failures));
        drop(slots);
        self.note(id);
    }

    /// It is open; `desired` is what it was opened with.
    pub fn opened(&self, tablet: Tablet, desired: &DesiredTablet) {
        tablet.raise_fence(desired.ledger_fence.unwrap_or(0));
        self.change(tablet.id(), |slot| {
            slot.succeed(Phase::Open { tablet, busy: false });
            (slot.pin, slot.age_hold) = (desired.pin, desired.age_hold);
        });
    }

    /// It could not be opened.
    pub fn open_failed(&self, id: TabletId, reason: String, now: Duration) {
        self.change(id, |slot| slot.fail(Phase::Failed { reason }, now));
    }

    /// From now on it is not served; [`Registry::closed`] follows. `None`: it is not open here.
    pub fn begin_close(&self, id: TabletId) -> Option<Tablet> {
        let mut slots = self.write();
        let slot = slots.get_mut(&id)?;
        let (Phase::Open { tablet, .. } | Phase::Closing { tablet, .. }) = &slot.phase else { return None };
        let tablet = tablet.clone();
        slot.phase = Phase::Closing { tablet: tablet.clone(), busy: true };
        Some(tablet)
    }

    /// It is closed.
    pub fn closed(&self, tablet: &Tablet, now: Duration) {
        self.change(tablet.id(), |slot| {
            slot.succeed(Phase::Closed { visible: tablet.durable(), floor: tablet.floor() });
            slot.retry_at = now + CLOSED_REPORT_DURATION;
        });
    }

    /// Reports no longer speak of it.
    pub fn forget(&self, id: TabletId) {
        self.write().remove(&id);
    }

    /// It could not be closed; it stays unserved.
    pub fn close_failed(&self, tablet: Tablet, now: Duration) {
        self.change(tablet.id(), |slot| slot.fail(Phase::Closing { tablet, busy: false }, now));
    }

    /// A newer owner has fenced it off: it is not served from now on and the reconciler closes it.
    pub fn lost(&self, tablet: &Tablet) {
        self.change(tablet.id(), |slot| {
            if matches!(&slot.phase, Phase::Open { .. }) && slot.epoch == tablet.epoch() {
                slot.succeed(Phase::Closing { tablet: tablet.clone(), busy: false });
            }
        });
    }

    /// An open tablet is brought up to date by one job at a time.
    pub fn begin_update(&self, id: TabletId) -> Option<Tablet> {
        match &mut self.write().get_mut(&id)?.phase {
            Phase::Open { tablet, busy } if !*busy => {
                *busy = true;
                Some(tablet.clone())
            }
            _ => None,
        }
    }

    /// Whether an open tablet is asked for a flush that was not done yet.
    #[must_use]
    pub fn has_to_flush(&self, assigned: &AssignedTablet) -> bool {
        self.read().get(&assigned.desired.tablet).is_some_and(|slot| slot.has_to_flush(assigned))
    }

    /// The job has ended; what it was told is remembered if all of it was done, and where the tablet can be cut.
    pub fn updated(&self, tablet: &Tablet, assigned: &AssignedTablet, result: &Result<Option<SplitPoint>>, now: Duration) {
        self.change(tablet.id(), |slot| {
            let Phase::Open { busy, .. } = &mut slot.phase else { return };
            *busy = false;
            match result {
                Ok(found) => {
                    (slot.failures, slot.retry_at) = (0, Duration::ZERO);
                    (slot.asked, slot.found) = (assigned.desired.split, found.clone());
                    slot.flushed = slot.flushed.max(assigned.desired.flush);
                    slot.age_hold = assigned.desired.age_hold;
                    (slot.pin, slot.table) = (assigned.desired.pin, Some(assigned.table.clone()));
                    slot.dropped = assigned.desired.aborted.iter().copied().collect();
                }
                Err(e) if e.kind == ErrorKind::Fenced => slot.succeed(Phase::Closing { tablet: tablet.clone(), busy: false }),
                Err(_) => {
                    slot.table = None;
                    slot.back_off(now);
                }
            }
        });
    }

    /// It could not be flushed before a close: it goes on being served until that is tried again.
    pub fn flush_failed(&self, tablet: &Tablet, now: Duration) {
        self.change(tablet.id(), |slot| {
            if let Phase::Open { busy, .. } = &mut slot.phase {
                *busy = false;
                slot.back_off(now);
            }
        });
    }

    /// Claims a maintenance request. `None` if it is claimed already, or if the tablet is not yet open with the assigned epoch and
    /// schema: a compaction must apply the GC rules that were set before it was requested.
    pub fn begin_maintenance(&self, assigned: &AssignedTablet, procedure: ProcedureId) -> Option<Tablet> {
        let id = assigned.desired.tablet;
        let unclaimed = |slot: &Slot| match &slot.phase {
            Phase::Open { tablet, .. } if slot.maintenance != Some(procedure) && slot.epoch == assigned.desired.epoch => {
                slot.knows_table(tablet, &assigned.table).then(|| tablet.clone())
            }
            _ => None,
        };
        // Only the reconciler claims requests and replaces slots, so the check still holds under the write lock.
        let tablet = self.read().get(&id).and_then(unclaimed)?;
        self.write().get_mut(&id)?.maintenance = Some(procedure);
        Some(tablet)
    }

    /// Releases a request that was withdrawn before it started.
    pub fn skip_maintenance(&self, tablet: &Tablet, procedure: ProcedureId) {
        self.change(tablet.id(), |slot| {
            if slot.has_claimed(tablet, procedure) {
                slot.maintenance = None;
            }
        });
    }

    /// Records the result of a request. The failure of a tablet that is closing is not reported, because its next owner retries.
    pub fn end_maintenance(&self, tablet: &Tablet, procedure: ProcedureId, error: Option<String>) {
        self.change(tablet.id(), |slot| {
            if slot.has_claimed(tablet, procedure) && (error.is_none() || matches!(slot.phase, Phase::Open { .. })) {
                slot.maintained = Some(Maintained { procedure, error });
            }
        });
    }

    fn change(&self, id: TabletId, change: impl FnOnce(&mut Slot)) {
        if let Some(slot) = self.write().get_mut(&id) {
            change(slot);
        }
        self.note(id);
        self.unreconciled.lock().insert(id);
        self.work.notify_one();
    }
}

impl Slot {
    fn new(epoch: Epoch, phase: Phase, failures: u32) -> Self {
        Self {
            epoch,
            phase,
            failures,
            retry_at: Duration::ZERO,
            pin: None,
            age_hold: None,
            dropped: HashSet::new(),
            table: None,
            asked: None,
            found: None,
            flushed: None,
            maintenance: None,
            maintained: None,
            meter: Arc::default(),
            fence: WriterFence::default(),
        }
    }

    fn succeed(&mut self, phase: Phase) {
        (self.phase, self.failures, self.retry_at) = (phase, 0, Duration::ZERO);
    }

    fn fail(&mut self, phase: Phase, now: Duration) {
        self.phase = phase;
        self.back_off(now);
    }

    fn back_off(&mut self, now: Duration) {
        self.retry_at = now + exponential_delay(BASE_BACKOFF, MAX_BACKOFF, self.failures);
        self.failures += 1;
    }

    /// Whether `assigned` says something that the open tablet has not been told.
    fn is_behind(&self, tablet: &Tablet, assigned: &AssignedTablet) -> bool {
        let desired = &assigned.desired;
        (self.pin, self.age_hold) != (desired.pin, desired.age_hold)
            || self.asked != desired.split
            || self.has_to_flush(assigned)
            || desired.runs.last().is_some_and(|(_, version)| *version > tablet.durable())
            || desired.aborted.iter().any(|run| !self.dropped.contains(run))
            || !self.knows_table(tablet, &assigned.table)
    }

    /// Each look asks it of all tablets, and to ask the tablet itself takes its lock.
    fn knows_table(&self, tablet: &Tablet, table: &Arc<Table>) -> bool {
        self.table.as_ref().is_some_and(|told| Arc::ptr_eq(told, table)) || *table == tablet.table()
    }

    /// Whether it is asked for a flush that was not done yet.
    fn has_to_flush(&self, assigned: &AssignedTablet) -> bool {
        assigned.desired.flush > self.flushed
    }

    fn has_claimed(&self, tablet: &Tablet, procedure: ProcedureId) -> bool {
        self.epoch == tablet.epoch() && self.maintenance == Some(procedure)
    }

    fn report(&self, tablet: TabletId, now: Duration) -> TabletReport {
        let (state, open) = match &self.phase {
            Phase::Opening => (TabletState::Opening, None),
            Phase::Open { tablet, .. } | Phase::Closing { tablet, .. } => (TabletState::Open, Some(tablet)),
            Phase::Closed { .. } => (TabletState::Closed, None),
            Phase::Failed { reason } => (TabletState::Failed { reason: reason.clone() }, None),
        };
        let (visible_seq, floor) = match (&self.phase, open) {
            (Phase::Closed { visible, floor }, _) => (*visible, *floor),
            (_, Some(tablet)) => (tablet.durable(), tablet.floor()),
            _ => (Seq::ZERO, Seq::ZERO),
        };
        let stats = open.map(Tablet::stats);
        let bytes = open.zip(stats).map_or(0, |(tablet, stats)| tablet.split_size(&stats));
        let storage = stats.zip(open.map(Tablet::health)).map(|(s, health)| TabletStorage {
            sstables: s.sstables as u64,
            sorted_runs: s.sorted_runs as u64,
            memtable_bytes: s.memtable_bytes,
            compaction_debt_bytes: s.compaction_debt_bytes,
            damaged_objects: health.damaged_objects,
            first_damaged: health.first_damaged,
            scrubbed_at: health.scrubbed_at,
            future_timestamp: open.and_then(Tablet::future_timestamp),
        });
        let (flushed, maintained) = (self.flushed, self.maintained.clone());
        let (load, split) = (self.meter.load(now), self.found.clone());
        TabletReport { tablet, epoch: self.epoch, state, visible_seq, floor, bytes, load, split, flushed, storage, maintained }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_are_of_tablets_that_have_changed() {
        let (registry, mut reports, now) = (Registry::default(), VersionedMap::new(0), Duration::ZERO);
        registry.begin_open(TabletId(1), Epoch(1));
        registry.report(&mut reports, now);
        registry.forget(TabletId(1));
        registry.begin_open(TabletId(2), Epoch(1));
        registry.open_failed(TabletId(2), "no store".into(), now);
        registry.report_changes(&mut reports, now);
        assert!(reports.get(&TabletId(1)).is_some(), "nothing was noted of it");
        assert!(matches!(reports.get(&TabletId(2)), Some(TabletReport { state: TabletState::Failed { .. }, .. })));
        registry.report(&mut reports, now);
        assert_eq!(reports.iter().map(|report| report.tablet).collect::<Vec<_>>(), [TabletId(2)]);
    }
}
