//! Cluster time: a master's wall clock, replaced by the time of the majority of processes while it disagrees with them.
//!
//! Each sample is kept as an offset from this master's monotonic clock. A jump of its own wall clock therefore never takes effect,
//! and cannot expire snapshots, dropped tables or grace periods early.

use crate::timing::MAX_CLOCK_SKEW;
use common::time::{Clock, Micros, SharedClock};
use parking_lot::Mutex;
use protocol::links::{Fault, FaultKind};
use std::collections::BTreeMap;
use std::time::Duration;

/// A process that has sent no time for this long has no vote.
const SAMPLE_TTL: Duration = Duration::from_secs(5);
const MAX_SKEW_MICROS: u64 = MAX_CLOCK_SKEW.as_micros() as u64;

/// The clock of a master.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    own: SharedClock,
    /// The offset of each other process, and when it was sampled. Never held across an await.
    samples: Mutex<BTreeMap<String, (i64, Duration)>>,
    /// The offset of the other processes, if they form a majority without this one.
    majority: Mutex<Option<i64>>,
}

impl ClusterClock {
    pub(crate) fn new(own: SharedClock) -> Self {
        Self { own, samples: Mutex::default(), majority: Mutex::default() }
    }

    /// Records the wall time that a process has just sent.
    pub(crate) fn record(&self, process: String, wall: Micros) {
        self.samples.lock().insert(process, (self.offset(wall), self.monotonic()));
    }

    /// Finds the majority among the current samples.
    pub(crate) fn update(&self) {
        let (now, mut samples) = (self.monotonic(), self.samples.lock());
        samples.retain(|_, (_, at)| now.saturating_sub(*at) <= SAMPLE_TTL);
        let mut offsets: Vec<i64> = samples.values().map(|(offset, _)| *offset).collect();
        offsets.sort_unstable();
        let votes = |median: i64| offsets.iter().filter(|offset| offset.abs_diff(median) <= MAX_SKEW_MICROS).count();
        *self.majority.lock() = offsets.get(offsets.len() / 2).copied().filter(|median| votes(*median) * 2 > offsets.len() + 1);
    }

    /// The processes whose clocks are wrong. `own_name` is that of this master.
    pub(crate) fn faults(&self, own_name: &str) -> Vec<Fault> {
        let (right, samples) = (self.offset(self.now()), self.samples.lock());
        let all = samples.iter().map(|(name, (offset, _))| (name.as_str(), *offset)).chain([(own_name, self.offset(self.own.now()))]);
        let describe = |(name, offset): (&str, i64)| {
            let (seconds, side) = (offset.abs_diff(right) as f64 / 1e6, if offset > right { "ahead of" } else { "behind" });
            FaultKind::WrongClock.of(name, format!("has a clock that is {seconds:.0} s {side} the cluster's time"))
        };
        all.filter(|(_, offset)| offset.abs_diff(right) > MAX_SKEW_MICROS).map(describe).collect()
    }

    fn offset(&self, wall: Micros) -> i64 {
        wall.0.saturating_sub(self.monotonic().as_micros() as i64)
    }
}

impl Clock for ClusterClock {
    fn now(&self) -> Micros {
        let own = self.own.now();
        let majority = self.majority.lock().map(|offset| Micros(offset).after(self.monotonic()));
        majority.filter(|time| time.0.abs_diff(own.0) > MAX_SKEW_MICROS).unwrap_or(own)
    }

    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::ManualClock;

    /// The time in seconds, and the processes that are named, if the own clock shows 1000 s.
    fn judge(others: &[i64]) -> (i64, Vec<String>) {
        let clock = ClusterClock::new(ManualClock::at(Micros(1_000_000_000)));
        others.iter().enumerate().for_each(|(n, seconds)| clock.record(format!("p{n}"), Micros(seconds * 1_000_000)));
        clock.update();
        (clock.now().0 / 1_000_000, clock.faults("own").into_iter().map(|fault| fault.process).collect())
    }

    #[test]
    fn only_a_majority_overrules_the_own_clock() {
        assert_eq!(judge(&[]), (1000, vec![]));
        assert_eq!(judge(&[1003, 1004]), (1000, vec![]));
        assert_eq!(judge(&[1300]), (1000, vec!["p0".into()]));
        assert_eq!(judge(&[700, 701]), (701, vec!["own".into()]));
        assert_eq!(judge(&[700, 700, 1000]), (1000, vec!["p0".into(), "p1".into()]));
        assert_eq!(judge(&[1300, 1300, 1300, 5]), (1300, vec!["p3".into(), "own".into()]));
    }
}
