//! Runtime filters on the tablet server: drops the rows of a scan that cannot match the build side of a join.

use arrow::array::RecordBatch;
use arrow::compute::filter_record_batch;
use common::metrics::{Counter, counter};
use common::predicate::KeySet;
use common::{Error, Result};
use futures::StreamExt;
use protocol::rpc::tablet::KeyFilter;
use std::sync::LazyLock;
use storage::ArrowBatches;

/// A filter that keeps more than this percentage of a batch is not worth copying the batch.
const MAX_KEPT_PERCENT: usize = 90;
/// Such a filter is paused for this many batches, if the batch had at least [`MIN_ROWS_TO_PAUSE`] rows.
const PAUSED_BATCHES: u32 = 4;
const MIN_ROWS_TO_PAUSE: usize = 1024;

pub(super) static DROPPED_ROWS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_runtime_filter_dropped_rows", "Scanned rows that a join's runtime filter kept from being sent"));

struct Filter {
    column: String,
    keys: KeySet,
    /// Batches that pass untested.
    paused: u32,
}

/// Filters each batch. A batch may become empty, and is still returned: it shows the client that the scan makes progress.
///
/// # Errors
/// `InvalidArgument` for a malformed filter.
pub(super) fn apply(batches: ArrowBatches, requested: &[KeyFilter]) -> Result<ArrowBatches> {
    let mut filters: Vec<Filter> = Vec::new();
    for filter in requested {
        filters.extend(KeySet::decode(&filter.keys)?.map(|keys| Filter { column: filter.column.clone(), keys, paused: 0 }));
    }
    if filters.is_empty() {
        return Ok(batches);
    }
    Ok(batches.map(move |batch| filters.iter_mut().try_fold(batch?, |batch, filter| filter.apply(batch))).boxed())
}

impl Filter {
    fn apply(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        if self.paused > 0 {
            self.paused -= 1;
            return Ok(batch);
        }
        let Some(mask) = batch.column_by_name(&self.column).and_then(|column| self.keys.mask(column.as_ref())) else { return Ok(batch) };
        let (rows, kept) = (batch.num_rows(), mask.true_count());
        if kept * 100 > rows * MAX_KEPT_PERCENT {
            self.paused = if rows >= MIN_ROWS_TO_PAUSE { PAUSED_BATCHES } else { 0 };
            return Ok(batch);
        }
        DROPPED_ROWS.inc_by((rows - kept) as u64);
        filter_record_batch(&batch, &mask).map_err(|e| Error::internal(format!("cannot apply a runtime filter: {e}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, Int64Array};
    use futures::{TryStreamExt, stream};
    use std::ops::Range;
    use std::sync::Arc;

    fn numbers(range: Range<i64>) -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(range))
    }

    async fn rows_sent(column: &str, keys: Range<i64>, batches: Vec<Range<i64>>) -> Vec<usize> {
        let filter = KeyFilter { column: column.into(), keys: KeySet::encode(&[numbers(keys)], false).unwrap().0 };
        let batches = stream::iter(batches).map(|rows| Ok(RecordBatch::try_from_iter([("n", numbers(rows))]).unwrap())).boxed();
        apply(batches, &[filter]).unwrap().map_ok(|batch| batch.num_rows()).try_collect().await.unwrap()
    }

    #[tokio::test]
    async fn only_matching_rows_are_sent() {
        assert_eq!(rows_sent("n", 90..105, vec![0..100, 100..200, 200..300]).await, [10, 5, 0]);
        assert_eq!(rows_sent("other", 90..105, vec![0..100, 100..200]).await, [100, 100]);
    }

    #[tokio::test]
    async fn a_filter_that_drops_nothing_is_paused_and_tried_again() {
        let batches = std::iter::once(0..2000).chain(std::iter::repeat_n(5000..5010, 5)).collect();
        assert_eq!(rows_sent("n", 0..2000, batches).await, [2000, 10, 10, 10, 10, 0]);
    }
}
