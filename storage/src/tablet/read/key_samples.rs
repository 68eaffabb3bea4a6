//! Key sampling: estimates how a tablet's bytes are distributed over its keys, to choose split points and to sample rows.

use crate::sstable::Reader;
use crate::tablet::state::inner::Inner;
use bytes::Bytes;
use common::Result;
use futures::future::try_join_all;
use std::collections::BTreeMap;

/// A key of a tablet, and how many bytes lie before it, about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySample {
    /// A key within the tablet's range, above its start.
    pub key: Bytes,
    /// Bytes of the rows below it, as they are stored: an estimate.
    pub offset: u64,
}

/// Samples of a memtable.
const MEMTABLE_SAMPLES: usize = 64;
/// A larger tablet is sampled by index partitions, and not by blocks.
const MAX_FINE_BYTES: u64 = 4 << 30;
/// The SSTables that are sampled concurrently.
const CONCURRENT_SSTABLES: usize = 16;
/// A shared SSTable counts as at most this large until it is measured. A smaller one has too few blocks to be measured.
const UNMEASURED_BYTES: u64 = 256 << 10;

impl Inner {
    /// Keys along the tablet, ascending, and its bytes in all.
    pub(crate) async fn samples(&self) -> Result<(Vec<KeySample>, u64)> {
        self.check_serving()?;
        let state = self.state();
        let mut weights: BTreeMap<Bytes, u64> = BTreeMap::new();
        let mut add = |(key, bytes): (Bytes, u64)| *weights.entry(key).or_default() += bytes;
        for table in state.memtables() {
            table.samples(MEMTABLE_SAMPLES).into_iter().for_each(&mut add);
        }
        let is_coarse = state.sstables.iter().map(|sstable| sstable.entry().size).sum::<u64>() > MAX_FINE_BYTES;
        for batch in state.sstables.chunks(CONCURRENT_SSTABLES) {
            let samples = try_join_all(batch.iter().map(|sstable| self.samples_of(sstable, is_coarse))).await?;
            samples.into_iter().flatten().for_each(&mut add);
        }
        self.check_serving()?;
        let (mut samples, mut offset) = (Vec::with_capacity(weights.len()), 0);
        for (key, bytes) in weights {
            if key > self.range.start {
                samples.push(KeySample { key, offset });
            }
            offset += bytes;
        }
        Ok((samples, offset))
    }

    async fn samples_of(&self, sstable: &Reader, is_coarse: bool) -> Result<Vec<(Bytes, u64)>> {
        if self.state().known.has_pages(sstable.entry()) {
            series_samples(sstable).await
        } else if is_coarse {
            sstable.coarse_samples().await
        } else {
            sstable.samples().await
        }
    }

    /// The SSTable bytes within its range. If shared SSTables counted whole, both halves of a split would be due for the next one.
    pub(crate) fn own_bytes(&self) -> u64 {
        self.state().sstables.iter().map(|s| s.0.own_bytes.get().copied().unwrap_or(s.entry().size.min(UNMEASURED_BYTES))).sum()
    }

    /// Measures the tablet's part of each SSTable that reaches beyond its range.
    pub(crate) async fn measure_shared_sstables(&self) -> Result<()> {
        let due = Vec::from_iter(
            self.state().sstables.iter().filter(|s| s.0.own_bytes.get().is_none() && s.entry().size > UNMEASURED_BYTES).cloned(),
        );
        for batch in due.chunks(CONCURRENT_SSTABLES) {
            self.check_open()?;
            let samples = try_join_all(batch.iter().map(|sstable| self.samples_of(sstable, true))).await?;
            for (sstable, samples) in batch.iter().zip(samples) {
                sstable.0.own_bytes.get_or_init(|| samples.iter().map(|(_, bytes)| bytes).sum());
            }
        }
        Ok(())
    }

    /// At most `parts` − 1 keys that cut the tablet into parts of about equal size.
    pub(crate) async fn split_points(&self, parts: usize) -> Result<Vec<KeySample>> {
        let (samples, total) = self.samples().await?;
        Ok(cut(&samples, total, parts))
    }
}

/// For each block of a metrics table's SSTable: the key prefix of its first series, and its bytes. Splits thus fall between series.
async fn series_samples(sstable: &Reader) -> Result<Vec<(Bytes, u64)>> {
    if sstable.entry().keys.is_none() {
        return Ok(Vec::new());
    }
    let (directory, range) = (sstable.directory().await?, &sstable.entry().range);
    let blocks = (0..).zip(directory.blocks()).map(|(number, block)| (directory.start_key(number), u64::from(block.bytes)));
    let prefix = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().saturating_sub(size_of::<i64>())]);
    Ok(blocks.filter(|(key, _)| range.contains(key)).map(|(key, bytes)| (prefix(key), bytes)).collect())
}

/// Of these samples those nearest to equal parts, each at most once.
fn cut(samples: &[KeySample], total: u64, parts: usize) -> Vec<KeySample> {
    let mut points: Vec<KeySample> = Vec::new();
    for part in 1..parts as u64 {
        let wanted = (u128::from(total) * u128::from(part) / parts as u128) as u64;
        let at = samples.partition_point(|s| s.offset < wanted);
        let nearest = samples[at.saturating_sub(1)..samples.len().min(at + 1)].iter().min_by_key(|s| s.offset.abs_diff(wanted));
        // An offset of 0 is the tablet's begin.
        points.extend(nearest.filter(|s| s.offset > 0 && points.last().is_none_or(|last| last.key < s.key)).cloned());
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_cut_into_about_equal_parts() {
        let samples: Vec<_> = (0..100u64).map(|i| KeySample { key: Bytes::from(format!("{i:03}")), offset: i * i }).collect();
        let offsets = |parts| cut(&samples, 10_000, parts).iter().map(|s| s.offset).collect::<Vec<_>>();
        assert_eq!(offsets(2), [71 * 71]);
        assert_eq!(offsets(4), [2500, 71 * 71, 87 * 87]);
        assert!(offsets(1).is_empty() && offsets(0).is_empty());
        let all = offsets(1000);
        assert!(all.windows(2).all(|w| w[0] < w[1]) && all[0] > 0);
        assert!(cut(&[], 0, 4).is_empty());
    }
}
