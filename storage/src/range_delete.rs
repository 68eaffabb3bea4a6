//! A delete of all rows of a range: in the memtable, in SSTables and in reads the same.

use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use serde::{Deserialize, Serialize};

/// Hides whatever has a strictly lower seq in all rows of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RangeDelete {
    pub(crate) range: KeyRange,
    pub(crate) seq: Seq,
}

impl RangeDelete {
    /// Bytes that one of this range holds in memory, about.
    pub(crate) fn weight(range: &KeyRange) -> usize {
        const OVERHEAD_BYTES: usize = 96;
        OVERHEAD_BYTES + range.start.len() + range.end.as_ref().map_or(0, Bytes::len)
    }

    /// Whether a reader at `at` sees it cover the key.
    pub(crate) fn covers(&self, key: &[u8], at: Seq) -> bool {
        self.seq <= at && self.range.contains(key)
    }

    /// The part of it inside a range.
    pub(crate) fn within(&self, range: &KeyRange) -> Option<Self> {
        self.range.intersect(range).map(|range| Self { range, seq: self.seq })
    }
}
