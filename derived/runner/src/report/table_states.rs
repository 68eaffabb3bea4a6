//! A runner's write-back cache of the [table states](protocol::catalog::table_state) in the catalog.
//!
//! Changes apply here at once, and are stored with compare-and-swap writes. A concurrent change is merged field by field. While the
//! writes fail, the runner goes on with its own copy.

use cluster_client::Cluster;
use common::ids::TableId;
use common::{ErrorKind, Result};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use protocol::catalog::table_state::{self, FailureRecord, TableState};
use protocol::catalog::{Catalog, Record};
use protocol::rpc::master::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// The states in one Raft entry. A conflict on one of them repeats them all.
const MAX_BATCH_TABLES: usize = 64;
/// The delay after a write that failed.
const RETRY_DELAY: Duration = Duration::from_millis(250);

static EMPTY: LazyLock<TableState> = LazyLock::new(TableState::default);

#[derive(Debug, Default)]
struct Entry {
    /// The stored state that `current` is based on.
    base: TableState,
    /// The version of its record, or 0 without one.
    version: u64,
    current: TableState,
}

/// The states of all derived tables.
#[derive(Debug, Default)]
pub struct TableStates {
    entries: BTreeMap<TableId, Entry>,
    /// The tables whose `current` differs from their `base`.
    dirty: BTreeSet<TableId>,
    /// As of the last [`Self::load`].
    records: OrdMap<String, Arc<Record>>,
    /// Monotonic: no write is sent before.
    retry_at: Duration,
}

impl TableStates {
    /// The state of a table, including changes that are not stored yet.
    #[must_use]
    pub fn get(&self, table: TableId) -> &TableState {
        self.entries.get(&table).map_or(&*EMPTY, |entry| &entry.current)
    }

    /// The tables whose state meets a condition.
    #[must_use]
    pub fn tables(&self, is_wanted: impl Fn(&TableState) -> bool) -> Vec<TableId> {
        self.entries.iter().filter(|(_, entry)| is_wanted(&entry.current)).map(|(table, _)| *table).collect()
    }

    /// Changes the state of a table.
    pub fn update(&mut self, table: TableId, change: impl FnOnce(&mut TableState)) {
        change(&mut self.entries.entry(table).or_default().current);
        self.tidy(table);
    }

    /// Whether a failure or the end of a run is not stored yet. Other runners decide on these, while clocks can wait.
    #[must_use]
    pub fn has_urgent_changes(&self) -> bool {
        let is_urgent = |e: &Entry| e.current.failures != e.base.failures || e.current.last_ended != e.base.last_ended;
        self.dirty.iter().filter_map(|table| self.entries.get(table)).any(is_urgent)
    }

    /// Takes in the records that changed since the last call. Returns their tables.
    pub fn load(&mut self, catalog: &Catalog) -> Vec<TableId> {
        let before = std::mem::replace(&mut self.records, catalog.records.clone());
        let mut changed = Vec::new();
        for item in before.diff(&catalog.records) {
            let (key, record) = match item {
                DiffItem::Add(key, record) | DiffItem::Update { new: (key, record), .. } => (key, Some(record)),
                DiffItem::Remove(key, _) => (key, None),
            };
            let Some(table) = table_state::table_of(key, table_state::PREFIX) else { continue };
            if catalog.published(table).is_some() || self.entries.contains_key(&table) {
                self.rebase(table, record.and_then(|record| record.parse().ok()).unwrap_or_default(), record.map_or(0, |r| r.version));
                changed.push(table);
            }
        }
        changed
    }

    /// Forgets the tables that have no definition any more.
    pub fn retain(&mut self, catalog: &Catalog) {
        let defined: BTreeSet<_> = catalog.definitions.values().map(|definition| definition.table).collect();
        self.entries.retain(|table, entry| defined.contains(table) || entry.version > 0);
        self.dirty.retain(|table| defined.contains(table));
    }

    /// Stores the changes. Those that are refused are merged by the next [`Self::load`], and sent again.
    pub async fn store(&mut self, cluster: &Cluster) {
        if cluster.clock().monotonic() < self.retry_at {
            return;
        }
        let dirty: Vec<_> = self.dirty.iter().copied().collect();
        for batch in dirty.chunks(MAX_BATCH_TABLES) {
            let Err(e) = self.store_batch(cluster, batch).await else { continue };
            tracing::debug!(error = %e, "cannot store the state of derived tables; retrying");
            self.retry_at = cluster.clock().monotonic() + RETRY_DELAY;
            if e.kind != ErrorKind::FailedPrecondition {
                return;
            }
        }
    }

    async fn store_batch(&mut self, cluster: &Cluster, tables: &[TableId]) -> Result<()> {
        let mut writes = Vec::new();
        for table in tables {
            if let Some(entry) = self.entries.get(table) {
                writes.push(entry.current.write(*table)?.if_version(entry.version));
            }
        }
        cluster.submit(Command::write_records(writes)).await?;
        for table in tables {
            if let Some(entry) = self.entries.get_mut(table) {
                entry.base = entry.current.clone();
            }
            self.tidy(*table);
        }
        Ok(())
    }

    fn rebase(&mut self, table: TableId, stored: TableState, version: u64) {
        let entry = self.entries.entry(table).or_default();
        *entry = Entry { current: merge(&entry.base, &entry.current, &stored), base: stored, version };
        self.tidy(table);
    }

    fn tidy(&mut self, table: TableId) {
        let Some(entry) = self.entries.get(&table) else { return };
        if entry.current != entry.base {
            self.dirty.insert(table);
            return;
        }
        self.dirty.remove(&table);
        if entry.version == 0 && entry.current == *EMPTY {
            self.entries.remove(&table);
        }
    }
}

/// A three-way merge. A field that both sides changed takes the stored value, except for failures and the ends of runs.
fn merge(base: &TableState, own: &TableState, stored: &TableState) -> TableState {
    fn field<T: Clone + PartialEq>(base: &T, own: &T, stored: &T) -> T {
        if stored == base { own.clone() } else { stored.clone() }
    }
    let failures = match own.failures != base.failures && stored.failures != base.failures {
        true => merge_failures(&own.failures, &stored.failures),
        false => field(&base.failures, &own.failures, &stored.failures),
    };
    let ends = own.last_ended.into_iter().chain(stored.last_ended);
    TableState {
        failures,
        last_ended: ends.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1))),
        behind_since: field(&base.behind_since, &own.behind_since, &stored.behind_since),
        held_by: field(&base.held_by, &own.held_by, &stored.held_by),
        broken_since: field(&base.broken_since, &own.broken_since, &stored.broken_since),
        last_write: stored.last_write,
    }
}

/// The list with the latest attempt, and the changes that either side has found. A lost attempt or success only repeats a run.
fn merge_failures(own: &[FailureRecord], stored: &[FailureRecord]) -> Vec<FailureRecord> {
    let latest = |failures: &[FailureRecord]| failures.iter().map(|failure| failure.at).max();
    let (kept, other) = if latest(own) > latest(stored) { (own, stored) } else { (stored, own) };
    let with_change = |failure: &FailureRecord| {
        let found = other.iter().find(|same| same.at == failure.at).and_then(|same| same.changed_at);
        FailureRecord { changed_at: failure.changed_at.or(found), ..failure.clone() }
    };
    kept.iter().map(with_change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::Micros;

    const TABLE: TableId = TableId(1);

    fn failed(attempts: u32, changed_at: Option<Micros>) -> TableState {
        let failure = FailureRecord { attempts, at: Micros(attempts.into()), changed_at, ..FailureRecord::default() };
        TableState { failures: vec![failure], ..TableState::default() }
    }

    #[test]
    fn concurrent_changes_of_different_fields_are_both_kept() {
        let mut states = TableStates::default();
        states.update(TABLE, |state| state.behind_since = Some(Micros(5)));
        assert!(!states.has_urgent_changes());
        states.rebase(TABLE, failed(1, None), 3);
        assert_eq!(*states.get(TABLE), TableState { behind_since: Some(Micros(5)), ..failed(1, None) });
        states.update(TABLE, |state| state.behind_since = None);
        states.rebase(TABLE, TableState::default(), 0);
        assert!(states.entries.is_empty() && states.dirty.is_empty(), "a healthy table has no state");
    }

    #[test]
    fn the_later_attempt_wins_and_an_erased_text_does_not_return() {
        let (base, changed) = (failed(1, None), failed(1, Some(Micros(9))));
        assert_eq!(merge(&base, &changed, &failed(2, None)), failed(2, None));
        assert_eq!(merge(&base, &failed(2, None), &changed), failed(2, None));
        let mut redacted = base.clone();
        redacted.failures[0].error = "removed".into();
        let merged = merge(&base, &changed, &redacted).failures.remove(0);
        assert_eq!((merged.error.as_str(), merged.changed_at), ("removed", Some(Micros(9))));
    }
}
