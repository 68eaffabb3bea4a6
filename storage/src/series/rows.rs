//! Row reads of a metrics table: each sample becomes the row that an ordinary table would have.

use super::samples::SampleCursor;
use super::{File, live_times};
use crate::format::CellKind;
use crate::metrics::Metrics;
use crate::raw::{RawCell, RawRow, Scan};
use crate::read::{BATCH_BYTES, BATCH_ROWS, RowBatch, Sources, View};
use bytes::Bytes;
use common::Result;
use common::ids::{FamilyId, Seq};
use common::row::{Cell, Row};
use common::schema::{ROW_MARKER, Table};
use common::time::Micros;
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use series_model::is_stale;
use series_model::key::row_key;
use std::sync::Arc;

/// The stored place of the column `value`.
pub(super) struct ValueColumn {
    family: FamilyId,
    qualifier: Bytes,
}

impl ValueColumn {
    pub(super) fn of(table: &Table) -> Self {
        Self { family: table.marker_family(), qualifier: table.columns.first().map(|column| column.stored()).unwrap_or_default() }
    }

    /// The only cell of a sample's row. A stale marker has a row marker instead of a value.
    pub(super) fn cell(&self, time: i64, value: f64) -> Cell {
        let (qualifier, value) = if is_stale(value) {
            (Bytes::from_static(ROW_MARKER), Bytes::new())
        } else {
            (self.qualifier.clone(), Bytes::copy_from_slice(&value.to_be_bytes()))
        };
        Cell { family: self.family, qualifier, timestamp: Micros(time), value }
    }
}

/// An iterator over the rows of a scan.
pub(crate) struct SampleRows<R> {
    cursor: SampleCursor<R>,
    column: ValueColumn,
    scan: Scan,
    view: View,
}

impl<R: File> SampleRows<R> {
    pub(crate) fn new(sources: Sources<R>, table: &Table, scan: Scan, view: View) -> Self {
        let times = live_times(table, scan.event_times.iter().map(|times| times.wanted).chain([view.timestamps()]));
        Self { cursor: SampleCursor::new(sources, &scan, Vec::new(), times), column: ValueColumn::of(table), scan, view }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Row>> {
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
        let Cell { family, qualifier, timestamp, value } = self.column.cell(*sample.times.first()?, *sample.values.first()?);
        if !self.scan.others && !self.scan.columns.wants(family, &qualifier) {
            return None;
        }
        let cells = vec![RawCell { family, qualifier, timestamp, seq: self.scan.at, kind: CellKind::Value, value }];
        self.view.resolve(RawRow { key: row_key(sample.name, sample.labels, timestamp.0).into(), cells, ..RawRow::default() }, Seq::MAX)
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
