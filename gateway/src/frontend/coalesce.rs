//! Joins the small batches of a result. Each batch costs a pipe write, a message and an import into the client's data frame.

use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use futures::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A group ends at this size, so that it usually fits into one message of the worker's pipe.
const GROUP_BYTES: usize = 700 << 10;
/// How long rows wait for later ones.
const LINGER: Duration = Duration::from_millis(20);

/// The first batch is passed on at once.
pub fn coalesce(batches: BoxStream<'static, Result<RecordBatch>>) -> impl Stream<Item = Result<RecordBatch>> + Send {
    stream::try_unfold((batches.fuse(), 0), |(mut batches, target_bytes)| async move {
        Ok(next_group(&mut batches, target_bytes).await?.map(|group| (group, (batches, GROUP_BYTES))))
    })
}

async fn next_group(batches: &mut (impl Stream<Item = Result<RecordBatch>> + Unpin), target_bytes: usize) -> Result<Option<RecordBatch>> {
    let Some(first) = batches.try_next().await? else { return Ok(None) };
    let (deadline, schema, mut bytes) = (Instant::now() + LINGER, first.schema(), size(&first));
    let mut group = vec![first];
    while bytes < target_bytes
        && let Some(batch) = timeout_at(deadline, batches.try_next()).await.unwrap_or(Ok(None))?
    {
        bytes += size(&batch);
        group.push(batch);
    }
    concat_batches(&schema, &group).map(Some).map_err(|e| Error::internal(format!("cannot join result batches: {e}")))
}

/// Rows and the batch itself count too, so that a group without buffers also ends.
fn size(batch: &RecordBatch) -> usize {
    let buffers = batch.columns().iter().map(|column| column.to_data().get_slice_memory_size().unwrap_or(GROUP_BYTES));
    buffers.sum::<usize>() + batch.num_rows() + size_of::<RecordBatch>()
}
