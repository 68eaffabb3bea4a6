//! The `consistency` key of a definition.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a table does while an ancestor is paused, has failed, or waits for its schedule or `min_interval`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// It goes on with the ancestor's last version, and its runs name the ancestor in `mixed_with`.
    #[default]
    Available,
    /// It waits for the ancestor.
    Strict,
}

impl Consistency {
    /// Whether this is the default.
    #[must_use]
    pub fn is_available(&self) -> bool {
        *self == Self::Available
    }
}
