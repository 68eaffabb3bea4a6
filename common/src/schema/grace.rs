//! Grace period: after a retention is shortened, reads follow it at once, but compaction follows the earlier one for a day.
//!
//! The change can be taken back in that time. It covers GC rules, the samples of metrics tables, change streams and history.

use super::gc::GcRule;
use crate::ids::FamilyId;
use crate::time::Micros;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long compaction keeps the data that a shorter retention hides.
pub const GRACE_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// The end of a warning about a shorter retention.
pub(super) const TAKE_BACK: &str = ". To keep them, restore the earlier setting within 24 hours";

/// The earlier retentions of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grace {
    /// One [`GRACE_PERIOD`] after the last shortening.
    pub until: Micros,
    pub(super) rules: Vec<(FamilyId, GcRule)>,
    pub(super) change_stream: Option<Duration>,
    pub(super) samples: Option<KeptSamples>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) history: Option<Duration>,
}

/// The earlier states of `retention.raw`. `Duration::MAX` is forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeptSamples {
    /// The `expired_before` of the table at the first shortening.
    pub(super) from: Micros,
    /// The retention before the first shortening.
    pub(super) longest: Duration,
    /// The retention before the last shortening. At least this one brings the samples back.
    pub(super) last: Duration,
}

impl Grace {
    pub(super) fn rule(&self, family: FamilyId) -> Option<&GcRule> {
        self.rules.iter().find(|(id, _)| *id == family).map(|(_, rule)| rule)
    }
}
