//! Snapshot reads: scans a tablet at a seq, or reads the changes between two seqs.

use super::point::of_row;
use super::scan_parts::part_ranges;
use crate::arrow::{Plan, SampleScan, ScanSpec, ScanTable, scan, scan_groups};
use crate::event_time::EventTimes;
use crate::overlap::{Handle, converted_runs};
use crate::raw::{Scan, normalize, single_key};
use crate::read::{KeyTimes, RowBatch, View, changes, rows};
use crate::series::{self, SampleRows, live_times};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{SstHandle, State};
use crate::tablet::state::snapshots::SnapshotGuard;
use crate::tablet::{ArrowBatches, ChangeBatches, PackedBatches, RowBatches, TabletStats};
use arc_swap::Guard;
use common::ids::Seq;
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use common::row::packed::PackedBuilder;
use common::row::{Columns, ReadSpec};
use common::time::{Micros, TimeRange};
use common::{Error, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Inner {
    pub(crate) fn read(self: &Arc<Self>, spec: ReadSpec, at: Seq) -> Result<RowBatches> {
        let ranges = normalize(&spec.ranges, &self.range);
        if ranges.iter().all(|range| single_key(range).is_some()) {
            return self.read_keys(ranges, spec, at);
        }
        self.read_ranges(ranges, &spec, at)
    }

    pub(crate) fn read_packed(&self, spec: &ReadSpec, at: Seq) -> Result<PackedBatches> {
        if !spec.fits_packed_rows() {
            return Err(Error::invalid("packed rows have one cell for each column and are never empty: read cells instead"));
        }
        Ok(self.read_ranges(normalize(&spec.ranges, &self.range), spec, at)?.map_ok(PackedBuilder::finish).boxed())
    }

    fn read_ranges<B: RowBatch>(&self, ranges: Vec<KeyRange>, spec: &ReadSpec, at: Seq) -> Result<BoxStream<'static, Result<B>>> {
        let (at, guard, state) = self.snapshot(at, &ranges)?;
        let scan = of_row(&state.known.table, spec, at);
        let prefix = scan.event_times.as_ref().and_then(|times| times.common_prefix(&ranges));
        let view = View::new(state.known.rules.clone(), spec, self.now_for(&state));
        let scan = Scan { reverse: spec.reverse, ranges, prefix, live: Some(view.live_versions(at)), ..scan };
        if state.known.has_series() {
            let rows = SampleRows::new(state.sources_of(None), &state.known.table, scan, view);
            return Ok(rows.batches(spec.row_limit, self.shared.metrics.clone(), guard));
        }
        Ok(rows(&state.sources_of(scan.event_times.as_ref()), scan, view, spec.row_limit, self.shared.metrics.clone(), guard))
    }

    pub(crate) fn scan(&self, spec: ScanSpec, grouping: Option<&Grouping>, at: Seq) -> Result<ArrowBatches> {
        self.scan_parts(spec, grouping, at, 1)?.pop().ok_or_else(|| Error::internal("a scan has no part"))
    }

    pub(crate) fn scan_parts(&self, spec: ScanSpec, grouping: Option<&Grouping>, at: Seq, max_parts: usize) -> Result<Vec<ArrowBatches>> {
        let spec = match grouping {
            Some(grouping) => {
                ScanSpec { columns: grouping.columns(), ordered: false, reverse: false, row_limit: 0, top_n: None, compact: false, ..spec }
            }
            None => spec,
        };
        let (at, guard, state) = self.snapshot(at, &spec.ranges)?;
        let known = &state.known;
        let known = ScanTable { table: &known.table, rules: &known.rules, projections: &known.projections, overlap: &self.shared.overlap };
        let (guard, now) = (Arc::new(guard), self.age_time(&state, spec.aged_at)?);
        let start = |plan: Plan| {
            if state.known.has_series() {
                let scan = SampleScan::new(state.sources_of(None), plan, self.shared.metrics.clone(), guard.clone());
                return if let Some(grouping) = grouping { scan.groups(grouping.clone()) } else { Ok(scan.batches()) };
            }
            let (sources, metrics) = (state.sources_of(plan.event_times()), self.shared.metrics.clone());
            match grouping {
                Some(grouping) => scan_groups(&sources, plan, grouping.clone(), metrics, guard.clone()),
                None => Ok(scan(&sources, plan, metrics, guard.clone())),
            }
        };
        let whole = Plan::new(known, &spec, &self.range, at, now)?;
        if max_parts > 1 && !spec.ordered && spec.row_limit == 0 {
            let stored = state.sources_of(whole.event_times()).sstables.into_iter().map(Handle::Stored);
            let in_memory = state.memtables().flat_map(|memtable| converted_runs(memtable)).map(Handle::InMemory);
            let sstables: Vec<_> = stored.chain(in_memory).collect();
            let ranges = part_ranges(known.table, &sstables, &normalize(&spec.ranges, &self.range), &self.range, max_parts);
            if ranges.len() > 1 {
                return ranges.iter().map(|range| start(Plan::new(known, &spec, range, at, now)?)).collect();
            }
        }
        Ok(vec![start(whole)?])
    }

    pub(crate) fn changes(
        &self,
        (from, to): (Seq, Seq),
        ages: Option<(Micros, Micros)>,
        range: &KeyRange,
        wanted: Option<TimeRange>,
        columns: Columns,
    ) -> Result<ChangeBatches> {
        let (to, guard, state) = self.snapshot_between(from, to, std::slice::from_ref(range))?;
        if from > to || (from == to && ages.is_none()) {
            return Ok(stream::empty().boxed());
        }
        if !state.readable.is_readable(from) {
            let floor = state.readable.floor();
            let text = format!(
                "tablet {}: changes from {from} are lost, because they are retained only from {floor}: recompute everything",
                self.id
            );
            return Err(Error::changes_lost(text));
        }
        let shown = ReadSpec { columns: columns.clone(), keep_empty_rows: true, cells_per_column: 0, ..ReadSpec::default() };
        let then = self.age_time(&state, ages.map(|(then, _)| then))?;
        let views = [then, ages.map_or(then, |(_, now)| now)].map(|time| View::new(self.rules(), &shown, time));
        let ranges = normalize(std::slice::from_ref(range), &self.range);
        let table = &state.known.table;
        if state.known.has_series() {
            let (sources, times) = (state.sources_of(None), live_times(table, then, wanted));
            let hidden = series::hidden_rows(&sources, table, &ranges);
            let hidden = hidden.map(|(sources, ranges)| changes(sources, (from, to), ranges, (self.key_times(None), views, columns), ()));
            let data = normalize(&ranges, &table.key_schema().data_range());
            return Ok(stream::iter(hidden).flatten().chain(series::changes(sources, table, (from, to), (data, times), guard)).boxed());
        }
        let times = EventTimes::of(&self.table(), &ranges, wanted);
        Ok(changes(state.sources_of(times.as_ref()), (from, to), ranges, (self.key_times(wanted), views, columns), guard))
    }

    /// The time at which a read of `state` judges ages.
    fn age_time(&self, state: &State, asked: Option<Micros>) -> Result<Micros> {
        let Some(time) = asked else { return Ok(self.shared.config.clock.now()) };
        if state.known.table.max_age().is_some() && !self.age_horizon.retains(time, self.shared.removal_time()) {
            return Err(Error::changes_lost(format!(
                "tablet {}: rows that have expired since {time} are removed: recompute everything",
                self.id
            )));
        }
        Ok(time)
    }

    pub(crate) fn oldest_cell(&self) -> Micros {
        let state = self.state();
        let stored = state.sstables.iter().map(|sstable| sstable.0.entry.timestamps.0);
        stored.chain(state.memtables().map(|memtable| memtable.timestamps().0)).fold(Micros::MAX, Micros::min)
    }

    fn key_times(&self, wanted: Option<TimeRange>) -> KeyTimes<SstHandle> {
        let slicer = self.slicer();
        let by_key = slicer.is_by_key();
        KeyTimes {
            of: Box::new(move |key| if by_key { slicer.event_time(key) } else { None }),
            within: |sst| sst.0.entry.event_times,
            wanted,
        }
    }

    /// [`Self::state_at`], held readable for other reads too.
    pub(crate) fn snapshot(&self, at: Seq, ranges: &[KeyRange]) -> Result<(Seq, SnapshotGuard, Arc<State>)> {
        self.snapshot_between(at, at, ranges)
    }

    /// The same with a state that has `from` too, if that is readable.
    pub(crate) fn snapshot_between(&self, from: Seq, at: Seq, ranges: &[KeyRange]) -> Result<(Seq, SnapshotGuard, Arc<State>)> {
        loop {
            // Held before the state is taken, or a compaction could come in between.
            let guard = self.snapshots.hold(at.min(self.visible()));
            let (seq, state) = self.state_between(from, at, |span| ranges.iter().any(|range| range.intersect(span).is_some()))?;
            if guard.at() == seq {
                return Ok((seq, guard, Guard::into_inner(state)));
            }
        }
    }

    /// The state that holds everything up to `at`: whoever holds it reads there, whatever is compacted meanwhile.
    ///
    /// `is_read` says whether the read has keys in a range. After a merge, the history of some keys begins below the floor.
    pub(crate) fn state_at(&self, at: Seq, is_read: impl Fn(&KeyRange) -> bool) -> Result<(Seq, Guard<Arc<State>>)> {
        self.state_between(at, at, is_read)
    }

    pub(crate) fn state_between(&self, from: Seq, at: Seq, is_read: impl Fn(&KeyRange) -> bool) -> Result<(Seq, Guard<Arc<State>>)> {
        loop {
            // `visible` first: the state taken after holds all of it. Then the status: an end before it shows an empty tablet.
            let (visible, state) = (self.visible(), self.state.load());
            self.check_serving()?;
            if at != Seq::MAX && at > visible {
                return Err(Error::refused(format!("tablet {} has reached seq {visible}; {at} was asked for", self.id)));
            }
            let seq = at.min(visible);
            if state.readable.is_readable(seq) || self.history.lock().samples.retains(seq, &is_read) {
                return Ok((seq, state.since(from.min(seq)).map_or(state, |state| Guard::from_inner(Arc::new(state)))));
            }
            if at != Seq::MAX {
                let text = format!("tablet {}: seq {at} is below the floor {}: take a new snapshot", self.id, state.readable.floor());
                return Err(Error::snapshot_too_old(text));
            }
        }
    }

    pub(crate) fn stats(&self) -> TabletStats {
        let state = self.state();
        let (sstables, current) = (&state.sstables, state.clone().current());
        let in_memory: usize = state.frozen.iter().map(|f| f.table.rows()).sum::<usize>() + state.active.rows();
        TabletStats {
            stored_bytes: sstables.iter().map(|s| s.0.entry.size).sum(),
            kept_bytes: self.kept_bytes(),
            memtable_bytes: state.memtable_bytes() as u64,
            sstables: sstables.len(),
            level0_files: self.level0_files(),
            sorted_runs: self.sorted_runs.load(Ordering::Relaxed),
            compaction_debt_bytes: self.compaction_debt.load(Ordering::Acquire),
            row_estimate: current.sstables.iter().map(|s| s.0.entry.rows).sum::<u64>() + in_memory as u64,
            earliest: sstables.iter().filter_map(|s| s.0.entry.event_times).map(|(lowest, _)| lowest).min(),
        }
    }
}
