//! The key `distribute`: whether runs execute on the stage workers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the runs of a table execute their SQL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Distribution {
    /// On the stage workers if the run's inputs are large, and else in one process.
    #[default]
    Auto,
    /// On the stage workers whatever the size, if there are any and the plan allows it.
    Always,
    /// In one process, within the definition's `memory`.
    Never,
}

impl Distribution {
    /// Whether it is the default.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        *self == Self::Auto
    }
}
