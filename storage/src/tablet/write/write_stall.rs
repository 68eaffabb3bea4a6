//! Write stall: delays or rejects writes while level 0 has too many SSTables. Each of them adds read amplification.

use crate::compaction::{kept_bytes, sorted_runs};
use crate::format::SliceKey;
use crate::tablet::state::inner::Inner;
use common::{Error, Result};
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The delay of a write just below the stop threshold.
const MAX_WRITE_DELAY: Duration = Duration::from_millis(200);
/// Who is refused may come again after this.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// What a write meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    Free,
    After(Duration),
    Refused,
}

/// Above `slow` the delay grows with the square of what is too much, at `stop` nothing passes.
fn admission(level0: usize, slow: usize, stop: usize) -> Admission {
    if level0 >= stop {
        return Admission::Refused;
    }
    let over = level0.saturating_sub(slow) as u32;
    if over == 0 {
        return Admission::Free;
    }
    let room = (stop - slow).max(1) as u32;
    Admission::After(MAX_WRITE_DELAY.mul_f64((f64::from(over) / f64::from(room)).powi(2)))
}

impl Inner {
    /// Admits a write, after a delay if compaction is behind.
    ///
    /// # Errors
    /// `ResourceExhausted`, with a time to wait.
    pub(crate) async fn apply_write_stall(&self) -> Result<()> {
        let config = &self.shared.config;
        let level0 = self.level0.load(Ordering::Relaxed);
        // Where nothing compacts by itself, waiting does not help.
        if !config.background {
            return Ok(());
        }
        match admission(level0, config.compaction.level0_slow, config.compaction.level0_stop) {
            Admission::Free => Ok(()),
            Admission::After(delay) => {
                self.shared.wake.notify_one();
                self.shared.metrics.writes_delayed.add(1);
                tokio::time::sleep(delay).await;
                Ok(())
            }
            Admission::Refused => {
                self.shared.wake.notify_one();
                self.shared.metrics.writes_refused.add(1);
                let text = format!(
                    "tablet {}: {level0} SSTables wait for compaction, at most {} are allowed: writes are stalled until compaction catches up",
                    self.id, config.compaction.level0_stop
                );
                Err(Error::exhausted(text, RETRY_AFTER))
            }
        }
    }

    /// Whether so many SSTables wait for compaction that writers are slowed, or soon will be.
    pub(crate) fn is_behind(&self) -> bool {
        self.level0_files() * 2 >= self.shared.config.compaction.level0_slow
    }

    /// Records the highest number of level-0 SSTables in any slice.
    pub(crate) fn update_level0_count(&self) {
        let mut counts: HashMap<SliceKey, usize> = HashMap::new();
        let state = self.state();
        for sstable in state.sstables.iter().map(|s| &s.0).filter(|s| s.level() == 0) {
            *counts.entry(sstable.entry.slice).or_default() += 1;
        }
        self.level0.store(counts.into_values().max().unwrap_or(0), Ordering::Relaxed);
    }

    /// Updates the estimates of space amplification and read amplification.
    pub(crate) fn note_space(&self) {
        let state = self.state().current();
        let entries = || state.sstables.iter().map(|s| &s.0.entry);
        self.kept.store(kept_bytes(entries()), Ordering::Relaxed);
        self.sorted_runs.store(sorted_runs(entries()), Ordering::Relaxed);
    }

    /// Bytes that a full compaction would keep, about.
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.kept.load(Ordering::Relaxed)
    }

    /// Bytes of its SSTables, and what a full compaction would keep of them, about.
    pub(crate) fn space(&self) -> (u64, u64) {
        (self.state().sstables.iter().map(|s| s.0.entry.size).sum(), self.kept_bytes())
    }

    /// SSTables of level 0 in the slice that has the most.
    pub(crate) fn level0_files(&self) -> usize {
        self.level0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_slowed_before_they_are_refused() {
        let at = |n| admission(n, 10, 20);
        assert_eq!((at(0), at(10)), (Admission::Free, Admission::Free));
        assert_eq!(at(15), Admission::After(MAX_WRITE_DELAY / 4));
        let delays: Vec<_> = (11..20).map(|n| format!("{:?}", at(n))).collect();
        assert!(delays.iter().all(|d| d.starts_with("After")), "{delays:?}");
        assert_eq!((at(20), at(100)), (Admission::Refused, Admission::Refused));
        assert_eq!(admission(5, 5, 5), Admission::Refused);
    }
}
