//! A scan as a stream of batches.

use super::assemble::Assembly;
use super::plan::Plan;
use super::runs::{CurrentBlock, Run, RunMerge, Wide};
use crate::metrics::Metrics;
use crate::raw::RawRow;
use crate::read::{Segment, Sources, segments};
use crate::sstable::Reader;
use arrow_array::RecordBatch;
use common::Result;
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

/// Runs examined without producing a batch after which the scan yields to other tasks.
const YIELD_RUNS: usize = 4096;

/// The state of a scan that returns rows.
pub(super) struct RowScan<R, G> {
    pub(super) plan: Plan,
    pub(super) merge: RunMerge<R>,
    /// The segment of `merge`, until it has been prefetched.
    to_prefetch: Option<Segment<R>>,
    /// The segments after that of `merge`. Only a scan with a row limit has any.
    later: VecDeque<Segment<R>>,
    assembly: Assembly<Wide<R>>,
    /// Rows that may still be given.
    left: usize,
    /// The key of the last row examined, if the plan has a position.
    last_key: Vec<u8>,
    pub(super) metrics: Arc<Metrics>,
    /// Held as long as the stream.
    _guard: G,
}

/// The batches of a scan.
pub(crate) fn scan<R, G>(sources: &Sources<R>, plan: Plan, metrics: Arc<Metrics>, guard: G) -> BoxStream<'static, Result<RecordBatch>>
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
    G: Send + 'static,
{
    let state = RowScan::new(sources, plan, metrics, guard);
    try_unfold(state, |mut state| async move { Ok(state.batch().await?.map(|batch| (batch, state))) }).boxed()
}

impl<R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static, G> RowScan<R, G> {
    pub(super) fn new(sources: &Sources<R>, mut plan: Plan, metrics: Arc<Metrics>, guard: G) -> Self {
        let (first, later) = segments(sources, &plan.scan, plan.row_limit);
        let (merge, to_prefetch) = Self::begin(first, &mut plan, &metrics);
        let assembly = Assembly::new(plan.shape.clone(), plan.batch_rows, plan.ordered, plan.scan.reverse);
        Self { merge, to_prefetch, later, assembly, left: plan.row_limit, last_key: Vec::new(), plan, metrics, _guard: guard }
    }

    /// Narrows the plan to a segment. Returns its merge, and the segment itself if it should be prefetched. Longer scans have readahead.
    fn begin(segment: Segment<R>, plan: &mut Plan, metrics: &Arc<Metrics>) -> (RunMerge<R>, Option<Segment<R>>) {
        plan.scan = segment.scan.clone();
        let merge = RunMerge::new(&segment.sources, plan, metrics.clone());
        (merge, (segment.is_remote() && plan.reads_one_entity()).then_some(segment))
    }

    /// Whether rows were taken from the merge and are not returned yet.
    pub(super) fn holds_rows(&self) -> bool {
        self.assembly.rows() > 0
    }

    /// The next batch; `None` at the end.
    pub(super) async fn batch(&mut self) -> Result<Option<RecordBatch>> {
        // Hints may drop all rows. An empty batch then shows the client that the scan makes progress.
        let has_hints = !self.plan.shape.runtime_filters.is_empty() || self.plan.shape.threshold.is_some();
        let most_runs = if has_hints { YIELD_RUNS } else { usize::MAX };
        let mut looked_at = 0;
        while looked_at < most_runs && self.left > 0 && self.assembly.room() > 0 && !self.assembly.is_large_piece() {
            if let Some(segment) = self.to_prefetch.take() {
                segment.prefetch(self.left).await?;
            }
            let Some(run) = self.merge.next().await? else {
                let Some(segment) = self.later.pop_front() else { break };
                (self.merge, self.to_prefetch) = Self::begin(segment, &mut self.plan, &self.metrics);
                continue;
            };
            match run {
                Run::Skipped => {}
                Run::Row(row) => self.row(row)?,
                Run::Rows(rows) => {
                    let Some(CurrentBlock { state, wide }) = self.merge.at() else { break };
                    let mut alone = self.assembly.beside(state, &rows);
                    let assembly = alone.as_mut().unwrap_or(&mut self.assembly);
                    let before = assembly.rows();
                    let rest = assembly.push_run(state, wide, rows.clone(), self.left);
                    let taken = assembly.rows() - before;
                    self.left -= taken;
                    self.metrics.rows_scanned_by_column.add(taken as u64);
                    let examined = rows.len() - rest.len();
                    if examined > 0 && self.plan.position.is_some() {
                        let last = if self.plan.scan.reverse { rows.end - examined } else { rows.start + examined - 1 };
                        state.block.copy_key(last, &mut self.last_key);
                    }
                    self.merge.take_rows(&rows, &rest);
                    if let Some(mut alone) = alone {
                        self.metrics.rows_read.add(taken as u64);
                        return alone.finish().await;
                    }
                }
            }
            looked_at += 1;
            if looked_at % YIELD_RUNS == 0 {
                tokio::task::yield_now().await;
            }
        }
        if let Some(position) = &self.plan.position {
            position.set(&self.last_key);
        }
        self.metrics.rows_read.add(self.assembly.rows() as u64);
        let batch = self.assembly.finish().await?;
        Ok(batch.or_else(|| (looked_at == most_runs).then(|| RecordBatch::new_empty(self.plan.shape.projection.schema().clone()))))
    }

    /// Judges a row cell by cell.
    fn row(&mut self, row: RawRow) -> Result<()> {
        if self.plan.position.is_some() {
            row.key[..].clone_into(&mut self.last_key);
        }
        if let Some(row) = self.plan.resolve_row(row)? {
            self.assembly.push_row(&row)?;
            self.left -= 1;
        }
        Ok(())
    }
}
