//! Cluster sampling for statistics: returns short runs of consecutive rows from evenly spaced keys of a tablet, one batch a run.

use arrow::array::{Array, RecordBatch};
use arrow::compute::concat_batches;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};
use std::future::ready;
use storage::{ArrowBatches, KeySample, ScanSpec, Tablet};

/// The most rows of one sample.
const MAX_ROWS: u64 = 4096;
/// Rows of a run, unless the tablet has too few places to start one.
const RUN_ROWS: u64 = 64;
/// A sample may have this many bytes for each requested row. Wider rows make it shorter.
const BYTES_PER_ROW: usize = 256;
/// A run may read a block of every SSTable, so a tablet with many SSTables gets fewer runs.
const MAX_SEEKS: usize = 1024;
const MIN_RUNS: usize = 4;
const CONCURRENT_RUNS: usize = 8;

/// Samples `spec.row_limit` rows. A tablet with no more rows than that is read whole.
pub(super) fn batches(tablet: Tablet, spec: ScanSpec, at: Seq) -> ArrowBatches {
    let runs = async move {
        let (stats, rows) = (tablet.stats(), spec.row_limit.clamp(1, MAX_ROWS));
        let ranges = if stats.row_estimate <= rows {
            vec![KeyRange::ALL]
        } else {
            let (keys, bytes) = tablet.sample_keys().await?;
            let count = (rows.div_ceil(RUN_ROWS) as usize).min((MAX_SEEKS / stats.sstables.max(1)).max(MIN_RUNS)) as u64;
            run_ranges(&keys, bytes, count, (bytes / stats.row_estimate + 1).saturating_mul(2 * rows / count))
        };
        let row_limit = rows.div_ceil(ranges.len() as u64);
        let runs = stream::iter(ranges).map(move |range| {
            let ranges = spec.ranges.iter().filter_map(|wanted| wanted.intersect(&range)).collect();
            // In key order, a run has rows of all time slices, and not only those of the first SSTable.
            read_run(tablet.clone(), ScanSpec { ranges, row_limit, ordered: true, fill_cache: false, position: None, ..spec.clone() }, at)
        });
        Ok::<_, Error>(runs.buffered(CONCURRENT_RUNS).boxed())
    };
    stream::once(runs).try_flatten().filter_map(|run| ready(run.transpose())).boxed()
}

/// One to `count` disjoint ranges that start at evenly spaced offsets. Each ends soon after `run_bytes`, which bounds readahead.
fn run_ranges(keys: &[KeySample], total_bytes: u64, count: u64, run_bytes: u64) -> Vec<KeyRange> {
    // A start is a number of preceding keys: 0 is the start of the tablet.
    let mut starts: Vec<usize> = (0..count).map(|run| keys.partition_point(|key| key.offset < total_bytes / count * run)).collect();
    starts.dedup();
    let range = |(run, &start): (usize, &usize)| {
        let (key, offset) = start.checked_sub(1).map_or((Bytes::new(), 0), |at| (keys[at].key.clone(), keys[at].offset));
        let enough = keys.partition_point(|key| key.offset < offset.saturating_add(run_bytes)).max(start);
        let end = starts.get(run + 1).map_or(enough, |next| enough.min(next - 1));
        KeyRange { start: key, end: keys.get(end).map(|key| key.key.clone()) }
    };
    starts.iter().enumerate().map(range).collect()
}

/// The rows of one run, cut to its share of bytes. `None` if it has none.
async fn read_run(tablet: Tablet, spec: ScanSpec, at: Seq) -> Result<Option<RecordBatch>> {
    let max_bytes = spec.row_limit as usize * BYTES_PER_ROW;
    let (mut batches, mut parts, mut bytes) = (tablet.scan(spec, at)?, Vec::<RecordBatch>::new(), 0_usize);
    while bytes < max_bytes {
        let Some(batch) = batches.try_next().await? else { break };
        bytes += batch.columns().iter().map(|column| column.to_data().get_slice_memory_size().unwrap_or_default()).sum::<usize>();
        parts.push(batch);
    }
    let Some(first) = parts.first() else { return Ok(None) };
    let run = concat_batches(&first.schema(), &parts).map_err(|e| Error::internal(format!("cannot build a sample: {e}")))?;
    let rows = run.num_rows() * max_bytes / bytes.max(max_bytes);
    Ok((rows > 0).then(|| run.slice(0, rows)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_spread_over_the_tablet_and_do_not_overlap() {
        let keys: Vec<_> = (1..100_u8).map(|n| KeySample { key: Bytes::from(vec![n]), offset: u64::from(n) * 10 }).collect();
        let bounds =
            |ranges: Vec<KeyRange>| -> Vec<_> { ranges.iter().map(|r| (r.start.first().copied(), r.end.as_ref().map(|e| e[0]))).collect() };
        assert_eq!(bounds(run_ranges(&keys, 1000, 3, 15)), [(None, Some(2)), (Some(33), Some(35)), (Some(66), Some(68))]);
        assert_eq!(bounds(run_ranges(&keys, 1000, 2, 5000)), [(None, Some(49)), (Some(49), None)]);
        assert_eq!(run_ranges(&[], 1000, 64, 15), [KeyRange::ALL]);
    }
}
