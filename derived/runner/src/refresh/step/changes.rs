//! Input deltas: reads the rows of a run's inputs that changed between its cursors and its pins, as weighted rows.

use crate::refresh::policy::Costs;
use crate::run_spec::{PinnedInput, RunSpec};
use cluster_client::Cluster;
use common::key::KeyRange;
use common::schema::TableKind;
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::{AsArray, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Int8Type, Schema, SchemaRef};
use delta::Weighted;
use futures::TryStreamExt;
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use std::collections::BTreeMap;
use std::sync::Arc;

/// After this many images of an input, its tablets estimate the rest.
const IMAGES_BEFORE_ESTIMATE: u64 = 16_384;

/// The changes of all inputs of one run.
#[derive(Default)]
pub struct InputDeltas {
    /// The changed inputs, by name.
    pub by_table: BTreeMap<String, Weighted>,
    /// The old and new images that were read.
    pub images: u64,
    bytes: usize,
}

impl InputDeltas {
    /// Reads the `columns` of each table. Returns the reason for a rebuild if changes are lost, cost too much, or exceed `max_bytes`.
    ///
    /// # Errors
    /// The errors of cluster reads.
    pub async fn read(
        &mut self,
        cluster: &Arc<Cluster>,
        work: &RunSpec,
        columns: &BTreeMap<String, Vec<String>>,
        (costs, max_bytes): (Costs, usize),
    ) -> Result<Option<String>> {
        let mut max_images = costs.max_changes(rows_written(work));
        for (input, since) in changed(work) {
            let name = &input.table.name;
            let Some(columns) = columns.get(name) else { continue };
            let (schema, mut parts) = (schema_of(input, columns)?, Vec::new());
            let mut batches = cluster.changes(&input.table, columns.clone(), since, &input.version);
            let mut estimate_at = Some(self.images + IMAGES_BEFORE_ESTIMATE);
            loop {
                let part = match batches.try_next().await {
                    Ok(Some(batch)) => weighted(&schema, &batch)?,
                    Ok(None) => break,
                    Err(e) if e.kind == ErrorKind::ChangesLost => return Ok(Some(format!("changes of {name} are lost"))),
                    Err(e) => return Err(e),
                };
                (self.images, self.bytes) = (self.images + part.len() as u64, self.bytes + part.bytes());
                if estimate_at.take_if(|at| self.images >= *at).is_some() {
                    max_images = max_images.min(costs.max_changes(cluster.stored_changes(&input.table, since, &input.version).await?));
                }
                if self.images > max_images {
                    return Ok(Some(format!("so many rows of {name} changed that a rebuild is cheaper")));
                }
                if self.bytes > max_bytes {
                    return Ok(Some(format!("the changed rows of {name} do not fit in memory")));
                }
                parts.push(part);
            }
            self.by_table.insert(name.clone(), Weighted::concat(&schema, parts).map_err(unreadable)?);
        }
        Ok(None)
    }
}

/// The inputs with changes that count, each with its cursor. Change detection has found no window for the others.
///
/// In a table with windows, that may be because another input has lost the matching rows, so there all changes count.
fn changed(work: &RunSpec) -> impl Iterator<Item = (&PinnedInput, &VersionMap)> {
    let with_cursor = work.inputs.iter().filter_map(|input| Some((input, input.since.as_ref()?)));
    with_cursor.filter(|(input, since)| **since != input.version && (work.ranges.is_some() || !input.pending.is_empty()))
}

/// The number of rows that were written to raw inputs since the cursors. Each has a sequence number, except in bulk loads.
fn rows_written(work: &RunSpec) -> u64 {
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
