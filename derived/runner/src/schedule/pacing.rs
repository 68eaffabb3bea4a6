//! Pacing of cuts. Each cut starts a round of runs, whose fixed cost does not depend on the number of changed rows.
//!
//! Rounds therefore draw on a token bucket, by the number of their tables. After a quiet time they start at once. So does the round for a
//! client that waits, unless writes keep arriving: many such clients would otherwise have a round each.
//!
//! A round that has filled all cores gets time to finish. A further one would only slow it, and tables would read different changes.
//!
//! All times are monotonic.

use common::time::Timing;
use std::time::Duration;

/// The pause that each table of a round earns. It is about ten times the fixed cost of a run.
const PAUSE_PER_TABLE: Duration = Duration::from_millis(90);
/// A round that fills all cores for over half of [`Timing::round_pause`] earns twice this time, up to this limit.
/// More changes of one row then share a run.
const MAX_BUSY_PAUSE: Duration = Duration::from_millis(1300);
/// The longest that the cuts of other processes can delay one of this process.
const MAX_DELAY: Duration = Duration::from_millis(1200);
/// An unfinished round delays the next by this multiple of the time for which it has filled all cores, up to [`MAX_ROUND`].
const SATURATION_FACTOR: u32 = 3;
/// The longest delay by an unfinished round.
pub const MAX_ROUND: Duration = Duration::from_secs(20);
/// Under load, a stream has gaps of up to this long.
const MAX_STALL: Duration = Duration::from_secs(3);
/// The pauses that a quiet time saves up.
const BURST: Duration = Duration::from_secs(2);
/// Writes are a stream once they have come for [`MIN_STREAM`], with shorter gaps than this.
const MAX_GAP: Duration = Duration::from_millis(350);
const MIN_STREAM: Duration = Duration::from_secs(1);

/// Decides when the next round may start.
#[derive(Debug, Default)]
pub struct Pacer {
    /// For how long the unfinished round has filled all cores, and when it was last seen to.
    saturated: (Duration, Option<Duration>),
    last_round: Duration,
    next_round: Duration,
    /// When writes last were a stream.
    streamed_at: Option<Duration>,
    /// Since when a round has been refused.
    delayed_since: Option<Duration>,
    /// The first and the last time of the present series of writes.
    writes: (Duration, Duration),
}

impl Pacer {
    /// A poll has found new writes.
    pub fn note_writes(&mut self, now: Duration) {
        self.writes = (if now < self.writes.1 + MAX_GAP { self.writes.0 } else { now }, now);
        self.streamed_at = self.is_streaming(now).then_some(now).or(self.streamed_at);
    }

    /// Some process has made a cut, for which so many tables must run.
    pub fn note_round(&mut self, now: Duration, tables: usize) {
        let pause = PAUSE_PER_TABLE.saturating_mul(u32::try_from(tables).unwrap_or(u32::MAX)).min(Timing::current().round_pause);
        self.next_round = self.next_round.clamp(now.saturating_sub(BURST), now) + pause;
        self.last_round = now;
    }

    /// Takes the state of the runs that follow a stream.
    pub fn note_runs(&mut self, now: Duration, are_finished: bool, fill_cores: bool) {
        let total = self.saturated.0 + self.saturated.1.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        if total * 2 > Timing::current().round_pause {
            self.next_round = self.next_round.max(self.last_round + MAX_BUSY_PAUSE.min(total * 2));
        }
        self.saturated = (if are_finished { Duration::ZERO } else { total }, fill_cores.then_some(now));
    }

    /// Whether writes keep arriving.
    #[must_use]
    pub fn is_streaming(&self, now: Duration) -> bool {
        self.writes.0 + MIN_STREAM <= self.writes.1 && now < self.writes.1 + MAX_GAP
    }

    /// Whether writes have kept arriving until lately.
    #[must_use]
    pub fn has_streamed(&self, now: Duration) -> bool {
        self.streamed_at.is_some_and(|at| now < at + MAX_STALL)
    }

    /// Whether a round that `is_due` must still wait.
    pub fn delays(&mut self, now: Duration, is_due: bool, has_waiters: bool) -> bool {
        let since = self.delayed_since.unwrap_or(now);
        let is_early = now < self.next_round.min(since + MAX_DELAY) && (!has_waiters || self.is_streaming(now));
        let is_busy = now < since + MAX_ROUND.min(self.saturated.0 * SATURATION_FACTOR);
        let waits = is_due && (is_early || is_busy);
        if is_busy {
            // This is no quiet time. Its saved pauses would start a second round straight after the delayed one.
            self.next_round = self.next_round.max(now);
        }
        if is_due && !waits {
            self.saturated.0 = Duration::ZERO;
        }
        self.delayed_since = waits.then_some(since);
        waits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rounds in 100 s, with a write at every `gap`th poll.
    fn rounds(tables: usize, gap: u64, has_waiters: bool) -> usize {
        let (mut pacer, mut is_due, mut rounds) = (Pacer::default(), false, 0);
        for poll in 100..1100 {
            let now = Duration::from_millis(100 * poll);
            if poll % gap == 0 {
                pacer.note_writes(now);
                is_due = true;
            }
            if !pacer.delays(now, is_due, has_waiters) && std::mem::take(&mut is_due) {
                pacer.note_round(now, tables);
                rounds += 1;
            }
        }
        rounds
    }

    #[test]
    fn a_stream_gets_fewer_rounds_the_more_tables_it_feeds() {
        assert_eq!(rounds(1, 1, false), 1000);
        assert!((270..290).contains(&rounds(4, 1, false)));
        assert!((100..105).contains(&rounds(1000, 1, false)));
        assert!((100..125).contains(&rounds(1000, 1, true)));
    }

    #[test]
    fn a_round_that_has_filled_the_cores_gets_time_but_an_endless_run_does_not() {
        for (saturated, finished, expected) in [(20, 40, 40), (20, 1000, 61), (0, 1000, 1)] {
            let mut pacer = Pacer::default();
            let next = (0..).find(|poll| {
                let now = Duration::from_millis(100 * poll);
                pacer.note_runs(now, *poll >= finished, *poll < saturated);
                *poll > 0 && !pacer.delays(now, true, false)
            });
            assert_eq!(next, Some(expected));
        }
    }

    #[test]
    fn a_round_that_has_waited_for_the_cores_is_not_followed_by_another_at_once() {
        let (mut pacer, mut starts) = (Pacer::default(), Vec::new());
        for poll in 100..150 {
            let now = Duration::from_millis(100 * poll);
            pacer.note_runs(now, poll >= 140, poll < 140);
            if poll > 100 && !pacer.delays(now, true, false) {
                pacer.note_round(now, 20);
                starts.push(poll);
            }
        }
        assert_eq!(starts, [140, 149]);
    }

    #[test]
    fn rounds_that_keep_the_cores_busy_are_further_apart() {
        for (busy_polls, expected) in [(4, 10), (6, 12), (9, 13)] {
            let (mut pacer, mut starts) = (Pacer::default(), vec![99]);
            for poll in 100..200 {
                let (now, is_busy) = (Duration::from_millis(100 * poll), poll <= starts[starts.len() - 1] + busy_polls);
                pacer.note_runs(now, !is_busy, is_busy);
                if !pacer.delays(now, true, false) {
                    pacer.note_round(now, 20);
                    starts.push(poll);
                }
            }
            assert_eq!(starts[starts.len() - 1] - starts[starts.len() - 2], expected, "{starts:?}");
        }
    }

    #[test]
    fn a_client_that_writes_and_waits_is_not_delayed() {
        assert_eq!(rounds(1000, 4, true), 250);
    }

    #[test]
    fn the_cuts_of_others_starve_no_round() {
        let mut pacer = Pacer::default();
        let mut starts = (100..120).map(|poll| Duration::from_millis(100 * poll)).filter(|now| {
            (0..3).for_each(|_| pacer.note_round(*now, 100));
            !pacer.delays(*now, true, false)
        });
        assert_eq!(starts.next(), Some(Duration::from_secs(10) + MAX_DELAY));
    }
}
