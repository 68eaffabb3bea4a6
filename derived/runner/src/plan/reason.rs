//! Why a run applies no delta. Decisions use the variants, and the run log shows their text.

use std::fmt;

/// The reason for a recomputation. No text quotes a row, because no erasure cleans the run log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Windows are computed for the first time, or are not worth state. It has no text.
    Routine,
    /// Something other than changes made the run due, such as a backfill.
    Forced(String),
    /// The definition's settings or its SQL rule out deltas.
    Unsupported(String),
    /// The table may hold results of expired rows, and its definition does not say what becomes of them.
    UndecidedExpiry,
    /// A rebuild costs about as little as any run.
    Small,
    /// `STELE_TEST_REFRESH_PATH` is set.
    Test,
    /// A delta would scan the table for each new value of its unique key.
    WideRowKey,
    /// The table has no valid state.
    NoState,
    /// The changes since the cursors cannot be used, or cost more than a rebuild.
    Changes(String),
    /// A delta was begun, and has failed or exceeded its budget.
    Abandoned(String),
    /// The stored rows or the state contradict the inputs.
    Repair(String),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Routine => Ok(()),
            Self::Forced(why) | Self::Unsupported(why) | Self::Changes(why) => f.write_str(why),
            Self::UndecidedExpiry => f.write_str("rows of its inputs expire, and it does not set `expired`"),
            Self::Small => f.write_str("the table is small"),
            Self::Test => f.write_str("a test forces it"),
            Self::WideRowKey => f.write_str("its row key has columns beside its unique key"),
            Self::NoState => f.write_str("it builds the state for deltas"),
            Self::Abandoned(why) => write!(f, "the delta was abandoned: {why}"),
            Self::Repair(why) => write!(f, "repair: {why}"),
        }
    }
}
