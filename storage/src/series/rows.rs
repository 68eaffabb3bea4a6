//! Row reads of a metrics table or a roll-up: each sample becomes the row that an ordinary table would have.
//!
//! The roll-ups of histograms have no row. Only selects return them, so runs neither compare nor delete them.

use super::samples::SampleCursor;
use super::{File, live_times};
use crate::format::CellKind;
use crate::metrics::Metrics;
use crate::raw::{RawCell, RawRow, Scan, normalize};
use crate::read::{BATCH_BYTES, BATCH_ROWS, Merge, RowBatch, Sources, View};
use bytes::Bytes;
use common::Result;
use common::ids::{FamilyId, Seq};
use common::key::KeyRange;
use common::row::{Cell, Row};
use common::schema::{HIDDEN_PREFIX, ROW_MARKER, Table};
use common::time::Micros;
use futures::stream::{BoxStream, try_unfold};
use futures::{FutureExt, StreamExt};
use series_model::key::row_key;
use series_model::{Rollup, is_stale};
use std::sync::Arc;

/// The stored places of the column `value`, or of the aggregates of a roll-up.
pub(super) struct ValueColumns {
    family: FamilyId,
    qualifiers: Vec<Bytes>,
    pub(super) is_rollup: bool,
}

impl ValueColumns {
    pub(super) fn of(table: &Table) -> Self {
        let qualifiers = table.columns.iter().map(|column| column.stored()).collect();
        Self { family: table.marker_family(), qualifiers, is_rollup: !table.is_metrics() }
    }

    /// The cells of a sample's row. A stale marker has a row marker instead of a value.
    pub(super) fn cells(&self, time: i64, value: f64, rollup: Option<&Rollup>) -> Vec<Cell> {
        let cell = |qualifier, value| Cell { family: self.family, qualifier, timestamp: Micros(time), value };
        let words = match rollup.filter(|rollup| rollup.count > 0) {
            Some(rollup) => Bytes::copy_from_slice(rollup.to_words().map(u64::to_be_bytes).as_flattened()),
            None if self.is_rollup => return Vec::new(),
            None if is_stale(value) => return vec![cell(Bytes::from_static(ROW_MARKER), Bytes::new())],
            None => Bytes::copy_from_slice(&value.to_be_bytes()),
        };
        let columns = self.qualifiers.iter().zip(words.chunks(size_of::<u64>()));
        columns.map(|(qualifier, word)| cell(qualifier.clone(), words.slice_ref(word))).collect()
    }
}

/// The sources and the ranges of a roll-up table's window records, which are ordinary rows. `None` if `ranges` have none of them.
pub(crate) fn hidden_rows<R: File>(sources: &Sources<R>, table: &Table, ranges: &[KeyRange]) -> Option<(Sources<R>, Vec<KeyRange>)> {
    let ranges = if table.is_metrics() { Vec::new() } else { normalize(ranges, &KeyRange::prefix(&[HIDDEN_PREFIX])) };
    let sstables = sources.sstables.iter().filter(|file| file.entry().event_times.is_none());
    (!ranges.is_empty()).then(|| (Sources { memtables: sources.memtables.clone(), sstables: sstables.cloned().collect() }, ranges))
}

/// An iterator over the rows of a scan.
pub(crate) struct SampleRows<R> {
    cursor: SampleCursor<R>,
    /// The rows that sort before all series.
    hidden: Option<Box<Merge<R>>>,
    columns: ValueColumns,
    scan: Scan,
    view: View,
}

impl<R: File> SampleRows<R> {
    pub(crate) fn new(sources: Sources<R>, table: &Table, scan: Scan, view: View) -> Self {
        let times = live_times(table, view.now(), scan.event_times.iter().map(|times| times.wanted).chain([view.timestamps()]));
        let hidden = hidden_rows(&sources, table, &scan.ranges);
        let hidden = hidden.map(|(sources, ranges)| Box::new(Merge::new(&sources, &Arc::new(Scan { ranges, ..scan.clone() }))));
        Self { cursor: SampleCursor::new(sources, table, &scan, Vec::new(), times), hidden, columns: ValueColumns::of(table), scan, view }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Row>> {
        if self.scan.reverse
            && let Some(row) = self.next_sample().await?
        {
            return Ok(Some(row));
        }
        while let Some(hidden) = &mut self.hidden {
            match hidden.next().boxed().await?.map(|row| self.view.resolve(row, self.scan.at)) {
                None => self.hidden = None,
                Some(None) => {}
                Some(row) => return Ok(row),
            }
        }
        self.next_sample().await
    }

    async fn next_sample(&mut self) -> Result<Option<Row>> {
        loop {
            if self.cursor.fill().await? {
                if let Some(row) = self.take() {
                    return Ok(Some(row));
                }
            } else if !self.cursor.next_series().await? {
                return Ok(None);
            }
        }
    }

    /// The row of the next decoded sample, if the view shows it.
    fn take(&mut self) -> Option<Row> {
        let sample = self.cursor.take(1);
        let (time, seq) = (*sample.times.first()?, self.scan.at);
        let mut cells = self.columns.cells(time, *sample.values.first()?, sample.rollups.first());
        cells.retain(|cell| self.scan.others || self.scan.columns.wants(cell.family, &cell.qualifier));
        if cells.is_empty() {
            return None;
        }
        let raw =
            |Cell { family, qualifier, timestamp, value }| RawCell { family, qualifier, timestamp, seq, kind: CellKind::Value, value };
        let (key, cells) = (row_key(sample.key_name, sample.labels, time).into(), cells.into_iter().map(raw).collect());
        self.view.resolve(RawRow { key, cells, ..RawRow::default() }, Seq::MAX)
    }

    async fn batch<B: RowBatch>(&mut self, limit: usize) -> Result<B> {
        let (mut batch, mut bytes) = (B::default(), 0);
        while batch.rows() < limit.min(BATCH_ROWS) && bytes < BATCH_BYTES {
            let Some(row) = self.next().await? else { break };
            bytes += row.bytes();
            batch.push_resolved(row);
        }
        Ok(batch)
    }

    /// At most `limit` rows, or all with 0.
    pub(crate) fn batches<B: RowBatch>(
        self,
        limit: u64,
        metrics: Arc<Metrics>,
        guard: impl Send + 'static,
    ) -> BoxStream<'static, Result<B>> {
        let left = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let batches = try_unfold((self, left, metrics, guard), |(mut rows, left, metrics, guard)| async move {
            let batch: B = rows.batch(left).await?;
            let count = batch.rows();
            metrics.rows_read.add(count as u64);
            Ok((count > 0).then_some((batch, (rows, left - count, metrics, guard))))
        });
        batches.boxed()
    }
}
