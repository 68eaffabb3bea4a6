//! Sequencer: assigns seqs and timestamps to a tablet's writes.

use super::concurrent_writes::ConcurrentWrites;
use super::request_dedup::DedupCache;
use common::ids::Seq;
use common::time::Micros;
use common::{Error, Result};
use std::sync::Weak;

/// The seq and timestamp counters of a tablet.
#[derive(Debug)]
pub(crate) struct Sequencer {
    /// The next seq; one above the highest version of a derived table.
    pub(crate) next: Seq,
    /// The highest timestamp given. A given timestamp never falls, whatever the clock does.
    pub(crate) highest: Micros,
    pub(crate) requests: DedupCache,
    /// The log has failed: what was appended last may be durable or not, so nothing more is numbered.
    pub(crate) broken: Option<Error>,
    /// Records each append to the WAL while a bulk load is being built.
    pub(crate) recorder: Weak<ConcurrentWrites>,
    /// A bulk load that was checked against an earlier version of the catalog is declined.
    pub(crate) load_fence: u64,
}

impl Sequencer {
    pub(crate) fn new(next: Seq, highest: Micros, requests: DedupCache) -> Self {
        Self { next, highest, requests, broken: None, recorder: Weak::new(), load_fence: 0 }
    }

    /// The timestamp of a write that begins at `now`.
    pub(crate) fn timestamp(&mut self, now: Micros) -> Micros {
        self.highest = self.highest.max(now);
        self.highest
    }

    pub(crate) fn check(&self) -> Result<()> {
        self.broken.clone().map_or(Ok(()), Err)
    }
}
