//! Read misses: finds the requested keys and ranges that returned no row. Each counts as one read in the heat map.

use bytes::Bytes;
use common::row::ReadSpec;

/// Tracks which ranges of one read have returned a row.
#[derive(Debug)]
pub(super) struct Misses {
    /// The only range of a point read, which needs no allocation.
    single: Option<Requested>,
    /// The ranges of any other read, in key order.
    many: Vec<Requested>,
    /// The rows that the read may still return.
    remaining: u64,
}

#[derive(Debug)]
struct Requested {
    start: Bytes,
    found: bool,
}

impl Misses {
    pub(super) fn new(spec: &ReadSpec) -> Self {
        let mut requested = spec.ranges.iter().map(|range| Requested { start: range.start.clone(), found: false });
        let single = if spec.ranges.len() == 1 { requested.next() } else { None };
        let mut many: Vec<_> = requested.collect();
        many.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        many.dedup_by(|a, b| a.start == b.start);
        Self { single, many, remaining: if spec.row_limit == 0 { u64::MAX } else { spec.row_limit } }
    }

    /// Notes the keys of rows that the read has returned.
    pub(super) fn found<'a>(&mut self, keys: impl ExactSizeIterator<Item = &'a [u8]>) {
        self.remaining = self.remaining.saturating_sub(keys.len() as u64);
        if let Some(single) = &mut self.single {
            single.found |= keys.len() > 0;
            return;
        }
        for key in keys {
            if let Some(at) = self.many.partition_point(|range| range.start[..] <= *key).checked_sub(1) {
                self.many[at].found = true;
            }
        }
    }

    /// The first keys of the ranges without a row. A read that has reached its row limit has none, because it skipped the rest.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let complete = self.remaining > 0;
        self.single.iter().chain(&self.many).filter(move |range| complete && !range.found).map(|range| &range.start[..])
    }
}
