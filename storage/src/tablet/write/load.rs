//! Bulk load: columnar batches in any order go in, and one sorted run of SSTables is attached to the tablet.
//!
//! The rows skip the WAL and the memtable. The SSTables are attached as those of an [`ingest`](super::ingest) are, by one WAL record,
//! so a load is atomic, durable and deduplicated. It has the effect of one write with all its rows, in their order.
//!
//! A tablet *declines* a load that needs the checks or the records of single rows. Its sender then writes the rows in the ordinary way:
//!
//! - The table is append-only, or has a change stream.
//! - A row needs a default or violates a constraint, or the constraints change meanwhile.
//! - A row lies outside the tablet, or names an unknown family.
//! - A cell with a lower seq may be newer than a loaded one, so that the timestamp of the loaded one would have to be raised.
//! - The load deletes cells, and one of its rows is written while it is built.
//! - The rows must be [new](Tablet::load_new), and one of them exists, comes twice, or is written while the load is built.
//! - A small load would become many SSTables, because it spans many time slices.
//! - The rows were checked against an erasure ledger from before the [fence](Tablet::fence_loads).
//!
//! Stored cells are examined before the SSTables are built. Later writes are recorded, and the last of them are examined under the lock
//! that gives the load its seq. A load therefore supersedes every write with a lower seq.
//!
//! The loads of one tablet run one at a time. A retry therefore waits for its first attempt, and cannot be declined while that
//! attempt may still succeed.
//!
//! `sort` orders the rows, `output` and `scatter` write them, and `tombstones` their deletes.

mod output;
mod scatter;
mod sort;
mod tombstones;

use super::external_sstables::{Builder, ExternalSstables};
use crate::tablet::state::concurrent_writes::{ConcurrentWrites, WrittenRows};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::memory_reservation::MemoryReservation;
use crate::tablet::state::request_dedup::{answered, result};
use crate::tablet::state::sequencer::Sequencer;
use crate::tablet::{RequestId, Tablet};
use boxed::boxed;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::load::{may_attach, may_load};
use common::row::columnar::{ColumnarRows, LoadSize};
use common::row::{Committed, ReadSpec};
use common::schema::Table;
use common::time::Micros;
use futures::TryStreamExt;
use sort::SortedRows;
use std::sync::Arc;
use std::time::Duration;

/// How long a load waits for compaction while other writes would be slowed. It then meets the write stall like any write.
const MAX_COMPACTION_WAIT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The memory that sorting takes for each row.
const SORT_BYTES_PER_ROW: usize = 32;
/// Concurrent writes are examined without a lock until a round has this few rows, so that the last round delays writers only briefly.
const FEW_WRITTEN_ROWS: usize = 256;
const MAX_UNLOCKED_ROUNDS: usize = 8;
/// The keys of new rows that are looked up in one read.
const PROBED_KEYS: usize = 1024;

impl Tablet {
    /// Stores all rows of `batches` at one seq, as SSTables. Of two rows with one key, the later one is applied last.
    ///
    /// `checked_version` is a catalog version whose erasure ledger allows all rows. With 0, only an earlier result is repeated.
    ///
    /// `None` if the tablet declines the load: nothing is stored, and `request_id` is not recorded.
    ///
    /// # Errors
    /// `InvalidArgument` above the limits of [`LoadSize::check`], and as for [`Self::write`].
    #[boxed]
    pub async fn load(&self, batches: Vec<ColumnarRows>, checked_version: u64, request_id: Option<RequestId>) -> Result<Option<Committed>> {
        self.inner.load(batches, false, checked_version, request_id).await
    }

    /// [`Self::load`] on the condition that none of the rows exists. Otherwise the tablet declines.
    ///
    /// # Errors
    /// As there.
    #[boxed]
    pub async fn load_new(
        &self,
        batches: Vec<ColumnarRows>,
        checked_version: u64,
        request_id: Option<RequestId>,
    ) -> Result<Option<Committed>> {
        self.inner.load(batches, true, checked_version, request_id).await
    }

    /// Returns once every load with a `checked_version` below `version` is either visible or certain to be declined.
    ///
    /// The fence lasts while the tablet is open here. The masters give the next owner [its own](Self::raise_fence).
    ///
    /// # Errors
    /// As for [`Self::write`].
    pub async fn fence_loads(&self, version: u64) -> Result<()> {
        self.inner.raise_load_fence(version);
        // A load that is being built ends first, so that none of its files appears later.
        drop(self.inner.loading.lock().await);
        let last = Seq(self.inner.numbering.lock().next.0 - 1);
        self.inner.wait_visible(last).await
    }

    /// [`Self::fence_loads`] of a tablet that has accepted no write yet.
    pub fn raise_fence(&self, version: u64) {
        self.inner.raise_load_fence(version);
    }
}

/// The rows of a load, and their order.
struct SortedLoad {
    batches: Vec<ColumnarRows>,
    sorted: SortedRows,
    /// The timestamp of rows without an event time.
    timestamp: Micros,
    /// Whether any write of a loaded key invalidates the load: it may then lack a tombstone, or its row is no longer new.
    excludes_writes: bool,
    /// The table whose constraints the rows satisfy.
    table: Arc<Table>,
}

impl SortedLoad {
    /// Whether a written row has a loaded key, and either has a later cell or is excluded.
    fn is_shadowed_by(&self, written: &WrittenRows, table: &Table) -> bool {
        let keys = table.key_schema();
        written.may_have(|key, latest| {
            (self.excludes_writes || latest > keys.event_time(key).unwrap_or(self.timestamp))
                && self.sorted.find(&self.batches, key).is_some()
        })
    }
}

impl Inner {
    async fn load(
        self: &Arc<Self>,
        batches: Vec<ColumnarRows>,
        only_new: bool,
        checked: u64,
        request: Option<RequestId>,
    ) -> Result<Option<Committed>> {
        let size = LoadSize::of(&batches);
        size.check()?;
        self.check_open()?;
        let (budget, bytes) = (&self.shared.loads, size.bytes + size.rows * SORT_BYTES_PER_ROW);
        budget.admit(bytes, self.shared.config.write_stall_timeout).await.inspect_err(|_| self.shared.metrics.writes_refused.add(1))?;
        let _reserved = MemoryReservation::new(budget, bytes);
        let _alone = self.loading.lock().await;
        if let Some(answer) = self.repeated(request) {
            return result(&*answered(answer).await?).map(Some);
        }
        let is_allowed = self.allows_load(&self.numbering.lock(), checked);
        if batches.is_empty() || !is_allowed {
            return Ok(None);
        }
        self.shared.log.ready()?;
        self.yield_to_compaction().await?;
        let concurrent: Arc<ConcurrentWrites> = Arc::default();
        let (timestamp, last_unrecorded) = self.begin_recording(&concurrent);
        self.wait_visible(last_unrecorded).await?;
        let built = self.shared.load_pool.run(self.clone().build_load(batches, only_new, timestamp, concurrent.clone())).await?;
        let Some((made, load)) = built else { return Ok(None) };
        let is_valid = |numbering: &Sequencer| {
            let table = self.table();
            let is_checked = !table.spec.checks_writes()
                || (table.spec.constraints == load.table.spec.constraints && table.schema_version == load.table.schema_version);
            is_checked && self.allows_load(numbering, checked) && !load.is_shadowed_by(&concurrent.take(), &table)
        };
        let _unlocked = self.pass_locks(&|locks| load.batches.iter().flat_map(ColumnarRows::keys).any(|key| locks.covers(key))).await?;
        let _existence = self.share_existence().await;
        let committed = self.land_if(made, timestamp, request, is_valid).await?;
        if committed.is_some() {
            // The record has counted as one row.
            self.shared.metrics.rows_written.add(size.rows as u64 - 1);
            self.shared.metrics.bytes_written.add(size.bytes as u64);
        }
        Ok(committed)
    }

    fn raise_load_fence(&self, version: u64) {
        let mut numbering = self.numbering.lock();
        numbering.load_fence = numbering.load_fence.max(version);
    }

    /// The fence and the table can both change while a load is being built.
    fn allows_load(&self, numbering: &Sequencer, checked_version: u64) -> bool {
        checked_version >= numbering.load_fence.max(1) && may_load(&self.table())
    }

    /// Records all further writes in `concurrent`, while that lives. Returns the load's timestamp, and the last seq before these writes.
    fn begin_recording(&self, concurrent: &Arc<ConcurrentWrites>) -> (Micros, Seq) {
        let mut numbering = self.numbering.lock();
        numbering.recorder = Arc::downgrade(concurrent);
        (self.timestamp(&mut numbering), Seq(numbering.next.0 - 1))
    }

    /// A load adds an SSTable to level 0 much faster than compaction removes one. Without this, it would stall all other writers.
    async fn yield_to_compaction(&self) -> Result<()> {
        let config = &self.shared.config;
        let mut waited = Duration::ZERO;
        while config.background && self.level0_files() >= config.compaction.level0_slow && waited < MAX_COMPACTION_WAIT {
            self.check_open()?;
            tokio::time::sleep(POLL_INTERVAL).await;
            waited += POLL_INTERVAL;
        }
        self.apply_write_stall().await
    }

    /// Writes the SSTables. `None` if the load is declined.
    async fn build_load(
        self: Arc<Self>,
        batches: Vec<ColumnarRows>,
        only_new: bool,
        timestamp: Micros,
        concurrent: Arc<ConcurrentWrites>,
    ) -> Result<Option<(ExternalSstables, SortedLoad)>> {
        let table = self.table();
        if !self.accepts_load(&table, &batches) || self.is_load_shadowed(&batches, timestamp) {
            return Ok(None);
        }
        let sorted = SortedRows::of(&batches);
        if only_new && !self.are_new(&batches, &sorted).await? {
            return Ok(None);
        }
        let has_deletes = batches.iter().any(ColumnarRows::has_deletes);
        // A new row has nothing to delete, except expired cells, which a longer retention would show again.
        let needs_tombstones = has_deletes && (!only_new || self.state().known.ages);
        let mut builder = Builder::new(&self, None);
        let written = output::write(&self, &batches, &sorted, timestamp, needs_tombstones, &mut builder).await;
        if !matches!(written, Ok(true)) {
            builder.abort().await;
            return written.map(|_| None);
        }
        let (made, load) =
            (builder.finish().await?, SortedLoad { batches, sorted, timestamp, excludes_writes: has_deletes || only_new, table });
        for _ in 0..MAX_UNLOCKED_ROUNDS {
            let rows = concurrent.take();
            if load.is_shadowed_by(&rows, &self.table()) {
                return Ok(None);
            }
            if rows.count() <= FEW_WRITTEN_ROWS {
                break;
            }
        }
        Ok(Some((made, load)))
    }

    /// Whether all keys are distinct, and none has a visible row.
    async fn are_new(self: &Arc<Self>, batches: &[ColumnarRows], sorted: &SortedRows) -> Result<bool> {
        let mut ranges = Vec::new();
        for number in 0..sorted.keys() {
            let [at] = sorted.rows_of(number) else { return Ok(false) };
            ranges.push(KeyRange::single(batches[at.batch as usize].key(at.row as usize)));
            if ranges.len() == PROBED_KEYS || number + 1 == sorted.keys() {
                let mut stored = self.read_keys(std::mem::take(&mut ranges), ReadSpec::default(), Seq::MAX)?;
                if stored.try_next().await?.is_some() {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn accepts_load(&self, table: &Table, batches: &[ColumnarRows]) -> bool {
        may_attach(table, batches)
            && batches.iter().all(|batch| {
                batch.fits_lengths(table)
                    && batch.columns().iter().all(|column| table.family_by_id(column.name().0).is_some())
                    && batch.keys().all(|key| self.range.contains(key))
            })
    }

    /// Whether a visible cell may be later than those of the loaded row with its key.
    fn is_load_shadowed(&self, batches: &[ColumnarRows], timestamp: Micros) -> bool {
        let state = self.state();
        let keys = state.known.table.key_schema();
        let has_later_cells = state.memtables().any(|memtable| memtable.has_cells_after(timestamp))
            || state.sstables.iter().any(|sstable| sstable.0.entry.timestamps.1 > timestamp);
        let rows = batches.iter().filter(|batch| !batch.replaces()).flat_map(ColumnarRows::keys);
        (has_later_cells || keys.has_time()) && self.may_be_shadowed(timestamp, rows.map(|key| (key, keys.event_time(key))))
    }
}
