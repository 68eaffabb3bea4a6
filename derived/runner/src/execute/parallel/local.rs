//! A large result in one process: the steps of a distributed run, in one partition and without shuffles. Its sorts spill to disk.

use super::coordinator::{Staged, total};
use super::job::{Job, Slot};
use super::sorted::SortedEntries;
use super::stored_rows::StoredScan;
use super::{output_rows, partition, unique};
use crate::execute::evaluate::Queried;
use crate::execute::results::Results;
use crate::table::snapshot::TargetSnapshot;
use common::Result;
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::TaskContext;
use futures::channel::mpsc;
use futures::future::try_join;
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;

const ONLY_SLOT: Slot = Slot { index: 0, count: 1 };

/// Compares the rows of `results` with the stored ones, and stages the edits.
///
/// # Errors
/// Those of a run. Some rows may be staged by then.
pub async fn stage_here(results: Results<'_>, base: &TargetSnapshot<'_>, job: Job, context: &TaskContext) -> Result<Staged> {
    let (job, (sender, rows)) = (Arc::new(job), mpsc::channel::<(Queried, RecordBatch)>(1));
    let of_rows = job.clone();
    let mut inputs = vec![rows.map(move |(queried, batch)| output_rows::encode(&of_rows, queried, batch)).boxed()];
    inputs.extend(StoredScan::plan(base, &job)?.map(|scan| scan.read(base.cluster.clone(), job.clone(), ONLY_SLOT)));
    let mut output = partition::stage_delta(base.cluster.clone(), job.clone(), ONLY_SLOT, SortedEntries::of(inputs, context))?;
    if job.has_claims() {
        output = unique::check(job, SortedEntries::of(vec![output], context));
    }
    // The sort runs in this task. An error of a query ends both futures, before the sort sees the end of its input.
    let (rows_read, summaries) = try_join(results.send_all(sender), output.try_collect::<Vec<_>>()).await?;
    Ok(Staged { summary: total(&summaries)?, rows_read, stages: Vec::new() })
}
