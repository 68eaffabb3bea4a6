//! Delta state: what the catalog knows of a derived table's hidden state, and of the cost of a rebuild.
//!
//! A run reports it with its publish. Any other publish ends the validity of the state, so no run applies a delta to stale state.

use common::schema::{HIDDEN_PREFIX, Table, TableKind};
use common::time::Micros;
use common::version::RangeSet;
use serde::{Deserialize, Serialize};

/// A table whose rebuild reads fewer rows is small: with `refresh: auto` it gets no state and no index.
pub const MIN_DELTA_ROWS: u64 = 20_000;
/// The start of the keys of a derived table's state rows.
pub const STATE_PREFIX: [u8; 2] = [HIDDEN_PREFIX, b's'];
/// The bytes of a state row's key that hold no values: the prefix, the operator and the kind of row.
const SHOWN_STATE_BYTES: usize = STATE_PREFIX.len() + 5;

/// The part of a key that listings may show. The rest of a state row's key has values that the table's SQL may filter out.
#[must_use]
pub fn shown_key<'k>(table: &Table, key: &'k [u8]) -> &'k [u8] {
    if table.kind == TableKind::Derived && key.starts_with(&STATE_PREFIX) { &key[..key.len().min(SHOWN_STATE_BYTES)] } else { key }
}

/// The delta state of one table. Needs log format 6.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeltaState {
    /// A hash of the delta plan and the schemas of its inputs; 0 if the table keeps no deltas.
    #[serde(skip_serializing_if = "is_zero")]
    pub stamp: u64,
    /// The windows whose rows and state that plan has computed; everything for a table without windows.
    #[serde(skip_serializing_if = "RangeSet::is_empty")]
    pub windows: RangeSet,
    /// The lookups of the plan, which are the candidates for automatic indexes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lookups: Vec<InputLookup>,
    /// The size of the hidden state rows, valid or not. It is 0 only if there are none.
    #[serde(skip_serializing_if = "is_zero")]
    pub state_bytes: u64,
    /// The number of those rows.
    #[serde(skip_serializing_if = "is_zero")]
    pub state_rows: u64,
    /// The rows that a rebuild reads. Each rebuild measures them, and other runs scale them with `input_rows`.
    #[serde(skip_serializing_if = "is_zero")]
    pub rebuild_rows: u64,
    /// The estimated rows of all inputs at the last run.
    #[serde(skip_serializing_if = "is_zero")]
    pub input_rows: u64,
    /// The rows that runs by key have read since the last rebuild.
    #[serde(skip_serializing_if = "is_zero")]
    pub rows_since_rebuild: u64,
    /// The times for which the rows stand. `None` if they may include results of expired rows.
    ///
    /// No transition of the master's state depends on this field or the next, so they need no log format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub times: Option<TimeCursors>,
    /// The columns of the inferred key by which the rows are stored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub key_layout: Vec<String>,
}

/// The clock as an input: the rows and the state of a table equal its SQL at its input cursors and at these times. They never fall.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimeCursors {
    /// The value of `now()`, if the SQL uses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<Micros>,
    /// When the clock makes the table due. [`Micros::MAX`] is never, and `None` is at the next full hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_tick: Option<Micros>,
    /// Until then, deltas for new data leave the clock alone, because moving it is expensive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_rests_until: Option<Micros>,
    /// The time at which the ages of input rows were judged, if any expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aged_at: Option<Micros>,
    /// The [`age_rules`] of the inputs at that time.
    #[serde(skip_serializing_if = "is_zero")]
    pub age_rules: u64,
}

/// A hash of the maximum ages of some tables, in this order; 0 if none expires.
pub fn age_rules<'a>(tables: impl IntoIterator<Item = &'a Table>) -> u64 {
    tables.into_iter().fold(0, |hash: u64, table| hash.rotate_left(1).wrapping_add(table.age_rules()))
}

/// The latest time up to `now` at which the readers of a table retract its expired rows. `None` if no row expires.
///
/// That happens ten times in the shortest maximum age, and at least hourly. Finding the rows costs a scan of their slice.
#[must_use]
pub fn expiry_tick(table: &Table, now: Micros) -> Option<Micros> {
    let interval = (table.max_age()?.as_secs() / 10).clamp(1, 3600).cast_signed() * 1_000_000;
    Some(Micros(now.0 - now.0.rem_euclid(interval)))
}

/// A lookup of an input's rows by the values of some columns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct InputLookup {
    /// The input's name in the catalog.
    pub table: String,
    /// The columns that are compared for equality.
    pub columns: Vec<String>,
}

impl DeltaState {
    /// Whether these windows are ready for the deltas of some plan.
    #[must_use]
    pub fn covers(&self, windows: &RangeSet) -> bool {
        self.stamp != 0 && windows.subtract(&self.windows).is_empty()
    }

    /// The same sizes, valid for no window.
    #[must_use]
    pub fn invalidated(self) -> Self {
        Self { windows: RangeSet::empty(), ..self }
    }

    /// The state after a publish of `windows`. A publish without windows, such as that of an erasure, may have changed any row.
    #[must_use]
    pub fn after(before: Option<Self>, reported: Option<Self>, windows: &RangeSet) -> Option<Self> {
        let others =
            |old: Self| if windows.is_empty() { old.invalidated() } else { Self { windows: old.windows.subtract(windows), ..old } };
        let before = before.map(others);
        let Some(reported) = reported else { return before };
        let kept = before.filter(|old| old.stamp == reported.stamp).map(|old| old.windows).unwrap_or_default();
        Some(Self { windows: kept.union(&reported.windows.intersect(windows)), ..reported })
    }
}

pub(super) fn is_zero(count: &u64) -> bool {
    *count == 0
}
