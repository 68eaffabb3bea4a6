//! The requests that the next report counts: the difference between the current totals and those of the last accepted report.

use protocol::rpc::master::telemetry::{Latency, RequestStats};
use std::time::Duration;

/// How long the counts of failed reports are carried over. It covers an election. The leader attributes a report to the time of its
/// arrival, so the counts of a longer outage would show as a spike.
const MAX_CARRY_OVER: Duration = Duration::from_secs(15);

/// The request totals at a monotonic time.
#[derive(Debug)]
pub struct Sample {
    /// When the totals were read.
    pub at: Duration,
    /// The counts since the process started.
    pub totals: RequestStats,
}

/// The interval whose requests the leader has not received yet.
#[derive(Debug)]
pub struct RequestWindow {
    start: Sample,
}

impl RequestWindow {
    /// A window that opens at `start`.
    pub fn new(start: Sample) -> Self {
        Self { start }
    }

    /// The requests from the start of the window until `end`.
    pub fn until(&self, end: &Sample) -> RequestStats {
        let (old, new) = (&self.start.totals, &end.totals);
        RequestStats {
            interval_ms: u64::try_from(end.at.saturating_sub(self.start.at).as_millis()).unwrap_or(u64::MAX),
            reads: difference(&new.reads, &old.reads),
            writes: difference(&new.writes, &old.writes),
            queries: difference(&new.queries, &old.queries),
            throttled: new.throttled.saturating_sub(old.throttled),
            errors: new.errors.saturating_sub(old.errors),
        }
    }

    /// Records the outcome of the report that ended at `end`.
    pub fn reported(&mut self, end: Sample, was_accepted: bool) {
        if was_accepted || end.at.saturating_sub(self.start.at) >= MAX_CARRY_OVER {
            self.start = end;
        }
    }
}

fn difference(new: &Latency, old: &Latency) -> Latency {
    let mut counts: Vec<u64> = new.0.iter().zip(&old.0).map(|(new, old)| new.saturating_sub(*old)).collect();
    counts.truncate(counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
    Latency(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One read and one error in each second.
    fn sample(seconds: u64) -> Sample {
        let totals = RequestStats { reads: Latency(vec![5, seconds, 0]), errors: seconds, ..RequestStats::default() };
        Sample { at: Duration::from_secs(seconds), totals }
    }

    #[test]
    fn a_failed_report_is_counted_once_in_the_next() {
        let mut window = RequestWindow::new(sample(1));
        window.reported(sample(2), false);
        let stats = window.until(&sample(3));
        assert_eq!((stats.interval_ms, stats.reads, stats.errors), (2000, Latency(vec![0, 2]), 2));
        window.reported(sample(3), true);
        assert_eq!(window.until(&sample(4)).reads.count(), 1);
    }

    #[test]
    fn the_counts_of_a_long_outage_are_dropped() {
        let mut window = RequestWindow::new(sample(0));
        (1..100).for_each(|second| window.reported(sample(second), false));
        assert!(window.until(&sample(100)).reads.count() <= MAX_CARRY_OVER.as_secs());
    }
}
