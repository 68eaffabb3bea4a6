//! Request coalescing for feeds. A publish wakes all subscribers of a table at once, and they ask a tablet for the same changes.
//!
//! An answer lives only as long as the calls that wait for it. Each caller applies its own policy and the erasures afterwards.

use common::Result;
use common::ids::{Seq, TabletId};
use common::key::KeyRange;
use parking_lot::Mutex;
use protocol::rpc::tablet::cdc::RowDiffResponse;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use tokio::sync::OnceCell;

/// All that an answer depends on.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct DiffKey {
    pub tablet: TabletId,
    pub schema_version: u64,
    /// The lineage and the start of the table's history. A restore gives the same seqs to other rows.
    pub history: (u64, u32),
    pub range: KeyRange,
    pub seqs: (Seq, Seq),
    pub old_cells: bool,
}

type Answer = OnceCell<Result<RowDiffResponse>>;

/// The requests in flight. The lock is held only to find or add one.
#[derive(Debug, Default)]
pub(crate) struct SharedDiffs(Mutex<HashMap<DiffKey, Weak<Answer>>>);

impl SharedDiffs {
    /// The cell that one of the concurrent callers with this key fills.
    pub(super) fn join(&self, key: DiffKey) -> Arc<Answer> {
        let mut flights = self.0.lock();
        if let Some(answer) = flights.get(&key).and_then(Weak::upgrade) {
            return answer;
        }
        if flights.len() == flights.capacity() {
            flights.retain(|_, answer| answer.strong_count() > 0);
        }
        let answer = Arc::new(Answer::new());
        flights.insert(key, Arc::downgrade(&answer));
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(to: u64) -> DiffKey {
        DiffKey { tablet: TabletId(1), schema_version: 1, history: (0, 0), range: KeyRange::ALL, seqs: (Seq(0), Seq(to)), old_cells: false }
    }

    #[test]
    fn only_equal_requests_in_flight_share_an_answer() {
        let diffs = SharedDiffs::default();
        let first = diffs.join(key(1));
        first.set(Ok(RowDiffResponse::default())).unwrap();
        assert!((2..1000).all(|to| !diffs.join(key(to)).initialized()));
        assert!(diffs.join(key(1)).initialized());
        assert!(diffs.0.lock().len() < 20);
        drop(first);
        assert!(!diffs.join(key(1)).initialized());
    }
}
