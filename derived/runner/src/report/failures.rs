//! The failures in a table's state: how runs change them, and what bounds them.

use common::ids::TableId;
use common::version::RangeSet;
use common::{Error, ErrorKind};
use derived::due::Failure;
use protocol::catalog::table_state::FailureRecord;
use protocol::rpc::master::report_message;
use std::collections::BTreeMap;

/// The failures of one table. Beyond this, the oldest are merged.
const MAX_FAILURES: usize = 16;
/// The newest failures of a table, which keep as much of their error as a report.
const FULL_ERRORS: usize = 2;
/// The bytes that the other failures keep of their error.
const SHORT_ERROR_BYTES: usize = 256;

/// A failure as status, alerts and metrics show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed {
    /// The windows and their last attempt.
    pub failure: Failure,
    /// The windows have used all their retries.
    pub is_given_up: bool,
    /// Another attempt follows without a further change, and does not wait for a schedule.
    pub is_retried: bool,
}

/// The failures of all tables.
pub type FailedTables = BTreeMap<TableId, Vec<Failed>>;

/// Whether an error reflects the state of the cluster and not the run. Running out of memory is not transient: fewer windows may fit.
#[must_use]
pub fn is_transient(error: &Error) -> bool {
    use ErrorKind::{DeadlineExceeded, Fenced, NotMine, SnapshotTooOld, Unavailable};
    matches!(error.kind, Unavailable | DeadlineExceeded | SnapshotTooOld | NotMine | Fenced)
}

/// Removes windows that a run has published.
pub fn clear(failures: &mut Vec<FailureRecord>, windows: &RangeSet) {
    failures.iter_mut().for_each(|failure| failure.windows = failure.windows.subtract(windows));
    failures.retain(|failure| !failure.windows.is_empty());
}

/// Adds a failed attempt, and counts it unless its error is transient.
pub fn add(failures: &mut Vec<FailureRecord>, mut new: FailureRecord, is_transient: bool) {
    let is_same_series = |old: &&FailureRecord| (&old.fingerprint, old.resumed) == (&new.fingerprint, new.resumed);
    let before = failures.iter().filter(is_same_series).filter(|old| !old.windows.intersect(&new.windows).is_empty());
    // A transient error covers a whole run. It must not pass the attempts of one window on to the others.
    let attempts = before.filter(|old| !is_transient || new.windows.subtract(&old.windows).is_empty()).map(|old| old.attempts).max();
    new.attempts = attempts.unwrap_or(0).saturating_add(u32::from(!is_transient));
    // The attempt has shown nothing, so another one is owed.
    new.changed_at = (is_transient && new.attempts > 0).then_some(new.at);
    new.error = report_message(&new.error);
    clear(failures, &new.windows);
    failures.push(new);
    while failures.len() > MAX_FAILURES {
        merge_oldest(failures);
    }
    for failure in failures.iter_mut().rev().skip(FULL_ERRORS) {
        let end = failure.error.floor_char_boundary(SHORT_ERROR_BYTES);
        failure.error.truncate(end);
    }
}

/// Merges the oldest two failures that are retried alike, or else the oldest two.
fn merge_oldest(failures: &mut Vec<FailureRecord>) {
    let kind = |at: usize| (failures[at].attempts, failures[at].resumed, failures[at].changed_at.is_some());
    let mut pairs = (1..failures.len()).flat_map(|newer| (0..newer).map(move |older| (older, newer)));
    let (older, newer) = pairs.find(|(older, newer)| kind(*older) == kind(*newer)).unwrap_or((0, 1));
    let removed = failures.remove(older);
    let kept = &mut failures[newer - 1];
    kept.windows = kept.windows.union(&removed.windows);
    kept.attempts = kept.attempts.max(removed.attempts);
    kept.changed_at = kept.changed_at.or(removed.changed_at);
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::Micros;

    fn attempt(from: i64, to: i64) -> FailureRecord {
        FailureRecord { windows: RangeSet::of(Micros(from), Micros(to)), error: "é".repeat(5000), ..FailureRecord::default() }
    }

    fn attempts(failures: &[FailureRecord]) -> Vec<u32> {
        failures.iter().map(|failure| failure.attempts).collect()
    }

    #[test]
    fn attempts_count_by_window_until_a_success_or_a_resume() {
        let mut failures = Vec::new();
        for window in [1, 1, 2, 1] {
            add(&mut failures, attempt(window, window + 1), false);
        }
        assert_eq!(attempts(&failures), [1, 3]);
        add(&mut failures, attempt(1, 2), true);
        assert_eq!(attempts(&failures), [1, 3], "an unreachable cluster uses no attempt");
        add(&mut failures, FailureRecord { resumed: 1, ..attempt(1, 2) }, false);
        assert_eq!(attempts(&failures), [1, 1]);
        clear(&mut failures, &RangeSet::all());
        assert!(failures.is_empty());
    }

    #[test]
    fn a_thousand_failing_windows_take_bounded_space_and_keep_their_attempts() {
        let mut failures = Vec::new();
        for window in (0..3).flat_map(|_| 0..1000) {
            add(&mut failures, attempt(window, window + 1), false);
        }
        assert_eq!(attempts(&failures), [3; MAX_FAILURES]);
        assert_eq!(failures.iter().fold(RangeSet::empty(), |all, failure| all.union(&failure.windows)), attempt(0, 1000).windows);
        assert!(serde_json::to_string(&failures).unwrap().len() < 12 << 10);
    }
}
