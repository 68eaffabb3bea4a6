//! Attempts: repeats a run that has run out of memory or lost a stage worker, each time with settings that need less memory.
//!
//! | Failure | Next attempt |
//! |---|---|
//! | Out of memory | The next smaller [`Footprint`]. After the smallest, in one process if it was distributed. |
//! | A lost stage worker | The same, because the run may have ended the worker. After the third loss in one process. |
//!
//! The attempts of a run are logged as one run, and count once against `retries`. A runner remembers how far they went, so that
//! later runs do not end workers in the same way.

use crate::run_spec::{Attempt, RunSpec};
use common::ids::TableId;
use common::version::RangeSet;
use common::{Error, Reason};
use derived::artifact::Artifact;
use parking_lot::Mutex;
use query::Footprint;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a runner remembers that a table has needed another attempt.
const REMEMBERED_FOR: Duration = Duration::from_secs(3600);

/// The attempt that follows a failed one, if any does.
#[must_use]
pub fn next(failed: Attempt, error: &Error, was_distributed: bool) -> Option<Attempt> {
    match error.reason? {
        // A loss does not show that rows are wide, and narrow rows need far more time and memory in minimal batches.
        Reason::WorkerLost => Attempt { footprint: Footprint::Reduced, ..failed }.after_lost_worker(),
        Reason::OutOfMemory => failed.after_exhaustion(Footprint::Minimal, was_distributed),
        _ => None,
    }
}

/// The error of the last attempt, with what the attempts have shown.
#[must_use]
pub fn explained(mut error: Error) -> Error {
    if error.has_reason(Reason::OutOfMemory) {
        error.message += "; it also failed in small batches and with spilling, so a single value or window frame does not fit";
    }
    error
}

struct Remembered {
    artifact: Arc<Artifact>,
    resumed: u64,
    /// The windows that `attempt` is for. `None` once it has succeeded.
    windows: Option<RangeSet>,
    attempt: Attempt,
    /// By the monotonic clock.
    at: Duration,
}

/// The tables whose runs have lately needed several attempts.
#[derive(Default)]
pub struct AttemptHistory {
    /// Held only to read or update entries.
    tables: Mutex<HashMap<TableId, Remembered>>,
}

impl AttemptHistory {
    /// The first attempt of a run. The retry of a failed run repeats only its last attempt.
    pub fn first(&self, work: &RunSpec, now: Duration) -> Attempt {
        let mut tables = self.tables.lock();
        tables.retain(|_, known| now.saturating_sub(known.at) < REMEMBERED_FOR);
        let Some(known) = tables.get(&work.table.id).filter(|known| known.resumed == work.resumed && known.artifact == work.artifact)
        else {
            return Attempt::default();
        };
        match &known.windows {
            Some(windows) if *windows == work.windows() => known.attempt,
            // The small runs that follow a large one keep the fast path.
            None if !work.small => Attempt { footprint: Footprint::Reduced, ..Attempt::default() },
            _ => Attempt::default(),
        }
    }

    /// Records that a run goes on with `attempt`.
    pub fn note_retry(&self, work: &RunSpec, attempt: Attempt, now: Duration) {
        let known = Remembered { artifact: work.artifact.clone(), resumed: work.resumed, windows: Some(work.windows()), attempt, at: now };
        self.tables.lock().insert(work.table.id, known);
    }

    /// Records that a run is published.
    pub fn note_success(&self, work: &RunSpec) {
        if let Some(known) = self.tables.lock().get_mut(&work.table.id) {
            known.windows.take_if(|windows| *windows == work.windows());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Footprint::{Minimal, Reduced};

    fn ladder(error: &Error, is_distributed: bool) -> Vec<(Footprint, bool)> {
        let after = |failed: &Attempt| next(*failed, error, is_distributed && !failed.is_local);
        std::iter::successors(Some(Attempt::default()), after).skip(1).map(|attempt| (attempt.footprint, attempt.is_local)).collect()
    }

    #[test]
    fn attempts_need_less_memory_each_time_and_end() {
        let exhausted = Error::exhausted("full", Duration::ZERO);
        assert_eq!(ladder(&exhausted, true), []);
        let out_of_memory = exhausted.with_reason(Reason::OutOfMemory);
        assert_eq!(ladder(&out_of_memory, false), [(Reduced, false), (Minimal, false)]);
        assert_eq!(ladder(&out_of_memory, true), [(Reduced, false), (Minimal, false), (Minimal, true)]);
        let lost = Error::unavailable("lost").with_reason(Reason::WorkerLost);
        assert_eq!(ladder(&lost, true), [(Reduced, false), (Reduced, false), (Reduced, true)]);
    }
}
