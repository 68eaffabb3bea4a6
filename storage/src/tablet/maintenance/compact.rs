//! Compaction of one tablet: the strategy picks the inputs, the pool merges them, and one manifest version installs the result.
//!
//! Compactions of different slices may run concurrently. Each reserves the slice keys that it reads and writes. A full compaction runs
//! exclusively. A failed compaction leaves only unreferenced objects behind.

use super::bases::{BaseStep, to_compact};
use super::merge::{forget, range_deletes};
use crate::compaction::{
    AGE_SLACK, Choice, MergePlan, Names, PickerInput, SnapshotList, Strategy, Target, beside_base, months_until, purge_step,
};
use crate::format::{Manifest, Slice, SliceKey, SstableName, SstableRef};
use crate::metrics::COMPACTION_SECONDS;
use crate::range_delete::RangeDelete;
use crate::slice::Slicer;
use crate::sstable::{Layout, Warm};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{SstHandle, State};
use crate::tablet::state::sstable_handle::Sst;
use common::ids::Seq;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;
use tracing::Instrument;
use tracing::field::Empty;

/// Slice keys that a compaction works on; free again when it goes.
struct Reserved<'a> {
    busy: &'a Mutex<HashSet<SliceKey>>,
    keys: Vec<SliceKey>,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        let mut busy = self.busy.lock();
        self.keys.iter().for_each(|key| {
            busy.remove(key);
        });
    }
}

impl Inner {
    /// Compacts in the background as the strategy chooses, unless as many as may do so already.
    pub(crate) fn compact_in_background(self: &Arc<Self>) {
        let most = self.shared.config.compaction.concurrent.max(1);
        let begin = |running: usize| (running < most).then_some(running + 1);
        if self.compactors.try_update(Ordering::AcqRel, Ordering::Acquire, begin).is_err() {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            let done = this.compact_as_chosen().await;
            this.compactors.fetch_sub(1, Ordering::AcqRel);
            if let Err(e) = done
                && !this.has_ended()
                && !this.is_closing()
            {
                tracing::warn!(tablet = %this.id, error = %e, "compaction failed; will retry");
            }
        });
    }

    /// Compacts as the strategy chooses, at most for so long, if so many SSTables wait that writers are slowed or soon will be.
    ///
    /// # Errors
    /// As a compaction.
    pub(crate) async fn relieve(&self, at_most: Duration) -> Result<()> {
        match self.is_behind() {
            true => tokio::time::timeout(at_most, self.compact_as_chosen()).await.unwrap_or(Ok(())),
            false => Ok(()),
        }
    }

    /// Compacts as the strategy chooses until it chooses nothing.
    pub(crate) async fn compact_as_chosen(&self) -> Result<()> {
        while self.compact_next().await.inspect_err(|_| self.count_compaction_failure())? {}
        Ok(())
    }

    /// A compaction that stops because its tablet closes has not failed.
    fn count_compaction_failure(&self) {
        self.shared.metrics.compaction_failures.add(u64::from(!self.has_ended() && !self.is_closing()));
    }

    async fn compact_next(&self) -> Result<bool> {
        let _some = self.compacting.read().await;
        let permit = self.permit().await?;
        self.check_serving()?;
        let shape = self.shape();
        let points = self.retained().await;
        if let Some((step, _reserved)) = self.choose_base_step(&points) {
            return self.take_base_step(step, permit).await.map(|()| true);
        }
        let deletes = range_deletes(&self.state()).await?;
        let (choice, _reserved) = self.choose(&points, &deletes);
        match choice {
            Choice::Nothing => {
                self.at_rest.store(shape, Ordering::Release);
                return Ok(false);
            }
            Choice::Drop(names) => self.drop_whole(&names, &points).await?,
            Choice::Move(names, level) => self.move_to(&names, level).await?,
            Choice::Merge(merging) => self.compact(merging, self.stored_table(), points, permit).await?,
        }
        Ok(true)
    }

    /// Callers hold `compacting`, which a close needs. The close must not wait for a long compaction of another tablet.
    async fn permit(&self) -> Result<SemaphorePermit<'_>> {
        tokio::select! {
            biased;
            permit = self.shared.compactions.acquire() => permit.map_err(|_| Error::unavailable("the engine is shutting down")),
            () = self.until_leaving() => Err(Error::unavailable(format!("tablet {} closes", self.id))),
        }
    }

    /// Recomputes the compaction debt. It is called when the SSTables or the schema have changed.
    pub(crate) fn update_compaction_debt(&self) {
        loop {
            let state = self.state();
            let files = to_compact(&state, entries(&state, |_| true));
            let situation = PickerInput {
                files: &files.iter().collect::<Vec<_>>(),
                busy: &HashSet::new(),
                floor: state.readable.floor(),
                removal: self.removal_time().before(AGE_SLACK),
                now: self.shared.config.clock.now(),
            };
            self.compaction_debt.store(self.strategy().debt(&situation), Ordering::SeqCst);
            // Otherwise this may have overwritten the result of a concurrent call for a newer state.
            if Arc::ptr_eq(&state, &self.state()) {
                return;
            }
        }
    }

    pub(super) fn removal_time(&self) -> Micros {
        self.age_horizon.advance(self.shared.removal_time())
    }

    /// Merges all SSTables: one a slice is left, or one level.
    pub(crate) async fn compact_all(&self) -> Result<()> {
        let _alone = self.compacting.write().await;
        let (strategy, slices) = (self.strategy(), self.whole_slices());
        // Checked second, because a tablet that has ended lists no SSTables.
        self.check_serving()?;
        for names in slices {
            let permit = self.permit().await?;
            let files = entries(&self.state(), |name| names.contains(&name));
            let merging = strategy.full(&files.iter().collect::<Vec<_>>());
            let points = self.retained().await;
            self.compact(merging, self.stored_table(), points, permit).await.inspect_err(|_| self.count_compaction_failure())?;
        }
        Ok(())
    }

    /// Rewrites all SSTables without the tombstones that no reader needs. Other compactions run between its steps.
    ///
    /// It ignores a grace period, because an erasure cannot find the hidden rows of its subject.
    pub(crate) async fn compact_together(&self) -> Result<()> {
        let step_bytes = if self.state().known.has_series() { u64::MAX } else { self.shared.config.compaction.file_bytes };
        let (mut done_from, mut oldest_read) = (None, Seq::MAX);
        loop {
            let _alone = self.compacting.write().await;
            let permit = self.permit().await?;
            // Before the listing, so that SSTables which are flushed later have only higher seqs.
            let points = self.retained().await;
            oldest_read = oldest_read.min(points.all().min().unwrap_or(Seq::ZERO));
            let files = entries(&self.state(), |_| true);
            self.check_serving()?;
            let (inputs, reached) = purge_step(&files, done_from, step_bytes);
            if !inputs.is_empty() {
                // The earlier steps have removed all that these tombstones hide in the other slices.
                let applied_below = if done_from.is_some() && reached.is_none() { oldest_read.next() } else { Seq::ZERO };
                let merging = MergePlan { applied_below, ..self.strategy().full(&inputs) };
                self.compact(merging, self.table(), points, permit).await.inspect_err(|_| self.count_compaction_failure())?;
            }
            if reached.is_none() {
                return Ok(());
            }
            done_from = reached;
        }
    }

    #[cfg(test)]
    pub(crate) async fn compact_as_chosen_for_tests(&self) -> Result<()> {
        self.compact_as_chosen().await
    }

    #[cfg(test)]
    pub(crate) async fn compact_some_for_tests(&self, from: usize, count: usize) -> Result<()> {
        let _alone = self.compacting.write().await;
        let files = entries(&self.state(), |_| true);
        let from = files.len() * from / 100;
        let to = (from + 1 + (files.len() - from) * count / 100).min(files.len());
        if from >= to {
            return Ok(());
        }
        let merging = self.strategy().full(&files[from..to].iter().collect::<Vec<_>>());
        let points = self.retained().await;
        self.compact(merging, self.stored_table(), points, self.permit().await?).await
    }

    pub(super) fn stored_table(&self) -> Arc<Table> {
        self.shared.as_stored(self.table())
    }

    fn strategy(&self) -> Strategy {
        let config = &self.shared.config;
        // Memtables are flushed at half of the budget.
        let mut strategy = Strategy::of(&self.stored_table(), config.memtable_bytes as u64 / 2, config.compaction.file_bytes);
        strategy.converts_rollups = self.converts_rollups();
        strategy
    }

    /// Whether the tablet stores roll-ups, whose rows become series.
    pub(crate) fn converts_rollups(&self) -> bool {
        self.state().known.is_rollup
    }

    /// What has to stay readable.
    async fn retained(&self) -> SnapshotList {
        let flushed = self.manifest.lock().await.current().flushed;
        let now = self.shared.config.clock.monotonic();
        if self.is_metrics() || !self.state().bases.is_empty() {
            // The floor of an idle tablet must reach its last write. Until then samples carry their seqs, and a base is not listed.
            self.snapshots.note(now, self.visible());
        }
        self.with_history(self.snapshots.retained(now, self.visible().min(flushed), &self.state().readable))
    }

    fn choose_base_step(&self, points: &SnapshotList) -> Option<(BaseStep, Reserved<'_>)> {
        let (mut busy, state) = (self.compacted.lock(), self.state());
        let step = self.base_step(&state, &entries(&state, |_| true), points).filter(|_| busy.is_empty())?;
        busy.insert(SliceKey::default());
        Some((step, Reserved { busy: &self.compacted, keys: vec![SliceKey::default()] }))
    }

    fn choose(&self, points: &SnapshotList, deletes: &[RangeDelete]) -> (Choice, Option<Reserved<'_>>) {
        // Before the state: who frees a key has changed the state.
        let mut busy = self.compacted.lock();
        let state = self.state();
        let files = to_compact(&state, entries(&state, |_| true));
        let situation = PickerInput {
            files: &files.iter().collect::<Vec<_>>(),
            busy: &busy,
            floor: points.all().next().unwrap_or(Seq::ZERO),
            removal: self.removal_time().before(AGE_SLACK),
            now: self.shared.config.clock.now(),
        };
        let covered_sstables = covered_sstables(&files, &busy, deletes, points);
        let choice = match state.bases.is_empty() {
            _ if !covered_sstables.is_empty() => Choice::Drop(covered_sstables),
            true => self.strategy().choose(&situation),
            // The other rules must see all SSTables.
            false if busy.is_empty() => beside_base().choose(situation.files),
            false => Choice::Nothing,
        };
        let named: &[SstableName] = match &choice {
            Choice::Nothing => return (choice, None),
            Choice::Drop(names) | Choice::Move(names, _) => names,
            Choice::Merge(merging) => &merging.inputs,
        };
        let keys: HashSet<_> = files.iter().filter(|f| named.contains(&f.name)).flat_map(|f| widths(f.slice)).collect();
        // What another compaction holds it must not free.
        let keys: Vec<_> = keys.into_iter().filter(|key| busy.insert(*key)).collect();
        (choice, Some(Reserved { busy: &self.compacted, keys }))
    }

    /// The SSTables of a full compaction, by what must be merged together.
    fn whole_slices(&self) -> Vec<HashSet<SstableName>> {
        let files = entries(&self.state(), |_| true);
        let slicer = self.slicer();
        // Only where the slice is that of the key does a row lie in one, and a row-range delete knows no slices.
        if !slicer.is_by_key() || files.iter().any(|f| f.range_deletes.is_some()) {
            return if files.is_empty() { Vec::new() } else { vec![files.iter().map(|f| f.name).collect()] };
        }
        let converts = self.converts_rollups();
        let mut whole: BTreeMap<Option<Slice>, HashSet<SstableName>> = BTreeMap::new();
        for file in &files {
            let slice = file.slice.slice.map(|own| slicer.slice(own.times().start).max(own));
            let slice = slice.map(|own| if converts { Slice::month(own.times().start) } else { own });
            whole.entry(slice).or_default().insert(file.name);
        }
        whole.into_values().collect()
    }

    /// How rows are cut into slices now.
    pub(crate) fn slicer(&self) -> Slicer {
        self.slicer_of(&self.table())
    }

    pub(super) fn slicer_of(&self, table: &Arc<Table>) -> Slicer {
        let state = self.state();
        let days_from = months_until(state.sstables.iter().map(|s| &s.0.entry.slice));
        Slicer::new(table, self.shared.config.clock.now(), days_from)
    }

    /// Where a flush or a compaction writes to.
    pub(crate) fn target(&self, file_bytes: u64, warm: Option<Warm>) -> Target {
        let names = self.sstable_names();
        let config = &self.shared.config;
        Target {
            store: config.store.clone(),
            layout: Arc::new(Layout::new(config, &self.table())),
            names,
            slicer: self.slicer_of(&self.stored_table()),
            file_bytes,
            warm,
        }
    }

    /// Names for new SSTables, each given once.
    pub(crate) fn sstable_names(&self) -> Names {
        let (next, home, epoch) = (self.next_sstable.clone(), self.id, self.epoch);
        Arc::new(move || SstableName { home, epoch, number: next.fetch_add(1, Ordering::AcqRel) })
    }

    async fn compact(&self, merging: MergePlan, table: Arc<Table>, points: SnapshotList, permit: SemaphorePermit<'_>) -> Result<()> {
        let started = Instant::now();
        let span = tracing::debug_span!(target: "stele_trace", parent: None, "compaction", tablet = self.id.0, otel.status_code = Empty);
        let merged = Box::pin(self.merge_and_install(merging, &table, points, permit)).instrument(span.clone()).await;
        merged.inspect_err(|_| _ = span.record("otel.status_code", "error"))?;
        COMPACTION_SECONDS.observe(started.elapsed().as_secs_f64());
        Ok(())
    }

    async fn merge_and_install(
        &self,
        merging: MergePlan,
        table: &Arc<Table>,
        points: SnapshotList,
        permit: SemaphorePermit<'_>,
    ) -> Result<()> {
        let pending = self.integrity.begin_outputs();
        let made = self.merge_files(&self.state(), &merging, table, &points, &pending).await?;
        // The permit bounds CPU use. Another tablet can merge while this one waits for its manifest.
        drop(permit);
        let new: Vec<_> = made.iter().map(|sst| sst.entry.clone()).collect();
        let edit = |m: &mut Manifest| {
            m.sstables.retain(|s| !merging.inputs.contains(&s.name));
            m.sstables.extend(new);
            forget(m, &points);
        };
        self.replace(edit, &merging.inputs, made).await?;
        pending.commit();
        Ok(())
    }

    async fn drop_whole(&self, names: &[SstableName], points: &SnapshotList) -> Result<()> {
        let edit = |m: &mut Manifest| {
            m.sstables.retain(|s| !names.contains(&s.name));
            forget(m, points);
        };
        self.replace(edit, names, Vec::new()).await?;
        self.shared.metrics.sstables_dropped_whole.add(names.len() as u64);
        Ok(())
    }

    async fn move_to(&self, names: &[SstableName], level: u32) -> Result<()> {
        let edit = |m: &mut Manifest| m.sstables.iter_mut().filter(|s| names.contains(&s.name)).for_each(|s| s.level = level);
        let install =
            |state: &mut State| state.sstables.iter().filter(|s| names.contains(&s.0.entry.name)).for_each(|s| s.0.move_to(level));
        self.put_manifest(None, edit, install).await?;
        self.shared.metrics.sstables_moved.add(names.len() as u64);
        Ok(())
    }

    /// Puts the manifest, then the state; what is no longer named goes with its last reader.
    pub(super) async fn replace(&self, edit: impl FnOnce(&mut Manifest), old: &[SstableName], new: Vec<Arc<Sst>>) -> Result<()> {
        let mut gone = Vec::new();
        let install = |state: &mut State| {
            gone.extend(state.sstables.extract_if(.., |s| old.contains(&s.0.entry.name)));
            state.sstables.extend(new.into_iter().map(SstHandle));
        };
        self.put_manifest(None, edit, install).await?;
        gone.iter().for_each(|s| s.0.retire(self.id, self.epoch));
        Ok(())
    }
}

/// What the manifest says of these SSTables. One that it does not list yet may not be merged: the result would be listed with
/// seqs that are not flushed.
fn entries(state: &State, which: impl Fn(SstableName) -> bool) -> Vec<SstableRef> {
    let unlisted: HashSet<_> = state.unlisted().collect();
    let listed = state.sstables.iter().filter(|s| !unlisted.contains(&s.0.entry.name));
    listed.filter(|s| which(s.0.entry.name)).map(|s| s.0.current()).collect()
}

/// A slice key and those that its rows may be joined into.
fn widths(key: SliceKey) -> Vec<SliceKey> {
    let wider = key.slice.into_iter().flat_map(|s| [Slice::day(s.times().start), Slice::month(s.times().start)]);
    wider.map(|slice| SliceKey { slice: Some(slice), ..key }).chain([key]).collect()
}

/// The SSTables whose rows are all hidden from every reader by a range tombstone.
fn covered_sstables(files: &[SstableRef], busy: &HashSet<SliceKey>, deletes: &[RangeDelete], points: &SnapshotList) -> Vec<SstableName> {
    let hides = |d: &RangeDelete, f: &SstableRef| {
        d.seq <= points.floor() && f.seqs.1 < d.seq && f.lies_within(&d.range) && !points.separate(f.seqs.0, d.seq)
    };
    let gone = files.iter().filter(|f| !busy.contains(&f.slice) && deletes.iter().any(|d| hides(d, f)));
    gone.map(|f| f.name).collect()
}
