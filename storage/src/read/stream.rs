//! A read as a stream of batches.

use super::merge::{Merge, Sources};
use super::mvcc::View;
use super::segments::{Segment, segments};
use super::{BATCH_BYTES, BATCH_ROWS};
use crate::metrics::Metrics;
use crate::raw::Scan;
use crate::sstable::{ColumnStats, Reader, RowOutput};
use common::Result;
use common::row::Row;
use common::row::packed::PackedBuilder;
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use std::collections::VecDeque;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

/// A form in which a read returns its rows.
pub(crate) trait RowBatch: RowOutput + Default + 'static {
    fn push_resolved(&mut self, row: Row);
    fn rows(&self) -> usize;
    /// The approximate size of the whole batch, given its size when it had `rows` rows.
    fn bytes_after(&self, rows: usize, bytes: usize) -> usize;
}

impl RowBatch for Vec<Row> {
    fn push_resolved(&mut self, row: Row) {
        self.push(row);
    }

    fn rows(&self) -> usize {
        self.len()
    }

    fn bytes_after(&self, rows: usize, bytes: usize) -> usize {
        bytes + self[rows..].iter().map(Row::bytes).sum::<usize>()
    }
}

impl RowBatch for PackedBuilder {
    fn push_resolved(&mut self, row: Row) {
        self.push_values(&row);
    }

    fn rows(&self) -> usize {
        self.len()
    }

    fn bytes_after(&self, _: usize, _: usize) -> usize {
        self.weight()
    }
}

struct State<R, G> {
    merge: Merge<R>,
    /// The segment of `merge`, until it has been prefetched.
    to_prefetch: Option<Segment<R>>,
    /// The segments after that of `merge`.
    later: VecDeque<Segment<R>>,
    /// Whether the view allows the merge-free fast path.
    merge_free: bool,
    scan: Arc<Scan>,
    view: View,
    /// Rows that may still be given; 0 ends.
    left: u64,
    metrics: Arc<Metrics>,
    /// Held as long as the stream.
    _guard: G,
}

/// Rows as `view` sees them at `scan.at`, at most `limit` (0: all).
pub(crate) fn rows<B: RowBatch, R, G>(
    sources: &Sources<R>,
    scan: Scan,
    view: View,
    limit: u64,
    metrics: Arc<Metrics>,
    guard: G,
) -> BoxStream<'static, Result<B>>
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
    G: Send + 'static,
{
    let scan = Arc::new(scan);
    let left = if limit == 0 { u64::MAX } else { limit };
    let merge_free = view.is_plain();
    let (first, later) = segments(sources, &scan, usize::try_from(left).unwrap_or(usize::MAX));
    let (merge, to_prefetch) = begin(first, merge_free);
    let state = State { merge, to_prefetch, later, merge_free, scan, view, left, metrics, _guard: guard };
    try_unfold(state, |mut state| async move {
        let batch: B = state.batch().await?;
        state.metrics.rows_read.add(batch.rows() as u64);
        Ok((batch.rows() > 0).then_some((batch, state)))
    })
    .boxed()
}

/// Returns the merge of a segment, and the segment itself if it should be prefetched.
fn begin<R: Deref<Target = Reader> + Clone + Debug>(segment: Segment<R>, merge_free: bool) -> (Merge<R>, Option<Segment<R>>) {
    let merge = Merge::new(&segment.sources, &segment.scan);
    (if merge_free { merge.with_merge_free_rows() } else { merge }, segment.is_remote().then_some(segment))
}

impl<R: Deref<Target = Reader> + Clone + Debug, G> State<R, G> {
    async fn batch<B: RowBatch>(&mut self) -> Result<B> {
        let (mut batch, mut bytes) = (B::default(), 0);
        while self.left > 0 && batch.rows() < BATCH_ROWS && bytes < BATCH_BYTES {
            if let Some(segment) = self.to_prefetch.take() {
                segment.prefetch(usize::try_from(self.left).unwrap_or(usize::MAX)).await?;
            }
            if self.merge_free {
                let (before, limit) = (batch.rows(), BATCH_ROWS - batch.rows());
                let limit = usize::try_from(self.left).map_or(limit, |left| limit.min(left));
                let view = &self.view;
                let shows = |column: &ColumnStats, timestamp| view.shows_alone(column.family, timestamp);
                if self.merge.merge_free_rows(limit, &shows, &mut batch).await? > 0 {
                    bytes = batch.bytes_after(before, bytes);
                    self.left -= (batch.rows() - before) as u64;
                    continue;
                }
            }
            let Some(raw) = self.merge.next().await? else {
                let Some(segment) = self.later.pop_front() else { break };
                (self.merge, self.to_prefetch) = begin(segment, self.merge_free);
                continue;
            };
            let size = raw.bytes();
            if let Some(row) = self.view.resolve(raw, self.scan.at) {
                bytes += size;
                batch.push_resolved(row);
                self.left -= 1;
            }
        }
        Ok(batch)
    }
}
