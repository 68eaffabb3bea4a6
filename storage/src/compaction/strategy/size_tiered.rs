//! Size-tiered: merge SSTables of about one size.
//!
//! A sorted load makes large SSTables with disjoint keys. They form one sorted run, so merging them saves no read. They are left as they
//! are while the other SSTables of the slice are small, and leave level 0 so that they do not count towards the write stall.

use super::{Choice, MAX_INPUTS, Trigger, into_one, names};
use crate::format::SstableRef;
use std::collections::HashSet;

/// The size from which an SSTable can belong to the sorted run.
const MIN_RUN_FILE_BYTES: u64 = 4 << 20;
/// A longer run is shortened by merging this many neighbours, because each read checks the bounds of every SSTable.
const MAX_RUN_FILES: usize = 512;
const JOINED_FILES: usize = 16;
/// The run is merged with the other SSTables once it has no more than this many times their bytes. That bounds space amplification.
const MIN_RUN_RATIO: u64 = 2;
/// The number of a run's SSTables that leave level 0 together, with one manifest.
const MOVED_FILES: usize = 8;

/// Settings of the strategy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SizeTiered {
    /// SSTables merged at once at least. More: less rewriting, more files to read.
    pub(crate) min_files: usize,
    /// A tier's largest SSTable has at most this many times the bytes of its smallest.
    pub(crate) ratio: u64,
    /// Smaller SSTables count as this large.
    pub(crate) small_bytes: u64,
    /// Above this many SSTables the smallest are merged whatever their sizes.
    pub(crate) max_files: usize,
}

impl Default for SizeTiered {
    fn default() -> Self {
        Self { min_files: 4, ratio: 2, small_bytes: 1 << 20, max_files: 24 }
    }
}

impl SizeTiered {
    /// Chooses among the SSTables of one slice.
    pub(crate) fn choose(&self, files: &[&SstableRef]) -> Choice {
        let mut sorted = files.to_vec();
        sorted.sort_by_key(|f| (f.size, f.name));
        let run = self.sorted_run(files);
        let in_run: HashSet<_> = run.iter().map(|file| file.name).collect();
        sorted.retain(|file| !in_run.contains(&file.name));
        let smallest_neighbours = || run.windows(JOINED_FILES).min_by_key(|files| files.iter().map(|file| file.size).sum::<u64>());
        if let Some(tier) = self.pick(&sorted).or_else(|| (run.len() > MAX_RUN_FILES).then(smallest_neighbours).flatten()) {
            return Choice::Merge(into_one(tier, Trigger::Size));
        }
        let waiting: Vec<&SstableRef> = run.into_iter().filter(|file| file.level == 0).collect();
        if waiting.len() >= MOVED_FILES { Choice::Move(names(&waiting), 1) } else { Choice::Nothing }
    }

    /// The large SSTables with disjoint keys that are left unmerged, in key order.
    fn sorted_run<'e>(&self, files: &[&'e SstableRef]) -> Vec<&'e SstableRef> {
        let large = files.iter().copied().filter(|file| file.size >= MIN_RUN_FILE_BYTES && file.deletes == 0);
        let mut spans: Vec<_> = large.filter_map(|file| Some((file.keys.as_ref()?, file))).collect();
        // Taking the span that ends first gives the longest run.
        spans.sort_by(|((_, a), _), ((_, b), _)| a.cmp(b));
        spans.dedup_by(|((first, _), _), ((_, last_kept), _)| *first <= *last_kept);
        let run_bytes: u64 = spans.iter().map(|(_, file)| file.size).sum();
        let other_bytes = files.iter().map(|file| file.size).sum::<u64>() - run_bytes;
        let is_kept = spans.len() >= self.min_files && run_bytes / MIN_RUN_RATIO > other_bytes;
        if is_kept { spans.into_iter().map(|(_, file)| file).collect() } else { Vec::new() }
    }

    /// The cheapest tier of `sorted`, smallest first.
    fn pick<'f, 'e>(&self, sorted: &'f [&'e SstableRef]) -> Option<&'f [&'e SstableRef]> {
        let tier = |from: usize| {
            let most = sorted[from].size.max(self.small_bytes).saturating_mul(self.ratio);
            let length = sorted[from..].iter().take(MAX_INPUTS).take_while(|f| f.size <= most).count();
            (length >= self.min_files).then_some(&sorted[from..from + length])
        };
        let found = (0..sorted.len()).find_map(tier);
        let crowded = (sorted.len() > self.max_files).then(|| &sorted[..self.min_files]);
        found.or(crowded)
    }
}

#[cfg(test)]
mod tests {
    use super::super::simulation::{file, numbers, spanning};
    use super::*;

    const M: u64 = 1 << 20;

    fn choose(sizes: &[u64]) -> Vec<u64> {
        let files: Vec<_> = sizes.iter().enumerate().map(|(i, size)| file(i as u64, *size)).collect();
        let choice = SizeTiered::default().choose(&files.iter().collect::<Vec<_>>());
        numbers(&choice)
    }

    #[test]
    fn sstables_of_one_size_are_merged_smallest_first() {
        assert!(choose(&[]).is_empty());
        assert!(choose(&[64 * M, M, M, M]).is_empty());
        assert_eq!(choose(&[64 * M, M, 2 * M, 5, M]), [3, 1, 4, 2]);
        assert_eq!(choose(&[90 * M, M, 80 * M, M, 70 * M, M, 60 * M, M]), [1, 3, 5, 7]);
        assert!(choose(&[M, 64 * M, M, 64 * M, M, 64 * M]).is_empty());
    }

    /// `count` SSTables numbered from `first`. Each also has the keys of the next `width` ones.
    fn run(first: u64, count: u64, size: u64, width: u64) -> Vec<SstableRef> {
        (0..count).map(|n| spanning(file(first + n, size), (&format!("{n:03}"), &format!("{:03}z", n + width)))).collect()
    }

    #[test]
    fn a_sorted_run_of_large_sstables_is_merged_only_if_it_is_long_or_overwritten() {
        let merged = |files: &[Vec<SstableRef>]| numbers(&SizeTiered::default().choose(&files.iter().flatten().collect::<Vec<_>>())).len();
        assert_eq!([merged(&[run(0, 512, 7 * M, 0)]), merged(&[run(0, 513, 7 * M, 0)])], [0, JOINED_FILES]);
        assert_eq!([merged(&[run(0, 4, 30 * M, 1)]), merged(&[run(0, 4, M, 0)])], [4, 4], "overlapping or small");
        assert_eq!(merged(&[run(0, 40, 7 * M, 0), run(100, 4, M, 40)]), 4, "later flushes are merged among themselves");
        assert_eq!(merged(&[run(0, 6, 7 * M, 0), run(100, 3, 7 * M, 0)]), 9, "half of the run is overwritten");
    }

    #[test]
    fn a_sorted_run_leaves_level_0_before_writes_are_slowed() {
        let choose = |files: &[SstableRef]| SizeTiered::default().choose(&files.iter().collect::<Vec<_>>());
        let mut files = run(0, MOVED_FILES as u64, 7 * M, 0);
        assert_eq!(choose(&files), Choice::Move(files.iter().map(|file| file.name).collect(), 1));
        files[0].level = 1;
        assert_eq!(choose(&files), Choice::Nothing);
        assert!(2 * MOVED_FILES <= crate::CompactionConfig::default().level0_slow);
    }

    #[test]
    fn too_many_sstables_are_merged_whatever_their_sizes() {
        let sizes: Vec<_> = (0..25).map(|i| M * 3u64.pow(i)).collect();
        assert_eq!(choose(&sizes).len(), 4);
    }
}
