//! Change stream settings: whether a raw table records its mutations for `ReadChangeStream`, and for how long.

use crate::time::parse_duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The upper bound is Bigtable's.
const RETENTION: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(7 * 86_400);

/// The change stream of a raw table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeStreamSpec {
    /// How long a change stays readable, from `1s` to `7d`.
    pub retention: String,
}

impl ChangeStreamSpec {
    pub(super) fn parse_retention(&self) -> Result<Duration, String> {
        Some(parse_duration(&self.retention)?)
            .filter(|retention| RETENTION.contains(retention))
            .ok_or_else(|| format!("the retention '{}' is out of range: use 1s to 7d", self.retention))
    }
}
