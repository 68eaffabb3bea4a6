//! The read step: reads the target table at the run's base version, and returns its rows as shuffle entries.

use super::entry::{Batches, Entry, EntryBuilder, Kind};
use super::job::{Job, Slot};
use super::route::route_of;
use crate::table::encode::has_tie_break;
use crate::table::snapshot::TargetSnapshot;
use crate::table::unique_check::Constraints;
use cluster_client::Cluster;
use common::Result;
use common::edit::EditCell;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{Cell, Row};
use common::time::Micros;
use datafusion::arrow::array::RecordBatch;
use derived::artifact::Strategy;
use futures::stream::{self, StreamExt};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The stored rows that a run reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredScan {
    /// Key ranges, grouped by their tablet at planning time. A later split or move does not change which rows they hold.
    pieces: Vec<Vec<KeyRange>>,
    /// Whether rows outside the run's windows may be skipped.
    only_windows: bool,
}

impl StoredScan {
    /// Plans the read. `None` if the run has nothing to compare with.
    ///
    /// # Errors
    /// `NotFound` if the table is gone.
    pub fn plan(base: &TargetSnapshot<'_>, job: &Job) -> Result<Option<Self>> {
        let artifact = &job.work.artifact;
        let reads_all = Constraints::of(base.table, artifact).span_table || job.self_references().is_some();
        // The row of a merge has parts of many windows.
        let only_windows = !reads_all && !matches!(artifact.strategy, Strategy::Merge(_));
        let is_new = job.work.first && artifact.window.as_ref().is_some_and(|window| base.has_time_in_key(window));
        // The tie-break of an appended row has its run, so no stored row has its key.
        let is_new = is_new || (job.appends && has_tie_break(base.table));
        if base.version == Seq::ZERO || (only_windows && is_new) {
            return Ok(None);
        }
        let ranges = job.ranges.clone().filter(|_| !reads_all).unwrap_or_else(|| vec![base.table.key_schema().data_range()]);
        let tablets = base.cluster.tablets_in(base.table, &ranges)?;
        let pieces = tablets.iter().map(|tablet| ranges.iter().filter_map(|range| range.intersect(&tablet.range)).collect()).collect();
        Ok(Some(Self { pieces, only_windows }))
    }

    /// Reads the pieces of one partition, one after the other.
    pub fn read(&self, cluster: Arc<Cluster>, job: Arc<Job>, slot: Slot) -> Batches {
        let own: Vec<_> = self.pieces.iter().skip(slot.index).step_by(slot.count.max(1)).cloned().collect();
        let only_windows = self.only_windows;
        let read = move |ranges: Vec<KeyRange>| {
            let base = TargetSnapshot { cluster: &cluster, table: &job.work.table, version: job.base };
            let window = job.work.artifact.window.as_ref().filter(|_| only_windows);
            let rows = base.rows_in(ranges, window.map(|window| (window, &job.windows)));
            let job = job.clone();
            rows.map(move |rows| entries(&job, &rows?))
        };
        stream::iter(own).flat_map(read).boxed()
    }
}

fn entries(job: &Job, rows: &[Row]) -> Result<RecordBatch> {
    let (mut entries, mut cells) = (EntryBuilder::default(), Vec::new());
    for row in rows {
        cells.clear();
        for cell in &row.cells {
            EditCell { family: cell.family, qualifier: &cell.qualifier, value: &cell.value }.pack(&mut cells);
        }
        entries.push(Kind::Stored, &route_of(&job.work, &row.key)?, &row.key, Micros::default(), &cells);
    }
    entries.finish()
}

/// The row of a [`Kind::Stored`] entry. Its cells have no timestamps, because no comparison uses them.
///
/// # Errors
/// `Corrupt` if its cells do not decode.
pub fn row_of(entry: &Entry) -> Result<Row> {
    let mut cells = Vec::new();
    for cell in EditCell::unpack(&entry.body) {
        let EditCell { family, qualifier, value } = cell?;
        let (qualifier, value) = (entry.body.slice_ref(qualifier), entry.body.slice_ref(value));
        cells.push(Cell { family, qualifier, timestamp: Micros::default(), value });
    }
    Ok(Row { key: entry.key.clone(), cells })
}
