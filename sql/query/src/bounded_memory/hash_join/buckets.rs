//! Hash partitioning to disk: rows go in, and buckets come out. Rows with equal keys are in the same bucket.

use super::super::spool::batch_bytes;
use super::{Batches, Expr};
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::{concat_batches, take_record_batch};
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::SpillFile;
use datafusion::physical_plan::SpillManager;
use futures::stream::{self, StreamExt, TryStreamExt};
use std::sync::Arc;

const BUCKETS: usize = 16;
/// A bucket collects this many bytes for one write. They are not reserved.
const WRITE_BYTES: usize = 64 << 10;
/// Fibonacci hashing: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Clone)]
pub(super) struct Bucket {
    manager: SpillManager,
    /// `None` without rows.
    file: Option<Arc<dyn SpillFile>>,
}

impl Bucket {
    pub fn bytes(&self) -> u64 {
        self.file.as_ref().and_then(|file| file.size()).unwrap_or_default()
    }

    pub fn read(self) -> Batches {
        let Self { manager, file } = self;
        file.map_or_else(
            || stream::empty().boxed(),
            |file| stream::iter([manager.read_spill_as_stream_unbuffered(file, None)]).try_flatten().boxed(),
        )
    }
}

/// Each `depth` has its own hash function, so a bucket can be split again.
pub(super) async fn scatter(mut rows: Batches, keys: Vec<Expr>, depth: u64, manager: SpillManager) -> Result<Vec<Bucket>> {
    let (hasher, mut writers) = (RandomState::with_seed((depth + 1).wrapping_mul(MULTIPLIER)), Vec::with_capacity(BUCKETS));
    for _ in 0..BUCKETS {
        writers.push((manager.create_in_progress_file("a hash join")?, Vec::new(), 0));
    }
    while let Some(batch) = rows.try_next().await? {
        for ((file, pending, bytes), own) in writers.iter_mut().zip(positions(&batch, &keys, &hasher)?) {
            if own.is_empty() {
                continue;
            }
            let piece = take_record_batch(&batch, &UInt32Array::from(own))?;
            *bytes += batch_bytes(&piece);
            pending.push(piece);
            if *bytes >= WRITE_BYTES {
                file.append_batch(&concat_batches(manager.schema(), &std::mem::take(pending))?)?;
                *bytes = 0;
            }
        }
        tokio::task::coop::consume_budget().await;
    }
    let mut buckets = Vec::with_capacity(BUCKETS);
    for (mut file, pending, _) in writers {
        if !pending.is_empty() {
            file.append_batch(&concat_batches(manager.schema(), &pending)?)?;
        }
        buckets.push(Bucket { manager: manager.clone(), file: file.finish()? });
    }
    Ok(buckets)
}

/// The rows of each bucket.
fn positions(batch: &RecordBatch, keys: &[Expr], hasher: &RandomState) -> Result<[Vec<u32>; BUCKETS]> {
    let keys = keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows())).collect::<Result<Vec<_>>>()?;
    let (mut hashes, mut positions) = (vec![0; batch.num_rows()], <[Vec<u32>; BUCKETS]>::default());
    for (hash, row) in create_hashes(&keys, hasher, &mut hashes)?.iter().zip(0..) {
        positions[(hash.wrapping_mul(MULTIPLIER) >> (u64::BITS - BUCKETS.ilog2())) as usize].push(row);
    }
    Ok(positions)
}
