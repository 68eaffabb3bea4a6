//! The status of a source's tables, and of the log that its database keeps.

use super::captured::Behind;
use super::definition::Connector;
use super::source::SourceSettings;
use crate::catalog::Catalog;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// More retained log raises a warning, and so does more than half of `max_retained_log`.
const RETAINED_LOG_WARNING_BYTES: u64 = 2 << 30;
/// The tables that a source's error names.
const MAX_NAMED_TABLES: usize = 3;

/// What happens to one table of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableCondition {
    /// It advances whenever its source does.
    Following,
    /// It is being copied, or waits for that. Readers have its earlier rows.
    Copying,
    /// Its copy is retried after an error.
    Failing,
    /// It waits for a remedy.
    Stopped,
}

impl TableCondition {
    /// All conditions.
    pub const ALL: [Self; 4] = [Self::Following, Self::Copying, Self::Failing, Self::Stopped];

    /// Its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Following => "following",
            Self::Copying => "copying",
            Self::Failing => "failing",
            Self::Stopped => "stopped",
        }
    }
}

/// The status of one table of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableStatus {
    /// `dataset.name`.
    pub table: String,
    /// What happens to it.
    pub state: TableCondition,
    /// The age of its newest published commit.
    pub lag_ms: Option<u64>,
    /// Why it makes no progress, and the remedy.
    pub error: Option<String>,
    /// The values that did not convert and became null, counted each time that they were written.
    pub null_values: u64,
}

/// The log that a database keeps for a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedLog {
    /// Its size when it was last measured.
    pub bytes: u64,
    /// The size above which the status warns.
    pub warning_bytes: u64,
    /// The source's `max_retained_log`.
    pub max_bytes: Option<u64>,
    /// How often that limit has made the source give up its position.
    pub releases: u64,
}

impl RetainedLog {
    pub(super) fn new(connector: &Connector, bytes: u64, releases: u64) -> Self {
        let max_bytes = connector.settings::<SourceSettings>().ok().and_then(|settings| settings.max_retained_log);
        Self { bytes, warning_bytes: max_bytes.map_or(u64::MAX, |bytes| bytes / 2).min(RETAINED_LOG_WARNING_BYTES), max_bytes, releases }
    }

    /// What is wrong, if the database keeps too much.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let bound = self.max_bytes.map_or_else(
            || "which can fill its disk: let the source catch up, remove it, or set max_retained_log".to_owned(),
            |bytes| format!("and above {} MiB all tables are copied again: let the source catch up", bytes >> 20),
        );
        (self.bytes > self.warning_bytes).then(|| format!("the database keeps {} MiB of log for this source, {bound}", self.bytes >> 20))
    }
}

/// The tables of a source, each with its record if it is behind.
pub(super) struct Tables<'a>(Vec<(&'a str, Option<Behind>)>);

impl<'a> Tables<'a> {
    pub fn of(catalog: &Catalog, names: impl Iterator<Item = &'a str>) -> Self {
        Self(names.map(|name| (name, Behind::of(catalog, name))).collect())
    }

    fn behind(&self) -> impl Iterator<Item = &Behind> {
        self.0.iter().filter_map(|(_, behind)| behind.as_ref())
    }

    pub fn has_behind(&self) -> bool {
        self.behind().next().is_some()
    }

    /// The time before which all published tables are complete.
    pub fn complete_until(&self, source: Option<Micros>) -> Option<Micros> {
        source.map(|time| self.behind().filter_map(|behind| behind.complete_until).fold(time, Micros::min))
    }

    /// The errors of single tables as one error of the source, with its first time.
    pub fn error(&self) -> Option<(Micros, String)> {
        let failing: Vec<_> =
            self.0.iter().filter_map(|(name, behind)| Some((name, behind.as_ref()?, behind.as_ref()?.error.as_ref()?))).collect();
        let (since, mut parts) = (failing.iter().map(|(_, _, error)| error.0).min()?, Vec::new());
        for (name, behind, (_, message)) in failing.iter().take(MAX_NAMED_TABLES) {
            parts.push(format!("table {name} {}: {message}", if behind.is_stopped { "is stopped" } else { "cannot be copied" }));
        }
        if failing.len() > MAX_NAMED_TABLES {
            parts.push(format!("{} more tables have errors", failing.len() - MAX_NAMED_TABLES));
        }
        if failing.len() < self.0.len() {
            parts.push("the other tables continue, so a transaction that spans both is visible only in part".to_owned());
        }
        Some((since, parts.join("; ")))
    }

    /// `age_ms` gives the lag of a commit time, and `null_values` the count of a table.
    pub fn states(&self, source: Option<Micros>, age_ms: impl Fn(Micros) -> u64, null_values: impl Fn(&str) -> u64) -> Vec<TableStatus> {
        let mut states = Vec::with_capacity(self.0.len());
        for (name, behind) in &self.0 {
            let state = match behind {
                None => TableCondition::Following,
                Some(Behind { error: None, .. }) => TableCondition::Copying,
                Some(Behind { is_stopped: true, .. }) => TableCondition::Stopped,
                Some(_) => TableCondition::Failing,
            };
            let lag_ms = behind.as_ref().map_or(source, |behind| behind.complete_until).map(&age_ms);
            let error = behind.as_ref().and_then(|behind| behind.error.clone()).map(|(_, message)| message);
            states.push(TableStatus { table: (*name).to_owned(), state, lag_ms, error, null_values: null_values(name) });
        }
        states
    }
}
