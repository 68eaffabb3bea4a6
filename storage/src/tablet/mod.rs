//! The [`Tablet`] handle: the public API of one open tablet.
//!
//! - `state`: the in-memory state and its locks.
//! - `write`: the write path.
//! - `read`: point lookups and scans.
//! - `maintenance`: flush, compaction and WAL rewrite.
//! - `replica`: read-only copies on other servers.
//! - `lifecycle`: open, replay and close.

mod lifecycle;
mod maintenance;
mod persist;
mod read;
pub(crate) mod replica;
mod state;
mod stats;
mod write;

pub use maintenance::scrub::TabletHealth;
pub use read::change_log::ChangePage;
pub use read::key_samples::KeySample;
pub(crate) use state::inner::Inner;
pub use state::lock_table::AppliedCommit;
pub use stats::TabletStats;
pub use write::samples::SamplesOutcome;
pub use write::transaction::Undecided;

pub(crate) use lifecycle::open::{LogNeed, LogSource, open};

use crate::arrow::ScanSpec;
use crate::memtable::HEAD_BYTES_PER_STORED_BYTE;
use arrow_array::RecordBatch;
use boxed::boxed;
use bytes::Bytes;
use common::Result;
use common::conditional::{CheckAndMutate, Checked, Modified, ReadModifyWrite};
use common::ids::{Epoch, RunId, Seq, TabletId};
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use common::row::{Columns, Committed, ReadSpec, Row, RowChange, RowMutation};
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use futures::stream::BoxStream;
use std::sync::Arc;
use std::time::Duration;

/// Rows in batches of at most 1,024 rows and about 1 MiB, in key order.
pub type RowBatches = BoxStream<'static, Result<Vec<Row>>>;
/// The newest values of rows in key order, in batches that are never empty.
pub type PackedBatches = BoxStream<'static, Result<common::row::packed::PackedRows>>;
/// Columns of rows, in batches of at most as many rows as the scan asks for.
pub type ArrowBatches = BoxStream<'static, Result<RecordBatch>>;
/// Changed rows in batches, in key order.
pub type ChangeBatches = BoxStream<'static, Result<Vec<RowChange>>>;
/// Chosen by the sender of a write; names it over retries.
pub type RequestId = [u8; 16];

/// What to open.
#[derive(Clone, Debug)]
pub struct TabletOpen {
    /// Which tablet.
    pub tablet: TabletId,
    /// Its rows.
    pub range: KeyRange,
    /// The owner number, higher than that of every earlier owner.
    pub epoch: Epoch,
    /// Its table.
    pub table: Arc<Table>,
    /// The oldest seq that some change reader still needs.
    pub pin: Option<Seq>,
    /// See [`Tablet::hold_ages`].
    pub age_hold: Option<Micros>,
    /// Where the log of its last owner was fenced ([`crate::fence_log`]). `None`: the engine fences it if that owner has
    /// not closed the tablet; so it must be dead.
    pub log_fence: Option<u64>,
}

/// One open tablet. Cheap to clone; all clones are the same tablet.
#[derive(Clone, Debug)]
pub struct Tablet {
    inner: Arc<Inner>,
    is_replica: bool,
}

impl Tablet {
    /// Proves through the object store that no other owner had taken the tablet over when the call began.
    ///
    /// # Errors
    /// `Fenced` if one has, `NotMine` if the tablet is closed, `ResourceExhausted` or `Unavailable` if the store does not answer.
    pub async fn prove_ownership(&self) -> Result<()> {
        self.inner.prove_ownership().await
    }

    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner, is_replica: false }
    }

    #[cfg(test)]
    pub(crate) fn inner_for_tests(&self) -> &Inner {
        &self.inner
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> TabletId {
        self.inner.id
    }

    /// Its rows.
    #[must_use]
    pub fn range(&self) -> &KeyRange {
        &self.inner.range
    }

    /// Its owner number.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.inner.epoch
    }

    /// Its table as last [set](Self::set_table).
    #[must_use]
    pub fn table(&self) -> Arc<Table> {
        self.inner.table()
    }

    /// Writes rows, each atomically; one result a row, in order. What is acknowledged is durable and visible; readers see all rows of
    /// a call at once.
    /// A repetition with the same `request_id` within 60 s gets the first result, also after recovery.
    ///
    /// # Errors
    /// Of the whole request: `ResourceExhausted` (with a time to wait), `NotMine` once closed, `Fenced`,
    /// `FailedPrecondition` for a derived table, `Unavailable` when the log fails: outcome unknown.
    pub async fn write(&self, rows: Vec<RowMutation>, request_id: Option<RequestId>) -> Result<Vec<Result<Committed>>> {
        self.inner.write(rows, request_id).await
    }

    /// Applies one of two lists of mutations to a row, as its predicate decides on the row as everything numbered before
    /// leaves it. Answered, also if nothing was written, once all that it saw is durable. `request_id` as in [`Self::write`].
    ///
    /// # Errors
    /// `InvalidArgument` for a wrong request, and as for [`Self::write`].
    #[boxed]
    pub async fn check_and_mutate(&self, request: CheckAndMutate, request_id: Option<RequestId>) -> Result<Checked> {
        self.inner.check_and_mutate(request, request_id).await
    }

    /// Appends to or increments the newest values of a row's columns, as everything numbered before leaves them.
    ///
    /// # Errors
    /// `FailedPrecondition` if an incremented value is no 8-byte integer, for an overflow and a value that gets too large
    /// (nothing is written), and as for [`Self::check_and_mutate`].
    #[boxed]
    pub async fn read_modify_write(&self, request: ReadModifyWrite, request_id: Option<RequestId>) -> Result<Modified> {
        self.inner.read_modify_write(request, request_id).await
    }

    /// Deletes all rows of a range, at once and as one record. `request_id` as in [`Self::write`].
    ///
    /// # Errors
    /// `InvalidArgument` if the range is empty, `NotMine` if it does not lie in the tablet, `FailedPrecondition` for a
    /// derived or an append-only table, and as for [`Self::write`].
    pub async fn delete_range(&self, range: KeyRange, request_id: Option<RequestId>) -> Result<Committed> {
        self.inner.delete_range(range, request_id, false).await
    }

    /// [`Self::delete_range`] for an erasure, which an append-only table accepts too.
    ///
    /// # Errors
    /// As there.
    pub async fn erase_range(&self, range: KeyRange, request_id: Option<RequestId>) -> Result<Committed> {
        self.inner.delete_range(range, request_id, true).await
    }

    /// The newest readable seq; a derived table's applied version.
    #[must_use]
    pub fn visible(&self) -> Seq {
        self.inner.visible()
    }

    /// The newest seq that outlasts a crash. It is [`Self::visible`], but for a derived table while the log is written: the runs of later
    /// versions are staged again after a crash, and somebody must remember to apply them.
    #[must_use]
    pub fn durable(&self) -> Seq {
        self.inner.durable()
    }

    /// Every seq from here up to [`Self::visible`] can be read; below it only the [pins](Self::set_pins) that were kept.
    #[must_use]
    pub fn floor(&self) -> Seq {
        self.inner.state().readable.floor()
    }

    /// Reads rows as of `at`; `Seq::MAX`: the newest visible.
    ///
    /// # Errors
    /// `SnapshotTooOld` below the floor where no point is kept, `FailedPrecondition` above what is visible, `NotMine`, `Fenced`; in the
    /// stream also `Corrupt` and `Unavailable`.
    pub fn read(&self, spec: ReadSpec, at: Seq) -> Result<RowBatches> {
        self.inner.read(spec, at)
    }

    /// [`Self::read`] without cell timestamps. It allocates nothing for a row or a cell that needs no merge.
    ///
    /// # Errors
    /// As for [`Self::read`]; `InvalidArgument` unless `spec` [fits packed rows](ReadSpec::fits_packed_rows).
    pub fn read_packed(&self, spec: &ReadSpec, at: Seq) -> Result<PackedBatches> {
        self.inner.read_packed(spec, at)
    }

    /// Reads one row as of `at`; `None` if nothing of it is asked for and visible. Of `spec` all but ranges, direction and row
    /// limit counts. Cheaper than [`Self::read`] of one key.
    ///
    /// # Errors
    /// As for [`Self::read`]; `NotMine` also for a key outside the tablet.
    pub async fn read_row(&self, key: &[u8], spec: &ReadSpec, at: Seq) -> Result<Option<Row>> {
        match self.inner.read_row_now(key, spec, at)? {
            Ok(row) => Ok(row),
            // Boxed, for few need it, and all would carry it.
            Err(read) => Box::pin(self.inner.read_row(key, read)).await,
        }
    }

    /// Loads the indexes and filters of its SSTables into the caches, up to a quarter of the block cache.
    /// With a [remote store](crate::EngineConfig::remote_store), the engine starts this when the tablet opens.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `Unavailable`.
    pub async fn load_indexes(&self) -> Result<()> {
        self.inner.load_indexes().await
    }

    /// Scans columns of rows as of `at`; `Seq::MAX`: the newest visible. Batches have the asked columns in the asked
    /// order, with the fields of [`Table::full_arrow_schema`].
    ///
    /// # Errors
    /// `InvalidArgument` for columns and conditions that do not fit the table; else as for [`Self::read`]. In the stream
    /// also `Corrupt` for a value that is not of its column's type, naming column and row.
    pub fn scan(&self, spec: ScanSpec, at: Seq) -> Result<ArrowBatches> {
        self.inner.scan(spec, None, at)
    }

    /// The rows of a scan as partial aggregates, with the fields of [`Grouping::schema`]. What `spec` says of columns, order and a limit
    /// does not count.
    ///
    /// # Errors
    /// As for [`Self::scan`].
    pub fn scan_groups(&self, spec: ScanSpec, grouping: Grouping, at: Seq) -> Result<ArrowBatches> {
        self.inner.scan(spec, Some(&grouping), at)
    }

    /// [`Self::scan`] or [`Self::scan_groups`] as one to `max_parts` streams over disjoint key ranges of one snapshot.
    /// They can be read in parallel. A scan that is small, ordered or limited has one part.
    ///
    /// # Errors
    /// As for [`Self::scan`].
    pub fn scan_parts(&self, spec: ScanSpec, grouping: Option<&Grouping>, at: Seq, max_parts: usize) -> Result<Vec<ArrowBatches>> {
        self.inner.scan_parts(spec, grouping, at, max_parts)
    }

    /// Rows of `range` that mutations numbered in `(from, to]` touched, as visible at both ends. A row that is the same at
    /// both ends may be left out.
    ///
    /// # Errors
    /// `ChangesLost` if `from` is below the floor and no point that is kept; else as for [`Self::read`].
    pub fn changes(&self, from: Seq, to: Seq, range: KeyRange) -> Result<ChangeBatches> {
        self.changes_at((from, to), range, None, Columns::All)
    }

    /// As [`Self::changes`], without the rows whose key has an event time outside `times`. An image has only `columns`, and may be empty.
    ///
    /// # Errors
    /// As there.
    pub fn changes_at(&self, between: (Seq, Seq), range: KeyRange, times: Option<TimeRange>, columns: Columns) -> Result<ChangeBatches> {
        self.inner.changes(between, None, &range, times, columns)
    }

    /// As [`Self::changes_at`] for all event times. Old images are as of the first of `ages`, and new ones as of the second, so expiry is
    /// a change too.
    ///
    /// # Errors
    /// As there. Changes are also lost if cells that were visible at the first time may have been removed.
    pub fn aged_changes(&self, between: (Seq, Seq), ages: (Micros, Micros), range: &KeyRange, columns: Columns) -> Result<ChangeBatches> {
        self.inner.changes(between, Some(ages), range, None, columns)
    }

    /// A lower bound on the timestamps of all stored cells.
    #[must_use]
    pub fn oldest_cell(&self) -> Micros {
        self.inner.oldest_cell()
    }

    /// Keeps the cells that were visible at `time` for up to a day, although they expire.
    pub fn hold_ages(&self, time: Option<Micros>) {
        self.inner.age_horizon.hold(time);
    }

    /// Event times among which are those of all [changes](Self::changes) in `(from, to]`, hidden rows aside. Nothing is read for it: they
    /// are whole minutes, or slices, at worst. `None`: that cannot be told, as keys have no time, a range of rows was deleted, nobody had
    /// a [pin](Self::set_pin) when they were written, or the changes are lost.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub fn changed_times(&self, from: Seq, to: Seq) -> Result<Option<RangeSet>> {
        self.inner.changed_times(from, to)
    }

    /// Keeps rows of a run, durable and invisible, until it is applied or dropped. A part staged twice counts once; all changes of
    /// one row belong into one part.
    ///
    /// # Errors
    /// `FailedPrecondition` for a table that is not derived, `InvalidArgument` for a wrong row (nothing is staged),
    /// `ResourceExhausted`, and as for [`Self::write`].
    pub async fn stage(&self, run: RunId, part: u32, rows: Vec<RowMutation>) -> Result<()> {
        self.inner.stage(run, part, rows).await
    }

    /// As [`Self::stage`] for [packed](common::edit::RowEdit::pack) edits in key order; no other part of the same version may have one of
    /// their keys. Many of them become SSTables at once, past log and memory
    /// ([`staged_sstable_bytes`](crate::EngineConfig::staged_sstable_bytes)).
    ///
    /// # Errors
    /// `Corrupt` if they do not decode, and as for [`Self::stage`].
    pub async fn stage_edits(&self, run: RunId, part: u32, edits: Bytes) -> Result<()> {
        self.inner.stage_edits(run, part, edits).await
    }

    /// Publishes staged runs at these versions, oldest first. What has been applied is skipped; a run with nothing
    /// staged only advances the version.
    ///
    /// # Errors
    /// `FailedPrecondition` if a version is out of order, and as for [`Self::write`].
    pub async fn apply(&self, runs: &[(RunId, Seq)]) -> Result<()> {
        self.inner.apply(runs).await
    }

    /// As [`Self::apply`], but answered as soon as the versions can be read, which is mostly before they are [durable](Self::durable).
    ///
    /// # Errors
    /// As there.
    pub async fn show(&self, runs: &[(RunId, Seq)]) -> Result<()> {
        self.inner.show_published(runs).await
    }

    /// Forgets a run's staged rows: only once the run is recorded as aborted.
    ///
    /// # Errors
    /// As for [`Self::write`].
    pub async fn drop_staged(&self, run: RunId) -> Result<()> {
        self.inner.drop_staged(run).await
    }

    /// Sets the oldest seq that some change reader still needs: it and everything above stay readable, for
    /// `change_retention` after it was last moved.
    pub fn set_pin(&self, pin: Option<Seq>) {
        self.inner.snapshots.set_tail(self.inner.shared.config.clock.monotonic(), pin);
    }

    /// Sets the cursors of all change readers. The state at each stays readable for `change_retention` after it was set;
    /// what lies between them and is read by nobody else goes. Of more than 8 the higher ones keep everything above them.
    /// A seq that is not readable any more cannot be held.
    pub fn set_pins(&self, pins: &[Seq]) {
        self.inner.snapshots.set_pins(self.inner.shared.config.clock.monotonic(), pins);
    }

    /// Whether the state at `at` can be read, now or once it is visible.
    #[must_use]
    pub fn is_readable(&self, at: Seq) -> bool {
        self.inner.state().readable.is_readable(at)
    }

    /// Takes a newer schema or GC rules.
    pub fn set_table(&self, table: Arc<Table>) {
        self.inner.change_state(|state| state.known = table.into());
        self.inner.update_compaction_debt();
        if self.inner.is_metrics() {
            // Samples may have expired.
            self.inner.at_rest.store(u64::MAX, std::sync::atomic::Ordering::Release);
        }
    }

    /// Flushes everything visible now to SSTables.
    ///
    /// # Errors
    /// `Fenced` if another owner has taken over, `Unavailable` if the store does not answer.
    pub async fn flush(&self) -> Result<()> {
        self.inner.flush().await
    }

    /// Compacts, at most for so long, if so many SSTables wait for it that writers are slowed or soon will be: before a tablet is
    /// given to somebody else, who would have to.
    ///
    /// # Errors
    /// As for [`Self::flush`].
    pub async fn relieve(&self, at_most: Duration) -> Result<()> {
        self.inner.relieve(at_most).await
    }

    /// Runs a major compaction: rewrites all SSTables into one sorted run per slice, and drops the cells that no reader needs.
    ///
    /// # Errors
    /// As for [`Self::flush`]; `Unavailable` also if the tablet begins to close.
    #[boxed]
    pub async fn compact(&self) -> Result<()> {
        self.inner.compact_all().await
    }

    /// Rewrites all SSTables and manifests without the data that was deleted up to `horizon`. Older seqs become unreadable, even if
    /// they are pinned. Waits for the open reads of the old SSTables.
    ///
    /// # Errors
    /// As for [`Self::compact`].
    #[boxed]
    pub async fn purge(&self, horizon: Seq) -> Result<()> {
        self.inner.purge(horizon).await
    }

    /// Deletes the unreferenced SSTables of earlier epochs. Returns the paths of the unreferenced ones that remain.
    ///
    /// # Errors
    /// `Fenced`, `Unavailable`.
    #[boxed]
    pub async fn sweep(&self) -> Result<Vec<String>> {
        self.inner.sweep().await
    }

    /// Keys along the tablet, ascending, with the bytes before each, and its bytes in all: estimates from indexes and
    /// memtables, about one key a block.
    ///
    /// # Errors
    /// `NotMine` and `Fenced` once it has ended, `Corrupt`, `Unavailable`.
    #[boxed]
    pub async fn sample_keys(&self) -> Result<(Vec<KeySample>, u64)> {
        self.inner.samples().await
    }

    /// At most `parts` − 1 keys that cut the tablet into parts of about equal size.
    ///
    /// # Errors
    /// As for [`Self::sample_keys`].
    #[boxed]
    pub async fn split_points(&self, parts: usize) -> Result<Vec<KeySample>> {
        self.inner.split_points(parts).await
    }

    /// Reads its SSTables from the store, past all caches, and verifies all of each: one item for each, `Corrupt` for one
    /// that is damaged or lost. Each is held in memory whole.
    pub fn verify_sstables(&self) -> BoxStream<'static, Result<()>> {
        self.inner.verify_sstables()
    }

    /// Verifies its manifest and the checksums of all its SSTables against the store, at the [rate](crate::ScrubConfig) of scrubs.
    ///
    /// # Errors
    /// `Corrupt`, naming the first damaged object; `Unavailable`, `NotMine` or `Fenced` if the scrub has not completed.
    #[boxed]
    pub async fn scrub(&self) -> Result<()> {
        self.inner.scrub().await
    }

    /// The damage that reads, listings and scrubs have found.
    #[must_use]
    pub fn health(&self) -> TabletHealth {
        self.inner.health()
    }

    /// Whether it has been closed or fenced. Its next owner may then delete the SSTables that reads here still use.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.inner.has_ended()
    }

    /// The size by which it is split and merged: its part of its SSTables, and about what a flush would add to them.
    #[must_use]
    pub fn split_size(&self, stats: &TabletStats) -> u64 {
        self.inner.own_bytes() + stats.memtable_bytes / if self.inner.is_metrics() { HEAD_BYTES_PER_STORED_BYTE } else { 1 }
    }

    /// Its size.
    #[must_use]
    pub fn stats(&self) -> TabletStats {
        self.inner.stats()
    }
}
