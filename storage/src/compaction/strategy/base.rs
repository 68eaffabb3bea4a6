//! The choice of a new base: the SSTables that no base covers go in, and those that the next one covers come out.

use super::{MAX_INPUTS, SizeTiered};
use crate::format::SstableRef;
use common::ids::Seq;

/// A base is made of at least this many new SSTables.
const MIN_FILES: usize = 4;
/// Their deletes must be at least this many, and one for this many rows of the merge. That bounds its cost for each replaced row.
const MIN_DELETES: u64 = 4096;
const ROWS_PER_DELETE: u64 = 3;
/// The SSTables beside a base that are merged among themselves. Fewer would mostly be merged just before the next base covers them.
const TIER_FILES: usize = 10;

/// The strategy for the SSTables that no base covers.
pub(crate) fn beside_base() -> SizeTiered {
    SizeTiered { min_files: TIER_FILES, ..SizeTiered::default() }
}

/// The oldest of `files`, if they have replaced enough rows that the snapshots from `floor` on still need. The merge also reads `last`,
/// the previous base. No other file has a seq as low as one of theirs.
pub(crate) fn next_base<'f>(last: &[&SstableRef], files: &[&'f SstableRef], floor: Seq) -> Option<Vec<&'f SstableRef>> {
    let mut files = files.to_vec();
    files.sort_by_key(|file| file.seqs);
    let (mut highest, mut length) = (Seq::ZERO, 0);
    for (at, file) in files.iter().enumerate().take(MAX_INPUTS) {
        highest = highest.max(file.seqs.1);
        if files.get(at + 1).is_none_or(|next| highest < next.seqs.0) {
            length = at + 1;
        }
    }
    files.truncate(length);
    let is_retained = |file: &&&SstableRef| file.delete_seqs.is_some_and(|(_, highest)| floor < highest);
    let deletes: u64 = files.iter().filter(is_retained).map(|file| file.deletes).sum();
    let rows: u64 = last.iter().chain(&files).map(|file| file.rows).sum();
    (length >= MIN_FILES && deletes >= MIN_DELETES.max(rows / ROWS_PER_DELETE)).then_some(files)
}

#[cfg(test)]
mod tests {
    use super::super::simulation::file;
    use super::*;

    fn run(number: u64, (first, last): (u64, u64), rows: u64) -> SstableRef {
        let seqs = (Seq(first), Seq(last));
        SstableRef { seqs, delete_seqs: Some(seqs), rows, deletes: rows, ..file(number, 1) }
    }

    fn covered(last_rows: u64, files: &[SstableRef], floor: u64) -> Option<usize> {
        next_base(&[&run(0, (0, 0), last_rows)], &files.iter().collect::<Vec<_>>(), Seq(floor)).map(|files| files.len())
    }

    #[test]
    fn a_base_is_made_once_retained_deletes_are_a_large_share() {
        let files: Vec<_> = (1..=100).map(|n| run(n, (n, n), 2000)).collect();
        assert_eq!([3, 4, 100].map(|count| covered(10_000, &files[..count], 0)), [None, Some(4), Some(MAX_INPUTS)]);
        assert_eq!(covered(1_000_000, &files[..4], 0), None, "the table is large");
        assert_eq!(covered(10_000, &files[..4], 3), None, "a compaction can drop them");
    }

    #[test]
    fn a_base_ends_between_two_seqs() {
        let mut files: Vec<_> = (1..=70).map(|n| run(n, (n, n), 2000)).collect();
        files.push(run(71, (10, 68), 2000));
        assert_eq!(covered(0, &files, 0), Some(9));
    }
}
