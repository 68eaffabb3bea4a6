//! Delta support: the settings of a definition that rule out deltas whatever its SQL is, and the delta status of a deployed table.

use super::durations::retention;
use super::{Artifact, Strategy};
use crate::definition::{Expired, Late, Need, OnChange, RefreshMode};
use common::schema::{IndexOf, Table};
use delta::Layout;
use protocol::catalog::{Catalog, DeltaState, InputLookup};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Whether a definition can be refreshed by delta.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum DeltaSupport {
    /// Its SQL was not planned.
    #[default]
    Unknown,
    /// It can, with these lookups that no row key serves.
    Possible(Vec<InputLookup>),
    /// It cannot, for this reason.
    Impossible(String),
}

/// What the last run of a deployed table has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefreshStatus {
    /// Whether its next run can be a delta.
    pub has_deltas: bool,
    /// The estimated rows that a rebuild reads; `None` if the cost decides nothing.
    pub rebuild_rows: Option<u64>,
    /// The size of its hidden state.
    pub state_bytes: u64,
    /// The size of the indexes that its deltas read. Other tables may share them.
    pub index_bytes: u64,
    /// The columns of the inferred key by which its rows are stored. Only the table has them, so [`Self::of`] gives none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inferred_key: Vec<String>,
}

impl RefreshStatus {
    /// The status of a table with this delta state.
    #[must_use]
    pub fn of(catalog: &Catalog, delta: &DeltaState) -> Self {
        let mut indexes = BTreeMap::new();
        for (lookup, base) in delta.lookups.iter().filter_map(|lookup| Some((lookup, catalog.table(&lookup.table)?))) {
            let serving = catalog.indexes_of(base.id).find(|index| IndexOf::serves(&index.columns, &lookup.columns));
            indexes
                .extend(serving.and_then(|index| Some((index.table.id, catalog.published(index.table.id)?.delta.as_ref()?.state_bytes))));
        }
        Self {
            has_deltas: delta.stamp != 0 && !delta.windows.is_empty(),
            rebuild_rows: (delta.input_rows > 0).then_some(delta.rebuild_rows),
            state_bytes: delta.state_bytes,
            index_bytes: indexes.values().sum(),
            inferred_key: Vec::new(),
        }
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
        // In a table with windows, expiry retracts nothing. It freezes the windows that read an input by time.
        let freezes = |table: &Table| self.window.is_some() && self.input(&table.name).is_some_and(|input| input.reach.is_bounded());
        inputs.into_iter().find_map(|table| {
            match retention(table, None).filter(|_| !freezes(table) && (table.is_metrics() || !self.follows_expiry())) {
                Some(setting) => Some(format!("rows of {} expire ({setting})", table.name)),
                None => table.is_metrics().then(|| format!("{} is a metrics table", table.name)),
            }
        })
    }

    /// Whether the expiry of an input row can count as its deletion.
    #[must_use]
    pub fn follows_expiry(&self) -> bool {
        self.window.is_none() && self.driver.is_none() && self.strategy != Strategy::View
    }

    /// The kinds of state that a rebuild stores.
    #[must_use]
    pub fn state_layout(&self) -> Layout {
        if self.window.is_some() { Layout::Groups } else { Layout::Full }
    }

    fn setting_against_deltas(&self) -> Option<&'static str> {
        Some(match &self.strategy {
            _ if self.refresh == RefreshMode::Full => "refresh: full",
            Strategy::View => "a view stores no rows",
            Strategy::Scd2(_) => "an scd2 table compares its whole result",
            _ if self.driver.is_some() => "its rows are appended",
            _ if self.inputs.is_empty() => "it reads no table",
            // Lifetime totals retain only frozen windows, and in place, so no run copies them.
            _ if self.earlier.is_some() && self.expired != Some(Expired::Keep) => "it keeps rows of an earlier definition",
            _ if self.reads_itself() => "it reads itself",
            Strategy::Append { late: Late::Ignore } => "it ignores late rows",
            Strategy::Replace | Strategy::Merge(_) | Strategy::Append { .. } => return None,
        })
    }
}
