//! The command that advances the [`SampleExpiry`](common::schema::SampleExpiry) of a metrics table.

use common::ids::{SchemaVersion, TableId};
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// The next expiry state of a metrics table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryStep {
    /// The table and the schema version that the sender has checked. The command fails if the table has changed since.
    pub base: (TableId, SchemaVersion),
    /// Writes of earlier samples are refused.
    pub sealed_before: Micros,
    /// Earlier samples are invisible.
    pub expired_before: Micros,
}

impl ExpiryStep {
    /// The runner of a run that merges samples of expired hours into a roll-up.
    pub const HISTORY_RUNNER: &str = "history";
    /// The runner of a run that rolls up native histograms before they expire.
    pub const HISTOGRAMS_RUNNER: &str = "histograms";
}
