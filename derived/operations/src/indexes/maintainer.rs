//! The maintenance of one index: builds it from a scan, and then applies the changes of its base table.
//!
//! Invariant: the published version has an entry for each row of the base table at the published cursor. Where that cannot be kept by
//! changes, or a build is cheaper, the index is replaced by an empty one.

use super::entries::EntryWriter;
use super::metrics;
use cluster_client::{Cluster, TabletScan};
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use common::schema::{IndexLayout, Table, TableKind};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, ErrorKind, Result};
use futures::TryStreamExt;
use protocol::catalog::cuts::{OPEN, Track};
use protocol::catalog::indexes::{self, ReadyIndex};
use protocol::catalog::{Catalog, DeltaState, RecordWrite, RunRecord, TimeCursors, expiry_tick};
use protocol::rpc::master::{Command, InputProgress, Publish};
use runner::publish::claims::{Claim, Claims};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The time between two updates. Each read through the index scans the changes since the last one.
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);
/// How long an update waits for the next cut of its table. That exceeds the longest round, or overload would bring a second change scan.
const MAX_CUT_AGE: Duration = Duration::from_secs(25);
/// The pause after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The failures in a row from which on the status shows the error.
const MIN_REPORTED_FAILURES: u32 = 3;
/// The characters of an error that the status shows.
const MAX_ERROR_CHARS: usize = 500;
/// The builds and the updates that one process works on at once. Each holds one chunk of entries.
const MAX_BUILDS: usize = 1;
const MAX_UPDATES: usize = 4;
/// A changed row costs about as much as the build of this many.
const CHANGE_COST: u64 = 8;
/// Fewer changed rows are always applied.
const MIN_CHANGES_FOR_REBUILD: u64 = 50_000;
/// How long an update waits for the end of a bulk ingest.
const MAX_INGEST_WAIT: Duration = Duration::from_secs(60);
/// The number of updates in that time.
const UPDATES_PER_INGEST_WAIT: u64 = (MAX_INGEST_WAIT.as_millis() / UPDATE_INTERVAL.as_millis()) as u64;
/// An update with fewer changed rows never waits.
const MIN_CHANGES_FOR_WAIT: u64 = 10_000;
/// An index that does not follow its table's retention is rebuilt, at most this often.
const MIN_SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How long the entries of expired rows stay for a derived table that has yet to retract them.
const MAX_EXPIRY_DELAY: Duration = Duration::from_secs(12 * 3600);

/// What the maintainers of one process share.
pub(super) struct Shared {
    cluster: Arc<Cluster>,
    claims: Arc<Claims>,
    runner: String,
    builds: Semaphore,
    updates: Semaphore,
}

impl Shared {
    pub(super) fn new(cluster: Arc<Cluster>, claims: Arc<Claims>, runner: String) -> Self {
        Self { cluster, claims, runner, builds: Semaphore::new(MAX_BUILDS), updates: Semaphore::new(MAX_UPDATES) }
    }
}

/// The task of one index.
pub(super) struct Maintainer {
    shared: Arc<Shared>,
    index: Arc<Table>,
    /// The cursor after the last step. If it has moved since, another gateway is updating the index.
    cursor: Option<VersionMap>,
    /// Since when an update has waited for a bulk ingest, by the monotonic clock.
    waiting_since: Option<Duration>,
}

impl Maintainer {
    pub(super) fn new(shared: Arc<Shared>, index: Arc<Table>) -> Self {
        Self { shared, index, cursor: None, waiting_since: None }
    }

    /// Maintains the index until it is dropped.
    pub(super) async fn run(mut self) {
        let mut failures = 0;
        loop {
            let outcome = Box::pin(self.step()).await;
            let catalog = self.shared.cluster.catalog();
            self.cursor = catalog.ready_index(&self.index).map(|ready| ready.cursor);
            match &outcome {
                Err(e) => {
                    tracing::debug!(index = %self.index.name, error = %e, "an index was not updated; will retry");
                    failures += 1;
                }
                // Another gateway is at work, and may fail too.
                Ok(()) if self.cursor.is_none() || self.idle_base(&catalog).is_none() => {}
                Ok(()) => failures = 0,
            }
            drop(catalog);
            if let Err(e) = self.report(outcome.err(), failures).await {
                tracing::debug!(index = %self.index.name, error = %e, "cannot record the state of an index");
            }
            tokio::time::sleep(if failures > 1 { RETRY_DELAY } else { UPDATE_INTERVAL }).await;
        }
    }

    async fn step(&mut self) -> Result<()> {
        let catalog = self.shared.cluster.catalog();
        let Some(base) = self.idle_base(&catalog) else { return Ok(()) };
        let Some(ready) = catalog.ready_index(&self.index) else { return self.build().await };
        if self.cursor.as_ref() != Some(&ready.cursor) {
            return Ok(());
        }
        if self.is_sweep_due(&catalog, &base) {
            self.replace(true).await?;
        }
        match self.update(&base, &ready).await {
            Err(e) if matches!(e.kind, ErrorKind::ChangesLost | ErrorKind::SnapshotTooOld) => self.replace(false).await,
            outcome => outcome,
        }
    }

    /// The base table, unless the index is claimed or the table has yet to get its first rows, which may be those of a clone.
    fn idle_base(&self, catalog: &Catalog) -> Option<Arc<Table>> {
        let base = catalog.table_by_id(self.index.index.as_ref()?.base)?;
        let is_idle = catalog.published(self.index.id)?.under_way.is_empty();
        (is_idle && catalog.published(base.id).is_none_or(|state| state.version > Seq::ZERO)).then(|| base.clone())
    }

    fn is_sweep_due(&self, catalog: &Catalog, base: &Table) -> bool {
        let Some(built_at) =
            catalog.index_built_at(self.index.id).filter(|_| base.max_age().is_some() && self.ages(catalog, base).is_none())
        else {
            return false;
        };
        let has_successor = catalog.tables.indexes_of(base.id).any(|other| other.id > self.index.id && other.index == self.index.index);
        !has_successor && built_at.after(MIN_SWEEP_INTERVAL) <= self.shared.cluster.clock().now()
    }

    /// The times at which the next update judges old and new rows. `None` unless the index follows the table's present retention.
    fn ages(&self, catalog: &Catalog, base: &Table) -> Option<(Micros, Micros)> {
        let own = catalog.published(self.index.id)?.times().filter(|times| times.age_rules == base.age_rules())?.aged_at?;
        let tick = expiry_tick(base, self.shared.cluster.clock().now())?;
        let states = catalog.definitions.values().take_while(|_| own < tick).filter_map(|definition| catalog.published(definition.table));
        let readers = states.filter(|state| state.inputs.iter().any(|followed| followed.input == base.id));
        let slowest = readers.filter_map(|state| state.times()?.aged_at).fold(tick, Micros::min);
        Some((own, slowest.max(tick.before(MAX_EXPIRY_DELAY)).max(own)))
    }

    async fn build(&self) -> Result<()> {
        let (cluster, _permit) = (&self.shared.cluster, self.shared.builds.acquire().await);
        let Some(base) = self.idle_base(&cluster.catalog()) else { return Ok(()) };
        let Some(claim) = self.claim(Seq::ZERO).await? else { return Ok(()) };
        let (started_at, version) = (cluster.clock().now(), cluster.snapshot(&base).await?);
        let aged_at = base.max_age().map(|_| started_at);
        let wanted =
            TabletScan { aged_at, columns: IndexLayout::of(&self.index)?.base_columns(&base), any_order: true, ..TabletScan::default() };
        let mut writer = EntryWriter::new(cluster, &base, &self.index, claim.run);
        for tablet in cluster.tablets_in(&base, &[KeyRange::ALL])? {
            let mut batches = cluster.scan_tablet(&base, &tablet, wanted.clone(), Some(version.clone()));
            while let Some(batch) = batches.try_next().await? {
                writer.push(&batch, false).await?;
            }
        }
        self.publish(claim, writer, (progress(base.id, version), times(&base, aged_at)), RangeSet::of(Micros::MIN, started_at)).await?;
        metrics::BUILDS.inc();
        Ok(())
    }

    async fn update(&mut self, base: &Arc<Table>, ready: &ReadyIndex) -> Result<()> {
        let shared = self.shared.clone();
        let cluster = &shared.cluster;
        // A captured table can be published at an earlier version than the one that was indexed during its first copy.
        let target = self.next_version(base).await?.max(&ready.cursor);
        let ages = self.ages(&cluster.catalog(), base);
        let keeps_time = ages.map(|(_, to)| to) == ready.aged_at;
        if keeps_time && target == ready.cursor.within(&KeyRange::ALL) {
            return Ok(());
        }
        // The seqs of a derived table are versions, and a bulk load has only one.
        let logged = if base.kind == TableKind::Raw { writes_between(&ready.cursor, &target) } else { 0 };
        let writes = logged.max(cluster.stored_changes(base, &ready.cursor, &target).await?);
        if self.waits_for_ingest(base, writes).await? {
            return Ok(());
        }
        self.waiting_since = None;
        if self.is_build_cheaper(base, writes).await? {
            return self.replace(false).await;
        }
        let _permit = shared.updates.acquire().await;
        let mut batches = cluster.aged_changes(base, IndexLayout::of(&self.index)?.base_columns(base), ages, &ready.cursor, &target);
        let first = batches.try_next().await?;
        if first.is_none() && keeps_time {
            let (table, inputs, version) = (self.index.id, vec![progress(base.id, target)], Some(ready.version));
            return cluster.submit(Command::MoveCursors { table, fingerprint: String::new(), inputs, version }).await.map(drop);
        }
        let Some(claim) = self.claim(ready.version).await? else { return Ok(()) };
        let (mut writer, mut next) = (EntryWriter::new(cluster, base, &self.index, claim.run), first);
        let mut next_check = MIN_CHANGES_FOR_REBUILD;
        while let Some(batch) = next {
            writer.push(&batch, true).await?;
            if writer.entries() >= next_check {
                if self.is_build_cheaper(base, writer.entries()).await? {
                    return self.replace(false).await;
                }
                next_check = 2 * writer.entries();
            }
            next = batches.try_next().await?;
        }
        self.publish(claim, writer, (progress(base.id, target), times(base, ages.map(|(_, to)| to))), RangeSet::empty()).await
    }

    /// While the table gets cuts, the index follows those. It then shares the change scans of the derived tables.
    async fn next_version(&self, base: &Table) -> Result<VersionMap> {
        let (cluster, cuts) = (&self.shared.cluster, &self.shared.cluster.catalog().cuts);
        let moved_at = cuts.history(Track::Rows(base.id), OPEN).find_map(|span| span.replaced_at);
        let is_followed = base.kind == TableKind::Raw && moved_at.is_some_and(|at| cluster.clock().now() < at.after(MAX_CUT_AGE));
        match cuts.last(Track::Rows(base.id)).filter(|span| is_followed && !span.contents.version.is_empty()) {
            Some(span) => Ok(span.contents.version.clone()),
            None => cluster.snapshot(base).await,
        }
    }

    async fn is_build_cheaper(&self, base: &Table, changes: u64) -> Result<bool> {
        if changes < MIN_CHANGES_FOR_REBUILD {
            return Ok(false);
        }
        let rows: u64 = self.shared.cluster.status(base).await?.iter().map(|(_, status)| status.row_estimate).sum();
        Ok(changes.saturating_mul(CHANGE_COST) > rows)
    }

    /// Whether a bulk ingest writes so fast that one build at its end will cost less than following it.
    async fn waits_for_ingest(&mut self, base: &Table, writes: u64) -> Result<bool> {
        if writes < MIN_CHANGES_FOR_WAIT || !self.shared.cluster.catalog().ingesting.contains(&base.id) {
            return Ok(false);
        }
        let now = self.shared.cluster.clock().monotonic();
        let waited = now.saturating_sub(*self.waiting_since.get_or_insert(now));
        Ok(waited < MAX_INGEST_WAIT && self.is_build_cheaper(base, writes.saturating_mul(UPDATES_PER_INGEST_WAIT)).await?)
    }

    async fn replace(&self, keep_serving: bool) -> Result<()> {
        self.shared.cluster.rebuild_indexes(vec![self.index.id], keep_serving).await
    }

    /// A claim on the version `seen`. `None` if another gateway was faster, or the index may not be written yet.
    async fn claim(&self, seen: Seq) -> Result<Option<Claim>> {
        let Shared { claims, runner, .. } = self.shared.as_ref();
        let (table, short_ttl) = (self.index.id, claims.wants_short_ttl(self.index.id));
        let command = Command::Claim {
            table,
            fingerprint: String::new(),
            windows: RangeSet::all(),
            whole: true,
            runner: runner.clone(),
            short_ttl,
            cut: None,
        };
        match claims.claim(table, command).await {
            Ok(claim) => Ok((claim.base == seen).then_some(claim)),
            Err(e) if e.kind == ErrorKind::FailedPrecondition => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// `windows` ends at the time of a build; see [`Catalog::index_built_at`].
    async fn publish(
        &self,
        claim: Claim,
        mut writer: EntryWriter<'_>,
        (input, times): (InputProgress, Option<TimeCursors>),
        windows: RangeSet,
    ) -> Result<()> {
        writer.flush().await?;
        // Masters show this size, because they do not ask tablets.
        let before = self.shared.cluster.catalog().published(self.index.id).and_then(|state| Some(state.delta.as_ref()?.state_bytes));
        let delta =
            Some(DeltaState { state_bytes: before.unwrap_or(0).saturating_add_signed(writer.growth()), times, ..DeltaState::default() });
        let publish = Publish {
            claim: claim.id,
            fingerprint: String::new(),
            changed: true,
            windows,
            complete: RangeSet::empty(),
            inputs: vec![input],
            resumed: None,
            record: Box::new(RunRecord { delta, ..RunRecord::default() }),
        };
        self.shared.cluster.submit(Command::Publish(Box::new(publish))).await.inspect_err(|_| claim.note_lost())?;
        claim.settle();
        metrics::ENTRIES.inc_by(writer.entries());
        Ok(())
    }

    /// Stores a lasting error for the status, and removes it after a success.
    async fn report(&self, error: Option<Error>, failures: u32) -> Result<()> {
        let (cluster, key) = (&self.shared.cluster, indexes::error_key(self.index.id));
        let write = match (error, cluster.catalog().record(&key).is_some()) {
            (None, true) if failures == 0 && self.cursor.is_some() => RecordWrite::delete(key),
            (Some(error), false) if failures >= MIN_REPORTED_FAILURES => {
                tracing::warn!(index = %self.index.name, %error, "an index cannot be updated: see system.indexes");
                RecordWrite::put(key, &error.message.chars().take(MAX_ERROR_CHARS).collect::<String>())?
            }
            _ => return Ok(()),
        };
        cluster.submit(Command::write_records(vec![write])).await.map(drop)
    }
}

fn progress(base: TableId, cursor: VersionMap) -> InputProgress {
    InputProgress { input: base, cursor, newly_dirty: RangeSet::empty(), late_rows: 0, missed: RangeSet::empty() }
}

fn times(base: &Table, aged_at: Option<Micros>) -> Option<TimeCursors> {
    aged_at.map(|_| TimeCursors { aged_at, age_rules: base.age_rules(), ..TimeCursors::default() })
}

/// About the number of rows that were written to a raw table between two of its versions.
fn writes_between(from: &VersionMap, to: &VersionMap) -> u64 {
    let highest = |range: &KeyRange| from.within(range).entries().iter().map(|(_, seq)| seq.0).max().unwrap_or(0);
    to.entries().iter().map(|(range, seq)| seq.0.saturating_sub(highest(range))).sum()
}
