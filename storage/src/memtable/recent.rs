//! The newest mutations of a memtable in seq order. A change scan from a recent seq reads these, and not the whole row map.

use super::Entry;
use common::ids::Seq;
use std::collections::VecDeque;

/// One mutation of this many is kept. A change scan that needs more walks the row map, which then has few other rows.
const KEPT_SHARE: usize = 8;
/// Bounds the memory, and the time for which a reader delays the committer.
const MAX_ENTRIES: usize = 1 << 16;

/// A suffix of a memtable's mutations.
#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    entries: VecDeque<Entry>,
    /// Counts the evicted mutations too.
    added: usize,
    /// The highest seq of an evicted mutation.
    evicted_through: Seq,
}

impl RecentEntries {
    /// Appends mutations whose seqs are at or above all others.
    pub(super) fn extend(&mut self, entries: &[Entry]) {
        self.added += entries.len();
        let capacity = (self.added / KEPT_SHARE).min(MAX_ENTRIES);
        let (skipped, kept) = entries.split_at(entries.len().saturating_sub(capacity));
        let excess = (self.entries.len() + kept.len()).saturating_sub(capacity);
        let evicted = self.entries.drain(..excess).next_back().map(|entry| entry.seq);
        self.evicted_through = skipped.last().map(|entry| entry.seq).or(evicted).unwrap_or(self.evicted_through);
        self.entries.extend(kept.iter().cloned());
    }

    pub(super) fn added(&self) -> usize {
        self.added
    }

    /// The mutations numbered in `(above, at]`. `None` if some of them may have been evicted.
    pub(super) fn between(&self, above: Seq, at: Seq) -> Option<Vec<Entry>> {
        let end = |seq: Seq| self.entries.partition_point(|entry| entry.seq <= seq);
        (self.evicted_through <= above).then(|| self.entries.range(end(above)..end(at.max(above))).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Batch;
    use super::*;
    use crate::format::{Delete, StoredRow};
    use bytes::Bytes;

    #[test]
    fn a_span_of_seqs_is_returned_whole_or_not_at_all() {
        let row = StoredRow { key: Bytes::from_static(b"k"), deletes: vec![Delete::Row], cells: Vec::new() };
        let (mut recent, mut all) = (RecentEntries::default(), Vec::new());
        for (seq, rows) in (1..).zip([3, 200, 1, 5, 30, 1, 1, 400, 2, 9]) {
            recent.extend(&Batch::at(Seq(seq), &vec![row.clone(); rows]).entries);
            all.extend(std::iter::repeat_n(seq, rows));
            for (above, at) in (0..=seq).flat_map(|above| (above..=seq).map(move |at| (above, at))) {
                let found = recent.between(Seq(above), Seq(at)).map(|entries| entries.iter().map(|entry| entry.seq.0).collect::<Vec<_>>());
                let expected: Vec<_> = all.iter().copied().filter(|seq| above < *seq && *seq <= at).collect();
                assert!(found.is_none_or(|found| found == expected), "({above}, {at}] of {seq}");
            }
        }
        assert_eq!(recent.between(Seq(8), Seq::MAX).unwrap().len(), 11);
        assert!(recent.between(Seq(7), Seq::MAX).is_none() && recent.entries.len() <= all.len() / KEPT_SHARE);
    }
}
