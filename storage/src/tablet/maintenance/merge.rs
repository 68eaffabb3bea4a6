//! One merge of a tablet's SSTables: the plan and the seqs that stay readable go in, and new SSTables come out. No manifest lists them yet.

use crate::compaction::{AGE_SLACK, Below, Between, MergePlan, Retention, SnapshotList, Target, Trigger, keys_meet, merge, series};
use crate::format::{Manifest, SstableName, SstableRef};
use crate::range_delete::RangeDelete;
use crate::read::Sources;
use crate::sstable::Reader;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::integrity::PendingOutputs;
use crate::tablet::state::read_view::{SstHandle, State};
use crate::tablet::state::sstable_handle::Sst;
use boxed::boxed;
use common::ids::Seq;
use common::schema::Table;
use common::{Error, Result};
use std::sync::Arc;

impl Inner {
    #[boxed]
    pub(super) async fn merge_files(
        &self,
        state: &State,
        merging: &MergePlan,
        table: &Arc<Table>,
        points: &SnapshotList,
        pending: &PendingOutputs<'_>,
    ) -> Result<Vec<Arc<Sst>>> {
        let named = |s: &&SstHandle| merging.inputs.contains(&s.0.entry.name);
        let inputs: Vec<_> = state.sstables.iter().filter(named).cloned().collect();
        let (below, between) = outside(state, &merging.inputs);
        let lowest = lowest(state, &merging.inputs).max(merging.applied_below);
        let rule = Retention::new(table, self.removal_time(), points.clone(), below, between).with_lowest(lowest);
        // The window records of a roll-up have no event time, and stay rows.
        let converts = self.converts_rollups();
        let is_series = |file: &SstHandle| self.is_metrics() || (converts && file.entry().event_times.is_some());
        let (of_series, of_rows): (Vec<_>, Vec<_>) = inputs.iter().cloned().partition(is_series);
        let warm = Reader::warm_as(&self.shared.reader, &inputs);
        let slicer = self.slicer_of(table).with_months_until(merging.months_until);
        let target = pending.track(Target { slicer, ..self.target(merging.file_bytes, Some(warm)) });
        let (shared, trigger) = (self.shared.clone(), merging.trigger);
        let samples = if of_series.is_empty() { None } else { Some(sample_retention(state, &merging.inputs, points).await?) };
        let merged = async move {
            let (sources, mut outputs) = (|sstables| Sources { memtables: Vec::new(), sstables }, Vec::new());
            let (removal, limiter) = (shared.removal_time().before(AGE_SLACK), &shared.rate_limiter);
            if let Some(samples) = samples {
                outputs = series::merge(sources(of_series), (&rule, samples), removal, trigger, target.clone(), limiter).await?;
            }
            if !of_rows.is_empty() {
                outputs.extend(merge(sources(of_rows), rule, target, limiter).await?);
            }
            Ok::<_, Error>(outputs)
        };
        let outputs = tokio::select! {
            outputs = self.shared.pool.run(merged) => outputs?,
            () = self.until_leaving() => return Err(Error::unavailable(format!("tablet {} closes", self.id))),
        };
        let made = self.open_outputs(&outputs, merging.level);
        self.count(trigger, inputs.iter().map(|s| s.0.entry.size).sum(), made.iter().map(|sst| sst.entry.size).sum());
        Ok(made)
    }

    fn count(&self, trigger: Trigger, read: u64, written: u64) {
        let m = &self.shared.metrics;
        m.compactions.add(1);
        m.compaction_bytes_read.add(read);
        m.compaction_bytes_written.add(written);
        let by_trigger = match trigger {
            Trigger::Size => &m.compactions_for_size,
            Trigger::Join => &m.compactions_for_slices,
            Trigger::Tombstones => &m.compactions_for_deletes,
            Trigger::Age => &m.compactions_for_age,
            Trigger::Full => &m.compactions_on_demand,
        };
        by_trigger.add(1);
    }
}

/// The row-range deletes in SSTables.
pub(super) async fn range_deletes(state: &State) -> Result<Vec<RangeDelete>> {
    let mut all = Vec::new();
    for table in state.sstables.iter().filter(|s| s.0.entry.range_deletes.is_some()) {
        all.extend(table.range_deletes().await?.iter().cloned());
    }
    Ok(all)
}

/// What a merge of `inputs` keeps of a metrics table.
async fn sample_retention(state: &State, inputs: &[SstableName], points: &SnapshotList) -> Result<series::SampleRetention> {
    let (merged, others): (Vec<_>, Vec<_>) = state.sstables.iter().map(|s| &s.0.entry).partition(|f| inputs.contains(&f.name));
    Ok(series::SampleRetention::new(points.clone(), &merged, &others, range_deletes(state).await?))
}

/// The lowest seq outside a merge of `inputs`, wherever that has something.
fn lowest(state: &State, inputs: &[SstableName]) -> Seq {
    let (merged, others): (Vec<_>, Vec<_>) = state.sstables.iter().map(|s| &s.0.entry).partition(|f| inputs.contains(&f.name));
    let near = others.into_iter().filter(|o| merged.iter().any(|f| keys_meet(o, f))).map(|o| o.seqs.0);
    near.chain(state.memtables().filter_map(|t| t.seqs()).map(|(lowest, _)| lowest)).min().unwrap_or(Seq::MAX)
}

/// The lowest seq that a row key may have outside a merge of `inputs`, and whether it may have some between two.
fn outside(state: &State, inputs: &[SstableName]) -> (Below, Between) {
    let (merged, others): (Vec<_>, Vec<_>) = state.sstables.iter().map(|s| &s.0.entry).partition(|f| inputs.contains(&f.name));
    let near = others.into_iter().filter(|o| merged.iter().any(|f| f.has_rows() && keys_meet(o, f)));
    let near: Arc<[SstableRef]> = near.cloned().collect();
    let memtables = state.frozen.iter().map(|f| &f.table).chain([&state.active]);
    let memory = memtables.filter_map(|t| t.seqs()).map(|(lowest, _)| lowest).min().unwrap_or(Seq::MAX);
    let files = near.clone();
    let below: Below = Arc::new(move |key| near.iter().filter(|f| f.may_have(key)).map(|f| f.seqs.0).min().unwrap_or(Seq::MAX).min(memory));
    let between: Between =
        Arc::new(move |key, from, to| memory <= to || files.iter().any(|f| f.seqs.0 <= to && from <= f.seqs.1 && f.may_have(key)));
    (below, between)
}

/// Records in a manifest that a merge has left only the versions at `points`.
pub(super) fn forget(m: &mut Manifest, points: &SnapshotList) {
    let left = SnapshotList::new(m.points.clone(), m.floor).meet(points);
    (m.floor, m.points) = (left.floor(), left.kept().to_vec());
}
