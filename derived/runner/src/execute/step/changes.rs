//! Input deltas: reads the rows of a run's inputs that changed between its cursors and its pins, as weighted rows.

use crate::execute::handover::Handover;
use crate::run_spec::{PinnedInput, RunSpec};
use bytes::Bytes;
use cluster_client::Cluster;
use common::key::KeyRange;
use common::schema::{RowKeys, Table, TableKind};
use common::version::VersionMap;
use common::{Error, Result};
use datafusion::arrow::array::{AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Int8Type, Schema, SchemaRef};
use delta::Weighted;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use std::sync::Arc;

/// The memory that a step needs for an image, beside that of its values.
const BYTES_PER_IMAGE: usize = 128;

/// The changes of one input, in key order.
pub(super) struct ChangeReader {
    table: Arc<Table>,
    schema: SchemaRef,
    batches: BoxStream<'static, Result<RecordBatch>>,
}

/// Some consecutive changes.
pub(super) struct Piece {
    pub rows: Weighted,
    /// Its last row as it was received. `None` if no changes follow.
    last: Option<RecordBatch>,
}

impl Piece {
    /// All changes of an input, if its own runs have handed them over and they fit one step.
    pub fn handed_over(handover: &Handover, input: &PinnedInput, columns: &[String], max_bytes: usize) -> Option<Self> {
        let rows = handover.changes_of(&input.table, &schema_of(input, columns).ok()?)?;
        (rows.bytes() + rows.len() * BYTES_PER_IMAGE <= max_bytes).then_some(Self { rows, last: None })
    }

    pub fn is_last(&self) -> bool {
        self.last.is_none()
    }
}

impl ChangeReader {
    /// Reads `columns`. Only a reader `with_keys` can tell the [end](Self::end_of) of a piece.
    pub fn open(cluster: &Arc<Cluster>, work: &RunSpec, input: &PinnedInput, columns: &[String], with_keys: bool) -> Result<Self> {
        let keys = RowKeys::columns(&input.table).into_iter().filter(|name| with_keys && !columns.contains(name));
        let since = input.since.as_ref().unwrap_or(&input.version);
        let batches =
            cluster.aged_changes(&input.table, columns.iter().cloned().chain(keys).collect(), work.ages(input), since, &input.version);
        Ok(Self { table: input.table.clone(), schema: schema_of(input, columns)?, batches })
    }

    /// The next changes, until they exceed a limit. Both images of a row are in one piece.
    pub async fn next(&mut self, max_bytes: usize, max_images: u64) -> Result<Piece> {
        let (mut parts, mut bytes, mut images, mut last) = (Vec::new(), 0, 0, None);
        while last.is_none()
            && let Some(batch) = self.batches.try_next().await?
        {
            let part = weighted(&self.schema, &batch)?;
            bytes += part.bytes() + part.len() * BYTES_PER_IMAGE;
            images += part.len() as u64;
            last = part.len().checked_sub(1).filter(|_| bytes > max_bytes || images > max_images).map(|row| batch.slice(row, 1));
            parts.push(part);
        }
        Ok(Piece { rows: Weighted::concat(&self.schema, parts).map_err(unreadable)?, last })
    }

    /// The lowest key after a piece; `None` for the last piece.
    pub fn end_of(&self, piece: &Piece) -> Result<Option<Bytes>> {
        let (Some(last), mut key) = (&piece.last, Vec::new()) else { return Ok(None) };
        RowKeys::of(&self.table, last)?.write(0, &mut key)?;
        Ok(KeyRange::single(&key).end)
    }
}

/// The inputs with changes that count, each with its cursor. Change detection has found no window for the others.
///
/// In a table with windows, that may be because another input has lost the matching rows, so there all changes count.
pub(super) fn changed(work: &RunSpec) -> impl Iterator<Item = (&PinnedInput, &VersionMap)> {
    let with_cursor = work.inputs.iter().filter_map(|input| Some((input, input.since.as_ref()?)));
    with_cursor
        .filter(|(input, _)| work.has_moved(input) && (work.ranges.is_some() || work.ages(input).is_some() || !input.pending.is_empty()))
}

/// The number of rows that were written to raw inputs since the cursors. Each has a sequence number, except in bulk loads.
pub(super) fn rows_written(work: &RunSpec) -> u64 {
    let written = |(input, since): (&PinnedInput, &VersionMap)| {
        let in_range = |(range, seq): &(KeyRange, common::ids::Seq)| seq.0.saturating_sub(since.lowest(range).0);
        input.version.entries().iter().map(in_range).sum::<u64>()
    };
    changed(work).filter(|(input, _)| input.table.kind != TableKind::Derived).map(written).sum()
}

fn schema_of(input: &PinnedInput, columns: &[String]) -> Result<SchemaRef> {
    let whole = input.table.arrow_schema();
    let fields = columns.iter().map(|column| whole.field_with_name(column).cloned()).collect::<std::result::Result<Vec<_>, _>>();
    Ok(Arc::new(Schema::new(fields.map_err(unreadable)?)))
}

fn weighted(schema: &SchemaRef, batch: &RecordBatch) -> Result<Weighted> {
    let column = |name: &str| batch.column_by_name(name).cloned().ok_or_else(|| unreadable(format!("they lack the column '{name}'")));
    let columns = schema.fields().iter().map(|field| column(field.name())).collect::<Result<Vec<_>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    let rows = RecordBatch::try_new_with_options(schema.clone(), columns, &options).map_err(unreadable)?;
    let images = column(IMAGE_COLUMN)?;
    let weights = images.as_primitive::<Int8Type>().values().iter().map(|image| if *image == OLD_IMAGE { -1 } else { 1 });
    Weighted::new(rows, weights.collect()).map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("changed rows cannot be read: {error}"))
}
