//! Cluster sampling for statistics: returns short runs of consecutive rows from evenly spaced keys of a tablet, one batch a run.
//!
//! A run starts at a block. A small table has too few blocks to show, say, one year of a calendar, so it is read whole and thinned.

use arrow::array::{Array, RecordBatch};
use arrow::compute::concat_batches;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::{Error, Result};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use std::future::ready;
use std::ops::Range;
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
/// A tablet within these limits is thinned, if the whole sample comes from it.
const MAX_THINNED_ROWS: u64 = 1 << 17;
const MAX_THINNED_BYTES: u64 = 16 << 20;
const MAX_THINNED_ROW_BYTES: u64 = 1024;
/// Rows of a run of a thinned tablet.
const THIN_RUN_ROWS: usize = 8;

/// Samples `spec.row_limit` rows. A tablet with no more rows than that is read whole.
pub(super) fn batches(tablet: Tablet, spec: ScanSpec, at: Seq) -> ArrowBatches {
    let runs = async move {
        let (stats, rows) = (tablet.stats(), spec.row_limit.clamp(1, MAX_ROWS));
        let is_narrow = stats.stored_bytes + stats.memtable_bytes <= stats.row_estimate.saturating_mul(MAX_THINNED_ROW_BYTES);
        let is_small = (rows + 1..=MAX_THINNED_ROWS).contains(&stats.row_estimate) && stats.stored_bytes <= MAX_THINNED_BYTES;
        if rows == MAX_ROWS && is_small && is_narrow {
            let whole = tablet.scan(ScanSpec { row_limit: 0, fill_cache: false, position: None, ..spec }, at)?;
            return Ok(thinned(whole, (stats.row_estimate as usize * THIN_RUN_ROWS).div_ceil(MAX_ROWS as usize)));
        }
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

/// One run from every `stride` rows.
fn thinned(batches: ArrowBatches, stride: usize) -> BoxStream<'static, Result<Option<RecordBatch>>> {
    let mut first = 0;
    let runs = batches.map_ok(move |batch| {
        let rows = first..first + batch.num_rows();
        first = rows.end;
        let runs = thin_runs(rows, stride).map(|run| cut(&batch.slice(run.start, run.len()), THIN_RUN_ROWS * BYTES_PER_ROW));
        stream::iter(runs.map(Ok::<_, Error>).collect::<Vec<_>>())
    });
    runs.try_flatten().boxed()
}

/// The runs that start among these rows, relative to the first of them. Their places vary, so that they follow no period of the data.
fn thin_runs(rows: Range<usize>, stride: usize) -> impl Iterator<Item = Range<usize>> {
    let (first, end, places) = (rows.start, rows.end, stride.saturating_sub(THIN_RUN_ROWS) + 1);
    let start = move |run: usize| run * stride + ((run as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40) as usize % places;
    let starts = (first / stride..end.div_ceil(stride)).map(start).filter(move |start| rows.contains(start));
    starts.map(move |start| start - first..(start + THIN_RUN_ROWS).min(end) - first)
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
        bytes += bytes_of(&batch);
        parts.push(batch);
    }
    let Some(first) = parts.first() else { return Ok(None) };
    let run = concat_batches(&first.schema(), &parts).map_err(|e| Error::internal(format!("cannot build a sample: {e}")))?;
    Ok(cut(&run, max_bytes))
}

/// The first rows of a run that have about `max_bytes`. `None` if not even one has.
fn cut(run: &RecordBatch, max_bytes: usize) -> Option<RecordBatch> {
    let rows = run.num_rows() * max_bytes / bytes_of(run).max(max_bytes);
    (rows > 0).then(|| run.slice(0, rows))
}

fn bytes_of(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| column.to_data().get_slice_memory_size().unwrap_or_default()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thinned_tablet_has_one_run_in_every_stride() {
        let of_batch = |first: usize| thin_runs(first..first + 1000, 143).map(move |run| run.start + first..run.end + first);
        let runs: Vec<_> = (0..143).flat_map(|batch| of_batch(batch * 1000)).collect();
        assert_eq!(runs.len(), 1000);
        assert!(runs.iter().enumerate().all(|(at, run)| run.start / 143 == at && (1..=THIN_RUN_ROWS).contains(&run.len())));
        assert!((0..11).all(|remainder| runs.iter().any(|run| run.start % 11 == remainder)));
    }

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
