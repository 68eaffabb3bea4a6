//! The order in which WAL objects are deleted, by trimming and by the removal of a dead WAL.
//!
//! A fence at a free number counts only if its predecessor exists. A delete out of order leaves a gap that passes this test,
//! and a fence in that gap would cut off acknowledged records. One delete per round trip is too slow for a busy WAL, though.
//! So deletes go upward in batches, each confirmed before the next, under two rules:
//!
//! 1. Within [`WINDOW`] numbers of the WAL's end, a batch is a single object. A fresh listing shows no gap where a fencer looks.
//! 2. Elsewhere a batch spans at most [`BATCH`] numbers. While a gap at *n* has a predecessor, object *n* + [`BATCH`] therefore
//!    still holds records. At the true end it never does, so a fencer with a stale listing can tell the two apart.

use super::MAX_PUTS_IN_FLIGHT;
use crate::format::{LogName, names};
use common::Result;
use common::store::{SharedStore, delete_objects};

/// All that is not durable lies among so many of the newest numbers, a bar included.
pub(super) const WINDOW: u64 = 2 * MAX_PUTS_IN_FLIGHT as u64 + 2;
/// Numbers that one batch spans at most. At 80 ms per request, this deletes 400 objects a second.
pub(super) const BATCH: u64 = 32;
const _: () = assert!(MAX_PUTS_IN_FLIGHT as u64 <= BATCH && BATCH < WINDOW);

/// The prefix of the ascending `numbers` that may be deleted in any order. All numbers of the WAL below `end` are durable.
pub(super) fn next_batch(numbers: &[u64], end: u64) -> &[u64] {
    let Some(first) = numbers.first() else { return numbers };
    let unordered = numbers.partition_point(|n| *n < first + BATCH && n + WINDOW + 1 < end);
    &numbers[..unordered.max(1)]
}

/// Deletes one batch. After an error any of its objects may be gone, and no later batch may begin.
pub(super) async fn delete_batch(store: &SharedStore, log: LogName, numbers: &[u64]) -> Result<()> {
    delete_objects(store, &Vec::from_iter(numbers.iter().map(|number| names::log_object(log, *number)))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_bounded_and_shrink_to_one_object_near_the_end() {
        let numbers = Vec::from_iter(1..200);
        assert_eq!(next_batch(&numbers, 200), Vec::from_iter(1..=32));
        assert_eq!(next_batch(&numbers[129..], 200), [130, 131, 132]);
        assert_eq!(next_batch(&numbers[132..], 200), [133]);
        assert_eq!(next_batch(&[1, 32, 33], 200), [1, 32], "the span counts, not the number of objects left in it");
        assert!(next_batch(&[], 200).is_empty());
    }
}
