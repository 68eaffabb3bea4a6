//! Table state: the failures, retries and clocks of one table, which all runners share and which outlast them.
//!
//! The state is the replicated record `table_state/TABLE_ID`. A healthy table without intervals has none. A source's `freshness` and
//! `owner` are the record `source_freshness/TABLE_ID`. Schedule ticks are in [`RefreshState`](super::RefreshState), and open alerts
//! in [`Catalog::alerts`].

use super::{Alert, Catalog, Definition, RecordWrite};
use common::Result;
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::RangeSet;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The key prefix of all table states.
pub const PREFIX: &str = "table_state/";
/// The key prefix of all [`SourceFreshness`] records.
pub const FRESHNESS_PREFIX: &str = "source_freshness/";
/// The text that replaces an error after an erasure.
const REDACTED: &str = "the error text was removed by an erasure: resume the table to run it again";

/// The record key of a table's state.
#[must_use]
pub fn key(table: TableId) -> String {
    format!("{PREFIX}{}", table.0)
}

/// The start of the keys of the records that ask a table to reach a time.
pub const REQUEST_PREFIX: &str = "refresh-requests/";

/// The key of a table's request. Its value is the time.
#[must_use]
pub fn request_key(table: TableId) -> String {
    format!("{REQUEST_PREFIX}{}", table.0)
}

/// The record key of a source's [`SourceFreshness`].
#[must_use]
pub fn freshness_key(table: TableId) -> String {
    format!("{FRESHNESS_PREFIX}{}", table.0)
}

/// The table of a record key that has this prefix.
#[must_use]
pub fn table_of(key: &str, prefix: &str) -> Option<TableId> {
    key.strip_prefix(prefix)?.parse().ok().map(TableId)
}

/// The durable state of a derived table, or of a source with a `freshness`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableState {
    /// Disjoint sets of windows whose last run failed, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailureRecord>,
    /// When the last repair and the last other run ended. It is set only for a table with `repair_interval` or `min_interval`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_ended: Option<(Micros, Micros)>,
    /// Since when the table lacks changes of its sources. A lag of a few seconds is not recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_since: Option<Micros>,
    /// The upstream tables that hold those changes up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub held_by: Vec<String>,
    /// Since when the definition cannot be run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken_since: Option<Micros>,
    /// Of a source: the last write that was seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_write: Option<LastWrite>,
}

impl TableState {
    /// The stored state of a table. It is empty if there is no record, or if the record does not decode.
    #[must_use]
    pub fn of(catalog: &Catalog, table: TableId) -> Self {
        catalog.record(&key(table)).and_then(|record| record.parse().ok()).unwrap_or_default()
    }

    /// The write that stores this state. An empty state has no record.
    ///
    /// # Errors
    /// As [`RecordWrite::put`].
    pub fn write(&self, table: TableId) -> Result<RecordWrite> {
        if *self == Self::default() { Ok(RecordWrite::delete(key(table))) } else { RecordWrite::put(key(table), self) }
    }
}

/// Windows whose last run failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailureRecord {
    /// The windows; everything for a table without windows.
    pub windows: RangeSet,
    /// The consecutive failed attempts of all runners. Errors of the cluster do not count.
    pub attempts: u32,
    /// When the last attempt ended.
    pub at: Micros,
    /// The error of the last attempt. It may quote rows.
    pub error: String,
    /// The data test that failed, if that was the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<String>,
    /// The fingerprint of the definition that ran.
    pub fingerprint: String,
    /// [`RefreshState::resumed`](super::RefreshState::resumed) when the run was planned.
    pub resumed: u64,
    /// What the last attempt depended on.
    pub cause: FailureCause,
    /// When a change was found that could repair the failure. Another attempt follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Micros>,
}

impl FailureRecord {
    /// False once the table has been resumed, backfilled or given other SQL. The windows then start again with all their retries.
    #[must_use]
    pub fn is_current(&self, definition: &Definition, catalog: &Catalog) -> bool {
        self.fingerprint == definition.fingerprint && self.resumed == catalog.published(definition.table).map_or(0, |p| p.resumed)
    }
}

/// What a run depends on, beside its SQL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailureCause {
    /// A hash of the versions of the inputs whose changes make windows due.
    pub inputs: u64,
    /// A hash of everything that affects all windows without making them due.
    pub context: u64,
    /// The table's own version. `None` if the rows of other windows do not matter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<Seq>,
}

/// The last write to a source that a gateway has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrite {
    /// A hash of the source's version.
    pub version: u64,
    /// When that version was first seen.
    pub at: Micros,
}

/// What the file of a source declares for its alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceFreshness {
    /// How long the source may be without a write.
    pub freshness: Duration,
    /// The source's owner.
    pub owner: Option<String>,
}

impl SourceFreshness {
    /// The declarations of all sources.
    pub fn all(catalog: &Catalog) -> impl Iterator<Item = (TableId, Self)> {
        catalog.records_under(FRESHNESS_PREFIX).filter_map(|record| Some((table_of(&record.key, FRESHNESS_PREFIX)?, record.parse().ok()?)))
    }
}

/// The cause of an alert. The alert of a failed run has no text of its own, so that quoted rows are stored in one place only.
#[must_use]
pub fn alert_error(catalog: &Catalog, alert: &Alert) -> String {
    if !alert.error.is_empty() {
        return alert.error.clone();
    }
    let failures = TableState::of(catalog, alert.table).failures;
    let failure = failures.into_iter().rev().find(|failure| failure.attempts > 0 && !failure.windows.intersect(&alert.windows).is_empty());
    failure.map_or_else(|| "a run failed, and the run log has its error".to_owned(), |failure| failure.error)
}

/// The conditional writes that remove the error texts from the states of the chosen tables.
#[must_use]
pub fn redactions(catalog: &Catalog, is_chosen: impl Fn(TableId) -> bool) -> Vec<RecordWrite> {
    let writes = catalog.records_under(PREFIX).filter_map(|record| {
        let table = table_of(&record.key, PREFIX).filter(|table| is_chosen(*table))?;
        let Ok(mut state) = record.parse::<TableState>() else { return Some(RecordWrite::delete(key(table))) };
        if state.failures.iter().all(|failure| failure.error == REDACTED) {
            return None;
        }
        state.failures.iter_mut().for_each(|failure| REDACTED.clone_into(&mut failure.error));
        Some(state.write(table).unwrap_or_else(|_| RecordWrite::delete(key(table))).if_version(record.version))
    });
    writes.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Record;
    use std::sync::Arc;

    fn store(catalog: &mut Catalog, write: RecordWrite) {
        let record = Record { key: write.key.clone(), value: write.value.unwrap(), version: 1, written_at: Micros(0) };
        catalog.records.insert(write.key, Arc::new(record));
    }

    #[test]
    fn a_redaction_removes_the_error_from_the_state_and_its_alert_and_keeps_the_failure() {
        let (table, mut catalog) = (TableId(7), Catalog::default());
        let failure = FailureRecord { windows: RangeSet::all(), attempts: 4, error: "bad row: ann".into(), ..FailureRecord::default() };
        store(&mut catalog, TableState { failures: vec![failure], ..TableState::default() }.write(table).unwrap());
        let alert = Alert { table, windows: RangeSet::all(), ..Alert::default() };
        assert_eq!(alert_error(&catalog, &alert), "bad row: ann");
        assert!(redactions(&catalog, |other| other != table).is_empty());
        let write = redactions(&catalog, |_| true).remove(0);
        store(&mut catalog, write);
        assert_eq!((alert_error(&catalog, &alert).as_str(), TableState::of(&catalog, table).failures[0].attempts), (REDACTED, 4));
        assert!(redactions(&catalog, |_| true).is_empty());
    }
}
