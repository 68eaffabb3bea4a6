//! The leader's versioned copy of the status of derived tables. One gateway keeps it current with incremental updates.

use super::text::{MAX_LABEL_BYTES, truncated};
use protocol::rpc::master::telemetry::{DerivedEntry, DerivedSnapshot, DerivedUpdate};
use std::collections::BTreeMap;
use std::time::Duration;

/// The limit of [`DerivedStatus::bytes`].
pub(super) const MAX_DERIVED_BYTES: usize = 32 << 20;
/// Above this size, only the state and the lag of a table are kept. The rest of the limit is reserved for those.
const MAX_DETAILED_BYTES: usize = 24 << 20;

#[derive(Debug)]
struct Stored {
    entry: DerivedEntry,
    /// The number of the copy that last wrote it.
    copy: u64,
}

fn entry_bytes(entry: &DerivedEntry) -> usize {
    size_of::<(String, Stored)>() + 2 * entry.table.len() + entry.state.len() + entry.status.as_ref().map_or(0, String::len)
}

/// The status of derived tables. All times are monotonic.
#[derive(Debug, Default)]
pub(super) struct DerivedStatus {
    tables: BTreeMap<String, Stored>,
    /// The gateway whose versions these are.
    reporter: String,
    version: u64,
    /// Counts the copies. The entries of the previous copy stay visible until the new one is complete.
    copy: u64,
    /// Whether entries of an earlier copy may remain.
    replacing: bool,
    /// When the copy was last current. Before the first complete copy, when that copy began.
    current_at: Option<Duration>,
    /// The version of the definitions that the entries were last checked against.
    definitions_version: u64,
    bytes: usize,
}

impl DerivedStatus {
    /// Applies an update of the reporting gateway, unless it is for another version. Returns the version for the next update.
    pub(super) fn apply(&mut self, reporter: &str, update: Option<DerivedUpdate>, is_defined: impl Fn(&str) -> bool, now: Duration) -> u64 {
        if self.reporter != reporter {
            (self.reporter, self.version) = (reporter.to_owned(), 0);
        }
        let Some(update) = update.filter(|update| update.base == 0 || update.base == self.version) else { return self.version };
        if update.base == 0 {
            (self.copy, self.replacing) = (self.copy + 1, true);
        }
        for entry in update.put.into_iter().filter(|entry| is_defined(&entry.table)) {
            self.put(entry);
        }
        if update.complete && std::mem::take(&mut self.replacing) {
            let copy = self.copy;
            self.retain(|stored| stored.copy == copy);
        }
        if update.complete || self.current_at.is_none() {
            self.current_at = Some(now);
        }
        self.version = update.version;
        self.version
    }

    /// Drops the tables without a definition, if the definitions have changed.
    pub(super) fn prune(&mut self, definitions_version: u64, is_defined: impl Fn(&str) -> bool) {
        if definitions_version > self.definitions_version {
            self.definitions_version = definitions_version;
            self.retain(|stored| is_defined(&stored.entry.table));
        }
    }

    /// One table with its whole status, or all tables without it.
    pub(super) fn snapshot(&self, table: Option<&str>, now: Duration) -> DerivedSnapshot {
        let brief = |entry: &DerivedEntry| DerivedEntry {
            table: entry.table.clone(),
            state: entry.state.clone(),
            lag_ms: entry.lag_ms,
            status: None,
        };
        let tables: Vec<DerivedEntry> = match table {
            Some(table) => self.tables.get(table).map(|stored| stored.entry.clone()).into_iter().collect(),
            None => self.tables.values().map(|stored| brief(&stored.entry)).collect(),
        };
        DerivedSnapshot { age_ms: self.current_at.map(|at| now.saturating_sub(at).as_millis() as u64), tables }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn put(&mut self, mut entry: DerivedEntry) {
        if let Some(old) = self.tables.remove(&entry.table) {
            self.bytes -= entry_bytes(&old.entry);
            entry.status = entry.status.or(old.entry.status);
        }
        entry.state = truncated(&entry.state, MAX_LABEL_BYTES);
        if self.bytes + entry_bytes(&entry) > MAX_DETAILED_BYTES {
            entry.status = None;
        }
        if self.bytes + entry_bytes(&entry) <= MAX_DERIVED_BYTES {
            self.bytes += entry_bytes(&entry);
            self.tables.insert(entry.table.clone(), Stored { entry, copy: self.copy });
        }
    }

    fn retain(&mut self, keep: impl Fn(&Stored) -> bool) {
        self.tables.retain(|_, stored| keep(stored));
        self.bytes = self.tables.values().map(|stored| entry_bytes(&stored.entry)).sum();
    }
}
