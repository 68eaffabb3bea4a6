//! The age horizon: how far the removal of expired cells has gone, and how far derived tables let it go.
//!
//! A derived table retracts an expired row by reading it at the earlier time at which it last judged ages. The master sends the
//! earliest such time as a hold. Other reads judge ages by the clock, so they never see a held cell.

use crate::compaction::AGE_SLACK;
use common::time::Micros;
use parking_lot::Mutex;
use std::time::Duration;

/// The longest delay that a hold causes.
const MAX_HOLD: Duration = Duration::from_secs(24 * 3600);

/// The horizon of one tablet. The argument `now` is always [`crate::shared::Shared::removal_time`].
#[derive(Debug)]
pub(crate) struct AgeHorizon(Mutex<Times>);

#[derive(Debug)]
struct Times {
    hold: Option<Micros>,
    /// The latest time that a compaction may have used.
    reached: Micros,
}

impl AgeHorizon {
    /// Earlier owners are assumed to have removed all that `hold` allows.
    pub(crate) fn new(hold: Option<Micros>, now: Micros) -> Self {
        let horizon = Self(Mutex::new(Times { hold, reached: Micros::MIN }));
        horizon.advance(now);
        horizon
    }

    pub(crate) fn hold(&self, hold: Option<Micros>) {
        self.0.lock().hold = hold;
    }

    /// The time as of which a compaction may remove cells, before [`AGE_SLACK`].
    pub(crate) fn advance(&self, now: Micros) -> Micros {
        let mut times = self.0.lock();
        times.reached = times.reached.max(times.hold.unwrap_or(now)).clamp(now.before(MAX_HOLD), now);
        times.reached
    }

    /// Moves the horizon past the hold, for an erasure.
    pub(crate) fn release(&self, now: Micros) {
        self.0.lock().reached = now;
    }

    /// Whether all cells that were visible at `time` are still stored.
    pub(crate) fn retains(&self, time: Micros, now: Micros) -> bool {
        self.0.lock().reached.min(now).before(AGE_SLACK) <= time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_delays_removal_by_at_most_a_day_and_never_for_an_erasure() {
        let hour = |n: i64| Micros(n * 3_600_000_000);
        let horizon = AgeHorizon::new(Some(hour(100)), hour(101));
        assert_eq!((horizon.advance(hour(124)), horizon.retains(hour(100), hour(124))), (hour(100), true));
        assert_eq!((horizon.advance(hour(125)), horizon.retains(hour(100), hour(125))), (hour(101), false));
        horizon.hold(Some(hour(120)));
        horizon.release(hour(126));
        assert_eq!((horizon.advance(hour(127)), horizon.retains(hour(120), hour(127))), (hour(126), false));
    }
}
