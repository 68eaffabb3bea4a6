//! Virtual time as a role's clock.

use common::time::{Clock, Micros};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Where wall clocks stand when a simulation begins, in seconds since the Unix epoch.
pub const BEGIN: u64 = 1_800_000_000;

/// The simulation's time; a host's wall clock is wrong by some time.
#[derive(Debug)]
pub struct SimClock {
    /// In microseconds.
    skew: AtomicU64,
    /// The newest time seen, for who asks while no host runs.
    last: AtomicU64,
    is_stopped: AtomicBool,
}

impl SimClock {
    /// A clock whose wall time is ahead by `skew`.
    #[must_use]
    pub fn ahead(skew: Duration) -> Arc<Self> {
        Arc::new(Self { skew: AtomicU64::new(skew.as_micros() as u64), last: AtomicU64::new(0), is_stopped: AtomicBool::new(false) })
    }

    /// Makes the wall time jump forward.
    pub fn jump(&self, by: Duration) {
        self.skew.fetch_add(by.as_micros() as u64, Ordering::Relaxed);
    }

    /// Stops both times, or lets them catch up.
    pub fn stop(&self, is_stopped: bool) {
        self.is_stopped.store(is_stopped, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn now(&self) -> Micros {
        Micros::default().after(Duration::from_secs(BEGIN) + self.monotonic() + Duration::from_micros(self.skew.load(Ordering::Relaxed)))
    }

    fn monotonic(&self) -> Duration {
        let now = turmoil::sim_elapsed().filter(|_| !self.is_stopped.load(Ordering::Relaxed)).map_or(0, |t| t.as_micros() as u64);
        Duration::from_micros(self.last.fetch_max(now, Ordering::Relaxed).max(now))
    }
}
