//! Status lookups whose cost does not depend on the number of tables, and the difference between two points in time.

use super::{StatusSnapshot, TableStatus};
use crate::report::string_enums::TableState;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use protocol::catalog::Catalog;
use protocol::rpc::master::telemetry::DerivedEntry;
use std::sync::Arc;

/// The status of all defined tables at one moment. It shares its data with the scheduler, so it is cheap to create and to keep.
#[derive(Clone, Debug, Default)]
pub struct StatusView {
    seen: StatusSnapshot,
    catalog: Arc<Catalog>,
}

impl StatusView {
    /// The status as of `seen`, for the definitions of `catalog`.
    pub(crate) fn new(seen: StatusSnapshot, catalog: Arc<Catalog>) -> Self {
        Self { seen, catalog }
    }

    /// The status of one table, or `None` if it has no definition.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<TableStatus> {
        let definition = self.catalog.definition(name)?;
        Some(match self.seen.tables.get(name) {
            None => TableStatus::stored(definition, &self.catalog),
            Some(table) if self.seen.is_redefined(name, &self.catalog) => table.redefined(),
            Some(table) => self.seen.completed(table, &self.catalog),
        })
    }

    /// The state and the lag of every table, by name.
    #[must_use]
    pub fn states(&self) -> Vec<DerivedEntry> {
        self.catalog.definitions.keys().filter_map(|name| self.state(name)).collect()
    }

    /// The state and the lag of one table, or `None` if it has no definition.
    pub(crate) fn state(&self, name: &str) -> Option<DerivedEntry> {
        let definition = self.catalog.definition(name)?;
        let (state, lag_ms) = match self.seen.tables.get(name).filter(|_| !self.seen.is_redefined(name, &self.catalog)) {
            Some(table) => (table.state.as_str().to_owned(), self.seen.lag_ms(name)),
            None if !self.seen.tables.contains_key(name) => (TableStatus::stored(definition, &self.catalog).state.into(), None),
            None => (TableState::Waiting.as_str().to_owned(), None),
        };
        Some(DerivedEntry { table: name.to_owned(), state, lag_ms, status: None })
    }

    /// The tables of which more than the lag may have changed since `older`. A name may be repeated, or have no definition.
    pub(crate) fn changed_since(&self, older: &Self) -> Vec<String> {
        let mut names = changed_keys(&older.seen.tables, &self.seen.tables);
        names.extend(changed_keys(&older.seen.definitions, &self.seen.definitions));
        names.extend(changed_keys(&older.catalog.definitions, &self.catalog.definitions));
        names
    }

    /// The tables whose lag has changed since `older`. A name may be repeated, or have no definition.
    pub(crate) fn lag_changed_since(&self, older: &Self) -> Vec<String> {
        let lagging = older.seen.followed.keys().chain(self.seen.followed.keys()).chain(self.seen.lags.keys());
        lagging.filter(|name| older.seen.lag_ms(name) != self.seen.lag_ms(name)).cloned().collect()
    }
}

/// Skips the nodes that the two maps share.
fn changed_keys<V: PartialEq>(old: &OrdMap<String, V>, new: &OrdMap<String, V>) -> Vec<String> {
    let keys = old.diff(new).map(|change| match change {
        DiffItem::Add(key, _) | DiffItem::Update { new: (key, _), .. } => key.clone(),
        DiffItem::Remove(key, _) => key.clone(),
    });
    keys.collect()
}

#[cfg(test)]
impl StatusView {
    /// Applies a definition that no tick has seen yet.
    pub(crate) fn define(&mut self, name: &str, fingerprint: &str) {
        let definition = protocol::catalog::Definition {
            name: name.to_owned(),
            table: common::ids::TableId(1),
            document: String::new(),
            fingerprint: fingerprint.to_owned(),
            paused: false,
            applied_at: common::time::Micros(0),
        };
        Arc::make_mut(&mut self.catalog).definitions.insert(name.to_owned(), Arc::new(definition));
    }

    /// Sets a table's state, as a tick does.
    pub(crate) fn set_state(&mut self, name: &str, state: TableState) {
        self.seen.definitions = self.catalog.definitions.clone();
        self.seen.tables.insert(name.to_owned(), Arc::new(TableStatus { state, version: 3, ..TableStatus::unseen(name) }));
    }

    /// Makes `name` the only table with a lag.
    pub(crate) fn set_lag(&mut self, name: &str, lag_ms: u64) {
        self.seen.as_of = std::time::Duration::from_millis(lag_ms);
        self.seen.followed = Arc::new(std::collections::HashMap::from([(name.to_owned(), std::time::Duration::ZERO)]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_agrees_with_the_status_of_all_tables() {
        let mut view = StatusView::default();
        for name in ["app.idle", "app.lagging", "app.redefined"] {
            view.define(name, "old");
            view.set_state(name, TableState::Running);
        }
        view.set_lag("app.lagging", 250);
        view.define("app.redefined", "new");
        view.define("app.unseen", "new");
        let (all, states) = (view.seen.status(&view.catalog).tables, view.states());
        assert_eq!((all.len(), states.len(), states[1].lag_ms), (4, 4, Some(250)));
        for (status, entry) in all.iter().zip(&states) {
            assert_eq!(view.table(&status.table), Some(TableStatus::clone(status)));
            assert_eq!((&entry.table, entry.state.as_str(), entry.lag_ms), (&status.table, status.state.as_str(), status.lag_ms));
        }
        assert_eq!(view.table("app.missing"), None);
    }
}
