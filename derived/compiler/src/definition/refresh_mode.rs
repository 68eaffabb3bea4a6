//! The key `refresh`: whether runs choose their method by cost.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a table follows the changes of its inputs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RefreshMode {
    /// Each run takes the cheapest of a delta, a recomputation of some keys, and a rebuild. A small table keeps no state.
    #[default]
    Auto,
    /// Runs apply deltas whatever they cost. A definition that cannot have deltas fails validation.
    Incremental,
    /// Each run recomputes the whole table, or its whole windows. The table keeps no state.
    Full,
}

impl RefreshMode {
    /// Whether it is the default.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        *self == Self::Auto
    }

    /// Its name in a definition.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Incremental => "incremental",
            Self::Full => "full",
        }
    }
}
