//! The settings of an artifact that say when its runs start, and what they may use.

use crate::definition::Consistency;
use crate::definition::Distribution;
use crate::time::schedule::Schedule;
use common::time::{MINUTE_MICROS, Micros};
use protocol::catalog::PodResources;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// When a table runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// Windows run before they are complete.
    pub eager: bool,
    /// Whether it waits for stalled ancestors.
    #[serde(default, skip_serializing_if = "Consistency::is_available")]
    pub consistency: Consistency,
    /// Least time between two runs.
    pub min_interval: Option<Duration>,
    /// How far it may stay behind its raw ancestors, to save runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_lag: Option<Duration>,
    /// Least time between two repairs of complete windows.
    pub repair_interval: Option<Duration>,
    /// Attempts after a failed one.
    pub retries: u32,
    /// A run that takes longer fails.
    pub timeout: Option<Duration>,
    /// Bytes of memory that a run may take; `None`: as the gateway's settings say.
    #[serde(default)]
    pub memory: Option<u64>,
    /// Whether runs execute on the stage workers.
    #[serde(default, skip_serializing_if = "Distribution::is_auto")]
    pub distribute: Distribution,
    /// How far behind the table may be before status calls it stale.
    pub freshness: Option<Duration>,
    /// Due work starts at these times only; `None`: as soon as it can.
    #[serde(default)]
    pub schedule: Option<Schedule>,
    /// The resources of the table's own pod; `None` if gateways run it. [`protocol::catalog::Definition::pod`] reads this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<PodResources>,
}

impl Timing {
    /// The latest time at which a table that uses `now()` became due: its scheduled time, or else the start of the hour.
    #[must_use]
    pub fn last_tick(&self, now: Micros) -> Option<Micros> {
        match &self.schedule {
            Some(schedule) => schedule.last(now),
            None => Some(Micros(now.0 - now.0.rem_euclid(60 * MINUTE_MICROS))),
        }
    }
}
