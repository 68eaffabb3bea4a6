//! Refresh modes, and the settings of a definition that rule out deltas whatever its SQL is.

use super::explain::retention;
use super::{Artifact, Strategy};
use crate::definition::{Late, Need, OnChange};
use common::schema::Table;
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
}

impl Artifact {
    /// Why its settings or its `inputs` rule out deltas. Without an obstacle, the plan of its SQL decides.
    #[must_use]
    pub fn delta_obstacle<'a>(&self, inputs: impl IntoIterator<Item = &'a Table>) -> Option<String> {
        if let Some(why) = self.setting_against_deltas() {
            return Some(why.into());
        }
        if let Some(input) = self.inputs.iter().find(|input| input.on_change == OnChange::Ignore) {
            return Some(format!("changes of {} are ignored", input.name));
        }
        if let Some(input) = self.inputs.iter().find(|input| self.window.is_some() && input.need == Need::LastComplete) {
            return Some(format!("it reads only what is complete of {}", input.name));
        }
        // Runs of different windows then read different rows, unless each window has its own query.
        if let Some((name, _)) = self.declared_reaches().next().filter(|_| self.window.as_ref().is_some_and(|window| !window.per_window)) {
            return Some(format!("the time range that it reads of {name} is declared"));
        }
        // Expiry is no change, so a delta would never retract an expired row. It freezes the windows that read an input by time.
        let freezes = |table: &Table| self.window.is_some() && self.input(&table.name).is_some_and(|input| input.reach.is_bounded());
        inputs.into_iter().find_map(|table| match retention(table).filter(|_| !freezes(table)) {
            Some(setting) => Some(format!("rows of {} expire ({setting})", table.name)),
            None => table.is_metrics().then(|| format!("{} is a metrics table", table.name)),
        })
    }

    fn setting_against_deltas(&self) -> Option<&'static str> {
        Some(match &self.strategy {
            _ if self.refresh == RefreshMode::Full => "refresh: full",
            Strategy::View => "a view stores no rows",
            Strategy::Scd2(_) => "an scd2 table compares its whole result",
            _ if self.driver.is_some() => "its rows are appended",
            _ if self.uses_run_time => "its SQL uses the time of the run",
            _ if self.inputs.is_empty() => "it reads no table",
            _ if self.earlier.is_some() => "it keeps rows of an earlier definition",
            _ if self.reads_itself() => "it reads itself",
            Strategy::Append { late: Late::Ignore } => "it ignores late rows",
            Strategy::Replace | Strategy::Merge(_) | Strategy::Append { .. } => return None,
        })
    }
}
